/**
 * `cjson.decode`, with the default settings and the error texts that it has in Redis. JSON.parse would not do, because
 * it cannot be interrupted, reorders numeric keys, and mixes up escaped characters with raw bytes.
 */
import { bytesOfText } from '../reply.ts';
import type { Attempt } from './attempt.ts';
import { JSON_DEPTH_MAX } from './json-encoder.ts';
import type { Machine } from './machine.ts';

const PUNCTUATION: Readonly<Record<string, string>> = {
  '{': 'T_OBJ_BEGIN',
  '}': 'T_OBJ_END',
  '[': 'T_ARR_BEGIN',
  ']': 'T_ARR_END',
  ':': 'T_COLON',
  ',': 'T_COMMA',
  '\0': 'T_END',
};
const SPACE = /[ \t\r\n]*/y;
const WORD = /true|false|null/y;
/** cjson accepts whatever C's `strtod` does. */
const NUMBER = /[-+]?(?:0x[\da-f]+|(?:\d+\.?\d*|(?<=[-+])\.\d+)(?:e[-+]?\d+)?|inf(?:inity)?|nan)/iy;
const PLAIN_TEXT = /[^"\\\0]*/y;
const ESCAPE =
  /\\(?:["\\/bfnrt]|u(?:[dD][89abAB]\p{AHex}{2}\\u[dD][c-fC-F]\p{AHex}{2}|(?![dD][89a-fA-F])\p{AHex}{4}))/uy;

export function decodeJson(lua: Machine, attempt: Attempt): number {
  if (lua.top() !== 1) lua.raiseForArgument(1, 'expected 1 argument');
  const text = lua.checkString(1);
  if (text.length >= 2 && text.slice(0, 2).includes('\0')) lua.raise('JSON parser does not support UTF-16 or UTF-32');
  new Decoder(lua, attempt, text).pushDocument();
  return 1;
}

class Decoder {
  readonly #lua: Machine;
  readonly #attempt: Attempt;
  readonly #text: string;
  #offset = 0;
  /** The name of the current token in cjson's messages, or the reason why it is invalid. */
  #token = '';
  #tokenOffset = 0;
  /** The text of the current token. That of a string is already unescaped. */
  #value = '';

  constructor(lua: Machine, attempt: Attempt, text: string) {
    this.#lua = lua;
    this.#attempt = attempt;
    this.#text = text;
  }

  pushDocument(): void {
    this.#advance();
    this.#pushValue(0);
    if (this.#advance() !== 'T_END') this.#reject('the end');
  }

  #pushValue(depth: number): void {
    const { c, L } = this.#lua;
    const token = this.#token;
    if (token === 'T_STRING') this.#lua.pushString(this.#value);
    else if (token === 'T_NUMBER') c.lua_pushnumber(L, numberOf(this.#value));
    else if (token === 'T_BOOLEAN') c.lua_pushboolean(L, Number(this.#value === 'true'));
    else if (token === 'T_NULL') c.lua_pushlightuserdata(L, 0);
    else if (token === 'T_OBJ_BEGIN' || token === 'T_ARR_BEGIN') this.#pushTable(token === 'T_ARR_BEGIN', depth + 1);
    else this.#reject('value');
  }

  #pushTable(isArray: boolean, depth: number): void {
    const { c, L } = this.#lua;
    if (depth > JSON_DEPTH_MAX || c.lua_checkstack(L, 4) === 0) {
      this.#lua.raise(`Found too many nested data structures (${depth}) at character ${this.#offset}`);
    }
    c.lua_createtable(L, 0, 0);
    const end = isArray ? 'T_ARR_END' : 'T_OBJ_END';
    if (this.#advance() === end) return;
    for (let index = 1; ; index++) {
      if (isArray) c.lua_pushnumber(L, index);
      else this.#pushKey();
      this.#pushValue(depth);
      c.lua_rawset(L, -3);
      if (this.#advance() === end) return;
      if (this.#token !== 'T_COMMA') this.#reject(`comma or ${isArray ? 'array' : 'object'} end`);
      this.#advance();
    }
  }

  #pushKey(): void {
    if (this.#token !== 'T_STRING') this.#reject('object key string');
    this.#lua.pushString(this.#value);
    if (this.#advance() !== 'T_COLON') this.#reject('colon');
    this.#advance();
  }

  #advance(): string {
    this.#attempt.step();
    this.#take(SPACE);
    this.#tokenOffset = this.#offset;
    this.#token = this.#scan();
    return this.#token;
  }

  #scan(): string {
    const first = this.#text[this.#offset] ?? '\0';
    if (first === '"') return this.#scanString();
    const punctuation = PUNCTUATION[first];
    if (punctuation !== undefined) {
      this.#offset++;
      return punctuation;
    }
    this.#value = this.#take(WORD);
    if (this.#value !== '') return this.#value === 'null' ? 'T_NULL' : 'T_BOOLEAN';
    this.#value = this.#take(NUMBER);
    if (this.#value !== '') return 'T_NUMBER';
    return first === '-' || first === '+' ? 'invalid number' : 'invalid token';
  }

  #scanString(): string {
    this.#offset++;
    for (this.#value = this.#take(PLAIN_TEXT); this.#text[this.#offset] !== '"'; this.#attempt.step()) {
      const sequence = this.#take(ESCAPE);
      if (sequence === '') {
        this.#tokenOffset = this.#offset;
        if (this.#text[this.#offset] !== '\\') return 'unexpected end of string';
        return this.#text[this.#offset + 1] === 'u' ? 'invalid unicode escape code' : 'invalid escape code';
      }
      this.#value += bytesOfText(JSON.parse(`"${sequence}"`)) + this.#take(PLAIN_TEXT);
    }
    this.#offset++;
    return 'T_STRING';
  }

  /** Consumes and returns what a sticky pattern matches at the offset, which may be nothing. */
  #take(pattern: RegExp): string {
    const start = this.#offset;
    pattern.lastIndex = start;
    if (pattern.test(this.#text)) this.#offset = pattern.lastIndex;
    return this.#text.slice(start, this.#offset);
  }

  #reject(expected: string): never {
    return this.#lua.raise(`Expected ${expected} but found ${this.#token} at character ${this.#tokenOffset + 1}`);
  }
}

function numberOf(text: string): number {
  const magnitude = /inf/i.test(text) ? Number.POSITIVE_INFINITY : Number(text.replace(/^[-+]/, ''));
  return text.startsWith('-') ? -magnitude : magnitude;
}
