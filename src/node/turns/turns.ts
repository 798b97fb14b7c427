/**
 * Queues the contended transactions of all clients by key, and gives each a turn to read and commit (C40). The first read
 * of a turn waits until the earlier turns on its keys have ended and their writes are applied.
 *
 * Turns are advisory. They exist only in this node's memory, and a read that gets no turn is served without one.
 */

import { readU32 } from '../../base/bytes.ts';
import { KeyQueues } from '../../base/key-queues.ts';
import type { TimerHandle } from '../../base/ports.ts';
import { operationsIn } from '../../protocol/atomic-codec.ts';
import { READ_FLAGS } from '../../protocol/client-codec.ts';
import { ATOM, MGET } from '../../protocol/opcode.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { clearQueued, isQueued, roundTripIn, TURN_BYTES, TurnFlag } from '../../protocol/turn-codec.ts';
import { WRITE_OPERATION } from '../../protocol/write.ts';
import { KeyChange, type KeyListeners } from '../../state/operations/key-listeners.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import { keyHashOf } from '../durable/held-replies.ts';
import { multiGetOperationsAt } from '../partition/multi-get.ts';
import {
  type HandleAgain,
  type ParkedRequest,
  type ParkedRequests,
  WAITING_BYTES,
} from '../partition/parked-requests.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { accountOf, TurnBudget, turnMsOf } from './turn-budget.ts';
import { laneOf, type Write, WriteGuards } from './write-guards.ts';

/** A read waits for its turn for at most as long as this many turns can last, or half of its timeout. */
const WAITED_TURNS_MAX = 4;
/** The estimated memory of a turn, and of each key that it queues for or guards. */
const TURN_STATE_BYTES: number = 2 * WAITING_BYTES;
const KEY_STATE_BYTES = 250;

type Read = Pick<ParkedRequest, 'to' | 'messageId' | 'body'>;

interface Turn {
  readonly id: number;
  readonly primary: PartitionPrimary;
  /** The hashes of the keys that the turn queues for. */
  readonly keys: readonly number[];
  /** The hashes of the keys that the turn guards. */
  readonly guarded: Set<number>;
  readonly account: number;
  /** The time after its grant at which the turn lapses. */
  readonly lastsMs: number;
  isRationed: boolean;
  bytes: number;
  /** The first read while it waits for the turn. */
  waiting: Read | null;
  /** The monotonic time at which the turn was granted, or null if it has not been. */
  grantedAtMs: number | null;
  hasRead: boolean;
  timer: TimerHandle | null;
}

export class Turns {
  /** False if writes need not be passed to `delayWrite`. */
  isActive = false;
  readonly #context: NodeContext;
  readonly #parked: Pick<ParkedRequests, 'park'>;
  readonly #budget: TurnBudget = new TurnBudget();
  readonly #guards: WriteGuards;
  readonly #queues: KeyQueues<number, Turn> = new KeyQueues();
  readonly #turns: Map<number, Turn> = new Map();
  /** The turns that have ended in this iteration of the event loop, and are still in their queues. */
  readonly #ended: Set<Turn> = new Set();
  /** The partitions whose key changes `#onKeyChanged` receives. */
  readonly #listened: Set<KeyListeners> = new Set();
  #hasRemovedGuards = false;

  constructor(context: NodeContext, parked: Pick<ParkedRequests, 'park'>, handleAgain: HandleAgain) {
    this.#context = context;
    this.#parked = parked;
    this.#guards = new WriteGuards(context, this.#budget, handleAgain);
  }

  get bytes(): number {
    return this.#budget.bytes;
  }

