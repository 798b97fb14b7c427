/**
 * Wraps functions of Lua's standard library. Some could run for a long time without an instruction hook (X14), some
 * lack range checks (X13), and some behave differently in Redis or with 64-bit integers (X12).
 */
import type { Attempt, CurrentAttempt } from './attempt.ts';
import type { Machine } from './machine.ts';
import { integerOf, unsignedOf } from './values.ts';
import { GLOBALS_INDEX, TYPE } from './wasm.ts';

/** Without a watchdog, a call may take this many steps of the pattern matcher, which is a few milliseconds. */
const PATTERN_STEPS_MAX = 500_000;
/** Without a watchdog, a call may process this many items of a table. */
const ITEMS_MAX = 256;
/** Without a watchdog, a call may convert this many arguments, each of which can be a long string of digits. */
const ARGUMENTS_MAX = 16;
/** The capacity of a C function's stack in Lua 5.1. */
const RESULTS_MAX = 8000;
const INT_MAX = 2 ** 31 - 1;

/** Replaces a C function. `original` runs that function on the current stack, and returns the number of its results. */
type Wrapper = (lua: Machine, attempt: Attempt, original: () => number) => number;

/** Returns a wrapper that requires a watchdog for risky arguments. */
function watchedIf(isRisky: (lua: Machine) => boolean): Wrapper {
  return (lua, attempt, original) => {
    if (!attempt.hasWatchdog && isRisky(lua)) attempt.requireWatchdog();
    return original();
  };
}

/**
 * Returns a decorator for the arguments `first` to `last`, which the original reads as integers. WebAssembly would turn
 * each that exceeds 32 bits into -2^31, so `narrow` replaces it with one that has the effect that it has in Redis.
 */
function narrowing(narrow: (integer: bigint) => number): (first: number, last: number, inner?: Wrapper) => Wrapper {
  return (first, last, inner) => (lua, attempt, original) => {
    const { c, L } = lua;
    for (let index = Math.min(last, lua.top()); index >= first; index--) {
      attempt.step();
      const value = c.lua_tonumber(L, index);
      if (Math.abs(value) <= INT_MAX) continue;
      c.lua_pushnumber(L, narrow(BigInt(integerOf(value))));
      c.lua_replace(L, index);
    }
    return inner === undefined ? original() : inner(lua, attempt, original);
  };
}

/** Clamps the arguments that are positions in strings, which have 64 bits in Redis. */
const withPositions = narrowing((integer) => (integer < 0n ? -INT_MAX : INT_MAX));
/** Truncates other integer arguments to their low 32 bits, as Redis does. */
const withInts = narrowing((integer) => Number(BigInt.asIntN(32, integer)));
const alwaysWatched: Wrapper = watchedIf(() => true);
const variadic: Wrapper = watchedIf((lua) => lua.top() > ARGUMENTS_MAX);
const matching: Wrapper = (lua, attempt, original) => {
  attempt.checkTime();
  if (!attempt.hasWatchdog && patternSteps(lua) > PATTERN_STEPS_MAX) attempt.requireWatchdog();
  return original();
};

const WRAPPERS: Readonly<Record<string, Readonly<Record<string, Wrapper>>>> = {
  _G: {
    error: withInts(2, 2),
    pcall,
    select: withInts(1, 1),
    tonumber: withInts(2, 2, tonumber),
    unpack: withInts(2, 3, unpack),
  },
  math: {
    ldexp: withInts(2, 2),
    max: variadic,
    min: variadic,
    random: withInts(1, 2, random),
    randomseed: withInts(1, 1, randomseed),
  },
  string: {
    byte: withPositions(2, 3),
    char: withInts(1, INT_MAX, variadic),
    find: withPositions(3, 3, matching),
    format,
    gmatch: matching,
    gsub: withInts(4, 4, (lua, attempt, original) => {
      // A replacement function or table can run other C functions for each match.
      if (lua.type(3) !== TYPE.string) attempt.requireWatchdog();
      return matching(lua, attempt, original);
    }),
    match: withPositions(3, 3, matching),
    rep: withInts(
      2,
      2,
      watchedIf(({ c, L }) => c.lua_tonumber(L, 2) > 10_000),
    ),
    sub: withPositions(2, 3),
  },
  table: {
    concat: withInts(
      3,
      4,
      watchedIf((lua) => lengthOf(lua, 1) > ITEMS_MAX || lua.top() > 2),
    ),
    foreach: alwaysWatched,
    foreachi: alwaysWatched,
    insert,
    remove: withInts(
      2,
      2,
      watchedIf((lua) => lua.top() > 1 && lengthOf(lua, 1) > ITEMS_MAX),
    ),
    sort: alwaysWatched,
  },
};

export function wrapStandardLibrary(lua: Machine, current: CurrentAttempt): void {
  const { c, L } = lua;
  for (const [library, wrappers] of Object.entries(WRAPPERS)) {
    lua.pushField(GLOBALS_INDEX, library);
    const table = lua.top();
    for (const [name, wrapper] of Object.entries(wrappers)) {
      lua.pushField(table, name);
      const cFunction = c.__indirect_function_table.get(c.lua_tocfunction(L, -1));
      const original = (): number => cFunction(L) as number;
      lua.pop();
      lua.pushFunction(() => wrapper(lua, current(), original));
      lua.setField(table, name);
    }
    lua.pop();
  }
}

function lengthOf({ c, L }: Machine, index: number): number {
  return c.lua_objlen(L, index) >>> 0;
}

