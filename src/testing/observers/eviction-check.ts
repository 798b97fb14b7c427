/** Checks that an eviction entry removes only a key that may be evicted (C33). */
import { readU16 } from '../../base/bytes.ts';
import { ELECTION_PREFIX, KEEP_SUFFIX } from '../../base/protected-keys.ts';
import type { PartitionState } from '../../node/partition/partition-state.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import { EXPIRE_KEY, EXPIRE_KEY_LENGTH } from '../../replication/entry-layout.ts';
import { ENTRY_HEAD_BYTES, type ReplicationLog } from '../../replication/replication-log.ts';

const decoder = new TextDecoder();

/**
 * Returns the key that the unapplied entry at `position` names, if the entry is an eviction and the key exists and must
 * survive it. Returns null otherwise.
 */
export function protectedKeyOf(keys: PartitionState['keys'], log: ReplicationLog, position: number): string | null {
  if (log.kind(position) !== EntryKind.evictKey) return null;
  const body = log.offset(position) + ENTRY_HEAD_BYTES;
  const bytes = log.data.subarray(body + EXPIRE_KEY, body + EXPIRE_KEY + readU16(log.data, body + EXPIRE_KEY_LENGTH));
  const slot = keys.find(bytes, 0, bytes.length);
  if (slot < 0) return null;
  const key = decoder.decode(bytes);
  const hasProtectedName = key.endsWith(KEEP_SUFFIX) || key.startsWith(ELECTION_PREFIX);
  return keys.deadlineMs(slot) === 0 || keys.isEphemeral(slot) || hasProtectedName ? key : null;
}
