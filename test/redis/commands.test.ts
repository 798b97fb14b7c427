import test from 'ava';
import { FileNode, readyNode } from '../helpers/node.ts';
import { inTurn, pipelined, redisClient } from './support/clients.ts';

const shared = new FileNode();
const connected = async (t: Parameters<typeof redisClient>[0]) => redisClient(t, (await shared.node()).address);

// A command that arrives alone is a native request, and pipelined commands on one key share a transaction.
for (const [how, send] of [
  ['one at a time', inTurn],
  ['pipelined', pipelined],
] as const) {
  const k = `{${how.slice(0, 3)}}`;
  const check = async (t: Parameters<typeof redisClient>[0], steps: [string, unknown][]) =>
    t.deepEqual(
      await send(await connected(t), ...steps.map(([line]) => line)),
      steps.map(([, reply]) => reply),
    );

  test(`string commands reply as Redis does when they are sent ${how}`, (t) =>
    check(t, [
      [`GET ${k}a`, null],
      [`SET ${k}a 1 XX`, null],
      [`SET ${k}a 1 NX`, '+OK'],
      [`SET ${k}a 2 NX`, null],
      [`SET ${k}a 3 GET`, '1'],
      [`APPEND ${k}a \xff\x00`, 3],
      [`GETRANGE ${k}a 1 -1`, '\xff\x00'],
      [`SETRANGE ${k}\xe9 2 x`, 3],
      [`MGET ${k}a ${k}none ${k}\xe9`, ['3\xff\x00', null, '\0\0x']],
      [`RENAME ${k}a ${k}c`, '+OK'],
      [`EXISTS ${k}a ${k}c ${k}c`, 2],
      [`GETDEL ${k}c`, '3\xff\x00'],
      [`DEL ${k}c ${k}\xe9`, 1],
      [`SET ${k}a 1 EX`, '-ERR syntax error'],
    ]));

  test(`counters report overflow and invalid values as Redis does when they are sent ${how}`, (t) =>
    check(t, [
      [`INCRBY ${k}n 9223372036854775807`, 9223372036854775807n],
      [`INCR ${k}n`, '-ERR increment or decrement would overflow'],
      [`SET ${k}n 0.1`, '+OK'],
      [`DECR ${k}n`, '-ERR value is not an integer or out of range'],
      [`INCRBYFLOAT ${k}n 0.2`, '0.3'],
    ]));

  test(`a TTL survives INCR and KEEPTTL, and SET removes it, when commands are sent ${how}`, (t) =>
    check(t, [
      [`SET ${k}t 1 EX 100000`, '+OK'],
      [`INCR ${k}t`, 2],
      [`SET ${k}t 5 KEEPTTL`, '+OK'],
      [`EXPIRE ${k}t 1000 GT`, 0],
      [`PERSIST ${k}t`, 1],
      [`TTL ${k}t`, -1],
      [`EXPIRE ${k}t 1000`, 1],
      [`SET ${k}t 6`, '+OK'],
      [`PERSIST ${k}t`, 0],
      [`PEXPIRE ${k}t -1`, 1],
      [`TTL ${k}t`, -2],
    ]));

  test(`a MULTI block runs all commands despite an error in one, when it is sent ${how}`, (t) =>
    check(t, [
      ['MULTI', '+OK'],
      [`SET ${k}m x`, '+QUEUED'],
      [`INCR ${k}m`, '+QUEUED'],
      ['PING', '+QUEUED'],
      [`MGET ${k}m ${k}o`, '+QUEUED'],
      ['EXEC', ['+OK', '-ERR value is not an integer or out of range', '+PONG', ['x', null]]],
    ]));

  test(`EXEC returns nil after a watched key's TTL has changed, when commands are sent ${how}`, (t) =>
    check(t, [
      [`SET ${k}w 1`, '+OK'],
      [`WATCH ${k}w`, '+OK'],
      [`EXPIRE ${k}w 1000`, 1],
      ['MULTI', '+OK'],
      [`INCR ${k}w`, '+QUEUED'],
      ['EXEC', null],
      [`WATCH ${k}w`, '+OK'],
      ['MULTI', '+OK'],
      [`INCR ${k}w`, '+QUEUED'],
      ['EXEC', [2]],
    ]));

  test(`values above the limit of a transaction can be written, read and replaced when commands are sent ${how}`, async (t) => {
    const [one, two] = ['1'.repeat(1_070_000), '2'.repeat(1_300_000)];
    await check(t, [
      [`SET ${k}big ${one}`, '+OK'],
      [`STRLEN ${k}big`, 1_070_000],
      [`SET ${k}big ${two} XX GET EX 1000`, one],
      [`MGET ${k}big ${k}none`, [two, null]],
      [`PERSIST ${k}big`, 1],
      [`GETDEL ${k}big`, two],
      [`EXISTS ${k}big`, 0],
    ]);
  });
}

