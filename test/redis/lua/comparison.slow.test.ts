/** Compares the engine's replies with those of a real Redis server, byte for byte. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { encodeReply, OK, type Reply, ReplyError } from '../../../src/redis/reply.ts';
import { RedisServer } from '../../../tools/redis.ts';
import { needs } from '../../helpers/needs.ts';
import { evaluate } from './support/scripts.ts';

const NUMBERS = '0 -0.5 3.99 -3.99 10/2 1/3 1e15 1e17 1e21 1e-5 2^31 2^53 2^63 -2^63 1/0 -1/0 1700000000123.5'.split(
  ' ',
);
const FORMATS = '%d %20d %-20d| %020d %+d %.15d %u %x %#X %o %s %g %.3f %e %%%i'.split(' ');
const DOCUMENTS = String.raw`
1|-1.5e3|0x10|+1|01|1.|.5|-|inf|-inf|nul|true|True| [ 1 , null ] |[1,]|[1 2]|[|{}|[]|{"a":{"b":[]}}|{"a"}|{"a":1,}|{1:2}
{"a":1 "b"}|{"2":1,"1":2,"z":3}|"a|"\q"|"\u00e9\ud83d\ude00\u0000\/"|"\ud83d"|"\u12"|1 2||1e999|12345678901234567`
  .trim()
  .split(/[|\n]/);
const STATEMENTS = String.raw`
return {1, "a", true, false, {2, {}}, nil, 3}
return {ok = "fine"}
return {{err = "A b"}, {ok = 1}, type}
return {err = "oops"}
return {double = 0.1}
return {map = {a = 1}}
return redis.status_reply("a\nb")
return redis.status_reply(1)
return redis.error_reply("oops")
return redis.error_reply("-MY error")
return redis.error_reply("")
return redis.error_reply()
return redis.sha1hex("\255") .. redis.sha1hex(1)
return redis.sha1hex()
return {redis.replicate_commands(), redis.LOG_WARNING, redis.LOG_DEBUG, _VERSION}
return redis.log(redis.LOG_DEBUG, "a")
return redis.log(1)
return redis.log("a", "a")
return redis.log(9, "a")
return redis.setresp(2)
return redis.setresp(4)
return redis.call()
return redis.pcall()
return redis.call("echo", {})
return redis.pcall("echo", nil)
return {redis.call("get", "missing") == false, redis.call("set", "k", "v").ok}
redis.call("incrby", "k", "x")
return redis.pcall("incrby", "k", "x")
return {pcall(redis.call, "incrby", "k", "x")}
return {xpcall(function() redis.call("incrby", "k", "x") end, type)}
error("a")
error("a", 0)
error()
error(1)
error(true)
error({err = "MY error"})
assert(false, "a")
return nil + 1
return missing
x = 1
redis.x = 1
rawset(_G, "x", 1)
return (
return string.rep()
return ("a"):find("[")
return string.format("%d", "a")
return string.format("%d")
return string.format("%d %s", "4294967296", 2)
return {unpack({1, 2, 3}, 2)}
return unpack({}, 1, 1e5)
return {tonumber("ffffffffff", 16), tonumber("0x1ffffffff"), tonumber("z", 36), tonumber(" 1e3 "), tonumber("1a")}
return {("a:b"):gsub("%a", string.upper)}
local t = {3, 1, 2} table.sort(t) table.insert(t, 1, 0) table.remove(t, 2) return table.concat(t, ",")
math.randomseed(42) return {tostring(math.random()), math.random(10), math.random(-5, 500)}
return math.random(0)
return cjson.encode({1, nil, "\0\127\200/\"\8", {}, cjson.null, 1/3, 2^53})
return cjson.encode({a = 1, b = {c = false}, [1.5] = 2})
return cjson.encode({[20] = 1})
return cjson.encode({[true] = 1})
return cjson.encode(type)
return cjson.encode()
local t = {} t[1] = t return cjson.encode(t)
return cjson.decode(("["):rep(1001))
return cjson.decode({})`
  .trim()
  .split('\n');

const SCRIPTS: readonly string[] = [
  ...STATEMENTS,
  ...NUMBERS.map((number) => `local n = ${number} return {n, tostring(n), redis.call("echo", n)}`),
  ...NUMBERS.slice(0, 8).flatMap((number) => FORMATS.map((format) => `return ("${format}"):format(${number})`)),
  ...DOCUMENTS.map((json) => `return cjson.encode(cjson.decode([==[${json}]==]))`),
];

/** Replies as Redis does to the few commands that the scripts use. */
function call([name, argument]: readonly string[]): Reply {
  if (name === 'incrby') return new ReplyError('ERR value is not an integer or out of range');
  if (name === 'set') return OK;
  return name === 'echo' ? (argument as string) : null;
}

needs('redis')('scripts return the same replies and error texts as in Redis', async (t) => {
  await using redis = await RedisServer.start();
  const socket = connect(redis.port, '127.0.0.1').setEncoding('latin1');
  let received = '';
  socket.on('data', (text) => {
    received += text;
  });
  const commands = [...SCRIPTS.flatMap((source) => [['EVAL', source, '0'], ['PING']]), ['QUIT']];
  socket.write(commands.map((command) => encodeReply(command, 2)).join(''), 'latin1');
  await once(socket, 'close');
  const expected = received.split('+PONG\r\n');
  const differences = SCRIPTS.map((source, index) => ({
    source,
    redis: expected[index],
    keyval: encodeReply(evaluate(source, { call }), 2),
  })).filter(({ redis, keyval }) => redis !== keyval);
  t.deepEqual(differences, []);
});
