/** Looks up keys for the HTTP API through an internal client. */

import { type Entry, type Outline, Shape } from '../client/connection/reply-decoders.ts';
import type { Operation } from '../client/requests/operation.ts';
import { sendCustomRead } from '../client/requests/requester.ts';
import { bytesField, type KeyDetails } from '../documents/key-json.ts';
import { KeyvalError } from '../errors.ts';
import type { Found } from '../gateway/local-reads.ts';
import { OmitFlag, ReadsFlag } from '../protocol/client-codec.ts';
import { type Call, yieldTurn } from './call.ts';

const CONCURRENT_READS = 256;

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
