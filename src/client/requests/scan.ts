/**
 * Implements `scan`, which iterates over all partitions page by page. Keys are returned in no particular order, and
 * each page reflects the committed state of one partition.
 */
import { readBigU64, readU16, readU32, readU48, writeU16, writeU32 } from '../../base/bytes.ts';
import { bytes, flag, number, OptionTable } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import * as codec from '../../protocol/client-codec.ts';
import { SCAN_PAGE_ENTRIES_MAX } from '../../protocol/limits.ts';
import { SCAN } from '../../protocol/opcode.ts';
import { NO_LIMIT_MS } from '../../protocol/time-left.ts';
import type { Client } from '../client.ts';
import { type Entry, Shape } from '../connection/reply-decoders.ts';
import { type Codec, decodeError, TextReader } from '../input/codecs.ts';
import type { Key } from '../input/key-buffer.ts';
import { withKeyInMessage } from '../input/key-in-errors.ts';
import { type ReadOptions, type RequestOptions, readKinds, validateOptions } from '../input/request-options.ts';
import { allPartitions } from './all-partitions.ts';
import type { Dispatcher } from './dispatcher.ts';
import { Operation } from './operation.ts';
import { type Page, pagesOf } from './scan-pages.ts';
import { SeenKeys } from './seen-keys.ts';

/** The options of `scan`. */
export interface ScanOptions extends ReadOptions {
  /** Returns only keys that start with this prefix. By default, all keys are returned. */
  readonly prefix?: Key;
  /** Whether to fetch values as well as keys. The default is true. */
  readonly values?: boolean;
  /** The maximum number of entries fetched per request, from 1 to 10,000. The default is 1000. */
  readonly pageSize?: number;
}

const scanTable: OptionTable<ScanOptions> = new OptionTable('scan', {
  ...readKinds,
  prefix: bytes,
  values: flag,
  pageSize: number,
});

/** A key returned by `scan`, with its value and metadata. */
export interface ScannedEntry<V> {
  /** The key decoded as UTF-8 text. */
  readonly key: string;
  /** The exact bytes of the key. Use them if keys may not be valid UTF-8. */
  readonly keyBytes: Uint8Array;
  /**
   * The value, or null if the scan was started with `values: false`.
   * @throws KeyvalError KV_USAGE on access if the codec cannot decode the value. The scan itself continues.
   */
  readonly value: V | null;
  /** The revision of the write that set the value. */
  readonly revision: bigint;
  /** The remaining time to live in milliseconds, or null if the key does not expire. */
  readonly ttlMs: number | null;
}

type PageEntry<V> = ScannedEntry<V> & { readonly large: boolean };

const DEFAULT_PAGE_SIZE = 1000;
/** The size of the header of each entry in a scan reply: keyLength u16 | valueLength u32 | revision u64 | ttlMs u48. */
const ENTRY_HEAD_BYTES = 20;
const encoder = new TextEncoder();

export async function* scan<V>(
  client: Client<V>,
  dispatcher: Dispatcher,
  decode: Codec<V>,
  options: ScanOptions,
  readFlags: number,
  deadlineOf: (options: RequestOptions) => number,
): AsyncGenerator<ScannedEntry<V>> {
  validateOptions(scanTable, options);
  const { prefix = '', values = true, pageSize = DEFAULT_PAGE_SIZE, ...read } = options;
  if (!Number.isInteger(pageSize) || pageSize < 1 || pageSize > SCAN_PAGE_ENTRIES_MAX) {
    throw new KeyvalError(
      'KV_USAGE',
      `pageSize must be an integer from 1 to ${SCAN_PAGE_ENTRIES_MAX}, got ${pageSize}`,
    );
  }
  const prefixBytes = bytesOfPrefix(prefix);
  const flags = (readFlags & codec.ReadsFlag.mask) | (values ? codec.ScanFlag.values : 0);
  const createSeenKeys = (): SeenKeys => new SeenKeys(dispatcher.ports.random);
  for (const partition of allPartitions(dispatcher.router)) {
    const pages = pagesOf(partition, createSeenKeys, async (cursor) => {
      if (read.signal?.aborted)
        throw new KeyvalError('KV_ABORTED', 'the scan was aborted', { cause: read.signal.reason });
      const body = scanBody(partition, cursor, pageSize, flags, prefixBytes);
      return readPage(await request(dispatcher, partition, body, deadlineOf(options)), decode, values);
    });
    for await (const entries of pages) {
      for (const entry of entries) {
        if (!entry.large) yield entry;
        else yield* fetchLarge(client, entry, codec.isCachedRead(readFlags) ? { ...read, reads: 'lease' } : read);
      }
    }
  }
}

