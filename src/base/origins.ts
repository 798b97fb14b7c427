/**
 * The values at which counters start (docs/internals/counters.md). Only test tools change them, so that a counter
 * reaches its limit within seconds. They do so before any node or client exists, and alike in all of them.
 */
export const origins = {
  /** The position of the first entry in a partition's log. */
  logPosition: 0,
  /** The KiB of values that the entries of a log have built. */
  builtKib: 0,
  /** The operation numbers that count as used in the epoch of a partition that is new, loaded or was idle. */
  usedOperations: 0,
  /** The sequence number of a session's first write in a partition, as a signed 32-bit integer. */
  sequence: 1,
  messageId: 0,
  flow: 0,
  lockDeadline: 0,
  confirmationRound: 0,
  deadlockRound: 0,
  snapshot: 0,
  loan: 0,
  mapVersion: 1,
  raftIndex: 1,
  raftTerm: 1,
};
