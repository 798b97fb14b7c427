/** `cjson.encode`, with the default settings and the error texts that it has in Redis. */
import type { Attempt } from './attempt.ts';
import { MEMORY_BYTES_MAX, outOfMemory } from './limits.ts';
import type { Machine } from './machine.ts';
import { TYPE } from './wasm.ts';

export const JSON_DEPTH_MAX: number = 1000;
/** An array may have holes if it is at most this long, or at least half full. */
const SPARSE_LENGTH_MAX = 10;
/** Each level of nesting copies the text, so a longer one needs a watchdog. */
const UNWATCHED_BYTES_MAX = 65536;
const CHUNK_BYTES = 1024;
const TYPE_NAMES: readonly string[] = ['nil', 'boolean', 'userdata', 'number', 'string', 'table', 'function'];

export function encodeJson(lua: Machine, attempt: Attempt): number {
  if (lua.top() !== 1) lua.raiseForArgument(1, 'expected 1 argument');
  lua.pushString(new Encoder(lua, attempt).popValue(0));
  return 1;
}

class Encoder {
  readonly #lua: Machine;
  readonly #attempt: Attempt;
  #bytes = 0;

  constructor(lua: Machine, attempt: Attempt) {
    this.#lua = lua;
    this.#attempt = attempt;
  }

  popValue(depth: number): string {
    const type = this.#lua.type(-1);
    const text = type === TYPE.table ? this.#table(depth + 1) : this.#scalar(type);
    this.#attempt.step();
    this.#bytes += type === TYPE.table ? 3 : text.length + 1;
    if (this.#bytes > UNWATCHED_BYTES_MAX) this.#attempt.requireWatchdog();
    if (this.#bytes > MEMORY_BYTES_MAX) throw outOfMemory();
    this.#lua.pop();
    return text;
  }

  #scalar(type: number): string {
    const lua = this.#lua;
    if (type === TYPE.nil || type === TYPE.lightUserdata) return 'null';
    if (type === TYPE.boolean) return String(lua.c.lua_toboolean(lua.L, -1) !== 0);
    if (type === TYPE.string) return this.#quote(lua.string(-1));
    if (type !== TYPE.number) return this.#reject(type, 'type not supported');
    if (!Number.isFinite(lua.c.lua_tonumber(lua.L, -1))) this.#reject(type, 'must not be NaN or Inf');
    return lua.string(-1);
  }

  /** Escapes in chunks, because not even the watchdog can interrupt V8's string functions. */
  #quote(text: string): string {
    let escaped = '';
    for (let start = 0; start < text.length; start += CHUNK_BYTES) {
      this.#attempt.step();
      const json = JSON.stringify(text.slice(start, start + CHUNK_BYTES));
      escaped += json.slice(1, -1).replaceAll('/', '\\/').replaceAll('\x7f', '\\u007f');
      if (escaped.length > MEMORY_BYTES_MAX) throw outOfMemory();
    }
    return `"${escaped}"`;
  }

  #table(depth: number): string {
    const lua = this.#lua;
    const { c, L } = lua;
    if (depth > JSON_DEPTH_MAX || c.lua_checkstack(L, 4) === 0) {
      lua.raise(`Cannot serialise, excessive nesting (${depth})`);
    }
    const length = this.#arrayLength();
    const parts: string[] = [];
    for (let index = 1; index <= length; index++) {
      c.lua_rawgeti(L, -1, index);
      parts.push(this.popValue(depth));
    }
    if (length > 0) return `[${parts.join()}]`;
    for (c.lua_pushnil(L); c.lua_next(L, -2) !== 0;) {
      const type = lua.type(-2);
      if (type !== TYPE.string && type !== TYPE.number) this.#reject(type, 'table key must be a number or string');
      c.lua_pushvalue(L, -2);
      const key = this.popValue(depth);
      parts.push(`${type === TYPE.number ? `"${key}"` : key}:${this.popValue(depth)}`);
    }
    return `{${parts.join()}}`;
  }

  /** Returns the highest key of the table if all keys are positive 32-bit integers, and otherwise 0. */
  #arrayLength(): number {
    const lua = this.#lua;
    const { c, L } = lua;
    let length = 0;
    let items = 0;
    for (c.lua_pushnil(L); c.lua_next(L, -2) !== 0; items++) {
      this.#attempt.step();
      lua.pop();
      const key = lua.type(-1) === TYPE.number ? c.lua_tonumber(L, -1) : 0;
      if (!Number.isInteger(key) || key < 1 || key >= 2 ** 31) {
        lua.pop();
        return 0;
      }
      length = Math.max(length, key);
    }
    if (length > SPARSE_LENGTH_MAX && length > 2 * items) this.#reject(TYPE.table, 'excessively sparse array');
    return length;
  }

  #reject(type: number, reason: string): never {
    return this.#lua.raise(`Cannot serialise ${TYPE_NAMES[type]}: ${reason}`);
  }
}
