/**
 * The state of one replica of a partition that persists across role changes: the log, the commit point and the newest
 * epoch that the replica has seen (R2). The roles (primary.ts, backup.ts) are replaced as the cluster map changes.
 */
import { assert } from '../base/assert.ts';
import { CLOCK_DRIFT } from '../base/clock-drift.ts';
import { origins } from '../base/origins.ts';
import type { Revision } from '../base/revision.ts';
import { type EpochStart, EpochStarts } from './epoch-starts.ts';
import { ReplicationLog } from './replication-log.ts';

export class Replica {
  readonly log: ReplicationLog = new ReplicationLog();
  readonly epochs: EpochStarts = new EpochStarts();
  /** The commit point. All entries before this log position are known to be committed. */
  commit: number = origins.logPosition;
  /**
   * The newest epoch in which this replica has participated. It rejects entries from primaries of older epochs (R2).
   */
  promised = 0;
  /**
   * The latest known reading of the log clock, or 0 if there is none. `lastTakenAtMs` is the latest monotonic time at
   * which it can have been taken. The reading must come from a primary that had every entry of this log, because the
   * clock of any other primary may be far ahead of those entries (R23).
   */
  lastTimeMs = 0;
  lastTakenAtMs = 0;

  /** The revision of the last log entry. */
  get last(): Revision {
    return this.epochs.lastBefore(this.log.next);
  }

  /** True if the replica has never had a log entry. */
  get isEmpty(): boolean {
    return this.log.next === origins.logPosition;
  }

  /**
   * Records another reading of the same primary's clock. Ignores a reading that is not newer than the last one. A
   * reading that arrives late, as after a pause of this process, is dated from the previous one (R23).
   */
  observeTime(timeMs: number, nowMs: number): void {
    if (timeMs <= this.lastTimeMs) return;
    this.resetTime(timeMs, Math.min(nowMs, this.lastTakenAtMs + (timeMs - this.lastTimeMs) / (1 - CLOCK_DRIFT)));
  }

  /** Switches to the clock of another primary, even if that clock is behind the previous one (R23). */
  resetTime(timeMs: number, nowMs: number): void {
    this.lastTimeMs = timeMs;
    this.lastTakenAtMs = nowMs;
  }

  /**
   * Estimates the current log time: the primary's last known clock reading plus the monotonic time elapsed since (R23).
   */
  logTimeAt(nowMs: number): number {
    return Math.floor(this.lastTimeMs + Math.max(0, nowMs - this.lastTakenAtMs));
  }

  promise(epoch: number): void {
    assert(epoch >= this.promised, 'the epoch of a replica must not decrease (R2)');
    this.promised = epoch;
  }

  /** Discards the log entry at `position` and all later entries, which must be uncommitted (R15). */
  truncate(position: number): void {
    assert(position >= this.commit, 'cannot truncate a committed log entry (R15)');
    this.log.truncate(position);
    this.epochs.truncate(position);
  }

  dropBefore(position: number): void {
    this.log.dropBefore(position);
    this.epochs.forgetBefore(position);
  }

  /**
   * Restarts the log at `position` after loading a snapshot that covers all earlier entries (R21). The last element of
   * `epochs` is the epoch of the snapshot's last entry.
   */
  restart(position: number, epochs: readonly EpochStart[], timeMs: number, nowMs: number): void {
    assert(position >= this.commit, 'cannot load a snapshot older than the commit point (R21)');
    this.log.startAt(position);
    this.epochs.reset(epochs);
    this.commit = position;
    this.resetTime(timeMs, nowMs);
  }

  /** Discards the entire log, when a lost partition is restarted empty (R9) or a snapshot needs the memory (R21). */
  forget(): void {
    this.log.startAt(origins.logPosition);
    this.epochs.reset([]);
    this.commit = origins.logPosition;
    this.resetTime(0, 0);
  }
}
