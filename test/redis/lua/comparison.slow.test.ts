/** Compares the engine's replies with those of a real Redis server, byte for byte. */
import { once } from 'node:events';
import { connect } from 'node:net';
import {
  encodeReply,
  NULL_ARRAY,
  OK,
  type Reply,
  ReplyDouble,
  ReplyError,
  ReplyMap,
  ReplyPairs,
  ReplySet,
} from '../../../src/redis/reply.ts';
import { RedisServer } from '../../../tools/redis.ts';
import { needs } from '../../helpers/needs.ts';
import { evaluate } from './support/scripts.ts';

const NUMBERS =
  `0 2 -2 -0.5 2.5 3.99 -3.99 10/2 1/3 1e15 1e17 1e21 1e-5 2^31 -2^31 2^32+2 -2^32+2 2^40 -2^40 2^53 2^62 2^63
-2^63 2^64 1/0 -1/0 0/0 -(0/0) -1/(1/0) 1700000000123.5 "4294967298"`.split(/\s/);
/** Each of these is evaluated with each of the numbers as `n`. */
const EXPRESSIONS = `
n, tostring(n), redis.call("echo", n), {double = n}
("abc"):sub(n), ("abc"):sub(1, n), {("abc"):byte(n)}, {("abc"):byte(1, n)}
{("abc"):find("c", n)}, {("abc"):find("", n, true)}, ("abc"):match(".", n)
("aaa"):gsub("a", "b", n)
n % 2^32 < 9 and ("a"):rep(n)
string.char(65, n)
select(n, 1, 2, 3)
unpack({1, 2, 3}, n, 3)
unpack({1, 2, 3}, 1, n)
tonumber("11", n)
pcall(error, "a", n)
table.concat({1, 2, 3}, "", 1, n)
table.remove({1, 2, 3}, n)
tostring(math.ldexp(1, n)), tostring(math.floor(n)), tostring(n % 7), tostring(math.fmod(n, 7)), tostring(n ^ 0.5)
math.randomseed(n), math.random(1000)
math.randomseed(1) or math.random(n)
math.randomseed(1) or math.random(n, n)
cjson.encode({n}), cjson.encode({[n] = 1})
bit.tobit(n), bit.bnot(n), bit.bswap(n), bit.tohex(n), n % 2^32 ~= 2^31 and bit.tohex(0xabcdef, n)
bit.lshift(-77, n), bit.rshift(-77, n), bit.arshift(-77, n), bit.rol(-77, n), bit.ror(-77, n)
struct.pack("bHi3lL>fdi9", n, n, n, n, n, n, n, n)
struct.unpack("b", "abc", n)`
  .trim()
  .split('\n');
const LAYOUTS =
  'bB|hH|>hH|iI|lL|T|>i3<I5|i16|>I12|i33|f d|>fd|!bd|!4bd|!2bxi|!bi3|!3|c2c|sb|c0|?|=b|c9999999999|c99|'.split('|');
