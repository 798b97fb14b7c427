/**
 * Validates keys and encodes them as bytes. One buffer serves all requests, because each key is consumed before the
 * next is encoded.
 */
import { describeValue } from '../../base/option-table.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import { withKeyInMessage } from './key-in-errors.ts';

/**
 * A key of 1 to 65,535 bytes. A string is encoded as UTF-8. If the key contains a `{tag}`, only the tag determines its
 * partition.
 */
export type Key = string | Uint8Array;

const encoder = new TextEncoder();

export class KeyBuffer {
  readonly bytes: Uint8Array = new Uint8Array(KEY_BYTES_MAX + 1);
  length = 0;

  /**
   * Encodes `key` into the buffer, replacing the previous key.
   * @throws KeyvalError KV_BAD_KEY if the key is empty, too long or not valid Unicode; KV_USAGE if it has the wrong
   *   type.
   */
  set(key: Key): void {
    if (typeof key === 'string') this.length = this.#setText(key);
    else if (key instanceof Uint8Array) this.length = this.#setBytes(key);
    else throw keyTypeError(key);
    if (this.length === 0) throw emptyKeyError();
  }

  #setText(key: string): number {
    const { length } = key;
    if (length > KEY_BYTES_MAX) throw keyTooLongError();
    const { bytes } = this;
    for (let at = 0; at < length; at += 1) {
      const code = key.charCodeAt(at);
      if (code > 127) return this.#setUnicode(key);
      bytes[at] = code;
    }
    return length;
  }

  #setUnicode(key: string): number {
    requireWellFormed(key);
    const { read, written } = encoder.encodeInto(key, this.bytes);
    if (read < key.length || written > KEY_BYTES_MAX) throw keyTooLongError();
    return written;
  }

  #setBytes(key: Uint8Array): number {
    if (key.length > KEY_BYTES_MAX) throw keyTooLongError();
    this.bytes.set(key);
    return key.length;
  }
}

/** A shared buffer. Read its key before any `await`, and before any call that may encode another key. */
export const scratchKey: KeyBuffer = new KeyBuffer();

/**
 * Rejects a key that contains a lone surrogate. UTF-8 encoding would turn it into U+FFFD, so the key could collide with
 * another.
 * @throws KeyvalError KV_BAD_KEY
 */
export function requireWellFormed(key: string): void {
  if (!key.isWellFormed())
    throw new KeyvalError('KV_BAD_KEY', 'the key contains a lone surrogate, which UTF-8 cannot encode');
}

/**
 * Rejects a key, or a part of one, that has more characters than a key may have bytes. Call it before escaping or
 * encoding text of unknown length, because that work blocks the process.
 * @throws KeyvalError KV_BAD_KEY
 */
export function rejectOversizedKey(key: Key): void {
  if (key.length > KEY_BYTES_MAX) throw withKeyInMessage(keyTooLongError(), key);
}

/**
 * Validates the name of a channel, which follows the rules for keys.
 * @throws KeyvalError KV_BAD_KEY if it is empty, too long or not valid Unicode; KV_USAGE if it has the wrong type.
 */
export function requireChannel(channel: Key): void {
  if (typeof channel !== 'string' && !(channel instanceof Uint8Array))
    throw usage(`channel must be a string or a Uint8Array, got ${describeValue(channel)}`);
  if (typeof channel === 'string' && !channel.isWellFormed())
    throw new KeyvalError('KV_BAD_KEY', 'the channel contains a lone surrogate, which UTF-8 cannot encode');
  const length = Buffer.byteLength(channel);
  if (length === 0 || length > KEY_BYTES_MAX)
    throw new KeyvalError('KV_BAD_KEY', `the name of a channel must have 1 to 65,535 bytes, got ${length}`);
}

export function emptyKeyError(): KeyvalError {
  return new KeyvalError('KV_BAD_KEY', 'the key is empty; a key must have 1 to 65,535 bytes');
}

function keyTooLongError(): KeyvalError {
  return new KeyvalError('KV_BAD_KEY', 'the key is too long; a key must have 1 to 65,535 bytes');
}

/** Creates the error for a key argument that is neither a string nor a Uint8Array. */
export function keyTypeError(given: unknown): KeyvalError {
  const advice = Array.isArray(given) ? '; for several keys use getMany, deleteMany or batch' : '';
  return usage(`key must be a string or a Uint8Array, got ${describeValue(given)}${advice}`);
}

/**
 * Returns the key's bytes as a Latin-1 string (one character per byte), for use as a `Map` key.
 * @throws KeyvalError KV_USAGE if the key has the wrong type; KV_BAD_KEY if it is far too long or contains a lone
 *   surrogate.
 */
export function keyText(key: Key): string {
  if (typeof key !== 'string' && !(key instanceof Uint8Array)) throw keyTypeError(key);
  rejectOversizedKey(key);
  if (typeof key === 'string') requireWellFormed(key);
  const bytes = typeof key === 'string' ? Buffer.from(key) : Buffer.from(key.buffer, key.byteOffset, key.byteLength);
  return bytes.toString('latin1');
}
