/**
 * Maps a library's keys to the keys under an adapter's prefix, and lists and deletes them.
 *
 * A prefix ends with a slash, and slashes in the library's keys are escaped. The keys of the prefixes `app/`, `app2/`
 * and `app/cache/` therefore never overlap.
 */
import { describeValue } from '../base/option-table.ts';
import { rejectOversizedKey, requireWellFormed } from '../client/input/key-buffer.ts';
import type { TextView } from '../client/recipes/text-view.ts';
import { awaitAllWrites } from '../client/requests/many-keys.ts';
import { KeyvalError } from '../errors.ts';

/**
 * Besides `%` and `/`, these are escaped: braces, which would choose the partition; a leading dot, because `/.keep`
 * prevents eviction; lone surrogates, which UTF-8 cannot encode; and U+FFFD, which a listing shows for invalid UTF-8.
 */
const ESCAPED = /^\.|[%/{}\ud800-\udfff\ufffd]/gu;
const ESCAPE_SEQUENCE = /%(?:u([0-9A-F]{4})|([0-9A-F]{2}))/g;
/** The number of deletes that `clear` has in flight. */
const DELETES_PER_BATCH = 1000;

/**
 * Percent-encodes the characters that must not appear in the library's part of a key.
 * @throws KeyvalError KV_USAGE if `name` is not a string; KV_BAD_KEY if it is longer than any key.
 */
export function escapeName(name: string): string {
  if (typeof name !== 'string') throw new KeyvalError('KV_USAGE', `key must be a string, got ${describeValue(name)}`);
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
    throw new KeyvalError('KV_USAGE', text);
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

  keyOf(name: string): string {
    return this.prefix + escapeName(name) + this.#suffix;
  }

  /** Returns the library's name for a key, or null if the key does not belong to this space. */
  nameOf(key: string): string | null {
    const name = unescapeName(key.slice(this.prefix.length, key.length - this.#suffix.length));
    return this.keyOf(name) === key ? name : null;
  }

  /** Yields the names that start with `start`. */
  async *names(kv: TextView, start = ''): AsyncGenerator<string, void> {
    for await (const { key } of kv.scan({ prefix: this.prefix + escapeName(start), values: false })) {
      const name = this.nameOf(key);
      if (name !== null) yield name;
    }
  }

  /** Yields all names with their values. */
  async *entries(kv: TextView): AsyncGenerator<[string, string], void> {
    for await (const { key, value } of kv.scan({ prefix: this.prefix })) {
      const name = this.nameOf(key);
      if (name !== null && value !== null) yield [name, value];
    }
  }

  /** Deletes the keys whose names start with `start`, except for ephemeral keys. It is not atomic. */
  async clear(kv: TextView, start = ''): Promise<void> {
    const batch: string[] = [];
    const deleteBatch = (): Promise<unknown> =>
      awaitAllWrites(batch.splice(0).map((name) => kv.delete(this.keyOf(name)).catch(ignoreEphemeralKey)));
    for await (const name of this.names(kv, start)) {
      if (batch.push(name) === DELETES_PER_BATCH) await deleteBatch();
    }
    await deleteBatch();
  }
}

/** Adapters write no ephemeral keys, so such a key belongs to another client. Deleting it fails with KV_FENCED. */
function ignoreEphemeralKey(error: KeyvalError): void {
  if (error.code !== 'KV_FENCED') throw error;
}

/** Writes a key with an optional TTL. A TTL that has already ended deletes the key instead. */
export async function putOrExpire(kv: TextView, key: string, value: string, ttlMs: number | undefined): Promise<void> {
  if (ttlMs === undefined) await kv.put(key, value);
  else if (ttlMs <= 0) await kv.delete(key);
  else await kv.put(key, value, { ttlMs });
}
