/** What this node knows of the members that follow the partitions it is primary of: whether they can be counted on, and have room. */
import { type Follower, FollowerState } from '../../replication/follower.ts';
import type { NodeContext } from '../context.ts';
import { PENDING_BYTES_MAX } from '../partition/admission.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Peer } from '../peers/peer.ts';

/** A follower whose link broke is waited for so long, and no longer than this much of the log. */
const EXPECTED_BACK_MS = 30_000;
const KEPT_FOR_ABSENT_BYTES: number = 256 * 1024;
/** With a log so long, writes are about to outrun the follower that it is kept for. */
export const LONG_LOG_BYTES: number = PENDING_BYTES_MAX / 4;
/** Writes are held back for a fill for so long, well within the deadline of a request; twice as long each time that was not enough. */
const HOLD_MS = 2000;
const HOLD_MS_MAX = 60_000;
const FORGET_MS = 300_000;

interface Hold {
  /** Position of the snapshot that it is for. */
  readonly snapshotAt: number;
  readonly lastsMs: number;
  readonly untilMs: number;
}

export class Followers {
  readonly #context: NodeContext;
  readonly #holds: WeakMap<Follower, Hold> = new WeakMap();

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Returns whether the partition may grow by `bytes`, here and at its in-sync replicas. If so, the bytes are counted. */
  hasRoom(bytes: number, partition: PartitionPrimary): boolean {
    const { memory, members } = this.#context;
    return fullFollowerOf(partition, members) === null && memory.admit(bytes);
  }

  /** The same for a lock request, which may use the reserve for locks when the memory is full. */
  hasRoomForLock(bytes: number, partition: PartitionPrimary): boolean {
    return this.hasRoom(bytes, partition) || this.#context.memory.admitLock(bytes);
  }

  /**
   * Whether one more session, or more records of one, may be kept: while memory is used up, too, so that clients that are new can
   * delete.
   */
  hasRoomForSession(partition: PartitionPrimary): boolean {
    return this.hasRoom(0, partition) || this.#context.memory.hasRoomForSession;
  }

  /** Why one of those that must hold what is written cannot be counted on now, in words; or null. */
  obstacle({ member, mustHold, state }: Follower): string | null {
    if (!mustHold) return null;
    const peer = this.#context.members.anyPeerOf(member);
    if (peer === null) return `the member in slot ${member} is not there`;
    if (peer.state !== 'up') return `replica ${peer.name}: ${peer.reason}`;
    if (!peer.isNamed) return `replica ${peer.name} was restarted and is not in sync yet`;
    return state === FollowerState.following ? null : `replica ${peer.name} has not joined yet`;
  }

  /** Whether what it lacks of the partition's log is kept for it: it is there, or was until a moment ago. */
  isWaitedFor(follower: Follower, { log }: PartitionPrimary): boolean {
    const logBytes = log.usedBytes;
    const peer = this.#context.members.peerOf(follower.member);
    if (peer === null) return false;
    if (peer.control !== null && peer.state !== 'silent') {
      return logBytes <= PENDING_BYTES_MAX || this.#holdsWritesFor(follower);
    }
    if (peer.control !== null) return logBytes <= KEPT_FOR_ABSENT_BYTES;
    return logBytes <= KEPT_FOR_ABSENT_BYTES && this.#context.nowMs - peer.lostAtMs < EXPECTED_BACK_MS;
  }

  /**
   * H7: while a full log is kept, writes are refused (`isBackedUp`) and their clients repeat them. That lets a fill gain on them
   * which would otherwise begin anew for ever.
   */
  #holdsWritesFor(follower: Follower): boolean {
    const { nowMs } = this.#context;
    const { snapshotAt } = follower;
    const hold = this.#holds.get(follower);
    if (snapshotAt < 0 || snapshotAt === hold?.snapshotAt) return hold !== undefined && nowMs < hold.untilMs;
    const isAgain = hold !== undefined && nowMs - hold.untilMs < FORGET_MS;
    const lastsMs = isAgain ? Math.min(HOLD_MS_MAX, 2 * hold.lastsMs) : HOLD_MS;
    this.#holds.set(follower, { snapshotAt, lastsMs, untilMs: nowMs + lastsMs });
    return true;
  }
}

/** Returns a follower that must hold every write of the partition and has reached its memory limit, or null. */
export function fullFollowerOf({ primary }: PartitionPrimary, members: NodeContext['members']): Peer | null {
  const { followers } = primary;
  for (let index = 0; index < followers.length; index += 1) {
    const follower = followers[index] as Follower;
    const peer = follower.mustHold ? members.peerOf(follower.member) : null;
    if (peer?.memoryFull === true) return peer;
  }
  return null;
}
