/** The JSON documents about keys. Bytes that are not valid UTF-8 are in the fields whose names end in 64. */

import { isUtf8 } from 'node:buffer';
import * as v from 'valibot';
import { count, type DocumentOf, digits, flag, text, textOrBase64 } from './schema.ts';

const row = v.object({
  ...textOrBase64('key'),
  ...textOrBase64('value'),
  revision: v.exactOptional(digits),
  ttlMs: v.exactOptional(count),
  bytes: v.exactOptional(count),
  type: v.exactOptional(v.picklist(['string', 'json', 'bytes'])),
  /** In a listing with a delimiter, the row represents all keys with this prefix. */
  ...textOrBase64('prefix'),
});
const listed = v.union([text, row]);
const version = v.object({
  /** The revision of the saved value, or 0 if the key was absent or had a TTL. */
  revision: digits,
  /** The Unix time at which a write replaced this version. */
  replacedAtMs: count,
  /** True if the revision is 0 because the key had a TTL or was ephemeral. */
  hadTtl: v.exactOptional(flag),
  /** The size of the value. Absent if the key was absent. */
  bytes: v.exactOptional(count),
  /** Present only if it was requested and is small enough. */
  ...textOrBase64('value'),
});
const hotKey = v.object({
  ...textOrBase64('key'),
  /** The reads that all nodes together served in the last second. */
  readsPerSecond: count,
  /** The address of the key's primary, or null if that node did not report the key. */
  primary: v.nullable(text),
  /** The number of other nodes that hold a cached copy. */
  nodeCopies: count,
  /** The number of clients whose near caches hold a copy from the primary. */
  nearCaches: count,
});

export const KEY_SCHEMAS = {
  Stored: v.object({ revision: digits }),
  Accepted: v.object({ accepted: flag }),
  Updated: v.object({ updated: flag }),
  Deleted: v.object({ deleted: count, ephemeral: v.exactOptional(count) }),
  Listing: v.array(listed),
  listed,
  row,
  KeyDetails: v.object({
    ...textOrBase64('key'),
    /** The size of the value. */
    bytes: count,
    revision: digits,
    /** The remaining time to live. Absent if the key does not expire. */
    ttlMs: v.exactOptional(count),
    /** Present only if it was requested and has at most 64 KiB. */
    ...textOrBase64('value'),
  }),
  version,
  History: v.object({
    /** True if a policy currently saves the key's values. */
    recording: flag,
    /** The newest version comes first. The current state is not listed. */
    versions: v.array(version),
  }),
  /** The new revision, or 0 if the key is now absent. */
  RolledBack: v.object({ revision: digits }),
  DeletedKeys: v.array(
    v.object({
      ...textOrBase64('key'),
      /** The revision of the newest saved value. */
      revision: digits,
      /** The Unix time at which that value was deleted or replaced. */
      replacedAtMs: count,
    }),
  ),
  hotKey,
  HotKeys: v.object({
    /** The most frequently read key comes first. */
    keys: v.array(hotKey),
    /** The addresses of the nodes that did not reply, whose reads are missing. */
    unreachable: v.array(text),
  }),
};

export type KeyJson<Name extends keyof typeof KEY_SCHEMAS> = DocumentOf<(typeof KEY_SCHEMAS)[Name]>;
export type KeyDetails = KeyJson<'KeyDetails'>;
export type KeyVersion = KeyJson<'version'>;
export type HistoryDocument = KeyJson<'History'>;
export type HotKey = KeyJson<'hotKey'>;
export type HotKeysDocument = KeyJson<'HotKeys'>;
export type ListingRow = KeyJson<'row'>;
export type FolderRow = Pick<ListingRow, 'prefix' | 'prefix64'>;

/**
 * Encodes bytes as a JSON field in the format of `keyval export`: text under `name` if they are valid UTF-8, otherwise
 * base64 under `name` with the suffix `64`.
 */
export function bytesField(name: string, bytes: Uint8Array): Record<string, string> {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  return isUtf8(buffer) ? { [name]: buffer.toString() } : { [`${name}64`]: buffer.toString('base64') };
}