test('MSET and MULTI blocks across hash tags fail with CROSSSLOT, unless the node splits them', async (t) => {
  const lines = ['MSET x 1 y 2', 'MULTI', 'INCR x', 'DEL y z', 'EXEC'];
  const rejected = await pipelined(await connected(t), ...lines);
  for (const at of [0, 4])
    t.regex(`${rejected[at]}`, /^-CROSSSLOT .*'x' and 'y'.*--redis-cross-slot split.*use database 1/);
  const client = await redisClient(t, (await readyNode(t, { redisCrossSlot: 'split' })).address);
  t.deepEqual((await pipelined(client, ...lines))[4], [2, 1]);
  t.regex(`${(await pipelined(client, 'WATCH x', 'MULTI', 'INCR y', 'EXEC'))[3]}`, /^-CROSSSLOT /);
});

test('data commands fail after an invalid database was selected', async (t) => {
  const replies = await pipelined(await connected(t), 'SELECT -1', 'GET a', 'SELECT 0', 'GET a');
  t.deepEqual(
    replies.map((reply) => `${reply}`.slice(0, 26)),
    ['-ERR DB index is out of ra', '-ERR the selected database', '+OK', 'null'],
  );
});

test('the command of a feature that keyval lacks fails with an error that names the feature', async (t) => {
  const client = await connected(t);
  for (const [names, problem] of [
    ['BRPOP BRPOPLPUSH BLMOVE BLMPOP BZPOPMIN BZPOPMAX BZMPOP XADD XREADGROUP', 'is no job queue'],
    ['BRPOP', '.*BLPOP works'],
    ['HEXPIRE HPEXPIREAT HTTL HPERSIST HSETEX', 'has no TTLs for hash fields'],
    ['SORT SORT_RO', 'has no SORT'],
    ['GEOADD GEOSEARCHSTORE', 'has no geospatial indexes'],
  ] as const)
    for (const name of names.split(' '))
      t.regex(`${await client.call(name, 'a')}`, new RegExp(`^-ERR unknown command '${name}': keyval ${problem}`));
  t.is(await client.call('ZAD', 'a'), "-ERR unknown command 'ZAD', with args beginning with: 'a' ");
});

test('INFO counts the keys, and the HELP that an unknown subcommand recommends exists', async (t) => {
  const client = await redisClient(t, (await readyNode(t)).address);
  const [, , touched] = await inTurn(client, 'SET a 1', 'SET b 1', 'TOUCH a b c');
  t.is(touched, 2);
  t.regex(`${await client.call('INFO', 'keyspace')}`, /^db0:keys=2,expires=0,avg_ttl=0\r$/m);
  for (const name of ['CLIENT', 'COMMAND', 'SCRIPT'])
    t.regex(`${await client.call(name, 'HELP')}`, /^\+keyval supports these subcommands/);
});

test('a waiting KV.LOCK does not delay the KV.UNLOCK that follows it on the same connection', async (t) => {
  const client = await connected(t);
  const [token, handle] = (await client.call('KV.LOCK', 'job')) as string[];
  t.is(await client.call('KV.LOCK', 'job'), null);
  const [next, released, renewed] = await pipelined(
    client,
    'KV.LOCK job WAIT 60000',
    `KV.UNLOCK job ${handle}`,
    'PING',
  );
  t.true(BigInt((next as string[])[0] as string) > BigInt(token as string));
  t.deepEqual([released, renewed, await client.call('KV.RENEW', 'job', handle as string)], [1, '+PONG', 0]);
});

test('a block with KV.FENCE writes only while the lock is held', async (t) => {
  const client = await connected(t);
  const [token, handle] = (await client.call('KV.LOCK', '{f}lock')) as string[];
  const fenced = async (line: string) =>
    (await pipelined(client, 'MULTI', `KV.FENCE {f}lock ${token}`, line, 'EXEC'))[3];
  t.deepEqual(await fenced('INCR {f}n'), ['+OK', 1]);
  await client.call('KV.UNLOCK', '{f}lock', handle as string);
  for (const line of ['INCR {f}n', 'GET {f}n']) t.regex(`${await fenced(line)}`, /^-FENCED /);
  t.is(await client.call('GET', '{f}n'), '1');
});

test('after KV.FENCE outside MULTI, a connection rejects unfenced writes until RESET', async (t) => {
  const client = await connected(t);
  const [token, handle] = (await client.call('KV.LOCK', '{s}lock', 'LEASE', 60_000)) as string[];
  const fence = `KV.FENCE {s}lock ${token}`;
  const writes = ['SET {s}n 5', 'MSET {s}n 5', 'DEL {s}n', 'EVAL return 1 {s}n', 'PUBLISH {s}n 5', 'FLUSHDB'];
  for (const stray of [fence, 'KV.FENCE {s}lock']) {
    t.is(await client.call('RESET'), '+RESET');
    const [, ...replies] = await pipelined(client, stray, ...writes);
    for (const reply of replies) t.regex(`${reply}`, /^-ERR .*KV.FENCE outside MULTI/);
  }
  t.regex(`${(await inTurn(client, 'MULTI', 'SET {s}n 5', 'EXEC'))[2]}`, /^-EXECABORT /);
  t.deepEqual((await pipelined(client, 'MULTI', fence, 'INCR {s}n', 'EXEC'))[3], ['+OK', 1]);
  const others = await inTurn(client, 'GET {s}n', `KV.UNLOCK {s}lock ${handle}`, 'RESET', 'INCR {s}n');
  t.deepEqual(others, ['1', 1, '+RESET', 2]);
});