  /** Handles the turn of the valid MGET in `bytes[start, end)`. Returns true if the read is deferred. */
  deferRead(
    primary: PartitionPrimary,
    to: ReplyTarget,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    const read: Read = { to, messageId, body: bytes.slice(start, end) };
    const id = readU32(bytes, end - TURN_BYTES);
    const known = this.#turns.get(id);
    if (hasFlag(read.body, TurnFlag.ends) || known?.waiting) {
      // A second read of a waiting turn is a retry on another connection, and the turn would go to the old one.
      if (known !== undefined) this.#end(known);
      return false;
    }
    const turn = known ?? this.#create(id, primary, read);
    if (turn === null) return false;
    clearQueued(read.body);
    if (turn.waiting !== null) return true;
    const isGuardingMore = hasFlag(read.body, TurnFlag.guards) && this.#guard(turn, read);
    if ((known === undefined || isGuardingMore) && primary.applied < primary.log.next) {
      this.#serveAfterPendingWrites(primary, read);
      return true;
    }
    turn.hasRead = true;
    return false;
  }

  /** Adds a turn to the queues of its keys. Returns null if the read queues for no key or gets no turn. */
  #create(id: number, primary: PartitionPrimary, read: Read): Turn | null {
    const { to, body } = read;
    const keys = hashesOf(body, (index) => isQueued(body, body.length, index));
    const account = accountOf(to);
    const isRationed = hasFlag(body, TurnFlag.rationed);
    const bytes = TURN_STATE_BYTES + body.length + keys.length * KEY_STATE_BYTES;
    if (id === 0 || keys.length === 0 || !this.#mayStart({ account, isRationed })) return null;
    if (!this.#budget.reserve(account, bytes)) return null;
    const state = { guarded: new Set<number>(), waiting: null, grantedAtMs: null, hasRead: false, timer: null };
    const lastsMs = turnMsOf(this.#context, primary.id, roundTripIn(body));
    const turn: Turn = { id, primary, keys, account, lastsMs, isRationed, bytes, ...state };
    this.#turns.set(id, turn);
    this.isActive = true;
    this.#listened.add(primary.state.keyListeners);
    primary.state.keyListeners.add(this.#onKeyChanged);
    if (this.#queues.join(turn)) this.#grant(turn);
    else {
      turn.waiting = read;
      this.#endAfter(turn, Math.min(WAITED_TURNS_MAX * lastsMs, readU32(body, 0) / 2));
    }
    return turn;
  }

  #mayStart({ account, isRationed }: Pick<Turn, 'account' | 'isRationed'>): boolean {
    return !isRationed || this.#budget.hasTimeLeft(account, this.#context.nowMs);
  }

  #grant(turn: Turn): void {
    const { waiting: read } = turn;
    if (read !== null && (read.to.closed || !this.#mayStart(turn))) return this.#end(turn);
    turn.waiting = null;
    turn.grantedAtMs = this.#context.nowMs;
    this.#endAfter(turn, turn.lastsMs);
    turn.timer?.markWatchdog?.();
    if (read === null) return;
    if (hasFlag(read.body, TurnFlag.guards)) this.#guard(turn, read);
    this.#serveAfterPendingWrites(turn.primary, read);
  }

  /** Guards the keys of a read. Returns true if the turn did not guard all of them before. */
  #guard(turn: Turn, { body }: Read): boolean {
    const added = hashesOf(body).filter((hash) => !turn.guarded.has(hash));
    const bytes = added.length * KEY_STATE_BYTES;
    turn.isRationed ||= hasFlag(body, TurnFlag.rationed);
    if (added.length === 0 || !this.#mayStart(turn) || !this.#budget.reserve(turn.account, bytes)) return false;
    turn.bytes += bytes;
    for (const hash of added) {
      turn.guarded.add(hash);
      this.#guards.add(hash, turn.lastsMs);
    }
    return true;
  }

  #serveAfterPendingWrites({ id, log }: PartitionPrimary, { to, messageId, body }: Read): void {
    this.#parked.park(id, log.next - 1, to, messageId, MGET, body);
    this.#context.ports.turn.wake();
  }

  /**
   * Handles the valid write in `bytes[start, end)`. Returns true if a guard delays it. Otherwise, if it is the commit of
   * a turn, that turn ends.
   */
  delayWrite(
    partition: number,
    row: OperationRow,
    from: ReplyTarget,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    const turn = row.opcode === ATOM ? this.#turns.get(readU32(bytes, start + WRITE_OPERATION)) : undefined;
    // A commit that waits while it still guards its own keys could wait for a commit that waits for it.
    if (turn !== undefined) this.#removeGuards(turn);
    const guards = this.#guards;
    if (guards.isActive && guards.delay({ partition, row, from, messageId, bytes, start, end }, turn !== undefined))
      return true;
    if (turn !== undefined) this.#end(turn);
    return false;
  }

  /** Returns true if `delayWrite` may delay a write that ends no turn. */
  mayDelay(write: Write): boolean {
    return this.isActive && this.#guards.isActive && this.#guards.applyTo(write);
  }

  /** Handles the delayed writes of a client now, because its write of a large value must not overtake them. */
  releaseWritesOf(partition: number, { owner }: ReplyTarget): void {
    this.#guards.release(laneOf(partition, owner));
  }

  /** Ends a turn whose key has changed after it was read, because its commit can only fail. */
  readonly #onKeyChanged = (change: number, bytes: Uint8Array, start: number, end: number): void => {
    const turn = this.#queues.firstOf(keyHashOf(bytes, start, end));
    if (turn?.hasRead && change !== KeyChange.ttl) this.#end(turn);
  };

  #endAfter(turn: Turn, afterMs: number): void {
    turn.timer?.cancel();
    turn.timer = this.#context.ports.timers.after(afterMs, () => {
      this.#context.touch();
      this.#end(turn);
    });
  }

  /** Ends a turn, unless it has ended already. `endOfTurn` passes its keys on. */
  #end(turn: Turn): void {
    if (this.#turns.get(turn.id) !== turn) return;
    this.#turns.delete(turn.id);
    this.#ended.add(turn);
    turn.timer?.cancel();
    this.#removeGuards(turn);
    this.#context.ports.turn.wake();
  }

  #removeGuards({ guarded }: Turn): void {
    if (guarded.size === 0) return;
    for (const hash of guarded) this.#guards.remove(hash);
    guarded.clear();
    this.#hasRemovedGuards = true;
    this.#context.ports.turn.wake();
  }

  /** Ends the turns of a primary that has stepped down, so that their reads are redirected. */
  epochEnded(primary: PartitionPrimary): void {
    for (const turn of this.#turns.values()) if (turn.primary === primary) this.#end(turn);
  }

  /** Resumes the writes that guards have delayed, and then grants the next turns. Call it before retrying parked reads. */
  endOfTurn(): void {
    if (!this.isActive) return;
    if (this.#hasRemovedGuards) {
      this.#hasRemovedGuards = false;
      this.#guards.release();
    }
    const { nowMs } = this.#context;
    for (const turn of this.#ended) {
      const { primary, account, waiting, grantedAtMs } = turn;
      this.#budget.free(account, turn.bytes);
      if (turn.isRationed && grantedAtMs !== null) this.#budget.chargeTime(account, grantedAtMs, nowMs);
      if (waiting !== null) this.#serveAfterPendingWrites(primary, waiting);
      for (const next of this.#queues.leave(turn)) if (!this.#ended.has(next)) this.#grant(next);
    }
    this.#ended.clear();
  }

  tick(): void {
    this.#budget.tick(this.#context.nowMs);
    if (!this.isActive) return;
    this.#guards.release();
    const needed = new Set([...this.#turns.values()].map(({ primary }) => primary.state.keyListeners));
    for (const listeners of this.#listened) {
      if (needed.has(listeners)) continue;
      listeners.remove(this.#onKeyChanged);
      this.#listened.delete(listeners);
    }
    this.isActive = this.#budget.bytes > 0;
  }
}

function hasFlag(body: Uint8Array, flag: number): boolean {
  return ((body[READ_FLAGS] as number) & flag) !== 0;
}

/** Returns the distinct hashes of the keys in an MGET body whose operation's index `isWanted` accepts. */
function hashesOf(body: Uint8Array, isWanted: (index: number) => boolean = () => true): number[] {
  const hashes = new Set<number>();
  for (const operation = operationsIn(body, multiGetOperationsAt(body, 0), body.length); operation.next();)
    if (isWanted(operation.index)) hashes.add(keyHashOf(body, operation.keyStart, operation.keyEnd));
  return [...hashes];
}
