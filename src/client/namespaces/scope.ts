/** Converts between a namespace's keys and values and the full keys and bytes that the cluster stores. */
import { isUtf8 } from 'node:buffer';
import { isDeepStrictEqual } from 'node:util';
import { describeValue, bytes as keyKind, OptionTable } from '../../base/option-table.ts';
import { type KeyvalError, usage } from '../../errors.ts';
import { isMarker } from '../input/cached-markers.ts';
import { type Codec, decodeValue, encodeValue, stringCodec } from '../input/codecs.ts';
import type { Fence } from '../input/fence.ts';
import { type Key, keyTypeError, requireWellFormed } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { codecKind, codecOf } from '../input/options.ts';
import { requireName } from '../input/recipe-names.ts';
import { validateOptions, type WriteOptions } from '../input/request-options.ts';
import { bytesOfPrefix } from '../requests/key-span.ts';
import { withoutValue } from '../requests/scan-entries.ts';
import { type Schema, schemaKind, validate } from './schema.ts';
import { SchemaWarnings, type Warn } from './schema-warnings.ts';

/** The options of `namespace`. */
export interface NamespaceOptions<V = unknown> {
  /** How values are converted to and from bytes. The default is the codec of the client or enclosing namespace. */
  readonly codec?: 'string' | 'buffer' | 'json' | Codec<V>;
  /**
   * Checks each value that is written or read. The default is the schema of the enclosing namespace, if that has the
   * same codec. With null, there is no schema.
   */
  readonly schema?: Schema<unknown, V> | null;
}

const table = new OptionTable<NamespaceOptions>('namespace', {
  codec: codecKind,
  schema: { words: schemaKind.words, accepts: (value) => value === null || schemaKind.accepts(value) },
});

/** @internal A value that is about to be written. */
export interface Encoded {
  readonly bytes: Uint8Array;
  /** Settles when an asynchronous schema has accepted or rejected the value. Null if the value is already accepted. */
  readonly validated: Promise<unknown> | null;
}

/** An entry of a scan or an event of a watch. */
interface Listed<V> {
  readonly key: string;
  readonly keyBytes: Uint8Array;
  readonly value: V | null;
  readonly error?: KeyvalError;
}

const JSON_ADVICE = "; the namespace reads values as strings, so use codec 'json' if the schema expects another type";
const INHERITED_ADVICE = '; the namespace inherits its schema, so pass another schema or schema: null for other values';
const STORED_ADVICE = '; to inspect it, read it through a namespace with schema: null';
const utf8 = new TextDecoder('utf-8', { ignoreBOM: true });

/** @internal Errors name the full key, because that is the one that an operator can look up. */
export class Scope<V> {
  readonly prefix: Key;
  readonly codec: Codec<unknown>;
  readonly schema: Schema<unknown, V> | null;
  readonly #prefixBytes: Uint8Array;
  readonly #warn: Warn;
  #warnings: SchemaWarnings | null = null;
  /** The end of the message about a value that the schema rejects. */
  #advice = '';

  /** @throws KeyvalError KV_BAD_KEY if the prefix is too long or is not valid Unicode; KV_USAGE if it is not a key. */
  constructor(prefix: Key, codec: Codec<unknown>, schema: Schema<unknown, V> | null, warn: Warn) {
    this.#warn = warn;
    this.#prefixBytes = bytesOfPrefix(prefix);
    this.prefix = typeof prefix === 'string' ? prefix : this.#prefixBytes.slice();
    this.codec = codec;
    this.schema = schema;
  }

