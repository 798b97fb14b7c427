/** Finds the plain GETs, MGETs and SETs at the start of a connection's input, without creating strings for them (X29). */
import { copyBytes } from '../../base/bytes.ts';
import { MARK_START } from '../../base/packed.ts';
import { SUPERUSER } from '../../node/access/access.ts';
import type { User } from '../../node/access/user.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { ASTERISK, BulkString, CR, LF, ZERO } from '../parser.ts';

const PLAIN_KEY_BYTES_MAX = 1024;
const MGET_KEYS_MAX = 256;
const COUNT_DIGITS_MAX = 3;
const PREFIX_BYTES_MAX = 64;
const TTL_DIGITS_MAX = 9;
const LOWER_CASE = 0x20;

/** A cursor over plain commands. All connections share one, so it is valid only until the next `reset`. */
export class PlainCommands {
  bytes: Uint8Array = new Uint8Array(0);
  /** The offset after the current command. */
  end = 0;
  name: 'get' | 'mget' | 'set' | 'setex' | 'psetex' = 'get';
  /** The number of the current command's keys. */
  keyCount = 0;
  /** The current key with its database's prefix is `key[0, keyLength)`. */
  readonly key: Uint8Array = new Uint8Array(PREFIX_BYTES_MAX + PLAIN_KEY_BYTES_MAX);
  keyLength = 0;
  valueStart = 0;
  valueEnd = 0;
  /** 0 for a SET without a TTL. */
  ttlMs = 0;
  /** True if the cursor has stopped at a command that is certainly not plain, and false if that may be incomplete. */
  isAtOther = false;
  readonly #bulk: BulkString = new BulkString();
  #prefix = '';
  #user: User = SUPERUSER;
  #takesMget = true;

  reset(bytes: Uint8Array, offset: number, prefix: string, user: User, takesMget = true): this {
    this.bytes = bytes;
    this.end = offset;
    this.#user = user;
    this.#takesMget = takesMget;
    if (prefix !== this.#prefix) for (let at = 0; at < prefix.length; at += 1) this.key[at] = prefix.charCodeAt(at);
    this.#prefix = prefix;
    return this;
  }

  get isRead(): boolean {
    return this.name === 'get' || this.name === 'mget';
  }

  /** Moves to the next command and its first key. Returns false unless it is plain, complete, valid and permitted. */
  next(): boolean {
    const count = this.#takeCount();
    if (count < 2 || count > 1 + MGET_KEYS_MAX || !this.#nextArgument()) return false;
    if (this.#takesMget && this.#is('mget')) this.name = 'mget';
    else if (count === 4) this.name = this.#is('setex') ? 'setex' : 'psetex';
    else this.name = count === 2 ? 'get' : 'set';
    if (!this.#is(this.name)) return false;
    const bulk = this.#bulk;
    const nameEnd = bulk.end;
    this.keyCount = this.name === 'mget' ? count - 1 : 1;
    for (let left = this.keyCount; left > 0; left -= 1) if (!this.#nextArgument() || !this.#takeKey()) return false;
    if (!this.isRead && !this.#takeSet(count)) return false;
    this.end = bulk.end + 2;
    this.isAtOther = false;
    if (this.keyCount === 1) return true;
    bulk.end = nameEnd;
    return this.nextKey();
  }

  /** Moves to the next key of the current read. Returns false if it has no more. */
  nextKey(): boolean {
    const at = this.#bulk.end + 2;
    return at < this.end && this.#bulk.read(this.bytes, at) && this.#takeKey();
  }

  /** Returns the number of arguments of the next command, or 0 if its header is incomplete or unusual. */
  #takeCount(): number {
    const { bytes, end: start } = this;
    const limit = Math.min(bytes.length, start + 1 + COUNT_DIGITS_MAX);
    let [at, count] = [start + 1, 0];
    while (at < limit && ((bytes[at] as number) ^ ZERO) <= 9) count = 10 * count + (bytes[at++] as number) - ZERO;
    this.isAtOther = at + 2 <= bytes.length;
    this.#bulk.end = at;
    return bytes[start] === ASTERISK && bytes[start + 1] !== ZERO && bytes[at] === CR && bytes[at + 1] === LF
      ? count
      : 0;
  }

  #takeKey(): boolean {
    const { start, end } = this.#bulk;
    if (start === end || end - start > PLAIN_KEY_BYTES_MAX) return false;
    copyBytes(this.bytes, start, end, this.key, this.#prefix.length);
    this.keyLength = this.#prefix.length + end - start;
    const user = this.#user;
    return user === SUPERUSER || user.may(this.isRead ? 'read' : 'write', this.key, 0, this.keyLength);
  }

  #takeSet(count: number): boolean {
    this.ttlMs = 0;
    if (count > 5) return false;
    if (count === 4 && !this.#takeTtl(this.name === 'setex' ? 1000 : 1)) return false;
    if (!this.#nextArgument()) return false;
    const { start, end } = this.#bulk;
    this.valueStart = start;
    this.valueEnd = end;
    if (end - start > INLINE_VALUE_BYTES_MAX || this.bytes[start] === MARK_START) return false;
    if (count < 5) return true;
    if (!this.#nextArgument()) return false;
    return this.#is('ex') ? this.#takeTtl(1000) : this.#is('px') && this.#takeTtl(1);
  }

  #takeTtl(unitMs: number): boolean {
    if (!this.#nextArgument()) return false;
    const { start, end } = this.#bulk;
    if (start === end || end - start > TTL_DIGITS_MAX || this.bytes[start] === ZERO) return false;
    for (let at = start; at < end; at += 1) {
      const digit = (this.bytes[at] as number) ^ ZERO;
      if (digit > 9) return false;
      this.ttlMs = 10 * this.ttlMs + digit * unitMs;
    }
    return true;
  }

  #nextArgument(): boolean {
    this.isAtOther = this.#bulk.read(this.bytes, this.#bulk.end + 2);
    return this.isAtOther;
  }

  /** Compares the current argument with a word in lower case, ignoring the argument's case. */
  #is(word: string): boolean {
    const { start, end } = this.#bulk;
    if (end - start !== word.length) return false;
    for (let at = 0; at < word.length; at += 1)
      if (((this.bytes[start + at] as number) | LOWER_CASE) !== word.charCodeAt(at)) return false;
    return true;
  }
}
