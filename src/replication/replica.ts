/**
 * What one replica of a partition holds, whatever its role: the log, how far it is known to be committed, and the newest
 * epoch it has taken part in (R2). The roles come and go with the cluster map: primary.ts, backup.ts.
 */
import { assert } from '../base/assert.ts';
import type { Revision } from '../base/revision.ts';
import { type EpochStart, EpochStarts } from './epoch-starts.ts';
import { ReplicationLog } from './replication-log.ts';

export class Replica {
  readonly log: ReplicationLog = new ReplicationLog();
  readonly epochs: EpochStarts = new EpochStarts();
  /** Entries before this position are known to be committed; it never goes back. */
  commit = 0;
  /** Newest epoch of the partition's configuration that it has taken part in: it acknowledges none below (R2). */
  promised = 0;
  /**
   * R23: the latest known reading of the log clock (0: none), and the monotonic time at which it was received. The reading must come
   * from a primary that held every entry of this log. The clock of any other primary may be far ahead of those entries.
   */
  lastTimeMs = 0;
  lastTakenAtMs = 0;

  /** The last entry held. */
  get last(): Revision {
    return this.epochs.lastBefore(this.log.next);
  }

  /** True when it never held an entry. */
  get isEmpty(): boolean {
    return this.log.next === 0;
  }

  /** R23: records another reading of the same primary's clock. Ignores a reading that is not newer than the last one. */
  sawTime(timeMs: number, nowMs: number): void {
    if (timeMs > this.lastTimeMs) this.resetTime(timeMs, nowMs);
  }

  /** R23: switches to the clock of another primary, even if that clock is behind the previous one. */
  resetTime(timeMs: number, nowMs: number): void {
    this.lastTimeMs = timeMs;
    this.lastTakenAtMs = nowMs;
  }

  /** R23: log time as near as a backup can tell: that of the last entry, and what has passed until `nowMs`, monotonic. */
  logTimeAt(nowMs: number): number {
    return Math.floor(this.lastTimeMs + Math.max(0, nowMs - this.lastTakenAtMs));
  }

  promise(epoch: number): void {
    assert(epoch >= this.promised, 'R2: an epoch is never taken back');
    this.promised = epoch;
  }

  /** R15: forgets `position` and all behind it. */
  truncate(position: number): void {
    assert(position >= this.commit, 'R15: a committed entry is never cut off');
    this.log.truncate(position);
    this.epochs.truncate(position);
  }

  dropBefore(position: number): void {
    this.log.dropBefore(position);
    this.epochs.forgetBefore(position);
  }

  /** R21: the state of a snapshot stands for everything before `position`, whose entry before is the last of `epochs`. */
  restart(position: number, epochs: readonly EpochStart[], timeMs: number, nowMs: number): void {
    assert(position >= this.commit, 'R21: a snapshot never takes back what is committed');
    this.log.startAt(position);
    this.epochs.reset(epochs);
    this.commit = position;
    this.resetTime(timeMs, nowMs);
  }

  /** R9: the partition begins anew, empty. */
  forget(): void {
    this.log.startAt(0);
    this.epochs.reset([]);
    this.commit = 0;
    this.resetTime(0, 0);
  }
}