/** Bounds the work of a search. The start, and each item that can repeat, multiply it by the subject's length. */
function patternSteps(lua: Machine): number {
  const repeats = lua.string(2).match(/[*+?-]|%[b1-9]/g)?.length ?? 0;
  const replacementBytes = lua.type(3) === TYPE.string ? lengthOf(lua, 3) : 0;
  return (lengthOf(lua, 1) + 2) ** (repeats + 1) * (lengthOf(lua, 2) + replacementBytes + 1);
}

/** As in Redis 7, `pcall` returns the error of `redis.call` as a string, although it is raised as a table. */
function pcall(lua: Machine, _attempt: Attempt, original: () => number): number {
  const results = original();
  if (lua.c.lua_toboolean(lua.L, 1) !== 0 || lua.type(2) !== TYPE.table) return results;
  if (lua.pushField(2, 'err') === TYPE.string) lua.c.lua_replace(lua.L, 2);
  else lua.pop();
  return results;
}

/** With a base, the original saturates at 32 bits instead of 64. */
function tonumber(lua: Machine, _attempt: Attempt, original: () => number): number {
  const base = lua.c.luaL_optinteger(lua.L, 2, 10);
  const results = original();
  if (base === 10 || lua.type(-1) !== TYPE.number) return results;
  const value = Number.parseInt(lua.string(1), base);
  if (Number.isNaN(value)) lua.c.lua_pushnil(lua.L);
  else lua.c.lua_pushnumber(lua.L, Math.abs(value) >= 2 ** 64 ? 2 ** 64 : value + (value < 0 ? 2 ** 64 : 0));
  return 1;
}

/** The original overflows when it computes the size of a huge range. */
function unpack(lua: Machine, _attempt: Attempt, original: () => number): number {
  const { c, L } = lua;
  if (lua.type(1) !== TYPE.table) return original();
  const first = c.luaL_optinteger(L, 2, 1);
  const last = c.luaL_optinteger(L, 3, lengthOf(lua, 1));
  return last - first >= RESULTS_MAX ? lua.raise('too many results to unpack') : original();
}

/** The original moves every index between the position and the end, even if the table has no such items. */
function insert(lua: Machine, attempt: Attempt, original: () => number): number {
  if (lua.top() !== 3 || lua.type(1) !== TYPE.table) return original();
  const position = lua.c.luaL_checknumber(lua.L, 2);
  if (!(Math.abs(position) < INT_MAX)) lua.raiseForArgument(2, 'position out of bounds');
  if (lengthOf(lua, 1) - position > ITEMS_MAX) attempt.requireWatchdog();
  return original();
}

const CONVERSION = /%(?:%|([-+ #0]{0,5})(\d{0,2})(?:\.(\d{0,2}))?([a-zA-Z]))/g;
const RADIXES: Readonly<Record<string, number>> = { d: 10, i: 10, u: 10, o: 8, x: 16, X: 16 };

/** The original has only 32-bit integers, so the host formats larger ones and passes them on as strings. */
function format(lua: Machine, attempt: Attempt, original: () => number): number {
  const { c, L } = lua;
  if (lua.top() > ARGUMENTS_MAX) attempt.requireWatchdog();
  attempt.checkTime();
  let index = 1;
  const template = lua.checkString(1).replace(CONVERSION, (text, flags, width, precision, letter?: string) => {
    if (letter === undefined || ++index > lua.top() || RADIXES[letter] === undefined) return text;
    const value = c.lua_tonumber(L, index);
    if (value >= 0 && value <= INT_MAX) return text;
    lua.pushString(formatInteger(value, letter, flags, Number(width), precision));
    c.lua_replace(L, index);
    return '%s';
  });
  lua.pushString(template);
  c.lua_replace(L, 1);
  return original();
}

function formatInteger(value: number, letter: string, flags: string, width: number, precision?: string): string {
  const isSigned = letter === 'd' || letter === 'i';
  const integer = isSigned ? BigInt(integerOf(value)) : unsignedOf(value);
  const magnitude = integer < 0n ? -integer : integer;
  let prefix = '';
  if (isSigned) prefix = integer < 0n ? '-' : (['+', ' '].find((flag) => flags.includes(flag)) ?? '');
  else if (flags.includes('#') && letter !== 'u' && integer !== 0n) prefix = letter === 'o' ? '0' : '0x';
  const padsWithZeros = flags.includes('0') && !flags.includes('-') && precision === undefined;
  const digitsMin = padsWithZeros ? width - prefix.length : Number(precision ?? 0);
  const number = prefix + magnitude.toString(RADIXES[letter]).padStart(digitsMin, '0');
  const text = flags.includes('-') ? number.padEnd(width) : number.padStart(width);
  return letter === 'X' ? text.toUpperCase() : text;
}

/** Uses the generator of POSIX's `lrand48`, so that a seed gives the same numbers as in Redis. */
function random(lua: Machine, attempt: Attempt): number {
  const { c, L } = lua;
  attempt.randomState = Number(BigInt.asUintN(48, BigInt(attempt.randomState) * 0x5deece66dn + 11n));
  const fraction = (Math.floor(attempt.randomState / 2 ** 17) % INT_MAX) / INT_MAX;
  const count = lua.top();
  if (count > 2) lua.raise('wrong number of arguments');
  const low = count === 2 ? c.luaL_checkinteger(L, 1) : 1;
  const high = count === 0 ? 1 : c.luaL_checkinteger(L, count);
  if (low > high) lua.raiseForArgument(count, 'interval is empty');
  c.lua_pushnumber(L, count === 0 ? fraction : Math.floor(fraction * (high - low + 1)) + low);
  return 1;
}

function randomseed({ c, L }: Machine, attempt: Attempt): number {
  attempt.randomState = (c.luaL_checknumber(L, 1) >>> 0) * 2 ** 16 + 0x330e;
  return 0;
}
