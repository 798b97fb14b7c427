/** The JSON documents about keys. Bytes that are not valid UTF-8 are in the fields whose names end in 64. */
import { isUtf8 } from 'node:buffer';
import type { DocumentOf } from './schema.ts';

/** The responses to writes and listings. */
export const KEY_SHAPES = {
  Stored: { revision: 'digits' },
  Accepted: { accepted: 'flag' },
  Updated: { updated: 'flag' },
  Deleted: { deleted: 'count', 'ephemeral?': 'count' },
  Listing: 'listed[]',
  listed: 'text | row',
  row: {
    'key?': 'text',
    'key64?': 'base64',
    'value?': 'text',
    'value64?': 'base64',
    'revision?': 'digits',
    'ttlMs?': 'count',
    'bytes?': 'count',
    'type?': ['string', 'json', 'bytes'],
    /** In a listing with a delimiter, the row represents all keys with this prefix. */
    'prefix?': 'text',
    'prefix64?': 'base64',
  },
} as const;

/** The responses that describe keys. */
export const KEY_DETAIL_SHAPES = {
  keyName: { 'key?': 'text', 'key64?': 'base64' },
  KeyDetails: {
    '...': 'keyName',
    /** The size of the value. */
    bytes: 'count',
    revision: 'digits',
    /** The remaining time to live. Absent if the key does not expire. */
    'ttlMs?': 'count',
    /** Present only if it was requested and has at most 64 KiB. */
    'value?': 'text',
    'value64?': 'base64',
  },
  version: {
    /** The revision of the saved value, or 0 if the key was absent. */
    revision: 'digits',
    /** The Unix time at which a write replaced this version. */
    replacedAtMs: 'count',
    /** The size of the value. Absent if the key was absent. */
    'bytes?': 'count',
    /** Present only if it was requested and is small enough. */
    'value?': 'text',
    'value64?': 'base64',
  },
  History: {
    /** True if a policy currently saves the key's values. */
    recording: 'flag',
    /** The newest version comes first. The current state is not listed. */
    versions: 'version[]',
  },
  /** The new revision, or 0 if the key is now absent. */
  RolledBack: { revision: 'digits' },
  hotKey: {
    '...': 'keyName',
    /** The reads that all nodes together served in the last second. */
    readsPerSecond: 'count',
    /** The address of the key's primary, or null if that node did not report the key. */
    primary: 'text | null',
    /** The number of other nodes that hold a cached copy. */
    nodeCopies: 'count',
    /** The number of clients whose near caches hold a copy from the primary. */
    nearCaches: 'count',
  },
  HotKeys: {
    /** The most frequently read key comes first. */
    keys: 'hotKey[]',
    /** The addresses of the nodes that did not reply, whose reads are missing. */
    unreachable: 'text[]',
  },
} as const;

type Shapes = typeof KEY_SHAPES & typeof KEY_DETAIL_SHAPES;
export type KeyJson<Name extends keyof Shapes> = DocumentOf<Shapes, Name>;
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
