/**
 * The functions of the `struct` table, with the sizes, byte order and error texts that they have in Redis on x86-64.
 */
import type { Attempt, CurrentAttempt, Library } from './attempt.ts';
import { MEMORY_BYTES_MAX, outOfMemory } from './limits.ts';
import type { Machine } from './machine.ts';
import { integerOf, unsignedOf, untilNul } from './values.ts';
import { TYPE } from './wasm.ts';

/** The default size of each type, by its letter. */
const SIZES: Readonly<Record<string, number>> = {
  b: 1,
  B: 1,
  h: 2,
  H: 2,
  i: 4,
  I: 4,
  l: 8,
  L: 8,
  T: 8,
  f: 4,
  d: 8,
  x: 1,
  c: 1,
  s: 0,
};
const INTEGER_BYTES_MAX = 32;
const OPTION = /[iIc!]\d+|./gs;
/** Holds a number in little-endian order while it is converted. */
const scratch: Buffer = Buffer.alloc(INTEGER_BYTES_MAX);

interface Field {
  readonly type: string;
  /** The number of bytes, or 0 for a string of variable length. */
  readonly size: number;
  readonly alignment: number;
  readonly isBigEndian: boolean;
}

export function structLibrary(lua: Machine, current: CurrentAttempt): Library {
  const withFormat = (run: typeof pack) => (): number => run(lua, fieldsOf(lua, current(), lua.checkString(1)));
  return { pack: withFormat(pack), unpack: withFormat(unpack), size: withFormat(measure) };
}

function* fieldsOf(lua: Machine, attempt: Attempt, format: string): Iterable<Field> {
  let isBigEndian = false;
  let alignmentMax = 1;
  for (const [option] of untilNul(format).matchAll(OPTION)) {
    attempt.step();
    const type = option.charAt(0);
    const size = option.length > 1 ? Number(option.slice(1)) : SIZES[type];
    if (size !== undefined && size >= 2 ** 31) lua.raise('integral size overflow');
    if (type === '<' || type === '>') isBigEndian = type === '>';
    else if (type === '!') {
      alignmentMax = size ?? 8;
      if (!Number.isInteger(Math.log2(alignmentMax))) lua.raise(`alignment ${alignmentMax} is not a power of 2`);
    } else if (size !== undefined) {
      if (type !== 'c' && size > INTEGER_BYTES_MAX)
        lua.raise(`integral size ${size} is larger than limit of ${INTEGER_BYTES_MAX}`);
      yield { type, size, isBigEndian, alignment: type === 'c' ? 1 : Math.min(size || 1, alignmentMax) };
    } else if (type !== ' ') lua.raiseForArgument(1, `invalid format option '${type}'`);
  }
}

function paddingBefore({ alignment }: Field, offset: number): number {
  return (alignment - (offset & (alignment - 1))) & (alignment - 1);
}

function pack(lua: Machine, fields: Iterable<Field>): number {
  let packed = '';
  let index = 2;
  // Redis reports a missing argument as nil.
  lua.c.lua_pushnil(lua.L);
  for (const field of fields) {
    const { type, size } = field;
    packed += '\0'.repeat(paddingBefore(field, packed.length));
    if (type === 'x') packed += '\0';
    else if (type === 's') packed += `${lua.checkString(index++)}\0`;
    else if (type === 'c') {
      const bytes = lua.checkBytes(index++);
      if (bytes.length < size) lua.raiseForArgument(index, 'string too short');
      packed += bytes.toString('latin1', 0, size || bytes.length);
    } else packed += encodeNumber(field, lua.c.luaL_checknumber(lua.L, index++));
    if (packed.length > MEMORY_BYTES_MAX) throw outOfMemory();
  }
  lua.pushString(packed);
  return 1;
}

function encodeNumber({ type, size, isBigEndian }: Field, value: number): string {
  scratch.fill(0);
  if (type === 'f') scratch.writeFloatLE(value);
  else if (type === 'd') scratch.writeDoubleLE(value);
  else scratch.writeBigUInt64LE(unsignedOf(value));
  if (isBigEndian) scratch.subarray(0, size).reverse();
  return scratch.toString('latin1', 0, size);
}

function unpack(lua: Machine, fields: Iterable<Field>): number {
  const { c, L } = lua;
  const data = lua.checkBytes(2);
  const top = lua.top();
  let offset = lua.type(3) <= TYPE.nil ? 0 : Number(integerOf(c.luaL_checknumber(L, 3))) - 1;
  if (offset === -1) lua.raiseForArgument(3, 'offset must be 1 or greater');
  const take = (size: number): Buffer => {
    if (!(offset >= 0 && size >= 0 && offset + size <= data.length)) lua.raiseForArgument(2, 'data string too short');
    offset += size;
    return data.subarray(offset - size, offset);
  };
  for (const field of fields) {
    const { type, size } = field;
    offset += paddingBefore(field, offset);
    const bytes = take(size);
    if (c.lua_checkstack(L, 2) === 0) lua.raise('stack overflow (too many results)');
    if (type === 's') {
      const length = data.indexOf(0, offset) - offset;
      if (length < 0) lua.raise('unfinished string in data');
      lua.pushString(take(length + 1).toString('latin1', 0, length));
    } else if (type === 'c') lua.pushString((size > 0 ? bytes : take(popLength(lua, top))).toString('latin1'));
    else if (type !== 'x') c.lua_pushnumber(L, decodeNumber(field, bytes));
  }
  c.lua_pushnumber(L, offset + 1);
  return lua.top() - top;
}

/** Pops the previous result, which `c0` takes as its length. The results start above `top`. */
function popLength(lua: Machine, top: number): number {
  if (lua.top() === top || lua.c.lua_isnumber(lua.L, -1) === 0) lua.raise("format 'c0' needs a previous size");
  const length = Math.trunc(lua.c.lua_tonumber(lua.L, -1));
  lua.pop();
  return length;
}

function decodeNumber({ type, size, isBigEndian }: Field, bytes: Buffer): number {
  scratch.fill(0).set(bytes);
  if (isBigEndian) scratch.subarray(0, size).reverse();
  if (type === 'f') return scratch.readFloatLE();
  if (type === 'd') return scratch.readDoubleLE();
  const integer = scratch.readBigUInt64LE();
  return Number(type === type.toLowerCase() ? BigInt.asIntN(Math.min(8 * size, 64), integer) : integer);
}

function measure(lua: Machine, fields: Iterable<Field>): number {
  let total = 0;
  for (const field of fields) {
    if (field.type === 's') lua.raiseForArgument(1, "option 's' has no fixed size");
    if (field.type === 'c' && field.size === 0) lua.raiseForArgument(1, "option 'c0' has no fixed size");
    total += paddingBefore(field, total) + field.size;
  }
  lua.c.lua_pushnumber(lua.L, total);
  return 1;
}
