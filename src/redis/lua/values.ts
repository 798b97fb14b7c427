/** Converts between Lua values and Redis replies, as Redis does. */
import {
  Encoded,
  encodeReply,
  errorLineOf,
  formatDouble,
  latin1Of,
  OK,
  type Protocol,
  type Reply,
  ReplyDouble,
  ReplyError,
  ReplyMap,
  ReplyPairs,
  ReplySet,
  Status,
} from '../reply.ts';
import type { Attempt } from './attempt.ts';
import { stopped } from './limits.ts';
import type { Machine } from './machine.ts';
import { TYPE } from './wasm.ts';

const REPLY_DEPTH_MAX = 1000;
const [LF, CR, SPACE] = [10, 13, 32];
const RESP2_BOOLEANS: readonly Reply[] = [null, 1];
const RESP3_BOOLEANS: readonly Reply[] = [new Encoded(':0\r\n', '#f\r\n'), new Encoded(':1\r\n', '#t\r\n')];

/** Pushes the reply of a command, for a script that has chosen `protocol`. */
export function pushReply(lua: Machine, reply: Reply, protocol: Protocol): void {
  const { c, L } = lua;
  if (typeof reply === 'string') lua.pushString(reply);
  else if (reply === null && protocol === 3) c.lua_pushnil(L);
  else if (reply === null) c.lua_pushboolean(L, 0);
  else if (typeof reply !== 'object') c.lua_pushnumber(L, Number(reply));
  else if (reply instanceof Status) pushWrapped(lua, 'ok', reply.text);
  else if (reply instanceof ReplyError) pushWrapped(lua, 'err', errorLineOf(reply));
  else if (reply instanceof Encoded) pushReply(lua, bulkStringOf(reply), protocol);
  else if (protocol === 3 && (reply instanceof ReplyDouble || reply instanceof ReplySet || reply instanceof ReplyMap))
    pushTyped(lua, reply);
  else if (reply instanceof ReplyDouble) lua.pushString(formatDouble(reply.value));
  else if (reply instanceof ReplyPairs) pushArray(lua, protocol === 2 ? reply.entries.flat() : reply.entries, protocol);
  else pushArray(lua, reply instanceof ReplySet ? reply.items : reply, protocol);
}

/** Pushes `{double = …}`, `{set = …}` or `{map = …}`. */
function pushTyped(lua: Machine, reply: ReplyDouble | ReplySet | ReplyMap): void {
  const { c, L } = lua;
  c.lua_checkstack(L, 8);
  c.lua_createtable(L, 0, 1);
  if (reply instanceof ReplyDouble) {
    lua.pushString('double');
    c.lua_pushnumber(L, reply.value);
  } else {
    lua.pushString(reply instanceof ReplySet ? 'set' : 'map');
    c.lua_createtable(L, 0, 0);
    for (const [key, value] of reply instanceof ReplySet ? reply.items.map((item) => [item] as const) : reply.entries) {
      pushReply(lua, key, 3);
      if (value === undefined) c.lua_pushboolean(L, 1);
      else pushReply(lua, value, 3);
      c.lua_rawset(L, -3);
    }
  }
  c.lua_rawset(L, -3);
}

/** In RESP2, an encoded reply of a command is either a bulk string or one of the two nulls. */
function bulkStringOf({ resp2 }: Encoded): string | null {
  return resp2[1] === '-' ? null : resp2.slice(resp2.indexOf('\n') + 1, -2);
}

function pushArray(lua: Machine, items: readonly Reply[], protocol: Protocol): void {
  const { c, L } = lua;
  c.lua_checkstack(L, 4);
  c.lua_createtable(L, items.length, 0);
  let index = 0;
  for (const item of items) {
    pushReply(lua, item, protocol);
    c.lua_rawseti(L, -2, ++index);
  }
}

/** Pushes the table that stands for a status or an error. */
export function pushWrapped(lua: Machine, field: 'ok' | 'err', text: string): void {
  lua.c.lua_createtable(lua.L, 0, 1);
  lua.pushString(field);
  lua.pushString(text);
  lua.c.lua_rawset(lua.L, -3);
}

