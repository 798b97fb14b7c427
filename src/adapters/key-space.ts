/**
 * Maps a library's keys to the keys under an adapter's prefix, and lists and deletes them.
 *
 * A prefix ends with a slash, and slashes in the library's keys are escaped. The keys of the prefixes `app/`, `app2/`
 * and `app/cache/` therefore never overlap. A name that is too long for a key is replaced by its start and its digest,
 * and is stored with the value.
 */
import { createHash } from 'node:crypto';
import { describeValue } from '../base/option-table.ts';
import type { TextView } from '../client/client.ts';
import { TTL_MS_MAX } from '../client/input/codecs.ts';
import { rejectOversizedKey, requireWellFormed } from '../client/input/key-buffer.ts';
import { KeyvalError, usage } from '../errors.ts';
import { KEY_BYTES_MAX } from '../protocol/limits.ts';
import { decodeValue, encodeValue } from './stored-values.ts';

/**
 * Besides `%` and `/`, these are escaped: braces, which would choose the partition; a leading dot, because `/.keep`
 * prevents eviction; lone surrogates, which UTF-8 cannot encode; and U+FFFD, which a listing shows for invalid UTF-8.
 */
const ESCAPED = /^\.|[%/{}\ud800-\udfff\ufffd]/gu;
const ESCAPE_SEQUENCE = /%(?:u([0-9A-F]{4})|([0-9A-F]{2}))/g;
/** Precedes the digest of a long name. No escaped name contains it. */
const DIGEST_MARK = '%#';
const SHORTENED_NAME = /^[^/]*%#[0-9a-f]{64}$/;
/** The number of characters of a long name that its key retains, so that a listing by prefix finds it. */
const HEAD_LENGTH = 256;

/**
 * Converts a key that a library passes on unchecked, such as a numeric user ID, to a string. An object becomes JSON,
 * because `String` would give most objects the same name.
 * @throws KeyvalError KV_USAGE if JSON cannot represent the object.
 */
export function toName(key: unknown): string {
  if (typeof key !== 'object') return String(key);
  try {
    return String(JSON.stringify(key));
  } catch (cause) {
    const text = `cannot use ${describeValue(key)} as a key, because JSON cannot represent it; use a string or a number`;
    throw new KeyvalError('KV_USAGE', text, { cause });
  }
}

/** Returns the start of a name, without splitting a surrogate pair. */
function headOf(name: string): string {
  return name.slice(0, HEAD_LENGTH).replace(/[\ud800-\udbff]$/, '');
}

/**
 * Percent-encodes the characters that must not appear in the library's part of a key.
 * @throws KeyvalError KV_BAD_KEY if `name` is longer than any key.
 */
export function escapeName(name: string): string {
  rejectOversizedKey(name);
  return name.replace(ESCAPED, (character) => {
    const hex = character.charCodeAt(0).toString(16).toUpperCase();
    return hex.length === 2 ? `%${hex}` : `%u${hex}`;
  });
}

function unescapeName(escaped: string): string {
  return escaped.replace(ESCAPE_SEQUENCE, (_, long?: string, short?: string) =>
    String.fromCharCode(Number.parseInt(long ?? short ?? '', 16)),
  );
}

/**
 * Returns the `prefix` option with a trailing slash.
 * @throws KeyvalError KV_USAGE if it is empty; KV_BAD_KEY if it contains a lone surrogate.
 */
export function normalizePrefix(adapter: string, prefix: string): string {
  if (prefix === '') {
    const text = `${adapter}: prefix must not be empty, because clearing the store would delete unrelated keys; omit it to use the default`;
    throw usage(text);
  }
  requireWellFormed(prefix);
  return prefix.endsWith('/') ? prefix : `${prefix}/`;
}

/** The keys that consist of `prefix`, an escaped name and `suffix`. */
export class KeySpace {
  readonly prefix: string;
  readonly #suffix: string;

  constructor(prefix: string, suffix = '') {
    this.prefix = prefix;
    this.#suffix = suffix;
  }

  /** Returns the key for a library's key of any type and length. */
  keyOf(libraryKey: unknown): string {
    const name = toName(libraryKey);
    if (name.length <= KEY_BYTES_MAX) {
      const key = this.prefix + escapeName(name) + this.#suffix;
      if (Buffer.byteLength(key) <= KEY_BYTES_MAX) return key;
    }
    // UTF-8 would give all lone surrogates the same digest.
    const digest = createHash('sha256').update(name, 'utf16le').digest('hex');
    return this.prefix + escapeName(headOf(name)) + DIGEST_MARK + digest + this.#suffix;
  }

