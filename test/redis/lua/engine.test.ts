import test from 'ava';
import { REDIS_VERSION } from '../../../src/redis/commands/info.ts';
import { SCRIPT_BYTES_MAX } from '../../../src/redis/lua/limits.ts';
import { OK, type Reply, ReplyError } from '../../../src/redis/reply.ts';
import { engine, evaluate, scriptOf } from './support/scripts.ts';

function errorOf(reply: Reply): string {
  return reply instanceof ReplyError ? reply.message : `no error, but ${reply}`;
}

test('every byte passes unchanged through KEYS, ARGV, a command and the reply', (t) => {
  const bytes = String.fromCharCode(...Array(256).keys());
  const [keys, args] = [['\0\xff'], [bytes, bytes.repeat(4000)]];
  t.deepEqual(evaluate('return redis.call(KEYS[1], unpack(ARGV))', { keys, args }), [...keys, ...args]);
});

test('results and numeric arguments are converted as in Redis', (t) => {
  t.deepEqual(evaluate('return {1.9, true, false, {ok="OK"}, 2^60, nil, 7}'), [1, 1, null, OK, 2n ** 60n]);
  t.deepEqual(evaluate('return redis.call(2^53 - 1, 0.1)'), ['9007199254740991', '0.1']);
  t.is(evaluate('return string.format("%d %x", 1700000000123, -1)'), '1700000000123 ffffffffffffffff');
});

test('a failed command ends the script under redis.call and is a value under redis.pcall', (t) => {
  const call = (): Reply => new ReplyError('WRONGTYPE no');
  const source = '\nredis.call("x")';
  t.is(errorOf(evaluate(source, { call })), `WRONGTYPE no script: ${scriptOf(source).sha}, on @user_script:2.`);
  t.is(evaluate('return redis.pcall("x").err', { call }), 'WRONGTYPE no');
});

test('pcall cannot catch an exception of the host, and the caller receives that exception', (t) => {
  const failure = new RangeError('undeclared key');
  const call = (): never => {
    throw failure;
  };
  for (const start of ['', 'table.sort({})']) {
    t.throws(() => evaluate(`${start} pcall(redis.pcall, "x") return 1`, { call }), { is: failure });
  }
  t.is(evaluate('return 1'), 1);
});

test('cjson decodes what it encodes', (t) => {
  const json = '{"a":[1,2.5,null,true,"\\/\\n\xc3\xa9",{}]}';
  t.is(evaluate('return cjson.encode(cjson.decode(ARGV[1]))', { args: [json] }), json);
  t.is(evaluate('return cjson.encode(("a/"):rep(50000))'), `"${'a\\/'.repeat(50_000)}"`);
});

test('a syntax error, bytecode and an oversized script do not compile', (t) => {
  t.is(engine.compile('default', scriptOf('return 1')), null);
  t.regex(errorOf(engine.compile('default', scriptOf('return ('))), /^ERR Error compiling script .*user_script:1:/);
  t.regex(errorOf(evaluate('\x1bLuaQ\0')), /unexpected symbol/);
  t.is(evaluate('return 1'.padEnd(SCRIPT_BYTES_MAX)), 1);
  t.regex(errorOf(evaluate('return 1'.padEnd(SCRIPT_BYTES_MAX + 1))), /65537 bytes, but the limit is 65536/);
});

test('a script whose compiled form exceeds the small heap runs repeatedly', (t) => {
  const source = `local t = {${'function() end,'.repeat(4000)}} return #t`;
  t.deepEqual([evaluate(source), evaluate(source)], [4000, 4000]);
});

test('scripts cannot reach loaders, the system, environments or the debugger', (t) => {
  const names = 'load loadstring loadfile dofile require os io debug coroutine getfenv setfenv newproxy collectgarbage';
  for (const name of names.split(' ')) t.regex(errorOf(evaluate(`return ${name}`)), /nonexistent global variable/);
  t.is(evaluate('return type(string.dump) .. type(("").dump)'), 'nilnil');
  t.regex(errorOf(evaluate('return cmsgpack.pack(1)')), /does not provide the Lua library 'cmsgpack'/);
});

test('globals and libraries are read-only', (t) => {
  for (const source of ['x = 1', 'redis = 1', 'redis.call = 1', 'rawset(_G, "x", 1)', 'setmetatable(_G, nil)']) {
    t.regex(errorOf(evaluate(source)), /readonly table|protected metatable/);
  }
});

test('unpack and table.insert reject ranges that would overflow', (t) => {
  t.regex(errorOf(evaluate('return unpack({}, -2^31, 2^31 - 1)')), /too many results to unpack/);
  t.regex(errorOf(evaluate('table.insert({}, -2^31, 1)')), /position out of bounds/);
});

test('a run sees nothing that an earlier run has changed', (t) => {
  const source = `
    local seen = {("a"):upper(), type(math[1]), #KEYS, math.random(1e6)}
    getmetatable("").__index.upper = string.lower
    table.insert(math, 1) table.insert(KEYS, 1) math.randomseed(7)
    return seen`;
  for (let run = 0; run < 3; run++) t.deepEqual(evaluate(source), ['A', 'nil', 0, 170829]);
});

test('math.random depends on the seed, and repeats its numbers after a restart', (t) => {
  const numbersOf = (seed: number): string[] => {
    const numbers: string[] = [];
    evaluate('redis.call(math.random()) table.sort({})', { seed, call: (args) => numbers.push(...args) });
    return numbers;
  };
  const numbers = [1, 2, 2 ** 47].flatMap(numbersOf);
  t.deepEqual([numbers.length, new Set(numbers).size], [6, 3]);
});

test('positions beyond 32 bits lie beyond the end of a string', (t) => {
  t.deepEqual(evaluate('local s = "ab" return {s:sub(1, 2^40), s:sub(2^40), {s:byte(1, 2^31)}}'), ['ab', '', [97, 98]]);
});

test('scripts see the version that INFO reports', (t) => {
  const number = REDIS_VERSION.split('.').reduce((sum, part) => 256 * sum + Number(part), 0);
  t.deepEqual(evaluate('return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM}'), [REDIS_VERSION, number]);
});

test('scripts still run after more scripts than the engine retains', (t) => {
  for (let i = 0; i < 420; i++) t.is(evaluate(`return ${i % 400}`), i % 400);
});

test('a script restarts once for risky work, and not at all for ordinary work', (t) => {
  const eventsOf = (work: string): string[] => {
    const events: string[] = [];
    const overrides = { call: () => events.push('call'), restart: () => void events.push('restart') };
    t.is(evaluate(`redis.call("x") ${work} ${work} return 1`, overrides), 1);
    return events;
  };
  t.deepEqual(eventsOf('string.match("12:34", "(%d+):(%d+)") for i = 1, 2e4 do local t = {i} end'), ['call']);
  t.deepEqual(eventsOf('table.sort({2, 1})'), ['call', 'restart', 'call']);
  t.deepEqual(eventsOf('local s = "x" for i = 1, 20 do s = s .. s end'), ['call', 'restart', 'call']);
});
