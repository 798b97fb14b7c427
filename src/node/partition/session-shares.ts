/**
 * Applies the users' shares (base/shares.ts) to the limits on replicated state: a partition's sessions and lock waits,
 * and the node's memory reserves for locks, ephemeral keys and sessions. Each session records its user, so every
 * replica knows who holds what, also after a failover.
 *
 * Applying a log entry counts nothing. The usage is recounted from the sessions, and only while a limit is nearly
 * reached.
 */
import { isWithinShare, NO_USER, SHARE_MAX, Shares } from '../../base/shares.ts';
import { bytesNeeded } from '../../keyspace/key-table.ts';
import { ATTACHMENTS_MAX } from '../../replication/attachments.ts';
import type { PartitionState } from '../../state/partition-state.ts';
import type { NodeContext } from '../context.ts';
import { WAITS_MAX } from './admission.ts';

const NONE = -1;
/** A count is reused for one millisecond per this many steps that it took, which bounds its share of the CPU time. */
const STEPS_PER_MS = 1000;
/** Ephemeral keys that need more memory than this have a separate reserve, so that they cannot block elections (H9). */
const SMALL_EPHEMERAL_BYTES_MAX = 1024;
const STEPS_PER_EPHEMERAL_KEY = 4;

/**
 * The part of the reserve for locks that locks with a lock-delay may use. Once lost, such a lock belongs to no session
 * and so to no user's share.
 */
const DELAYED_LOCKS_SHARE = 1 / 16;

/** Adds to a tally what each user holds in one partition, and returns the steps of work that this took. */
type Counter = (state: PartitionState, tally: Tally) => number;
type Replicas = readonly ({ readonly state: PartitionState } | null)[];

/** The users' usage of one limit at the last count, plus what has been admitted since. */
class Tally extends Shares {
  readonly #counter: Counter;
  #most = 0;
  #validUntilMs: number = Number.NEGATIVE_INFINITY;

  constructor(counter: Counter) {
    super();
    this.#counter = counter;
  }

