/** The interface between a partition's primary and the node that hosts it. */
import type { ReplyTarget } from '../connection/reply.ts';
import type { Evictor } from '../eviction/evictor.ts';
import type { LockLosses } from '../locks/lock-losses.ts';
import type { Policies } from '../policies/policies.ts';
import type { Followers } from '../replication/followers.ts';
import type { LargeWrites } from '../replication/large-writes.ts';
import type { Replicator } from '../replication/replicator.ts';
import type { AbsenceTokens } from './absences.ts';
import type { Clearance } from './clearance.ts';
import type { LeasedReplies } from './leased-replies.ts';
import type { ParkedRequests } from './parked-requests.ts';
import type { StrictReads } from './strict-reads.ts';
import type { WaveProgress } from './wave-spans.ts';

/**
 * The conditions that a deferred request can wait for. They are negative so that they can be used in place of a log
 * position.
 */
export const Until = {
  /** Wait until this node starts serving the partition. */
  serving: -1,
  /** Wait until the cluster map allows a lease as long as the one that the lock request needs (L15). */
  leaseBound: -2,
} as const;

/** The node-wide services that a partition's primary uses. */
export interface PrimaryHost {
  readonly replicator: Pick<Replicator, 'replicate' | 'defer'>;
  readonly followers: Pick<
    Followers,
    'hasMemory' | 'hasMemoryForSession' | 'causeOfRejection' | 'blockingReason' | 'shouldRetainLogFor'
  >;
  readonly evictor: Pick<Evictor, 'isOn' | 'onRejected' | 'onApplied'>;
  readonly policies: Pick<Policies, 'isOn' | 'check' | 'passes' | 'onAdmitted'>;
  readonly largeWrites: Pick<LargeWrites, 'discardUpload' | 'onAcknowledged'>;
  readonly clearance: Pick<Clearance, 'wait'>;
  readonly leasedReplies: Pick<LeasedReplies, 'may' | 'mayNow'>;
  readonly parked: Pick<ParkedRequests, 'park'>;
  readonly strictReads: Pick<StrictReads, 'add' | 'leaseWaits'>;
  readonly waveProgress: WaveProgress;
  readonly absenceTokens: AbsenceTokens;
  readonly losses: Pick<LockLosses, 'add'>;
  readonly connections: { of(id: number): ReplyTarget | null };
}