/** Pops a script's result and returns it as a reply. No metamethod runs. */
export function popReply(lua: Machine, attempt: Attempt, depth: number = 0): Reply {
  const type = lua.type(-1);
  let reply: Reply = null;
  if (type === TYPE.string) reply = lua.string(-1);
  else if (type === TYPE.number) reply = integerOf(lua.c.lua_tonumber(lua.L, -1));
  else if (type === TYPE.boolean)
    reply = (attempt.protocol === 2 ? RESP2_BOOLEANS : RESP3_BOOLEANS)[lua.c.lua_toboolean(lua.L, -1)] as Reply;
  else if (type === TYPE.table) reply = replyOfTable(lua, attempt, depth + 1);
  attempt.countExport(typeof reply === 'string' ? reply.length : 0);
  lua.pop();
  return reply;
}

/** Converts like a cast to a 64-bit integer on x86, where a value out of range becomes the lowest integer. */
export function integerOf(value: number): number | bigint {
  const integer = Math.trunc(value) + 0;
  if (Number.isSafeInteger(integer)) return integer;
  return Math.abs(integer) < 2 ** 63 ? BigInt(integer) : -(2n ** 63n);
}

/** Converts like a cast to an unsigned 64-bit integer on x86. */
export function unsignedOf(value: number): bigint {
  return value >= 2 ** 64 ? 0n : BigInt.asUintN(64, BigInt(value >= 2 ** 63 ? value : integerOf(value)));
}

function replyOfTable(lua: Machine, attempt: Attempt, depth: number): Reply {
  const { c, L } = lua;
  if (depth > REPLY_DEPTH_MAX || c.lua_checkstack(L, 8) === 0) {
    throw stopped(`returned tables nested more than ${REPLY_DEPTH_MAX} deep`, 'check the result for a cycle');
  }
  const table = lua.top();
  const error = lua.stringField(table, 'err');
  const text = error ?? lua.stringField(table, 'ok');
  if (text !== undefined) {
    attempt.countExport(text.length);
    if (error !== undefined) return new ReplyError(untilNul(text));
    return text === 'OK' ? OK : new Status(untilNul(text));
  }
  const reply = typedReplyOf(lua, attempt, table, depth) ?? itemsOf(lua, attempt, table, depth);
  c.lua_settop(L, table);
  return reply;
}

/** Converts the items of a table up to the first nil. It leaves values on the stack. */
function itemsOf(lua: Machine, attempt: Attempt, table: number, depth: number): Reply[] {
  const { c, L } = lua;
  const items: Reply[] = [];
  for (c.lua_rawgeti(L, table, 1); lua.type(-1) !== TYPE.nil; c.lua_rawgeti(L, table, items.length + 1)) {
    items.push(popReply(lua, attempt, depth));
  }
  return items;
}

/**
 * Converts a table that stands for a type of RESP3, and returns undefined for another. It leaves values on the stack.
 */
function typedReplyOf(lua: Machine, attempt: Attempt, table: number, depth: number): Reply | undefined {
  const { c, L } = lua;
  const has = (field: string, type: number): boolean => {
    c.lua_settop(L, table);
    return lua.pushField(table, field) === type;
  };
  if (has('double', TYPE.number)) return new ReplyDouble(c.lua_tonumber(L, -1));
  if (has('big_number', TYPE.string)) {
    const bytes = lua.checkBytes(-1).map((byte) => (byte === CR || byte === LF ? SPACE : byte));
    const digits = latin1Of(bytes, 0, bytes.length);
    attempt.countExport(digits.length);
    return new Encoded(encodeReply(digits, 2), `(${digits}\r\n`);
  }
  if (has('verbatim_string', TYPE.table)) {
    const [format, text] = [lua.stringField(table + 1, 'format'), lua.stringField(table + 1, 'string')];
    if (format !== undefined && text !== undefined) {
      attempt.countExport(format.length + text.length);
      return new Encoded(
        encodeReply(text, 2),
        `=${text.length + 4}\r\n${untilNul(format.slice(0, 3)).padEnd(3)}:${text}\r\n`,
      );
    }
  }
  const isMap = has('map', TYPE.table);
  if (!isMap && !has('set', TYPE.table)) return undefined;
  const entries: [Reply, Reply][] = [];
  for (c.lua_pushnil(L); c.lua_next(L, table + 1) !== 0;) {
    const value = isMap ? popReply(lua, attempt, depth) : null;
    if (!isMap) lua.pop();
    c.lua_pushvalue(L, -1);
    entries.push([popReply(lua, attempt, depth), value]);
  }
  return isMap ? new ReplyMap(entries) : new ReplySet(entries.map(([member]) => member));
}

/** Redis treats the text of a status or an error as a C string. */
export function untilNul(text: string): string {
  const end = text.indexOf('\0');
  return end < 0 ? text : text.slice(0, end);
}
