/** The timeouts and size limits of Raft, with their defaults. */

import { assert } from '../base/assert.ts';

export interface RaftSettings {
  /**
   * The interval between the leader's heartbeats. A gap of more than two intervals between a node's own ticks counts as
   * a process pause.
   */
  readonly heartbeatMs: number;
  /** The minimum election timeout. A leader also steps down if a majority has not replied for this long. */
  readonly electionMs: number;
  /** The time added to a node's election timeout for each voter with a longer uptime. */
  readonly seniorityMs: number;
  /** The maximum random time added to the election timeout, so that a split vote is unlikely to repeat. */
  readonly jitterMs: number;
  /** The maximum size of one proposal. Larger proposals are rejected. */
  readonly entryBytesMax: number;
  /** The maximum total size of the entries in one append message. A single entry may exceed it. */
  readonly messageBytesMax: number;
  /** The maximum number of unacknowledged append messages per follower. `inFlightBytesMax` limits their total size. */
  readonly inFlightMessagesMax: number;
  readonly inFlightBytesMax: number;
  /** The maximum total size of uncommitted entries. Further proposals are rejected. */
  readonly uncommittedBytesMax: number;
  /** The maximum size of the in-memory log. Further proposals are rejected until the log has been compacted. */
  readonly logBytesMax: number;
  /** The maximum size of a snapshot, which must fit into one network frame. */
  readonly snapshotBytesMax: number;
  /** The number of entries retained after compaction, so that a slightly lagging follower does not need a snapshot. */
  readonly keptEntries: number;
  /** A snapshot is taken after this many entries have been applied, or when the log reaches `compactBytes`. */
  readonly compactEntries: number;
  readonly compactBytes: number;
  /** The maximum total size of the committed entries in one `Ready` batch. A single entry may exceed it. */
  readonly applyBytesMax: number;
  /**
   * The maximum number of outgoing messages queued while a disk write is pending. The oldest ones are dropped, which
   * Raft tolerates like packet loss.
   */
  readonly outboxMax: number;
}

const KIB = 1024;
const MIB: number = 1024 * 1024;

export const defaultRaftSettings: RaftSettings = {
  heartbeatMs: 100,
  electionMs: 600,
  seniorityMs: 100,
  jitterMs: 50,
  entryBytesMax: MIB,
  messageBytesMax: 256 * KIB,
  inFlightMessagesMax: 64,
  inFlightBytesMax: 4 * MIB,
  uncommittedBytesMax: 8 * MIB,
  logBytesMax: 64 * MIB,
  snapshotBytesMax: 12 * MIB,
  keptEntries: 512,
  compactEntries: 4096,
  compactBytes: 4 * MIB,
  applyBytesMax: MIB,
  outboxMax: 4096,
};

/**
 * Returns how long a follower ignores vote requests after a message from its leader (Raft thesis 4.2.3). This is one
 * heartbeat interval less than the minimum election timeout. Voters receive the last heartbeat at slightly different
 * times, and those that received it last must not ignore the first candidate.
 */
export function stickyMs(settings: RaftSettings): number {
  return settings.electionMs - settings.heartbeatMs;
}

/**
 * Returns the gap between two ticks above which the process is considered to have been paused: the normal interval of
 * one heartbeat, plus one more.
 */
export function pauseMs(settings: RaftSettings): number {
  return 2 * settings.heartbeatMs;
}

/** Returns how long the leader waits for a follower to acknowledge a snapshot before it retries. */
export function snapshotRetryMs(settings: RaftSettings): number {
  return 3 * settings.electionMs;
}

export function checkSettings(settings: RaftSettings): void {
  const { heartbeatMs, electionMs } = settings;
  assert(heartbeatMs > 0 && electionMs >= 3 * heartbeatMs, 'electionMs must be at least 3 * heartbeatMs');
  assert(settings.uncommittedBytesMax >= settings.entryBytesMax, 'uncommittedBytesMax must be at least entryBytesMax');
  assert(settings.logBytesMax >= settings.uncommittedBytesMax, 'logBytesMax must be at least uncommittedBytesMax');
  assert(settings.logBytesMax > settings.compactBytes, 'logBytesMax must be greater than compactBytes');
  assert(
    settings.inFlightMessagesMax >= 1 && settings.inFlightBytesMax >= 1,
    'the in-flight limits must be at least 1',
  );
}
