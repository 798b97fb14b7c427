/** What a partition's primary asks of the node it is on. */
import type { ReplyTarget } from '../connection/reply.ts';
import type { LockLosses } from '../locks/lock-losses.ts';
import type { Followers } from '../replication/followers.ts';
import type { LargeWrites } from '../replication/large-writes.ts';
import type { Replicator } from '../replication/replicator.ts';
import type { Clearance } from './clearance.ts';
import type { LeasedAnswers } from './leased-answers.ts';
import type { ParkedRequests } from './parked-requests.ts';
import type { StrictReads } from './strict-reads.ts';

/** In place of a position: what a request that was put aside waits for. */
export const Until = {
  /** The partition serves here. */
  serving: -1,
  /** Its primary holds the lease of everybody who could elect another (R12). */
  leased: -2,
  /** The cluster map allows the lease of the requested lock (L15). */
  leaseBound: -3,
} as const;

/** The parts of its node that a primary hands something to, or asks. */
export interface PrimaryHost {
  readonly replicator: Pick<Replicator, 'replicate'>;
  readonly followers: Pick<Followers, 'hasRoom' | 'hasRoomForLock' | 'hasRoomForSession' | 'obstacle' | 'isWaitedFor'>;
  readonly largeWrites: Pick<LargeWrites, 'gone'>;
  readonly clearance: Pick<Clearance, 'wait'>;
  readonly leasedAnswers: Pick<LeasedAnswers, 'may' | 'mayNow'>;
  readonly parked: Pick<ParkedRequests, 'park'>;
  readonly strictReads: Pick<StrictReads, 'add'>;
  readonly losses: Pick<LockLosses, 'add'>;
  readonly connections: { of(id: number): ReplyTarget | null };
}