test('a MULTI block may select a database, and fails with an unknown database or subcommand', async (t) => {
  const client = await connected(t);
  t.deepEqual((await pipelined(client, 'MULTI', 'SELECT 0', 'EXEC'))[2], ['+OK']);
  for (const line of ['SELECT 16', 'CLIENT bogus', 'CONFIG GET'])
    t.regex(`${(await pipelined(client, 'MULTI', line, 'SET unselected 1', 'EXEC'))[3]}`, /^-EXECABORT /);
});

test('EXEC with an argument discards the block', async (t) => {
  const replies = await pipelined(await connected(t), 'MULTI', 'SET discarded 1', 'EXEC now', 'GET discarded');
  t.regex(`${replies[2]}`, /^-EXECABORT /);
  t.is(replies[3], null);
});

test('CLIENT GETNAME returns the name that a block earlier in the pipeline has set', async (t) => {
  const lines = ['MULTI', 'SET named 1', 'CLIENT SETNAME me', 'EXEC', 'CLIENT GETNAME'];
  t.is((await pipelined(await connected(t), ...lines))[4], 'me');
});

test('CLIENT GETNAME in a block returns the name that an earlier block in the pipeline has set', async (t) => {
  const lines = ['MULTI', 'SET named 1', 'CLIENT SETNAME me', 'EXEC', 'MULTI', 'CLIENT GETNAME', 'EXEC'];
  t.deepEqual((await pipelined(await connected(t), ...lines)).at(-1), ['me']);
});

test('GETEX with PERSIST aborts a watching block only if it removes a TTL', async (t) => {
  const client = await connected(t);
  const execAfter = async (set: string) =>
    (await pipelined(client, set, 'WATCH ex', 'GETEX ex PERSIST', 'MULTI', 'GET ex', 'EXEC')).at(-1);
  t.deepEqual(await execAfter('SET ex 1'), ['1']);
  t.is(await execAfter('SET ex 1 EX 100'), null);
});

test('a rejected write to a watched key that is absent does not abort the block', async (t) => {
  const client = await connected(t);
  // The values together exceed the limit of a commit.
  const pairs = Array.from({ length: 128 }, (_, at) => `{rejected}${at} ${'x'.repeat(60_000)}`).join(' ');
  for (const send of [inTurn, pipelined]) {
    const replies = await send(client, 'WATCH {rejected}0', `MSET ${pairs}`, 'MULTI', 'GET {rejected}0', 'EXEC');
    t.regex(`${replies[1]}`, /^-TOOLARGE /);
    t.deepEqual(replies[4], [null]);
  }
});

test('EVAL reports a number of keys that exceeds its arguments, whatever their hash tags', async (t) => {
  const reply = await (await connected(t)).call('EVAL', 'return 1', 3, 'a', 'b');
  t.is(reply, "-ERR Number of keys can't be greater than number of args");
});

test("a script's error loses its final line breaks, and others become spaces", async (t) => {
  t.is(await (await connected(t)).call('EVAL', 'return {err = ARGV[1]}', 0, 'MY a\nb\r\n'), '-MY a b');
});

test('a read-only script gets the error for a write, even if the arguments are invalid too', async (t) => {
  const reply = await (await connected(t)).call('EVAL_RO', "return redis.pcall('mset', KEYS[1], 1, 2)", 1, 'k');
  t.is(reply, '-ERR Write commands are not allowed from read-only scripts.');
});

test('GETRANGE compares offsets exactly, also beyond 2^53', async (t) => {
  const lines = ['SET ranged abc', 'GETRANGE ranged -9223372036854775807 -9223372036854775808'];
  t.is((await inTurn(await connected(t), ...lines))[1], '');
});

test('a script sees the error of a command on one line', async (t) => {
  const script = "return redis.pcall('expire', KEYS[1], 1, ARGV[1]).err";
  t.is(await (await connected(t)).call('EVAL', script, 1, 'k', 'a\r\nb'), 'ERR Unsupported option a  b');
});

test('the arity of a subcommand is checked on its own, in a block and in a script', async (t) => {
  const client = await connected(t);
  for (const line of ['memory usage', 'memory help x', 'client setname', 'script load', 'pubsub numpat x']) {
    const words = line.split(' ');
    const error = `-ERR wrong number of arguments for '${words[0]}|${words[1]}' command`;
    t.deepEqual(await inTurn(client, line, 'MULTI', line, 'DISCARD'), [error, '+OK', error, '+OK']);
    t.regex(`${await client.call('EVAL', 'return redis.pcall(unpack(ARGV))', 0, ...words)}`, /^-ERR Wrong number/);
  }
  t.regex(`${await client.call('CLIENT', 'constructor')}`, /^-ERR unknown subcommand/);
});