  /**
   * Recounts the usage in `replicas` if the last count is too old, and returns true if it did. No user is counted with
   * more than `most`.
   */
  refresh(replicas: Replicas, nowMs: number, limit: number): boolean {
    if (nowMs < this.#validUntilMs) return false;
    this.clear();
    this.#most = limit;
    let steps = replicas.length;
    for (const replica of replicas) if (replica !== null) steps += this.#counter(replica.state, this);
    this.#validUntilMs = nowMs + steps / STEPS_PER_MS;
    return true;
  }

  /** Returns how much more the current count may add for `user`. */
  leftFor(user: number): number {
    return Math.max(0, user === NO_USER ? this.#most / SHARE_MAX - this.used : this.#most - this.heldBy(user));
  }
}

/**
 * Returns a counter that adds up what each session holds. `measure` may stop once its result has reached `most`, and
 * counts `amountPerStep` with one step of work.
 */
function countBySession(
  measure: (state: PartitionState, slot: number, limit: number) => number,
  amountPerStep: number = Number.POSITIVE_INFINITY,
): Counter {
  return (state, tally) => {
    const { attachments } = state;
    const usedBefore = tally.used;
    for (let slot = attachments.next(0); slot !== NONE; slot = attachments.next(slot + 1)) {
      const user = attachments.user(slot);
      const left = tally.leftFor(user);
      if (left > 0) tally.add(user, Math.min(left, measure(state, slot, left)));
    }
    return attachments.size + (tally.used - usedBefore) / amountPerStep;
  };
}

const countWaits: Counter = countBySession(({ locks }, slot) => locks.waitCount(slot));
const countSessions: Counter = countBySession(() => 1);

export class SessionShares {
  readonly #context: Pick<NodeContext, 'access' | 'memory' | 'nowMs' | 'replicas'>;
  readonly #lockBytes: Tally = new Tally(countBySession(({ locks }, slot, most) => locks.liveBytesOf(slot, most), 200));
  readonly #sessionBytes: Tally = new Tally(countBySession(({ attachments }, slot) => attachments.bytesOf(slot)));
  readonly #smallEphemeralBytes: Tally = new Tally((state, tally) => this.#countEphemeral(state, tally, false));
  readonly #largeEphemeralBytes: Tally = new Tally((state, tally) => this.#countEphemeral(state, tally, true));
  /** The memory of the lost locks that wait for their lock-delay, at the last count of `#lockBytes`. */
  #abandonedBytes = 0;
  readonly #waits: WeakMap<PartitionState, Tally> = new WeakMap();
  readonly #sessions: WeakMap<PartitionState, Tally> = new WeakMap();

  constructor(context: Pick<NodeContext, 'access' | 'memory' | 'nowMs' | 'replicas'>) {
    this.#context = context;
  }

  /**
   * Returns whether a lock request of `user` is within its share of the partition's waits. `pending` is the number of
   * log entries that have not been applied yet, each of which may add a wait.
   */
  admitWait(user: number, state: PartitionState, pending: number): boolean {
    return this.#admitTo(this.#waits, countWaits, user, state, state.locks.waiting + pending, WAITS_MAX);
  }

  /** Like `admitWait`, but for another session in the partition. */
  admitSession(user: number, state: PartitionState, pending: number): boolean {
    return this.#admitTo(this.#sessions, countSessions, user, state, state.attachments.size + pending, ATTACHMENTS_MAX);
  }

  #admitTo(
    tallies: WeakMap<PartitionState, Tally>,
    counter: Counter,
    user: number,
    state: PartitionState,
    used: number,
    limit: number,
  ): boolean {
    const free = limit - used - 1;
    if (user === NO_USER || isWithinShare(used, free) || !this.#context.access.isShared) return true;
    const tally = tallies.get(state) ?? new Tally(counter);
    tallies.set(state, tally);
    tally.refresh([{ state }], this.#context.nowMs, Number.POSITIVE_INFINITY);
    if (!isWithinShare(tally.heldBy(user), free)) return false;
    tally.add(user, 1);
    return true;
  }

  /** Admits `bytes` of `user` to the reserve for locks. Returns false if the reserve or the user's share is used up. */
  admitLockBytes(user: number, bytes: number, hasDelay: boolean): boolean {
    const { access, memory, replicas, nowMs } = this.#context;
    if (!access.isShared) return memory.admitLock(bytes);
    const { lockReserve } = memory.limits;
    const delayedMax = lockReserve * DELAYED_LOCKS_SHARE;
    const tally = this.#lockBytes;
    if (tally.refresh(replicas, nowMs, lockReserve * SHARE_MAX)) {
      this.#abandonedBytes = 0;
      for (const replica of replicas)
        this.#abandonedBytes += replica?.state.locks.abandonedBytes(delayedMax - this.#abandonedBytes) ?? 0;
    }
    if (hasDelay && this.#abandonedBytes + tally.heldBy(user) + bytes > delayedMax) return false;
    if (!tally.admits(user, bytes, lockReserve - Math.min(this.#abandonedBytes, delayedMax))) return false;
    tally.add(user, bytes);
    return true;
  }

  /** Like `admitLockBytes`, but for the reserve for sessions and the recorded outcomes of their requests. */
  admitSessionBytes(user: number, bytes: number): boolean {
    const { access, memory } = this.#context;
    return access.isShared
      ? this.#admitToReserve(this.#sessionBytes, user, bytes, memory.limits.sessionReserve)
      : memory.hasMemoryForSession;
  }

  /** Like `admitLockBytes`, but for an ephemeral key and the reserve for keys of its size. */
  admitEphemeralBytes(user: number, bytes: number): boolean {
    const { access, memory } = this.#context;
    const owner = access.isShared ? user : NO_USER;
    return bytes > SMALL_EPHEMERAL_BYTES_MAX
      ? this.#admitToReserve(this.#largeEphemeralBytes, owner, bytes, memory.limits.largeEphemeralReserve)
      : this.#admitToReserve(this.#smallEphemeralBytes, owner, bytes, memory.limits.smallEphemeralReserve);
  }

  /** Counts the small or the large ephemeral keys. In a cluster with several users, a key belongs to its lock's holder. */
  #countEphemeral(state: PartitionState, tally: Tally, isLarge: boolean): number {
    const { keys } = state;
    for (const slot of keys.ephemeralSlots()) {
      const bytes = bytesNeeded(keys.keyLength(slot), keys.valueLength(slot));
      if (bytes > SMALL_EPHEMERAL_BYTES_MAX !== isLarge) continue;
      const user = this.#context.access.isShared ? ownerOf(state, slot) : NO_USER;
      tally.add(user, Math.min(bytes, tally.leftFor(user)));
    }
    return keys.ephemeralCount * STEPS_PER_EPHEMERAL_KEY;
  }

  /**
   * Counts `bytes` for `user` and returns true if they fit into its share of `reserve`. No user is counted with more than
   * the largest share, because it got anything beyond that from the ordinary memory, before the node was full.
   */
  #admitToReserve(tally: Tally, user: number, bytes: number, reserve: number): boolean {
    const { replicas, nowMs } = this.#context;
    tally.refresh(replicas, nowMs, reserve * SHARE_MAX);
    if (!tally.admits(user, bytes, reserve)) return false;
    tally.add(user, bytes);
    return true;
  }
}

/** Returns the user whose session holds the lock of the ephemeral key in `slot`. */
function ownerOf({ keys, locks, attachments }: PartitionState, slot: number): number {
  const start = keys.keyOffset(slot);
  const lock = locks.find(keys.keyChunk(slot), start, start + keys.keyLength(slot));
  return attachments.user(locks.requests.attachment(locks.firstGranted(lock)));
}
