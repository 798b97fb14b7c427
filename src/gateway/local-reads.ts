/** Reads keys directly from this node's memory, which saves the gateways a request. */

import { hashSlot, partitionOfSlot } from '../base/hash-slot.ts';
import type { Outline } from '../client/connection/reply-decoders.ts';
import type { Node } from '../node/node.ts';
import type { PartitionPrimary } from '../node/partition/partition-primary.ts';
import { NOT_NOW } from '../node/partition/partition-reads.ts';
import { VALUE_PREFIX_BYTES } from '../protocol/atomic-codec.ts';
import { INLINE_VALUE_BYTES_MAX } from '../protocol/limits.ts';

/** The result of a key lookup, or null if the key does not exist. */
export type Found = Outline<Buffer> | null;

/** The keys of a replica on this node. */
export type ReplicaKeys = PartitionPrimary['state']['keys'];

export function partitionOf(node: Node, key: Uint8Array): number {
  return partitionAt(node, key, key.length);
}

/** Returns the partition of the key `bytes[0, length)`. */
export function partitionAt({ context }: Node, bytes: Uint8Array, length: number): number {
  return partitionOfSlot(hashSlot(bytes, 0, length), context.partitionCount);
}

/** Counts a read that was served without a request, for the metrics and the hot keys. */
export function countSyncRead(node: Node, key: Uint8Array): void {
  node.requestStats.countSyncRead();
  node.dataPlane.hotKeys.counts.read(key, 0, key.length, false);
}

/**
 * Reads a key synchronously from this node's memory. A large value is omitted: only its size is returned.
 *
 * Returns null if the key does not exist, and undefined if this node is not the key's primary or the read would have to
 * wait. With `scratch`, the value is that buffer, of which the first `size` bytes are valid.
 */
export function tryReadSync(node: Node, key: Uint8Array, scratch?: Buffer): Found | undefined {
  const primary = node.context.primaries[partitionOf(node, key)];
  if (!primary || node.context.stopping) return undefined;
  const slot = primary.reads.slotNow(key);
  if (slot === NOT_NOW) return undefined;
  countSyncRead(node, key);
  if (slot < 0) return null;
  const { keys } = primary.state;
  const size = keys.valueLength(slot);
  const value = size > INLINE_VALUE_BYTES_MAX ? null : (scratch ?? Buffer.allocUnsafe(size));
  if (value !== null) keys.copyValue(slot, value, 0);
  const dueMs = keys.deadlineMs(slot);
  const ttlMs = dueMs === 0 ? null : Math.max(1, dueMs - primary.logTimeMs());
  return { value, size, revision: revisionOf(keys.epoch(slot), keys.operation(slot)), ttlMs };
}

/**
 * Returns a value from this node's replica if the replica has exactly the given revision, otherwise null. A revision
 * identifies a single value, so the result is correct even if the replica is lagging. With 'any', it may be outdated.
 */
export function storedValue(node: Node, key: Uint8Array, revision: bigint | 'any'): Uint8Array | null {
  const keys = node.dataPlane.staleReads.readable(partitionOf(node, key))?.state.keys;
  const slot = keys?.find(key, 0, key.length) ?? -1;
  if (keys === undefined || slot < 0) return null;
  if (revision !== 'any' && revisionOf(keys.epoch(slot), keys.operation(slot)) !== revision) return null;
  if (keys.valueLength(slot) > INLINE_VALUE_BYTES_MAX) return keys.largeValue(slot);
  const value = Buffer.allocUnsafe(keys.valueLength(slot));
  keys.copyValue(slot, value, 0);
  return value;
}

/** Returns the size and a copy of the first bytes of a value in this node's replica, which may be outdated. */
export function storedHeader(node: Node, key: Uint8Array): { value: Uint8Array; size: number } | null {
  const value = replicaReaderOf(node, key)?.(key, key.length)?.value;
  return value ? { value: new Uint8Array(value.subarray(0, VALUE_PREFIX_BYTES)), size: value.length } : null;
}

/**
 * Looks up the key `bytes[0, length)`. The value may be outdated, and is a view that the replica's next write can
 * change.
 */
export type ReplicaReader = (bytes: Uint8Array, length: number) => { value: Uint8Array; revision: bigint } | null;

/** Returns a reader of this node's replica of the partition of `key`, or null if it has no complete one. */
export function replicaReaderOf(node: Node, key: Uint8Array): ReplicaReader | null {
  const keys = node.dataPlane.staleReads.readable(partitionOf(node, key))?.state.keys;
  if (keys === undefined) return null;
  return (bytes, length) => {
    const slot = keys.find(bytes, 0, length);
    if (slot < 0) return null;
    const size = keys.valueLength(slot);
    const start = keys.valueOffset(slot);
    const value = size === 0 ? new Uint8Array(0) : keys.valueChunk(slot).subarray(start, start + size);
    return { value, revision: revisionOf(keys.epoch(slot), keys.operation(slot)) };
  };
}

function revisionOf(epoch: number, operation: number): bigint {
  return (BigInt(epoch) << 32n) | BigInt(operation);
}
