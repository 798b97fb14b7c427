/**
 * Parses one line of an NDJSON import (RFC 8259): an object with a key, a value, an optional TTL and no other fields.
 * The parser records the offsets of the strings instead of copying them. It reports errors in its `code` and `message`
 * fields rather than by throwing, because every line of a chunk may be invalid.
 */
import { isUtf8 } from 'node:buffer';
import { bytesEqual } from '../base/bytes.ts';
import type { Code } from '../errors.ts';
import { notStringText, unknownFieldText } from '../protocol/error-texts.ts';
import { hexUnit, JsonString, UNESCAPED } from './json-string.ts';

/**
 * The exclusive upper limit for a TTL. The wire format has 48 bits, and the resulting deadline must remain exact in a
 * double.
 */
export const TTL_MS_LIMIT: number = 2 ** 47;

export const LineStatus = { row: 0, empty: 1, invalid: 2 } as const;

const ascii = new TextEncoder();
const text = new TextDecoder('utf-8', { ignoreBOM: true });
const KEY = ascii.encode('key');
const KEY_64 = ascii.encode('key64');
const VALUE = ascii.encode('value');
const VALUE_64 = ascii.encode('value64');
const TTL = ascii.encode('ttlMs');

const TAB = 0x09;
const CARRIAGE_RETURN = 0x0d;
const SPACE = 0x20;
const QUOTE = 0x22;
const COMMA = 0x2c;
const COLON = 0x3a;
const BACKSLASH = 0x5c;
const LETTER_U = 0x75;
const OPEN = 0x7b;
const CLOSE = 0x7d;

/** The maximum length of a number literal. A longer one is rejected as an invalid TTL. */
const NUMBER_CHARACTERS_MAX = 32;
const JSON_NUMBER = /^-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?$/;
/** The maximum number of characters of an unknown field name that an error message quotes. */
const NAME_SHOWN_MAX = 40;

export class LineReader {
  readonly key: JsonString = new JsonString();
  readonly value: JsonString = new JsonString();
  ttlMs = 0;
  /** The error code for the last invalid line. `message` holds the error text. */
  code: Code = 'KV_BAD_REQUEST';
  message = '';
  readonly #bytes: Uint8Array;
  /** True if the entire input is known to be valid UTF-8, so that single lines need no check. */
  readonly #allValid: boolean;
  readonly #name: JsonString = new JsonString();
  #ttlGiven = false;
  #lineStart = 0;
  #at = 0;
  #end = 0;

  constructor(bytes: Uint8Array, allValid: boolean) {
    this.#bytes = bytes;
    this.#allValid = allValid;
  }

