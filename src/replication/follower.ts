/** The primary's record of the replication progress of one other replica of its partition. */

export const FollowerState = {
  /** The replica has not acknowledged anything in this epoch, so the contents of its log are unknown. */
  unknown: 0,
  /** The replica has acknowledged this epoch, and its log matches the primary's up to `match`. */
  following: 1,
  /** The replica needs entries that the primary has already discarded, so it must receive a snapshot. */
  needsSnapshot: 2,
} as const;

export class Follower {
  /** The slot of the replica's node in the cluster map. */
  readonly member: number;
  /**
   * The replica has all entries before this log position. In the `following` state, match ≤ sent ≤ the end of the log.
   */
  match = 0;
  /** The log position of the next entry to send. */
  sent = 0;
  state: number = FollowerState.unknown;
  /** True if the replica is in the in-sync set of the last applied cluster map. */
  inSync = false;
  /** True if the replica is being proposed for the in-sync set, and the outcome is not known yet (R5, R19). */
  proposed = false;
  /** True if, at the last check, the replica only had to reach the commit point to be proposed (R19). */
  mayJoin = false;

  /** The log position of the snapshot that is being sent to the replica, or -1 if none is. */
  snapshotAt = -1;

  constructor(member: number) {
    this.member = member;
  }

  /** True if an entry cannot commit until this replica has acknowledged it (R5). */
  get mustHold(): boolean {
    return this.inSync || this.proposed;
  }

  /** True if the replica is replaying the log in order to join the in-sync set. */
  get isJoining(): boolean {
    return this.mayJoin && !this.inSync && this.state === FollowerState.following;
  }

  /** The first log position that the primary must retain for this replica, or Infinity if it needs no entries. */
  get neededFrom(): number {
    if (this.state === FollowerState.following) return this.match;
    if (this.state === FollowerState.unknown) return this.sent;
    return this.snapshotAt < 0 ? Number.POSITIVE_INFINITY : this.snapshotAt;
  }
}
