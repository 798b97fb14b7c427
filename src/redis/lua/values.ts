/** Converts between Lua values and Redis replies, as Redis does for a script that uses RESP2. */
import { Encoded, encodeReply, errorLineOf, OK, type Reply, ReplyError, ReplyMap, Status } from '../reply.ts';
import type { Attempt } from './attempt.ts';
import { stopped } from './limits.ts';
import type { Machine } from './machine.ts';
import { REGISTRY_INDEX, TYPE } from './wasm.ts';

const REPLY_DEPTH_MAX = 1000;

/** Pushes the reply of a command. */
export function pushReply(lua: Machine, reply: Reply): void {
  const { c, L } = lua;
  if (typeof reply === 'string') lua.pushString(reply);
  else if (reply === null) c.lua_pushboolean(L, 0);
  else if (typeof reply !== 'object') c.lua_pushnumber(L, Number(reply));
  else if (reply instanceof Status) pushWrapped(lua, 'ok', reply.text);
  else if (reply instanceof ReplyError) pushWrapped(lua, 'err', errorLineOf(reply));
  else if (reply instanceof Encoded) pushReply(lua, bulkStringOf(reply));
  else pushArray(lua, reply instanceof ReplyMap ? reply.entries.flat() : reply);
}

/** In RESP2, an encoded reply of a command is either a bulk string or one of the two nulls. */
function bulkStringOf({ resp2 }: Encoded): string | null {
  return resp2[1] === '-' ? null : resp2.slice(resp2.indexOf('\n') + 1, -2);
}

export function pushArray(lua: Machine, items: readonly Reply[]): void {
  const { c, L } = lua;
  c.lua_checkstack(L, 4);
  c.lua_createtable(L, items.length, 0);
  let index = 0;
  for (const item of items) {
    pushReply(lua, item);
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
  else if (type === TYPE.boolean) reply = lua.c.lua_toboolean(lua.L, -1) === 0 ? null : 1;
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

function replyOfTable(lua: Machine, attempt: Attempt, depth: number): Reply {
  const { c, L } = lua;
  if (depth > REPLY_DEPTH_MAX || c.lua_checkstack(L, 6) === 0) {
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
  const items: Reply[] = [];
  for (c.lua_rawgeti(L, table, 1); lua.type(-1) !== TYPE.nil; c.lua_rawgeti(L, table, items.length + 1)) {
    items.push(popReply(lua, attempt, depth));
  }
  const reply = items.length > 0 ? items : (resp3ReplyOf(lua, attempt, table, depth) ?? items);
  c.lua_settop(L, table);
  return reply;
}

/** Converts `{double = …}` and `{map = …}`, and returns undefined for another table. It leaves values on the stack. */
function resp3ReplyOf(lua: Machine, attempt: Attempt, table: number, depth: number): Reply | undefined {
  const { c, L } = lua;
  if (lua.pushField(table, 'double') === TYPE.number) {
    const text = formatNumber(lua, c.lua_tonumber(L, -1));
    return new Encoded(encodeReply(text, 2), `,${text}\r\n`);
  }
  c.lua_settop(L, table);
  if (lua.pushField(table, 'map') !== TYPE.table) return undefined;
  const entries: [Reply, Reply][] = [];
  for (c.lua_pushnil(L); c.lua_next(L, table + 1) !== 0; ) {
    const value = popReply(lua, attempt, depth);
    c.lua_pushvalue(L, -1);
    entries.push([popReply(lua, attempt, depth), value]);
  }
  return new ReplyMap(entries);
}

/** Formats a number like C's `%.17g`, because Lua's own conversion keeps only 14 digits (X12). */
export function formatNumber(lua: Machine, value: number): string {
  if (Object.is(value, -0)) return '-0';
  if (Number.isSafeInteger(value)) return String(value);
  if (!Number.isFinite(value)) return Number.isNaN(value) ? 'nan' : `${value < 0 ? '-' : ''}inf`;
  const { c, L } = lua;
  lua.pushField(REGISTRY_INDEX, 'format');
  lua.pushString('%.17g');
  c.lua_pushnumber(L, value);
  c.lua_call(L, 2, 1);
  const text = lua.string(-1);
  lua.pop();
  return text;
}

/** Redis treats the text of a status or an error as a C string. */
export function untilNul(text: string): string {
  const end = text.indexOf('\0');
  return end < 0 ? text : text.slice(0, end);
}
