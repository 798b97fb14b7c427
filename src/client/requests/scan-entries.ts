/** Decodes the entries in the replies (RNGD) to a scan or a range. */
import { readBigU64, readU16, readU32, readU48 } from '../../base/bytes.ts';
import { KeyvalError } from '../../errors.ts';
import { VALUE_NOT_INCLUDED } from '../../protocol/client-codec.ts';
import { isMarker } from '../input/cached-markers.ts';
import { type Codec, decodeError, TextReader } from '../input/codecs.ts';
import { withKeyInMessage } from '../input/key-in-errors.ts';
import { isOwnRecord, mayBeOwnRecord } from '../input/recipe-names.ts';

/** A key returned by `scan` or `range`, with its value and metadata. */
export interface ScannedEntry<V> {
  /** The key decoded as UTF-8 text. */
  readonly key: string;
  /** The exact bytes of the key. Use them if keys may not be valid UTF-8. */
  readonly keyBytes: Uint8Array;
  /**
   * The value, or null if the scan was started with `values: false`.
   * @throws KeyvalError `error` on access, if that is set. The scan itself continues.
   */
  readonly value: V | null;
  /** Set if the codec or schema rejects the value. Check it before you read `value`, to skip such an entry. */
  readonly error?: KeyvalError;
  /** The revision of the write that set the value. */
  readonly revision: bigint;
  /** The remaining time to live in milliseconds, or null if the key does not expire. */
  readonly ttlMs: number | null;
}

/** An entry of a page. */
export interface PageEntry<V> extends ScannedEntry<V> {
  /** True if the value did not fit, and must be fetched separately. */
  readonly large: boolean;
  /** True for one of keyval's own records, and null if only the value, which the page lacks, can tell. */
  isHidden?: boolean | null;
}

/** Sends the requests of one scan or range. */
export interface PageReader<V> {
  /** The flags for the read consistency and for values. */
  readonly flags: number;
  readonly pageSize: number;
  /** Sends an RNGE request to the primary of `partition` and returns the body of the reply. */
  request(partition: number, body: Uint8Array): Promise<Uint8Array>;
  /** Decodes `count` entries, starting at `body[start]`. */
  decode(body: Uint8Array, start: number, count: number): PageEntry<V>[];
}

/** The size of the header of each entry: keyLength u16 | valueLength u32 | revision u64 | ttlMs u48. */
const ENTRY_HEAD_BYTES = 20;

/** The properties of a listing that `isOwnRecord` needs to recognize keyval's own records. */
export interface Hiding {
  /** The length of the listed prefix. */
  readonly prefixBytes: number;
  readonly readerCodec: Codec<unknown>;
}

/**
 * Decodes `count` entries, starting at `body[start]`. `values` is true if the request asked for values. With
 * `hiding`, it marks keyval's own records instead of decoding them.
 * @throws KeyvalError KV_BAD_FRAME if the body is too short.
 */
export function readEntries<V>(
  body: Uint8Array,
  start: number,
  count: number,
  codec: Codec<V>,
  values: boolean,
  hiding: Hiding | null = null,
): PageEntry<V>[] {
  const text = new TextReader();
  const entries: PageEntry<V>[] = [];
  let at = start;
  for (let index = 0; index < count; index += 1) {
    if (at + ENTRY_HEAD_BYTES > body.length) throw malformedPage('the body is truncated');
    const keyLength = readU16(body, at);
    const valueLength = readU32(body, at + 2);
    const revision = readBigU64(body, at + 6);
    const ttl = readU48(body, at + 14);
    const keyStart = at + ENTRY_HEAD_BYTES;
    const keyEnd = keyStart + keyLength;
    const included = valueLength !== VALUE_NOT_INCLUDED;
    at = keyEnd + (included ? valueLength : 0);
    if (at > body.length) throw malformedPage('the body is truncated');
    const keyBytes = body.slice(keyStart, keyEnd);
    const entry = {
      key: text.read(body, keyStart, keyEnd),
      keyBytes,
      value: null as V | null,
      revision,
      ttlMs: ttl === 0 ? null : ttl,
      large: values && !included,
    };
    let isHidden: boolean | null = false;
    if (hiding !== null) {
      const { prefixBytes, readerCodec } = hiding;
      if (included && isMarker(body, keyEnd, at)) isHidden = true;
      else if (mayBeOwnRecord(entry.key))
        isHidden = isOwnRecord(
          entry,
          included ? body.subarray(keyEnd, at) : null,
          prefixBytes,
          values ? readerCodec : null,
        );
      if (isHidden !== false) Object.assign(entry, { isHidden });
    }
    try {
      if (included && !isHidden) entry.value = codec.decode(body, keyEnd, at);
    } catch (error) {
      withoutValue(entry, withKeyInMessage(decodeError(error), keyBytes));
    }
    entries.push(entry);
  }
  return entries;
}

/** Sets `entry.error` and makes `entry.value` throw it on access, so that one invalid value does not end a listing. */
export function withoutValue<T extends object>(entry: T, error: unknown): T {
  const value = (): never => {
    throw error;
  };
  return Object.defineProperty(Object.assign(entry, { error }), 'value', { get: value, enumerable: true });
}

export function malformedPage(reason: string): KeyvalError {
  return new KeyvalError('KV_BAD_FRAME', `malformed scan reply: ${reason}`);
}
