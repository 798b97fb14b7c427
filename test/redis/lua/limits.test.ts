import test from 'ava';
import { systemClock } from '../../../src/io/process/clock.ts';
import { LuaEngine } from '../../../src/redis/lua/engine.ts';
import { ScriptLimitError } from '../../../src/redis/lua/limits.ts';
import { evaluate, runOf, untilFinished } from './support/scripts.ts';

const timedEngine = await LuaEngine.load(systemClock);
const SPARSE = 'local t = {} for i = 29, 0, -1 do t[2^i] = 1 end';

/** Each of these scripts would run for many seconds, or forever. */
const ENDLESS: Readonly<Record<string, string>> = {
  'loops inside pcall': 'while true do pcall(function() while true do end end) end',
  'loops in an error handler': 'xpcall(error, function() while true do end end)',
  'makes tail calls': 'local function f() return f() end f()',
  'backtracks in string.find': '("a"):rep(99):find(("a*"):rep(20) .. "b")',
  'backtracks in string.gmatch': 'for _ in ("a"):rep(99):gmatch(("a-"):rep(20) .. "b") do end',
  'substitutes empty captures': 'while true do ("a"):rep(9000):gsub("(b?)", ("%1"):rep(9000)) end',
  'repeats an empty string': 'while true do string.rep("", 2^31 - 1) end',
  'inserts far below the first index': 'table.insert({}, -2e9, 1)',
  'removes from a sparse table': `${SPARSE} while true do table.remove(t, 1) end`,
  'sorts long strings': 'local s, t = ("\\0"):rep(9000), {} for i = 1, 3e4 do t[i] = s end table.sort(t)',
  'compares long strings': 'local s = ("\\0"):rep(2e6) while s <= s do end',
  'measures a long struct': 'local s = ("x"):rep(2e6) while true do struct.size(s) end',
  'converts long numerals':
    'local s, t = ("0"):rep(9000), {} for i = 1, 2000 do t[i] = s end while math.max(unpack(t)) do end',
};

for (const [behaviour, source] of Object.entries(ENDLESS)) {
  test(`the time limit stops a script that ${behaviour}`, (t) => {
    const run = () => untilFinished((limit) => timedEngine.run(runOf(source, { limit })));
    t.throws(run, { instanceOf: ScriptLimitError, message: /time limit of 100 ms/ });
  });
}

const SHARED = 'local t = {("x"):rep(9000)} for i = 1, 40 do t = {t, t} end';
const EXCESSIVE: Readonly<Record<string, readonly [string, RegExp]>> = {
  'allocates inside pcall': ['pcall(function() local s = "x" while true do s = s .. s end end)', /memory limit/],
  'sends one string many times': ['local s = ("x"):rep(9000) while true do redis.call(s) end', /memory limit/],
  'returns one table many times': [`${SHARED} return t`, /memory limit/],
  'encodes one table many times': [`${SHARED} pcall(cjson.encode, t)`, /memory limit/],
  'packs one string many times': [
    'local s, t = ("x"):rep(9000), {} for i = 1, 2000 do t[i] = s end struct.pack(("s"):rep(2000), unpack(t))',
    /memory limit/,
  ],
  'returns a cycle': ['local t = {} t[1] = t return t', /nested more than 1000 deep/],
  recurses: ['local function f() f() end f()', /overflowed its stack/],
  'recurses through C': ['local function f() string.gsub("a", "a", f) end f()', /overflowed its stack/],
  'recurses in a pattern': ['pcall(string.find, ("a"):rep(3e5), ("a?"):rep(3e5))', /crashed the Lua interpreter/],
};

for (const [behaviour, [source, message]] of Object.entries(EXCESSIVE)) {
  test(`a script that ${behaviour} is stopped, and the next script runs`, (t) => {
    t.throws(() => evaluate(source), { instanceOf: ScriptLimitError, message });
    t.is(evaluate('return 1'), 1);
  });
}