  /**
   * Returns the scope of a namespace inside this one.
   * @throws KeyvalError KV_USAGE or KV_BAD_KEY if an argument is invalid.
   */
  within(prefix: Key, options: NamespaceOptions | undefined): Scope<unknown> {
    if (!keyKind.accepts(prefix))
      throw usage(`namespace requires a prefix, as in namespace('user/'), got ${describeValue(prefix)}`);
    if (schemaKind.accepts(options))
      throw usage("namespace: pass the schema as an option, as in { codec: 'json', schema }");
    validateOptions(table, options);
    const codec = options?.codec === undefined ? this.codec : codecOf(options.codec);
    const inherits = options?.schema === undefined && codec === this.codec;
    const scope = new Scope(this.keyOf(prefix), codec, inherits ? this.schema : (options?.schema ?? null), this.#warn);
    // A caller that names the codec may mean the namespace for another type of value.
    if (inherits && options?.codec !== undefined) scope.#advice = INHERITED_ADVICE;
    return scope;
  }

  /** Returns the full key. No character of `key` has a special meaning, so the result always has the prefix. */
  keyOf(key: Key): Key {
    if (key instanceof Uint8Array) return Buffer.concat([this.#prefixBytes, key]);
    if (typeof key !== 'string') throw keyTypeError(key);
    if (typeof this.prefix === 'string') return this.prefix + key;
    requireWellFormed(key);
    return this.keyOf(Buffer.from(key));
  }

  /**
   * Returns the full name of a recipe.
   * @throws KeyvalError KV_USAGE or KV_BAD_KEY if the name is invalid, or the prefix is not text.
   */
  nameOf(call: string, name: string): string {
    requireName(call, name);
    return this.textPrefix(call) + name;
  }

  /** @throws KeyvalError KV_USAGE if the prefix is not text. */
  textPrefix(call: string): string {
    if (isUtf8(this.#prefixBytes)) return utf8.decode(this.#prefixBytes);
    throw usage(`${call}: the prefix ${formatKey(this.prefix)} is not UTF-8; use a namespace with a text prefix`);
  }

  /** Returns the full keys. Anything but an array is returned unchanged, for the client to reject. */
  keysOf(keys: readonly Key[]): readonly Key[] {
    return Array.isArray(keys) ? Array.from(keys, (key) => this.keyOf(key)) : keys;
  }

  /** Returns a copy of `object` with full keys in these fields. Invalid input is left for the client to reject. */
  withKeys<T>(object: T, fields: readonly string[]): T {
    if (typeof object !== 'object' || object === null || keyKind.accepts(object)) return object;
    const copy: Record<string, unknown> = {};
    for (const name in object) copy[name] = object[name];
    for (const name of fields) if (keyKind.accepts(copy[name])) copy[name] = this.keyOf(copy[name] as Key);
    return copy as T;
  }

  /** Like `withKeys` for the options of a listing, which covers the entire namespace if it has no `single` or prefix. */
  withRange<T extends object>(options: T, single: 'key' | 'channel' | null): T {
    const full = this.withKeys(options, ['prefix', 'from', 'to', 'key', 'channel']);
    if (full === options) return options;
    const given = full as Record<string, unknown>;
    if (given.prefix === undefined && (single === null || given[single] === undefined)) given.prefix = this.prefix;
    return full;
  }

  /**
   * Returns the options with the full keys in a fence that is plain data. A lock, group, permit, leadership or run,
   * each of which has a signal, identifies its lock by itself.
   */
  withFence<T extends WriteOptions | undefined>(options: T): T {
    const fence = options?.fence;
    if (!isPlainFence(fence)) return options;
    const resolve = (lock: Fence): Fence =>
      isPlainFence(lock) ? { ...lock, key: this.keyOf(lock.key), token: lock.token } : lock;
    const { locks } = fence;
    return { ...options, fence: { ...resolve(fence), locks: Array.isArray(locks) ? locks.map(resolve) : locks } };
  }

  /**
   * Encodes a value for the full key `key`, and validates it. The bytes hold the value as it was given, and not the
   * schema's output, because every read applies the schema's transformations.
   * @throws KeyvalError KV_USAGE if the codec or a synchronous schema rejects the value; KV_TOO_LARGE.
   */
  encode(key: Key, value: unknown): Encoded {
    const { schema, codec } = this;
    if (schema === null) return { bytes: encodeValue(codec, value, key), validated: null };
    const subject = (): string => `the value for ${formatKey(key)}`;
    const check = (given: unknown, name: () => string): Promise<unknown>[] => {
      const result = validate(schema, key, given, name, () => this.#advice);
      return result instanceof Promise ? [whenAll([result]) as Promise<unknown>] : [];
    };
    let bytes: Uint8Array;
    try {
      bytes = encodeValue(codec, value, key);
    } catch (error) {
      check(value, subject); // The schema's message is the more useful one.
      throw error;
    }
    // The decoded copy is what readers will see, and the caller cannot change it during an asynchronous validation.
    const stored = decodeValue(this.codec, bytes, key);
    if (isDeepStrictEqual(stored, value)) return { bytes, validated: whenAll(check(stored, subject)) };
    // A codec can change a value, as JSON does with a Date, so that no reader would accept it.
    const changed = (): string => `${subject()} is changed by the codec, and then`;
    return { bytes, validated: whenAll([...check(value, subject), ...check(stored, changed)]) };
  }

  /**
   * Decodes and validates the value of the full key `key`. The result is a promise only if the schema is asynchronous.
   * @throws KeyvalError KV_USAGE if the codec or the schema rejects the value.
   */
  decode(key: Key, bytes: Uint8Array | null): V | null | Promise<V> {
    return bytes === null || isMarker(bytes) ? null : this.parse(key, bytes);
  }

  /** Like `decode`, but does not read the markers of `cached` as null. */
  parse(key: Key, bytes: Uint8Array): V | Promise<V> {
    const value = decodeValue(this.codec, bytes, key);
    const { schema } = this;
    if (schema === null) return value as V;
    const advice = (): string =>
      this.codec === stringCodec && isJson(value as string) ? JSON_ADVICE : this.#advice || STORED_ADVICE;
    const check = (output: V): V => {
      this.#warnings ??= SchemaWarnings.of(this.#warn, schema);
      this.#warnings.check(key, bytes, value, output, async (sample) => {
        const stored = decodeValue(this.codec, sample, key);
        return [stored, await validate(schema, key, stored, null)];
      });
      return output;
    };
    const output = validate(schema, key, value, null, advice);
    return output instanceof Promise ? output.then(check) : check(output);
  }

  /** Like `decode`, for the values of several full keys. */
  decodeAll(keys: readonly Key[], values: readonly (Uint8Array | null)[]): (V | null)[] | Promise<(V | null)[]> {
    const results = values.map((bytes, index) => {
      const result = this.decode(keys[index] as Key, bytes);
      // A later value may throw before anything waits for this one.
      if (result instanceof Promise) result.catch(() => undefined);
      return result;
    });
    return results.some((result) => result instanceof Promise) ? Promise.all(results) : (results as (V | null)[]);
  }

  /** Returns an entry or event with the relative key and the decoded value, or with an `error` if that is invalid. */
  async present<T extends Listed<Uint8Array>>(listed: T): Promise<Omit<T, 'value'> & Listed<V>> {
    const keyBytes = listed.keyBytes.subarray(this.#prefixBytes.length);
    const fields = listed.error === undefined ? listed : Object.defineProperty(listed, 'value', { value: null });
    const relative = { ...fields, key: utf8.decode(keyBytes), keyBytes, value: null } as Omit<T, 'value'> & Listed<V>;
    if (listed.error !== undefined) return withoutValue(relative, listed.error);
    try {
      return Object.assign(relative, { value: await this.decode(listed.keyBytes, listed.value) });
    } catch (error) {
      return withoutValue(relative, error);
    }
  }

  /** @throws KeyvalError KV_USAGE if there is a schema, because the sum is computed where the schema cannot check it. */
  requireIncrementable(key: Key): void {
    if (this.schema === null) return;
    const text = `incr cannot check the new value of ${formatKey(key)} against the schema; use a transaction, or a namespace with schema: null`;
    throw usage(text);
  }
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/**
 * @internal Returns a promise for all validations, or null if there are none. Its rejection counts as handled, because
 * the write may fail for another reason before it waits for them.
 */
export function whenAll(validations: readonly Promise<unknown>[]): Promise<unknown> | null {
  if (validations.length === 0) return null;
  const all = Promise.all(validations);
  all.catch(() => undefined);
  return all;
}

function isPlainFence(fence: Fence | undefined): fence is Fence {
  return keyKind.accepts(fence?.key) && !('signal' in (fence as Fence));
}
