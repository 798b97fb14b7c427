/**
 * Runs a batch of reads and plain SETs on this node's replica, which saves its read from the primary (X25). The replica
 * may be outdated, so the commit checks the revision of each key that was read, as it does after any other read.
 */
import { ABSENT, Attempt, type ReadEntry } from '../../client/transactions/attempt.ts';
import { revisionCheck, type Step } from '../../client/transactions/operations.ts';
import { KeyvalError } from '../../errors.ts';
import { type ReplicaReader, replicaReaderOf } from '../../gateway/local-reads.ts';
import type { Node } from '../../node/node.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import type { Call } from '../commands/command.ts';
import { OutageError, replyOfError } from '../errors.ts';
import type { Reply } from '../reply.ts';
import type { LargeValues } from './large-values.ts';
import { bytesOf, inScratch, type NativeKeys } from './native-keys.ts';
import { NO_TTL, Overlay, stepOfChange } from './overlay.ts';
import type { Pacer } from './pacer.ts';
import { executeCall, Run, type Source } from './run.ts';
import type { Scheduler } from './scheduler.ts';
import type { Outcome, Unit } from './unit.ts';

/**
 * The most that a run may read. It is the limit of one native GET, because these runs neither reserve memory nor wait
 * for the pacer.
 */
const READ_BYTES_MAX: number = INLINE_VALUE_BYTES_MAX;
const SKIPPED_BATCHES_MAX = 256;

/**
 * The keys of a replica, without their TTLs. The values are not copied, so they are valid only until the next write.
 */
class ReplicaSource implements Source {
  readonly keys: readonly string[];
  readonly entries: Map<string, ReadEntry> = new Map();
  readonly #read: ReplicaReader;
  #bytes = 0;

  constructor(read: ReplicaReader, keys: readonly string[]) {
    this.#read = read;
    this.keys = keys;
  }

  covers(): boolean {
    return true;
  }

  /**
   * Returns a key's entry, which it reads from the replica on first use.
   * @throws KeyvalError KV_TOO_LARGE if the run has read too much.
   */
  entryOf(key: string): ReadEntry {
    const entry = this.entries.get(key) ?? this.#find(key);
    this.entries.set(key, entry);
    return entry;
  }

  #find(key: string): ReadEntry {
    const found = this.#read(inScratch(key), key.length);
    if (found === null) return ABSENT;
    const { revision, value } = found;
    const size = value.length;
    this.#bytes += size;
    if (this.#bytes > READ_BYTES_MAX) throw new KeyvalError('KV_TOO_LARGE', 'the values must be read from the primary');
    return { revision, value, size, deadlineMs: null, ttlMs: NO_TTL };
  }
}

/** Runs commands, and returns their overlay and their result. */
type Execute<T> = (source: ReplicaSource) => readonly [Overlay, T];

export class ReplicaRuns {
  readonly #node: Node;
  readonly #keys: NativeKeys;
  readonly #pacer: Pacer;
  readonly #large: LargeValues;
  /** For each connection, how many more batches skip the replica (`left`), and how many will after another failure. */
  readonly #backoffs: WeakMap<Scheduler, { next: number; left: number }> = new WeakMap();

  constructor(node: Node, keys: NativeKeys, pacer: Pacer, large: LargeValues) {
    this.#node = node;
    this.#keys = keys;
    this.#pacer = pacer;
    this.#large = large;
  }

  /**
   * Returns the outcomes of the leading units that fit, or null, without any effect, if the units need a read.
   * @throws KeyvalError if the commit meets an outage.
   */
  run(units: readonly Unit[], keys: readonly string[]): Promise<Outcome[] | null> {
    return this.#runOnReplica(units[0] as Unit, keys, (source) => {
      const run = new Run(source, this.#node.context.ports.clock);
      this.#pacer.charge(() => run.execute(units));
      return [run, run.outcomes];
    });
  }

  /** Like `run`, for a burst that starts with a SET (X29). It needs no replica unless it has a GET. */
  runBurst(unit: Unit): Promise<Reply[] | null> {
    const execute: Execute<Reply[]> = (source) => {
      const overlay = new Overlay(source, this.#keys.unixMs);
      return [overlay, unit.calls.map((call) => executeCall(call, overlay))];
    };
    if (unit.valueCount > 0) return this.#runOnReplica(unit, (unit.calls[0] as Call).keys, execute);
    return this.#commit(new ReplicaSource(() => null, []), execute).catch(nullUnlessOutage);
  }

  async #runOnReplica<T>(first: Unit, keys: readonly string[], execute: Execute<T>): Promise<T | null> {
    const read = replicaReaderOf(this.#node, bytesOf(keys[0] as string));
    if (read === null) return null;
    const scheduler = first.scheduler as Scheduler;
    const backoff = this.#backoffs.get(scheduler);
    if (backoff !== undefined && backoff.left > 0) {
      backoff.left -= 1;
      return null;
    }
    try {
      const result = await this.#commit(new ReplicaSource(read, keys), execute);
      if (backoff !== undefined) backoff.next >>= 1;
      return result;
    } catch (error) {
      nullUnlessOutage(error);
      // A failed commit costs more than a read, and a backup often lacks a connection's latest writes.
      const left = backoff?.next ?? 0;
      this.#backoffs.set(scheduler, { left, next: Math.min(4 * left + 4, SKIPPED_BATCHES_MAX) });
      return null;
    }
  }

  async #commit<T>(source: ReplicaSource, execute: Execute<T>): Promise<T | null> {
    const [{ changes, used }, result] = execute(source);
    if (changes.size === 0) return null;
    for (const usesTtl of used.values()) if (usesTtl) return null;
    const steps: Step[] = [];
    for (const [key, { revision }] of source.entries) steps.push(revisionCheck(key, revision));
    for (const [key, change] of changes) steps.push(stepOfChange(key, change));
    const { revision } = await new Attempt(this.#keys.client.transactionParts(), null).commit(steps, []);
    for (const [key, change] of changes) this.#large.onCommitted(key, change, revision);
    return result;
  }
}

/** Returns null for a request that was definitely rejected, and throws any other error again. */
export function nullUnlessOutage(error: unknown): null {
  if (!(error instanceof KeyvalError) || replyOfError(error) instanceof OutageError) throw error;
  return null;
}