/** The replies to the commands that the scripts use, after `SETUP`. */
const REPLIES: Readonly<Record<string, Reply>> = {
  'incrby k x': new ReplyError('ERR value is not an integer or out of range'),
  'set k v': OK,
  'get missing': null,
  'lpop missing 1': NULL_ARRAY,
  'hgetall h': new ReplyMap([['a', '1']]),
  'hmget h b a': [null, '1'],
  'smembers s': new ReplySet(['a']),
  'zscore z a': new ReplyDouble(0.1),
  'zrange z 0 -1 withscores': new ReplyPairs([['a', new ReplyDouble(0.1)]]),
};
const SETUP = ['hset h a 1', 'sadd s a', 'zadd z 0.1 a'];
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
return {{set = {a = true, b = false, 7}}, {set = {}}, {set = 1}, {1, map = {}}, {1, double = 2}, {double = 0/0}}
return {{big_number = "123456789012345678901234567890"}, {big_number = "1\r\n2"}, {big_number = 1}}
return {{verbatim_string = {format = "md", string = "a\nb"}}, {verbatim_string = {format = "text", string = ""}}}
return {1, verbatim_string = {string = "a"}}
return {redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL, redis.set_repl(3)}
return redis.set_repl()
return redis.set_repl(4)
return {redis.REDIS_VERSION:sub(1, 4), bit.rshift(redis.REDIS_VERSION_NUM, 8)}
return {bit.band(7, "14", 12), bit.bor(1, 2, 8), bit.bxor(5, 3, 1), bit.bswap(0x12345688), bit.tohex(255, -4)}
return bit.band()
return bit.bor(1, {}, nil)
return bit.tohex(1, nil)
return {struct.unpack("Bc0I", struct.pack("Bc0I", 3, "a\0c", 70000))}
return {struct.unpack("c0", "a")}
return {struct.unpack("bc0", "\255a")}
return {struct.unpack("c1c0", "2abc")}
return {struct.unpack("s", "a")}
return struct.pack("i")
return struct.pack("c3", "a")
return #{struct.unpack(("b"):rep(9000), ("a"):rep(9000))}
return {tonumber("-1", 16), type(tonumber("0x", 16)), tonumber("1e400"), tostring(tonumber("-ffffffffffffffffff", 16))}
return {tostring(tonumber("0x1p4")), tostring(tonumber("ffffffffffffffffff", 16)), tostring(tonumber("-0", 2))}
local t, keys = {a = 1, bb = 1, [2^40] = 1, [0.5] = 1, [-1] = 1}, {} for k in pairs(t) do keys[#keys + 1] = k end return keys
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
  // The order of the fields depends on the hash of their names.
  ...[8, 36, 100, 1000].map(
    (bytes) => `local t = {} for n = 1, 20 do t[("k"):rep(${bytes}) .. n] = n end return cjson.encode(t)`,
  ),
  ...NUMBERS.flatMap((number) => EXPRESSIONS.map((expression) => `local n = ${number} return {${expression}}`)),
  ...NUMBERS.flatMap((number) => FORMATS.map((format) => `return ("${format}"):format(${number})`)),
  ...LAYOUTS.flatMap((layout) => [
    `return struct.size("${layout}")`,
    `return struct.pack("${layout}", -300.5, 2^40 + 200)`,
    `return table.concat({struct.unpack("${layout}", ("\\200a\\0"):rep(9))}, " ")`,
  ]),
  ...Object.keys(REPLIES).flatMap((command) =>
    [2, 3].map(
      (protocol) => `redis.setresp(${protocol}) local reply = redis.pcall("${command.replaceAll(' ', '","')}")
      return {true, false, type(reply), reply}`,
    ),
  ),
  ...DOCUMENTS.map((json) => `return cjson.encode(cjson.decode([==[${json}]==]))`),
];

/** Replies as Redis does to the few commands that the scripts use. */
function call(args: readonly string[]): Reply {
  return (args[0] === 'echo' ? args[1] : REPLIES[args.join(' ')]) as Reply;
}

for (const protocol of [2, 3] as const) {
  needs('redis-reference')(
    `scripts return the same replies and error texts as in Redis, in RESP${protocol}`,
    async (t) => {
      await using redis = await RedisServer.start();
      const socket = connect(redis.port, '127.0.0.1').setEncoding('latin1');
      let received = '';
      socket.on('data', (text) => {
        received += text;
      });
      const commands = [
        ...[...SETUP, `HELLO ${protocol}`, 'PING'].map((line) => line.split(' ')),
        ...SCRIPTS.flatMap((source) => [['EVAL', source, '0'], ['PING']]),
        ['QUIT'],
      ];
      socket.write(commands.map((command) => encodeReply(command, 2)).join(''), 'latin1');
      await once(socket, 'close');
      const expected = received.split('+PONG\r\n');
      const differences = SCRIPTS.map((source, index) => ({
        source,
        redis: expected[index + 1],
        keyval: encodeReply(evaluate(source, { call }), protocol),
      })).filter(({ redis, keyval }) => redis !== keyval);
      t.deepEqual(differences, []);
    },
  );
}
