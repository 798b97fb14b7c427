/**
 * The kinds of internal entries in a partition's log. The numbers are part of the wire format and never change. The
 * numbers that are missing here belong to client writes: see `WriteKind` in protocol/operations.ts.
 */
export const EntryKind = {
  /** Carries only the primary's commit point. Backups do not append it. */
  commitOnly: 0,
  /** The first entry of an epoch. Its body names the previous entry: epoch u32, operation u32. */
  barrier: 1,
  /** Removes a key whose TTL has expired: the value's epoch u32 and operation u32, keyLength u16, key. */
  expireKey: 5,
  /** Attaches a session to the partition. */
  attach: 6,
  /** Detaches a session that has closed or expired: attachment epoch u32, operation u32, lost u8. */
  detach: 7,
  /** Cancels a lock request, which it names by attachment and sequence number. */
  cancel: 10,
  /** Ends the lock-delay of a lost lock (L13): the token's epoch u32 and operation u32, keyLength u16, key. */
  endDelay: 11,
  /** Registers or drops the feed of a watched key or prefix (C7). */
  feed: 15,
  /** Evicts a key to free memory (C33): the fields of `expireKey`, then the key's deadline u64. */
  evictKey: 16,
  /** Copies a key into its history before a write (Q9). The layout is in state/operations/save-version.ts. */
  saveVersion: 21,
} as const;
