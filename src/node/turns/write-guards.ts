/**
 * Delays the writes to keys that a turn guards (C42). A client's later writes and lock requests in the same partition
 * wait behind its delayed write, so that they stay in order. Keys are identified by their hashes, because a collision
 * only causes a needless delay.
 */
import { readU32, writeU32 } from '../../base/bytes.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { writesKey } from '../../protocol/operations.ts';
import { toTimeLeft } from '../../protocol/time-left.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import { writtenHashesOf } from '../durable/held-replies.ts';
import { type HandleAgain, timeLeftOf, WAITING_BYTES } from '../partition/parked-requests.ts';
import { accountOf, type TurnBudget } from './turn-budget.ts';

/** A write with less time left than this many turns is not delayed, because it could miss its deadline. */
const TURNS_LEFT_MIN = 3;

/** A write request, whose body is `bytes[start, end)`. */
export interface Write {
  readonly partition: number;
  readonly row: OperationRow;
  readonly from: ReplyTarget;
  readonly messageId: number;
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

interface DelayedWrite extends Write {
  /** The session ID prefix of the client, which is saved because a link between nodes serves many clients. */
  readonly owner: string;
  readonly account: number;
  readonly arrivedAtMs: number;
}

export class WriteGuards {
  readonly #context: NodeContext;
  readonly #budget: TurnBudget;
  readonly #handleAgain: HandleAgain;
  /** The number of turns that guard each key. */
  readonly #guards: Map<number, number> = new Map();
  #delayed: DelayedWrite[] = [];
  /** The clients and partitions of the delayed writes, as `laneOf` names them. */
  readonly #lanes: Set<string> = new Set();
  #isReleasing = false;
  /** The longest duration of any guarding turn since `#guards` was last empty. */
  #turnMs = 0;

  constructor(context: NodeContext, budget: TurnBudget, handleAgain: HandleAgain) {
    this.#context = context;
    this.#budget = budget;
    this.#handleAgain = handleAgain;
  }

  /** True if `delay` may have an effect. */
  get isActive(): boolean {
    return (this.#guards.size > 0 || this.#delayed.length > 0) && !this.#isReleasing;
  }

  add(hash: number, turnMs: number): void {
    this.#turnMs = this.#guards.size === 0 ? turnMs : Math.max(this.#turnMs, turnMs);
    this.#guards.set(hash, (this.#guards.get(hash) ?? 0) + 1);
  }

  /** Removes one guard from a key. The caller must call `release` later. */
  remove(hash: number): void {
    const count = (this.#guards.get(hash) as number) - 1;
    if (count === 0) this.#guards.delete(hash);
    else this.#guards.set(hash, count);
  }

  /**
   * Delays a write if necessary, and returns whether it did. With `mayOvertake`, the write does not wait for the earlier
   * writes of its client.
   */
  delay(write: Write, mayOvertake: boolean): boolean {
    const { partition, from, bytes, start, end } = write;
    const { owner } = from;
    const lane = laneOf(partition, owner);
    const isBehind = !mayOvertake && this.#lanes.has(lane);
    if (!isBehind && !this.#isGuarded(write)) return false;
    const account = accountOf(from);
    const isUrgent = readU32(bytes, start) < TURNS_LEFT_MIN * this.#turnMs;
    if (isUrgent || !this.#budget.reserve(account, end - start + WAITING_BYTES)) {
      if (isBehind) this.release(lane);
      return false;
    }
    const copy = { bytes: bytes.slice(start, end), start: 0, end: end - start };
    this.#delayed.push({ ...write, ...copy, owner, account, arrivedAtMs: this.#context.nowMs });
    this.#lanes.add(lane);
    return true;
  }

  /** Returns true if a write has a guarded key, or follows a delayed write of its client. */
  applyTo(write: Write): boolean {
    return this.#lanes.has(laneOf(write.partition, write.from.owner)) || this.#isGuarded(write);
  }

  #isGuarded({ row, bytes, start, end }: Write): boolean {
    if (!writesKey(row, bytes, start)) return false;
    const hashes = writtenHashesOf(row.entryKind as number, bytes, start, end);
    return typeof hashes === 'number' ? this.#guards.has(hashes) : hashes.some((hash) => this.#guards.has(hash));
  }

  /** Handles the writes that need not wait any longer, those that have waited for a full turn, and all of `urgentLane`. */
  release(urgentLane?: string): void {
    if (this.#delayed.length === 0) return;
    const delayed = this.#delayed;
    this.#delayed = [];
    this.#lanes.clear();
    this.#isReleasing = true;
    for (const write of delayed) {
      const lane = laneOf(write.partition, write.owner);
      const waitedMs = this.#context.nowMs - write.arrivedAtMs;
      const mayWait = waitedMs < this.#turnMs && lane !== urgentLane;
      if (mayWait && (this.#lanes.has(lane) || this.#isGuarded(write))) {
        this.#delayed.push(write);
        this.#lanes.add(lane);
      } else this.#handle(write, waitedMs);
    }
    this.#isReleasing = false;
  }

  #handle({ row, from, messageId, bytes, owner, account }: DelayedWrite, waitedMs: number): void {
    this.#budget.free(account, bytes.length + WAITING_BYTES);
    if (from.closed) return;
    writeU32(bytes, 0, toTimeLeft(timeLeftOf(bytes) - waitedMs));
    const currentOwner = from.owner;
    from.owner = owner;
    this.#handleAgain(from, row.opcode, messageId, bytes);
    from.owner = currentOwner;
  }
}

export function laneOf(partition: number, owner: string): string {
  return `${partition} ${owner}`;
}
