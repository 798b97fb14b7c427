/**
 * Tracks what a transaction has learned from its conflicts, and queues it behind the client's other transactions on the
 * same keys (C39). Only the first of such a queue also waits for a turn at the primary (C40).
 */

import { onAbort } from '../../base/abort-listeners.ts';
import { largestOf } from '../../base/arrays.ts';
import type { KeyQueues } from '../../base/key-queues.ts';
import type { Clock, Random, TimerHandle, Timers } from '../../base/ports.ts';
import { ATOMIC_LIMITS, type AtomicLimits } from '../../protocol/atomic-codec.ts';
import { TURN_MS } from '../../protocol/turn-codec.ts';
import { hashOfKey } from '../order/key-lists.ts';
import { keyBytesOf } from './operations.ts';

export interface ContentionParts {
  readonly ports: { readonly clock: Clock; readonly timers: Timers; readonly random: Random };
  readonly queues: KeyQueues<string, LocalTurn>;
  /** True if the client's later operations on the keys wait for this call, which must therefore not queue behind them. */
  readonly isReserved: boolean;
  /** No further attempt starts after this monotonic time, unless `patienceMs` extends it. */
  readonly deadlineMs: number;
  /** A queued transaction waits for at least this long after each commit in its queue. It is 0 if a timeout was given. */
  readonly patienceMs: number;
  readonly signal: AbortSignal | undefined;
  /** Replaces ATOMIC_LIMITS. */
  limits?: AtomicLimits;
}

/** Describes the conflict that made an attempt of a transaction fail. */
export interface Conflict {
  /** The key that had changed. */
  readonly changedKey: string;
  /** The keys that the attempt has read or tried to read. */
  readonly readKeys: readonly string[];
  /** The keys that the attempt tried to write, or null if it failed before its commit. */
  readonly writtenKeys: readonly string[] | null;
}

/** After this many failed commits, values that were read ahead are not used. The callback may be changing them itself. */
const READ_AHEAD_FAILURES_MAX = 3;

/** After this many conflicts, the commits of others no longer extend the deadline, so that every transaction ends. */
const PATIENT_FAILURES_MAX = 3;

/** A transaction's position in the client's queues. It lapses if the callback runs for too long without a request. */
export class LocalTurn {
  readonly keys: readonly string[];
  /** True if the turn has lapsed while it was held. */
  wasSlow = false;
  /** True if the turn was held until its commit was sent. */
  wasPassedOn = false;
  /** The monotonic time of the last commit in the queues in which this turn is or was the first. */
  lastCommitAtMs: number = Number.NEGATIVE_INFINITY;
  #patienceMs = 0;
  readonly #parts: ContentionParts;
  #state: 'waiting' | 'held' | 'ended' = 'waiting';
  #timer: TimerHandle | null = null;
  #onWaitEnded: (() => void) | null = null;
  /** True while the callback works with values that it has read. */
  #isComputing = false;

  constructor(parts: ContentionParts, keys: readonly string[]) {
    this.#parts = parts;
    this.keys = keys;
  }

  get isHeld(): boolean {
    return this.#state === 'held';
  }

  /**
   * Joins the queues. Resolves when the turn is held, when the signal aborts, or when both `untilMs` and `patienceMs`
   * since the last commit in the queues have passed.
   */
  async wait(untilMs: number, patienceMs: number): Promise<void> {
    this.#patienceMs = patienceMs;
    const { queues, ports, signal } = this.#parts;
    if (queues.join(this)) return this.#grant();
    const unlisten = signal && onAbort(signal, () => this.end());
    this.#endAfter(Math.max(0, untilMs - ports.clock.monotonicMs()));
    await new Promise<void>((resolve) => {
      this.#onWaitEnded = resolve;
    });
    unlisten?.();
  }

