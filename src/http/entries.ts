/** Looks up keys for the HTTP API: directly in this node's memory if possible, otherwise through an internal client. */

import { hashSlot, partitionOfSlot } from '../base/hash-slot.ts';
import { type Entry, type Outline, Shape } from '../client/connection/reply-decoders.ts';
import type { Operation } from '../client/requests/operation.ts';
import { sendCustomRead } from '../client/requests/requester.ts';
import { bytesField, type KeyDetails } from '../documents/key-json.ts';
import { KeyvalError } from '../errors.ts';
import type { Node } from '../node/node.ts';
import { NOT_NOW } from '../node/partition/partition-reads.ts';
import { OmitFlag, ReadsFlag } from '../protocol/client-codec.ts';
import { INLINE_VALUE_BYTES_MAX } from '../protocol/limits.ts';
import { type Call, yieldTurn } from './call.ts';

const CONCURRENT_READS = 256;

/** The result of a key lookup, or null if the key does not exist. */
export type Found = Outline<Buffer> | null;

export function partitionOf({ context }: Node, key: Uint8Array): number {
  return partitionOfSlot(hashSlot(key, 0, key.length), context.partitionCount);
}

/**
 * Reads a key synchronously from this node's memory. A large value is omitted: only its size is returned.
 *
 * Returns null if the key does not exist, and undefined if this node is not the key's primary or the read would have to
 * wait.
 */
export function tryReadSync(node: Node, key: Uint8Array): Found | undefined {
  const primary = node.context.primaries[partitionOf(node, key)];
  if (!primary || node.context.stopping) return undefined;
  const slot = primary.reads.slotNow(key);
  if (slot === NOT_NOW) return undefined;
  node.requestStats.countSyncRead();
  node.dataPlane.hotKeys.counts.read(key, 0, key.length, false);
  if (slot < 0) return null;
  const { keys } = primary.state;
  const size = keys.valueLength(slot);
  const value = size > INLINE_VALUE_BYTES_MAX ? null : Buffer.allocUnsafe(size);
  if (value !== null) keys.copyValue(slot, value, 0);
  const dueMs = keys.deadlineMs(slot);
  const ttlMs = dueMs === 0 ? null : Math.max(1, dueMs - primary.logTimeMs());
  return { value, size, revision: revisionOf(keys.epoch(slot), keys.operation(slot)), ttlMs };
}

/**
 * Returns a large value from this node's replica if the replica has exactly the given revision, otherwise null. A
 * revision identifies a single value, so the result is correct even if the replica is lagging.
 */
export function storedValue(node: Node, key: Uint8Array, revision: bigint): Uint8Array | null {
  const keys = node.dataPlane.staleReads.readable(partitionOf(node, key))?.state.keys;
  const slot = keys?.find(key, 0, key.length) ?? -1;
  if (keys === undefined || slot < 0) return null;
  return revisionOf(keys.epoch(slot), keys.operation(slot)) === revision ? keys.largeValue(slot) : null;
}

function revisionOf(epoch: number, operation: number): bigint {
  return (BigInt(epoch) << 32n) | BigInt(operation);
}

/**
 * Reads a key's size, revision and TTL. `flags` has an `OmitFlag` that selects which values are left out of the reply,
 * and optionally `LISTING_FLAG`.
 */
export function readOutline(call: Call, key: Uint8Array, flags: number): Promise<Found> {
  return read(call, key, (operation) => {
    operation.shape = Shape.outline;
    operation.flags |= flags;
  });
}

/**
 * Reads a key with its complete value. `reserve` is called with the size of a large value before memory is allocated,
 * and may throw to reject the read. `flags` is 0 or `LISTING_FLAG`.
 */
export async function readWithValue(
  call: Call,
  key: Uint8Array,
  reserve: (bytes: number) => void,
  flags = 0,
): Promise<Found> {
  const entry = await read<Entry<Buffer> | null>(call, key, (operation) => {
    operation.shape = Shape.entry;
    operation.flags |= flags;
    operation.reserve = reserve;
  });
  return entry && { ...entry, size: entry.value.length };
}

/** Sends a read through the internal client. With `?local`, the read goes to this node's replica and may be stale. */
function read<T>({ clients, node, query }: Call, key: Uint8Array, fill: (operation: Operation) => void): Promise<T> {
  const client = clients.keys;
  return sendCustomRead(client, key, (operation) => {
    if (query.flag('local')) {
      operation.flags = ReadsFlag.stale;
      operation.link =
        client.dispatcher.links.find(({ endpoint }) => endpoint === node.context.settings.address) ?? null;
      if (operation.link === null) throw new KeyvalError('KV_MOVED', 'this node is not a member of the cluster');
    }
    fill(operation);
  });
}

/** Returns the response to `?details`: the size, revision and TTL of a key. */
export function detailsToJson(key: Buffer, found: Outline<Buffer>, withValue: boolean): KeyDetails {
  const { size, revision, ttlMs, value } = found;
  return {
    ...bytesField('key', key),
    bytes: size,
    revision: `${revision}`,
    ...(ttlMs !== null && { ttlMs }),
    ...(withValue && value !== null && bytesField('value', value)),
  };
}

/** Returns the details of a listed key, or null if the key was deleted since the scan. */
export async function readDetails(call: Call, key: Buffer): Promise<KeyDetails | null> {
  const found = await readOutline(call, key, OmitFlag.any);
  return found && detailsToJson(key, found, false);
}

/** Calls `read` for every key, a bounded number at a time, and returns the results in order. */
export async function readAll<T>(call: Call, keys: readonly Buffer[], read: (key: Buffer) => T): Promise<Awaited<T>[]> {
  const rows: Awaited<T>[] = [];
  while (rows.length < keys.length) {
    const batch = keys.slice(rows.length, rows.length + CONCURRENT_READS);
    for (const row of await Promise.all(batch.map(read))) rows.push(row);
    await yieldTurn(call);
  }
  return rows;
}
