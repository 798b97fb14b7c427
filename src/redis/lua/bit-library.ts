/** The functions of the `bit` table, which work on signed 32-bit integers. */
import type { CurrentAttempt, Library } from './attempt.ts';
import type { Machine } from './machine.ts';

/** Adding this rounds a number to an integer, and leaves that in the low bits of the sum's representation. */
const ROUNDING_OFFSET = 2 ** 52 + 2 ** 51;
const sum: DataView = new DataView(new ArrayBuffer(8));

type Operator = (left: number, right: number) => number;

export function bitLibrary(lua: Machine, current: CurrentAttempt): Library {
  const { c, L } = lua;
  const argument = (index: number): number => {
    current().step();
    sum.setFloat64(0, c.luaL_checknumber(L, index) + ROUNDING_OFFSET);
    return sum.getInt32(4);
  };
  const push = (bits: number): number => {
    c.lua_pushnumber(L, bits | 0);
    return 1;
  };
  const binary = (operator: Operator) => (): number => push(operator(argument(1), argument(2)));
  const variadic = (operator: Operator) => (): number => {
    let bits = argument(1);
    for (let index = lua.top(); index > 1; index--) bits = operator(bits, argument(index));
    return push(bits);
  };
  return {
    tobit: () => push(argument(1)),
    bnot: () => push(~argument(1)),
    band: variadic((left, right) => left & right),
    bor: variadic((left, right) => left | right),
    bxor: variadic((left, right) => left ^ right),
    lshift: binary((bits, count) => bits << count),
    rshift: binary((bits, count) => bits >>> count),
    arshift: binary((bits, count) => bits >> count),
    rol: binary(rotateLeft),
    ror: binary((bits, count) => rotateLeft(bits, -count)),
    bswap: () => {
      const bits = argument(1);
      return push(rotateLeft(bits & 0xff00ff00, 8) | rotateLeft(bits & 0x00ff00ff, 24));
    },
    tohex: () => {
      const digits = (argument(1) >>> 0).toString(16).padStart(8, '0');
      const count = lua.top() < 2 ? 8 : argument(2);
      lua.pushString((count < 0 ? digits.toUpperCase() : digits).substring(8 - Math.abs(count)));
      return 1;
    },
  };
}

function rotateLeft(bits: number, count: number): number {
  return (bits << count) | (bits >>> -count);
}