  #grant(): void {
    this.#state = 'held';
    this.#endAfter(TURN_MS);
    this.#onWaitEnded?.();
  }

  #endAfter(afterMs: number): void {
    this.#timer?.cancel();
    // A longer delay would overflow the timer.
    this.#timer = afterMs < 2 ** 31 ? this.#parts.ports.timers.after(afterMs, () => this.#onTimeout()) : null;
    if (this.isHeld) this.#timer?.markWatchdog?.();
  }

  #onTimeout(): void {
    const { queues, ports } = this.#parts;
    const lastCommitAtMs = largestOf(this.keys.map((key) => (queues.firstOf(key) as LocalTurn).lastCommitAtMs));
    const leftMs = lastCommitAtMs + this.#patienceMs - ports.clock.monotonicMs();
    if (!this.isHeld && leftMs > 0) return this.#endAfter(leftMs);
    this.wasSlow = this.isHeld;
    this.end();
  }

  /** Retains the turn while a request is in flight. Other transactions could not finish sooner than this one. */
  onRequestSent(): void {
    this.#isComputing = false;
    if (this.isHeld) this.#timer?.cancel();
  }

  onRequestEnded(): void {
    this.#isComputing = true;
    if (this.isHeld) this.#endAfter(TURN_MS);
  }

  /** Ends the turn when its commit has been sent. The primary makes the next transaction's read wait for that commit. */
  passOn(): void {
    this.wasPassedOn = this.isHeld;
    this.end();
  }

  /** Ends the turn if its transaction has already read the key that changed, and can therefore not commit. */
  onKeyChanged(): void {
    if (this.isHeld && this.#isComputing) this.end();
  }

  end(): void {
    if (this.#state === 'ended') return;
    this.#state = 'ended';
    this.#timer?.cancel();
    this.#onWaitEnded?.();
    const granted = this.#parts.queues.leave(this);
    this.reportCommit(this.lastCommitAtMs);
    for (const next of granted) next.#grant();
  }

  /** Records the time of a commit with the turns that are now the first in this turn's queues. */
  reportCommit(atMs: number): void {
    for (const key of this.keys) {
      const first = this.#parts.queues.firstOf(key);
      if (first !== undefined) first.lastCommitAtMs = Math.max(first.lastCommitAtMs, atMs);
    }
  }
}

export class Contention {
  /** The keys that earlier attempts have read, starting with those of the latest. */
  readKeys: readonly string[] = [];
  /** The keys to queue for: those that have changed, and those that an attempt has both read and written. */
  readonly contendedKeys: Set<string>;
  /** The hashes of the keys on which a request has waited for the operations that preceded the transaction (R29). */
  readonly orderedKeys: Set<number> = new Set();
  /** True if the next turn at the primary should delay the writes of others (C42). */
  needsGuard = false;
  /** The transaction's position in the client's queues. */
  turn: LocalTurn | null = null;
  /** No further attempt starts after this monotonic time. */
  deadlineMs: number;
  readonly #parts: ContentionParts;
  /** The monotonic time at which a transaction that may be read-only stops waiting in the client's queues. */
  readonly #readerWaitsUntilMs: number;
  #failures = 0;
  #failedCommits = 0;

  constructor(parts: ContentionParts, contendedKeys: readonly string[] = []) {
    this.#parts = parts;
    this.contendedKeys = new Set(contendedKeys);
    this.deadlineMs = parts.deadlineMs;
    this.#readerWaitsUntilMs = (parts.ports.clock.monotonicMs() + parts.deadlineMs) / 2;
  }

  get usesReadAhead(): boolean {
    return this.#failedCommits <= READ_AHEAD_FAILURES_MAX;
  }

  /** Returns a random ID for a turn at the primary. */
  newTurnId(): number {
    return this.#parts.ports.random.u32() || 1;
  }

  addOrderedKeys(keys: readonly string[]): void {
    for (const key of keys) this.orderedKeys.add(hashOfKey(keyBytesOf({ key })));
  }

  /** Records a failed attempt. */
  record({ changedKey, readKeys, writtenKeys }: Conflict): void {
    const { contendedKeys } = this;
    const known = contendedKeys.size;
    const { operations } = this.#parts.limits ?? ATOMIC_LIMITS;
    this.readKeys = [...new Set([...readKeys, ...this.readKeys])].slice(0, operations);
    const [readNow, readEver] = [new Set(readKeys), new Set(this.readKeys)];
    this.addOrderedKeys([...readKeys, ...(writtenKeys ?? [])]);
    contendedKeys.add(changedKey);
    for (const key of writtenKeys ?? []) if (readNow.has(key)) contendedKeys.add(key);
    const hasNewKeys = contendedKeys.size > known;
    for (const key of contendedKeys) if (!readEver.has(key)) contendedKeys.delete(key);
    this.#failures += 1;
    if (writtenKeys !== null) this.#failedCommits += 1;
    // If a turn on the right keys did not help, they are changed by writers that take no turns. A guard would lapse
    // before a slow callback has finished, so it would delay them in vain.
    this.needsGuard = !this.turn?.wasSlow && (!hasNewKeys || this.#failures > 2);
    // The first guarded attempt retains its position. Later ones queue again, so that they cannot hold up the others.
    if (!hasNewKeys && this.#failures <= 2) return;
    this.turn?.end();
    this.turn = null;
  }

  /** Waits for the transaction's turn in the client. Returns false if the deadline has passed or the signal has aborted. */
  async wait(): Promise<boolean> {
    const { ports, signal } = this.#parts;
    if (signal?.aborted) return false;
    if (this.#parts.isReserved || this.turn?.isHeld || this.turn?.wasPassedOn) return true;
    const mayBeReadOnly = this.#failedCommits === 0;
    this.turn = new LocalTurn(this.#parts, [...this.contendedKeys]);
    const patienceMs = mayBeReadOnly || this.#failures > PATIENT_FAILURES_MAX ? 0 : this.#parts.patienceMs;
    await this.turn.wait(mayBeReadOnly ? this.#readerWaitsUntilMs : this.deadlineMs, patienceMs);
    this.deadlineMs = Math.max(this.deadlineMs, this.turn.lastCommitAtMs + patienceMs);
    return (this.turn.isHeld || mayBeReadOnly) && !signal?.aborted && ports.clock.monotonicMs() < this.deadlineMs;
  }

  /** Records that the queues have advanced. If this transaction's turn had lapsed, it ends the turns on the written keys. */
  onCommitted(keys: readonly string[]): void {
    this.turn?.reportCommit(this.#parts.ports.clock.monotonicMs());
    if (this.turn?.wasSlow) for (const key of keys) this.#parts.queues.firstOf(key)?.onKeyChanged();
  }
}
