/**
 * Applies an `evictKey` entry (C33). It has the layout of an `expireKey` entry, followed by the deadline that the key
 * had when the primary selected it:
 *
 *     epoch u32 | operation u32 | keyLength u16 | key | deadline u64
 */
import { readI32, readU16, readU32, writeU32 } from '../../base/bytes.ts';
import { EXPIRE_KEY, EXPIRE_KEY_LENGTH } from '../../replication/entry-layout.ts';
import type { PartitionState } from '../partition-state.ts';
import { KeyChange } from './key-listeners.ts';

export const EVICT_DEADLINE_BYTES = 8;
const TWO_TO_32 = 0x1_0000_0000;

export function writeEvictDeadline(body: Uint8Array, at: number, deadlineMs: number): void {
  writeU32(body, at, Math.floor(deadlineMs / TWO_TO_32));
  writeU32(body, at + 4, deadlineMs >>> 0);
}

/**
 * Removes the key and returns true, unless it was rewritten, persisted or given a later deadline after the entry was
 * appended.
 */
export function applyEviction({ entry, keys, keyListeners }: PartitionState): boolean {
  const { data, body } = entry;
  const keyStart = body + EXPIRE_KEY;
  const keyEnd = keyStart + readU16(data, body + EXPIRE_KEY_LENGTH);
  const slot = keys.find(data, keyStart, keyEnd);
  if (slot < 0 || !keys.isEvictable(slot)) return false;
  if (keys.epoch(slot) !== readU32(data, body) || keys.operation(slot) !== readI32(data, body + 4)) return false;
  const selectedDeadlineMs = readU32(data, keyEnd) * TWO_TO_32 + readU32(data, keyEnd + 4);
  if (Math.floor(keys.deadlineMs(slot)) > selectedDeadlineMs) return false;
  keys.remove(slot);
  keyListeners.notify(KeyChange.evicted, data, keyStart, keyEnd);
  return true;
}