  /** Returns the library's name for a key, or null if the key is shortened or does not belong to this space. */
  nameOf(key: string): string | null {
    const name = unescapeName(this.#middleOf(key));
    return this.keyOf(name) === key ? name : null;
  }

  /** Returns true if the key belongs to this space, and contains a digest instead of the complete name. */
  isShortened(key: string): boolean {
    return key.includes(DIGEST_MARK) && key.endsWith(this.#suffix) && SHORTENED_NAME.test(this.#middleOf(key));
  }

  #middleOf(key: string): string {
    return key.slice(this.prefix.length, key.length - this.#suffix.length);
  }

  /** Like `nameOf`, but reads the name of a shortened key from its value. */
  async findName(kv: TextView, key: string): Promise<string | null> {
    if (!this.isShortened(key)) return this.nameOf(key);
    const stored = await kv.get(key);
    return stored === null ? null : decodeValue(stored).name;
  }

  /** Returns the key and the text under which a library's key and value are stored. */
  encode(libraryKey: unknown, value: unknown): [key: string, stored: string] {
    const key = this.keyOf(libraryKey);
    return [key, encodeValue(value, this.isShortened(key) ? toName(libraryKey) : null)];
  }

  /** Returns the value, or undefined if there is none. */
  async read(kv: TextView, libraryKey: unknown): Promise<unknown> {
    const stored = await kv.get(this.keyOf(libraryKey));
    return stored === null ? undefined : decodeValue(stored).value;
  }

  /** Writes a value with a TTL, which may be Infinity. A TTL that has already ended deletes the key instead. */
  async write(kv: TextView, libraryKey: unknown, value: unknown, ttlMs: number): Promise<void> {
    if (ttlMs <= 0) await kv.delete(this.keyOf(libraryKey));
    else await kv.put(...this.encode(libraryKey, value), { ttlMs: limitTtl(ttlMs) });
  }

  /** Yields the names that start with `start`. */
  async *names(kv: TextView, start = ''): AsyncGenerator<string, void> {
    for await (const { key } of kv.scan({ prefix: this.prefix + escapeName(headOf(start)), values: false })) {
      const name = this.nameOf(key) ?? (await this.findName(kv, key));
      if (name?.startsWith(start)) yield name;
    }
  }

  /** Yields all names with their values, remaining TTLs and revisions. */
  async *entries(
    kv: TextView,
  ): AsyncGenerator<[name: string, value: unknown, ttlMs: number | null, revision: bigint], void> {
    for await (const { key, value: stored, ttlMs, revision } of kv.scan({ prefix: this.prefix })) {
      if (stored === null) continue;
      const decoded = decodeValue(stored);
      const name = this.isShortened(key) ? decoded.name : this.nameOf(key);
      if (name !== null) yield [name, decoded.value, ttlMs, revision];
    }
  }

  /**
   * Deletes the keys whose names start with `start`, except for ephemeral keys. Like `deletePrefix`, it is ordered among
   * the client's calls, but is not atomic.
   */
  async clear(kv: TextView, start = ''): Promise<void> {
    const head = headOf(start);
    const prefix = this.prefix + escapeName(head);
    const remove = async (key: string): Promise<boolean> => {
      if (!this.isShortened(key)) return this.nameOf(key)?.startsWith(start) ? kv.delete(key) : false;
      // A counter cannot store its name, so the value is read only if the key has too little of the name.
      return head === start ? kv.delete(key) : deleteIfNameStarts(kv, key, start);
    };
    await kv.sweep(prefix, (key) => remove(key.toString()));
  }
}

/** Deletes a shortened key if the name in its value starts with `start`. Later calls on the key wait for both steps. */
async function deleteIfNameStarts(kv: TextView, key: string, start: string): Promise<boolean> {
  const mismatch = new Error('the key has another name');
  const accept = async (stored: string): Promise<void> => {
    if (!decodeValue(stored).name?.startsWith(start)) throw mismatch;
  };
  try {
    return (await kv.getAndDelete(key, undefined, accept)) !== null;
  } catch (error) {
    if (error !== mismatch) throw error;
    return false;
  }
}

/** Shortens a finite TTL to the longest that the cluster accepts. Unlike a key without a TTL, its key can be evicted. */
export function limitTtl(ttlMs: number): number {
  return Number.isFinite(ttlMs) ? Math.min(ttlMs, TTL_MS_MAX) : ttlMs;
}

/** Converts a number that was configured as text, as in an environment variable. Returns NaN for other values. */
export function toNumber(value: unknown): number {
  if (typeof value === 'number') return value;
  return typeof value === 'string' && value.trim() !== '' ? Number(value) : Number.NaN;
}
