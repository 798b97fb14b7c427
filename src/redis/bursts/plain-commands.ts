/** Finds the plain GETs and SETs at the start of a connection's input, without creating strings for them (X29). */
import { copyBytes } from '../../base/bytes.ts';
import { MARK_START } from '../../base/packed.ts';
import { SUPERUSER } from '../../node/access/access.ts';
import type { User } from '../../node/access/user.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { ASTERISK, BulkString, CR, LF, ZERO } from '../parser.ts';

const PLAIN_KEY_BYTES_MAX = 1024;
const PREFIX_BYTES_MAX = 64;
const TTL_DIGITS_MAX = 9;
const LOWER_CASE = 0x20;

/** A cursor over plain commands. All connections share one, so it is valid only until the next `reset`. */
export class PlainCommands {
  bytes: Uint8Array = new Uint8Array(0);
  /** The offset after the current command. */
  end = 0;
  name: 'get' | 'set' | 'setex' | 'psetex' = 'get';
  /** The key with its database's prefix is `key[0, keyLength)`. */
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

  reset(bytes: Uint8Array, offset: number, prefix: string, user: User): this {
    this.bytes = bytes;
    this.end = offset;
    this.#user = user;
    if (prefix !== this.#prefix) for (let at = 0; at < prefix.length; at += 1) this.key[at] = prefix.charCodeAt(at);
    this.#prefix = prefix;
    return this;
  }

  /** Moves to the next command. Returns false unless it is plain, complete, valid and permitted. */
  next(): boolean {
    const { bytes, end: start } = this;
    const bulk = this.#bulk;
    this.isAtOther = start + 4 <= bytes.length;
    if (!this.isAtOther || bytes[start] !== ASTERISK || bytes[start + 2] !== CR || bytes[start + 3] !== LF)
      return false;
    const count = (bytes[start + 1] as number) - ZERO;
    bulk.end = start + 2;
    if (count < 2 || count > 5 || !this.#nextArgument()) return false;
    if (count === 4) this.name = this.#is('setex') ? 'setex' : 'psetex';
    else this.name = count === 2 ? 'get' : 'set';
    if (!this.#is(this.name) || !this.#nextArgument() || bulk.start === bulk.end) return false;
    if (bulk.end - bulk.start > PLAIN_KEY_BYTES_MAX) return false;
    copyBytes(bytes, bulk.start, bulk.end, this.key, this.#prefix.length);
    this.keyLength = this.#prefix.length + bulk.end - bulk.start;
    if (count > 2 && !this.#takeSet(count)) return false;
    const user = this.#user;
    if (user !== SUPERUSER && !user.may(count === 2 ? 'read' : 'write', this.key, 0, this.keyLength)) return false;
    this.end = bulk.end + 2;
    this.isAtOther = false;
    return true;
  }

  #takeSet(count: number): boolean {
    this.ttlMs = 0;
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