  /** Parses the line at the offsets `[start, end)` and returns a `LineStatus`. */
  read(start: number, end: number): number {
    this.#lineStart = start;
    this.#at = start;
    this.#end = end;
    this.key.isPresent = false;
    this.value.isPresent = false;
    this.#ttlGiven = false;
    this.ttlMs = 0;
    if (this.#skipWhitespace() === end) return LineStatus.empty;
    if (this.#parseLine()) return LineStatus.row;
    if (this.#bytes.subarray(start, end).includes(0))
      this.fail('the line contains a NUL character, as UTF-16 without a byte order mark does; save the input as UTF-8');
    return LineStatus.invalid;
  }

  /** Records a parse error in `code` and `message`, and returns false. */
  fail(message: string, code: Code = 'KV_BAD_REQUEST'): false {
    this.code = code;
    this.message = message;
    return false;
  }

  #expected(what: string): false {
    const where = this.#at < this.#end ? `at column ${this.#at - this.#lineStart + 1}` : 'at the end of the line';
    return this.fail(`invalid JSON object: expected ${what} ${where}`);
  }

  #parseLine(): boolean {
    const valid = this.#allValid || isUtf8(this.#bytes.subarray(this.#lineStart, this.#end));
    if (!valid) return this.fail('the line is not valid UTF-8; convert it, or use key64 or value64 for binary data');
    if (!this.#consume(OPEN)) return this.#expected("'{'");
    if (!this.#parseFields()) return false;
    if (this.#skipWhitespace() !== this.#end) return this.#expected('the end of the line');
    if (!this.key.isPresent) return this.fail("missing key: specify 'key' or 'key64'");
    return this.value.isPresent || this.fail("missing value: specify 'value' or 'value64'");
  }

  #parseFields(): boolean {
    if (this.#consume(CLOSE)) return true;
    do {
      if (!this.#parseField()) return false;
    } while (this.#consume(COMMA));
    return this.#consume(CLOSE) || this.#expected("',' or '}'");
  }

  #parseField(): boolean {
    const name = this.#name;
    this.#skipWhitespace();
    if (!this.#parseString(name, 'a quoted field name')) return false;
    if (!name.unescape()) return this.#failUnpairedSurrogate('a field name');
    if (!this.#consume(COLON)) return this.#expected("':'");
    this.#skipWhitespace();
    if (nameEquals(name, KEY)) return this.#parseTextField(this.key, 'key', false);
    if (nameEquals(name, VALUE)) return this.#parseTextField(this.value, 'value', false);
    if (nameEquals(name, TTL)) return this.#parseTtl();
    if (nameEquals(name, KEY_64)) return this.#parseTextField(this.key, 'key', true);
    if (nameEquals(name, VALUE_64)) return this.#parseTextField(this.value, 'value', true);
    return this.fail(unknownFieldText(truncatedName(name)));
  }

  #parseTextField(member: JsonString, name: string, base64: boolean): boolean {
    const own = base64 ? `${name}64` : name;
    if (member.isPresent) {
      const both = member.base64 === base64 ? `'${own}' is given twice` : `'${name}' and '${name}64' are both given`;
      return this.fail(`${both}; specify only one`);
    }
    if (this.#at < this.#end && this.#bytes[this.#at] !== QUOTE) return this.fail(notStringText(own));
    if (!this.#parseString(member, `a string for '${own}'`)) return false;
    member.isPresent = true;
    member.base64 = base64;
    return member.unescape() || this.#failUnpairedSurrogate(`'${own}'`);
  }

  #failUnpairedSurrogate(what: string): false {
    return this.fail(`${what} contains an unpaired surrogate; use key64 or value64 for binary data`);
  }

  /**
   * Scans a JSON string and records its offsets in `member`. Returns false on a syntax error; `what` names the expected
   * token in the message.
   */
  #parseString(member: JsonString, what: string): boolean {
    const bytes = this.#bytes;
    const end = this.#end;
    if (this.#at === end || bytes[this.#at] !== QUOTE) return this.#expected(what);
    const start = this.#at + 1;
    let escaped = false;
    let at = start;
    for (; at < end; at += 1) {
      const byte = bytes[at] as number;
      if (byte === QUOTE) break;
      if (byte === BACKSLASH) {
        const length = this.#escapeLength(at);
        if (length === 0) return false;
        escaped = true;
        at += length - 1;
      } else if (byte < SPACE) {
        return this.fail(`unescaped control character at column ${at - this.#lineStart + 1}`);
      }
    }
    this.#at = at + 1;
    if (at >= end) return this.fail('a string has no closing quote');
    member.set(bytes, start, at, escaped);
    return true;
  }

  /** Returns the length of the escape sequence at offset `at`. If it is invalid, records an error and returns 0. */
  #escapeLength(at: number): number {
    const letter = at + 1 < this.#end ? (this.#bytes[at + 1] as number) : 0;
    if (UNESCAPED[letter] !== 0) return 2;
    if (letter === LETTER_U && at + 6 <= this.#end && hexUnit(this.#bytes, at + 2) >= 0) return 6;
    this.fail(`invalid JSON escape at column ${at - this.#lineStart + 1}`);
    return 0;
  }

  #parseTtl(): boolean {
    if (this.#ttlGiven) return this.fail("'ttlMs' is given twice; specify only one");
    this.#ttlGiven = true;
    const start = this.#at;
    while (this.#at < this.#end && !endsNumber(this.#bytes[this.#at] as number)) this.#at += 1;
    const token = text.decode(this.#bytes.subarray(start, Math.min(this.#at, start + NUMBER_CHARACTERS_MAX)));
    if (token === 'null') return true;
    const ttlMs = this.#at - start <= NUMBER_CHARACTERS_MAX && JSON_NUMBER.test(token) ? Number(token) : Number.NaN;
    if (!(Number.isInteger(ttlMs) && ttlMs > 0 && ttlMs < TTL_MS_LIMIT)) {
      return this.fail(`'ttlMs' must be an integer number of milliseconds above 0 and below 2^47, got ${token}`);
    }
    this.ttlMs = ttlMs;
    return true;
  }

  /** Skips whitespace and returns the new offset. */
  #skipWhitespace(): number {
    const bytes = this.#bytes;
    while (this.#at < this.#end && isSpace(bytes[this.#at] as number)) this.#at += 1;
    return this.#at;
  }

  /** Skips whitespace, then consumes `character` and returns true if it comes next. */
  #consume(character: number): boolean {
    if (this.#skipWhitespace() === this.#end || this.#bytes[this.#at] !== character) return false;
    this.#at += 1;
    return true;
  }
}

function isSpace(byte: number): boolean {
  return byte === SPACE || byte === TAB || byte === CARRIAGE_RETURN;
}

function endsNumber(byte: number): boolean {
  return byte === COMMA || byte === CLOSE || isSpace(byte);
}

function nameEquals(name: JsonString, known: Uint8Array): boolean {
  return name.end - name.start === known.length && bytesEqual(name.source, name.start, known, 0, known.length);
}

function truncatedName(name: JsonString): string {
  const decoded = text.decode(name.source.subarray(name.start, name.end));
  return decoded.length > NAME_SHOWN_MAX ? `${decoded.slice(0, NAME_SHOWN_MAX)}…` : decoded;
}