/**
 * Fetches a value that was too large for a scan page with a separate read. Yields nothing if the key has been deleted
 * since.
 */
async function* fetchLarge<V>(
  client: Client<V>,
  entry: ScannedEntry<V>,
  options: ReadOptions,
): AsyncGenerator<ScannedEntry<V>> {
  let found: Entry<V> | null;
  try {
    found = await client.getEntry(entry.keyBytes, options);
  } catch (error) {
    if ((error as KeyvalError).code !== 'KV_USAGE') throw error;
    return yield withoutValue(entry, error);
  }
  if (found !== null) yield { ...entry, ...found };
}

/** Makes `entry.value` throw `error` on access, so that one undecodable value does not fail the whole scan. */
function withoutValue<T extends object>(entry: T, error: unknown): T {
  const value = (): never => {
    throw error;
  };
  return Object.defineProperty(entry, 'value', { get: value, enumerable: true });
}

/**
 * Returns a key prefix as bytes.
 * @throws KeyvalError KV_BAD_KEY if the string is not valid Unicode, or KV_USAGE if the prefix is neither a string nor
 *   bytes.
 */
export function bytesOfPrefix(prefix: Key): Uint8Array {
  if (typeof prefix === 'string') {
    if (prefix.isWellFormed()) return encoder.encode(prefix);
    throw new KeyvalError('KV_BAD_KEY', 'the prefix contains an unpaired surrogate, which cannot be encoded as UTF-8');
  }
  if (prefix instanceof Uint8Array) return prefix;
  throw new KeyvalError('KV_USAGE', `prefix must be a string or a Uint8Array, got ${typeof prefix}`);
}

function request(dispatcher: Dispatcher, partition: number, body: Uint8Array, deadline: number): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const operation = new Operation(SCAN, '', null, deadline, resolve as (answer: unknown) => void, reject);
    operation.partition = partition;
    operation.shape = Shape.raw;
    operation.body = body;
    dispatcher.submit(operation);
  });
}

function scanBody(partition: number, cursor: number, pageSize: number, flags: number, prefix: Uint8Array): Uint8Array {
  const body = new Uint8Array(codec.SCAN_PREFIX + prefix.length);
  writeU32(body, 0, NO_LIMIT_MS);
  body[codec.SCAN_FLAGS] = flags;
  writeU16(body, codec.SCAN_PARTITION, partition);
  writeU32(body, codec.SCAN_CURSOR, cursor);
  writeU32(body, codec.SCAN_ENTRIES_MAX, pageSize);
  writeU16(body, codec.SCAN_PREFIX_LENGTH, prefix.length);
  body.set(prefix, codec.SCAN_PREFIX);
  return body;
}

function truncatedReply(): KeyvalError {
  return new KeyvalError('KV_BAD_FRAME', 'malformed scan reply (SCND): the body is truncated');
}

function readPage<V>(body: Uint8Array, decode: Codec<V>, values: boolean): Page<PageEntry<V>> {
  const text = new TextReader();
  const count = readU32(body, codec.SCANNED_COUNT);
  const entries: PageEntry<V>[] = [];
  let at = codec.SCANNED_ENTRIES;
  for (let index = 0; index < count; index += 1) {
    if (at + ENTRY_HEAD_BYTES > body.length) throw truncatedReply();
    const keyLength = readU16(body, at);
    const valueLength = readU32(body, at + 2);
    const revision = readBigU64(body, at + 6);
    const ttl = readU48(body, at + 14);
    const keyStart = at + ENTRY_HEAD_BYTES;
    const keyEnd = keyStart + keyLength;
    const included = valueLength !== codec.VALUE_NOT_INCLUDED;
    at = keyEnd + (included ? valueLength : 0);
    if (at > body.length) throw truncatedReply();
    const keyBytes = body.slice(keyStart, keyEnd);
    const entry = {
      key: text.read(body, keyStart, keyEnd),
      keyBytes,
      value: null as V | null,
      revision,
      ttlMs: ttl === 0 ? null : ttl,
      large: values && !included,
    };
    try {
      if (included) entry.value = decode.decode(body, keyEnd, at);
    } catch (error) {
      withoutValue(entry, withKeyInMessage(decodeError(error), keyBytes));
    }
    entries.push(entry);
  }
  return {
    epoch: readU32(body, codec.SCANNED_EPOCH),
    entries,
    cursor: readU32(body, codec.SCANNED_CURSOR),
  };
}
