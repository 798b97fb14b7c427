/** The commands of lists, sets and sorted sets. Tests whose titles end in "as in Redis" have the replies of Redis 7.2. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { bytesOfText } from '../../src/redis/reply.ts';
import type { RespClient, Value } from '../../tools/resp-client.ts';
import { FileNode, readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';
import { inTurn, pipelined, redisClient } from './support/clients.ts';

const shared = new FileNode();
const WRONG_TYPE = '-WRONGTYPE Operation against a key holding the wrong kind of value';
const SYNTAX = '-ERR syntax error';
const NOT_INTEGER = '-ERR value is not an integer or out of range';
const NOT_POSITIVE = '-ERR value is out of range, must be positive';
const HUGE = '9223372036854775807';
const RESET = ['FLUSHDB', 'SET text x', 'RPUSH l a b a c a', 'SADD s 1 2 3', 'ZADD z 1 a 2 b 3 c'];

async function connected(t: ExecutionContext): Promise<RespClient> {
  const client = await redisClient(t, (await shared.node()).address);
  await pipelined(client, 'SELECT 1', ...RESET);
  return client;
}

/** Runs commands on the keys of `RESET`, first each on a stored value, and then together on the overlay of a batch. */
function replies(title: string, steps: readonly (readonly [line: string, reply: Value])[]): void {
  test.serial(`${title} as in Redis`, async (t) => {
    const lines = steps.map(([line]) => line);
    for (const send of [inTurn, pipelined]) {
      const received = await send(await connected(t), ...lines);
      t.deepEqual(
        lines.map((line, at) => [line, received[at]]),
        steps,
        send.name,
      );
    }
  });
}

replies('SMEMBERS returns integers in numeric order', [
  [`SADD s 10 ${HUGE} -9223372036854775806 -${HUGE} -1`, 5],
  ['SMEMBERS s', [`-${HUGE}`, '-9223372036854775806', '-1', '1', '2', '3', '10', HUGE]],
]);

test.serial('SMEMBERS sorts by number only if the set consists of at most 512 integers', async (t) => {
  const client = await connected(t);
  const members = Array.from({ length: 512 }, (_, at) => `${at}`);
  t.deepEqual(await inTurn(client, `SADD n ${members.join(' ')}`, 'SMEMBERS n'), [512, members]);
  t.deepEqual(await inTurn(client, 'SADD n 512', 'SMEMBERS n'), [1, [...members, '512'].sort()]);
  t.deepEqual(await inTurn(client, 'SADD s 07', 'SMEMBERS s'), [1, ['07', '1', '2', '3']]);
});

replies('ZADD applies its flags to each pair in turn', [
  ['ZADD z NX 9 a 4 d 5 d', 1],
  ['ZADD z XX CH 1 a 7 b 2 b 1 e', 2],
  ['ZADD z GT CH 0 a 6 c 0 f', 2],
  ['ZADD z LT INCR 1 a', null],
  ['ZINCRBY z inf a', 'inf'],
  ['ZINCRBY z -inf a', '-ERR resulting score is not a number (NaN)'],
  ['ZADD z 1 g x h', '-ERR value is not a valid float'],
  ['ZRANGE z 0 -1 WITHSCORES', ['f', '0', 'b', '2', 'd', '4', 'c', '6', 'a', 'inf']],
  ['ZADD none XX 1 a', 0],
  ['EXISTS none', 0],
  ['ZADD text NX XX 1 a', '-ERR XX and NX options at the same time are not compatible'],
  ['ZADD text NX GT 1 a', '-ERR GT, LT, and/or NX options at the same time are not compatible'],
  ['ZADD text INCR 1 a 2 b', '-ERR INCR option supports a single increment-element pair'],
  ['ZINCRBY z NX a', SYNTAX],
]);

replies('scores and their limits are parsed', [
  ['ZADD n -0 a -0x1.8p1 b +.5 c 1e-320 d -INFINITY e 0x10p-1078 f 0x1.00000000000008000001 g 0e999 h', 8],
  ['ZMSCORE n a b c d e f g h i', ['0', '-3', '0.5', '1e-320', '-inf', '5e-324', '1.0000000000000002', '0', null]],
  ...['', 'nan', '1e400', '1e-400', '0x0ep-9999', '\t1', '1\n', '0b1', '0x', '1e', '.'].map(
    (score) => [`ZADD n ${score} a`, '-ERR value is not a valid float'] as const,
  ),
  ['ZINCRBY n -0 new', '-0'],
  ['ZCOUNT z \t2 1e400', 2],
  ['ZCOUNT z ( 1\0x', 1],
  ['ZCOUNT text nan 1', '-ERR min or max is not a float'],
]);

replies('ranges of ranks and scores select and remove elements', [
  [`ZRANGE z -${HUGE} ${HUGE}`, ['a', 'b', 'c']],
  ['ZRANGE z 0 -4', []],
  ['ZREVRANGE z 0 1', ['c', 'b']],
  ['ZRANGE z 3 (1 BYSCORE REV LIMIT 1 5', ['b']],
  ['ZREVRANGEBYSCORE z (3 -inf LIMIT 0 1', ['b']],
  ['ZRANGEBYSCORE z 2 3 LIMIT -1 2', []],
  ['ZCOUNT z 3 1', 0],
  ['ZRANGEBYSCORE z 1 2 REV', SYNTAX],
  ['ZRANGE z 0 1 LIMIT 0 1', `${SYNTAX}, LIMIT is only supported in combination with either BYSCORE or BYLEX`],
  ['ZRANGESTORE n z 0 1 WITHSCORES', SYNTAX],
  ['ZRANGESTORE n z 0 1 REV', 2],
  ['ZRANK n c', 1],
  ['ZREVRANK n c WITHSCORE', [0, '3']],
  ['ZREMRANGEBYSCORE z (1 2', 1],
  ['ZREMRANGEBYRANK z -1 -1', 1],
  ['ZSCAN z 0', ['0', ['a', '1']]],
  ['ZREM z a a b', 1],
  ['EXISTS z', 0],
]);

replies('ranges of members select and remove elements', [
  ['ZADD n 0 \xff 0 b 0 ab 0 a', 4],
  ['ZRANGEBYLEX n (a [b', ['ab', 'b']],
  ['ZREVRANGEBYLEX n + [a LIMIT 0 2', ['\xff', 'b']],
  ['ZLEXCOUNT n + -', 0],
  ['ZLEXCOUNT text a +', '-ERR min or max not valid string range item'],
  ['ZRANGE n - + BYLEX WITHSCORES', `${SYNTAX}, WITHSCORES not supported in combination with BYLEX`],
  ['ZREMRANGEBYLEX n - (b', 2],
  ['ZCARD n', 2],
  ['ZADD z 1.5 x', 1],
  ['ZRANGEBYLEX z [a [c', ['a']],
  ['ZREVRANGEBYLEX z (c [b', ['b', 'x']],
]);

replies('pops take elements from either end of the first key that exists', [
  ['ZMPOP 3 none z text MAX', ['z', [['c', '3']]]],
  [`ZPOPMAX z ${HUGE}`, ['b', '2', 'a', '1']],
  ['ZPOPMIN z', []],
  ['LMPOP 2 none l RIGHT COUNT 2', ['l', ['a', 'c']]],
  ['LPOP l', 'a'],
  ['LPOP l 0', []],
  ['RPOP l 9', ['a', 'b']],
  ['LPOP l 0', null],
  ['LMPOP 2 l text LEFT', WRONG_TYPE],
  ['LMPOP 2 l LEFT', SYNTAX],
  ['LMPOP 0 l LEFT', '-ERR numkeys should be greater than 0'],
  ['ZMPOP 1 z MIN COUNT 0', '-ERR count should be greater than 0'],
  ['LPOP text -1', NOT_POSITIVE],
  ['SPOP text x', NOT_POSITIVE],
]);

replies('sets are edited and combined', [
  ['SADD t 4 3 2 4', 3],
  ['SUNION s none t', ['1', '2', '3', '4']],
  ['SINTER s t s', ['2', '3']],
  ['SDIFF s t', ['1']],
  ['SDIFF s t s', []],
  ['SINTER none z', WRONG_TYPE],
  ['SINTERCARD 2 s t LIMIT 0', 2],
  ['SINTERCARD 2 s t LIMIT 1', 1],
  ['SINTERCARD 1 text LIMIT -1', "-ERR LIMIT can't be negative"],
  ['SINTERCARD 2 s', "-ERR Number of keys can't be greater than number of args"],
  ['SMOVE none text 1', 0],
  ['SMOVE s text 1', WRONG_TYPE],
  ['SMOVE s t 1', 1],
  ['SMISMEMBER s 1 2', [0, 1]],
  ['SDIFFSTORE t t s', 2],
  ['SREM t 4 5', 1],
  ['SRANDMEMBER t -2', ['1', '1']],
  ['SSCAN t 0', ['0', ['1']]],
  ['SPOP t', '1'],
  ['SISMEMBER t 1', 0],
]);

replies('sorted sets are combined with weights, also with sets', [
  ['SADD t b d', 2],
  ['ZUNION 2 z t WEIGHTS 2 0.5 WITHSCORES', ['d', '0.5', 'a', '2', 'b', '4.5', 'c', '6']],
  ['ZINTER 3 z t z WITHSCORES', ['b', '5']],
  ['ZINTER 2 z t AGGREGATE MIN WITHSCORES', ['b', '1']],
  ['ZINTER 2 z t AGGREGATE MAX WITHSCORES', ['b', '2']],
  ['ZINTER 2 z t WEIGHTS inf -inf WITHSCORES', ['b', '0']],
  ['ZDIFF 2 t z WITHSCORES', ['d', '1']],
  ['ZINTERCARD 2 z t', 1],
  ['ZUNIONSTORE t 1 t WEIGHTS -0', 2],
  ['ZSCORE t b', '0'],
  ['ZDIFFSTORE z 2 z t', 2],
  ['ZDIFF 1 z WEIGHTS 1', SYNTAX],
  ['ZUNION 2 z t WEIGHTS 1', SYNTAX],
  ['ZUNION 1 z WEIGHTS x', '-ERR weight value is not a float'],
  ['ZUNION 1 l WEIGHTS x', WRONG_TYPE],
  ['ZINTERSTORE t 0 z', "-ERR at least 1 input key is needed for 'zinterstore' command"],
]);

replies('lists are searched and edited', [
  ['LPOS l a RANK -2 COUNT 0', [2, 0]],
  ['LPOS l c MAXLEN 3', null],
  ['LREM l -2 a', 2],
  ['LPUSH l x y', 5],
  ['RPUSHX l z', 6],
  ['LPUSHX none z', 0],
  ['LINSERT l AFTER b n', 7],
  ['LINSERT l BEFORE q n', -1],
  ['LSET l -2 C', '+OK'],
  ['LSET l 7 x', '-ERR index out of range'],
  ['LTRIM l 1 -2', '+OK'],
  ['LMOVE l text LEFT LEFT', WRONG_TYPE],
  ['LMOVE l l LEFT RIGHT', 'x'],
  ['LRANGE l 0 -1', ['a', 'b', 'n', 'C', 'x']],
  ['RPOPLPUSH l m', 'x'],
  ['LINDEX m -1', 'x'],
  ['LLEN l', 4],
  ['LINDEX none x', null],
  ['LSET none x a', '-ERR no such key'],
  ['LRANGE text x 1', NOT_INTEGER],
  ['LTRIM l 1 0', '+OK'],
  ['EXISTS l none', 0],
]);

replies('an edit retains a TTL, and a stored result or an emptied key loses it', [
  ...['l', 's', 'z', 'text'].map((key) => [`EXPIRE ${key} 100000`, 1] as const),
  ['LTRIM l 0 0', '+OK'],
  ['RPOPLPUSH l l', 'a'],
  ['PERSIST l', 1],
  ['ZINTERSTORE z 1 z', 3],
  ['SUNIONSTORE text s', 3],
  ['SREM s 1 2 3', 3],
  ['SADD s 1', 1],
  ...['s', 'z', 'text'].map((key) => [`TTL ${key}`, -1] as const),
  ['SINTERSTORE l s none', 0],
  ['EXISTS l', 0],
]);

test.serial('replies have their RESP2 and RESP3 types as in Redis', async (t) => {
  const client = await connected(t);
  for (const [line, ...expected] of [
    ['ZRANGE z 0 0 WITHSCORES', '*2 $1 a $1 1', '*1 *2 $1 a ,1'],
    ['ZPOPMIN z', '*2 $1 a $1 1', '*2 $1 a ,1'],
    ['ZPOPMIN z 1', '*2 $1 a $1 1', '*1 *2 $1 a ,1'],
    ['ZRANK z x', '$-1', '_'],
    ['ZRANK z x WITHSCORE', '*-1', '_'],
    ['LPOP none 1', '*-1', '_'],
    ['LMPOP 1 none LEFT', '*-1', '_'],
    ['SMEMBERS none', '*0', '~0'],
    ['SPOP s 0', '*0', '~0'],
    ['SUNION none', '*0', '~0'],
  ] as const)
    for (const protocol of [2, 3]) {
      await pipelined(client, `HELLO ${protocol}`, ...RESET);
      client.send(line.split(' '));
      t.is((await client.nextRaw()).replaceAll('\r\n', ' '), `${expected[protocol - 2]} `, line);
    }
});

test.serial('an edit that changes nothing aborts a WATCH only as in Redis', async (t) => {
  const client = await connected(t);
  await client.call('RPUSH', 'one', 'a');
  await client.call('SADD', 't', '1');
  const aborting = ['LTRIM l 0 -1', 'LSET l 0 a', 'RPOPLPUSH one one', 'SUNIONSTORE s s', 'ZRANGESTORE z z 0 -1'];
  const harmless = [
    ...['LREM l 0 x', 'LPOP l 0', 'LINSERT l AFTER x y', 'LTRIM none 0 1', 'SUNIONSTORE none none'],
    ...['SADD s 1', 'SREM s x', 'SPOP s 0', 'SMOVE s s 1', 'SMOVE t s 1'],
    ...['ZADD z 1 a', 'ZINCRBY z 0 a', 'ZREMRANGEBYSCORE z 7 8', 'ZPOPMIN z 0'],
  ];
  for (const line of [...aborting, ...harmless]) {
    const received = await inTurn(client, 'WATCH l s z one none', line, 'MULTI', 'EXEC');
    t.deepEqual(received.at(-1), aborting.includes(line) ? null : [], line);
  }
});

test.serial('SPOP removes exactly the members that it returns, and they vary', async (t) => {
  const client = await connected(t);
  const all = Array.from({ length: 100 }, (_, at) => `${100 + at}`);
  const popHalf = async (): Promise<string[]> => {
    const received = await pipelined(client, `SADD t ${all.join(' ')}`, 'SPOP t 50', 'SCARD t', `SPOP t ${HUGE}`);
    const [added, popped, left, rest] = received as [number, string[], number, string[]];
    t.deepEqual([added, left, [...popped, ...rest].sort()], [100, 50, all]);
    return popped.sort();
  };
  t.notDeepEqual(await popHalf(), await popHalf());
});

test.serial('a repeated input counts towards the limit of a union only if its scores do', async (t) => {
  const client = await connected(t);
  await client.call('SADD', 't', ...Array(1000).keys());
  const keys = ' t'.repeat(1000);
  const [stored, shared, rejected, text] = await inTurn(
    client,
    `SUNIONSTORE s${keys}`,
    `ZINTERCARD 1000${keys}`,
    `ZUNIONSTORE text 1000${keys}`,
    'GET text',
  );
  t.deepEqual([stored, shared, text], [1000, 1000, 'x']);
  t.regex(`${rejected}`, /^-TOOLARGE the inputs .* at most 100000 elements in total, got 1000000;/);
});

test.serial('a move to a full collection leaves the element in its source', async (t) => {
  const client = await connected(t);
  const filler = 'x'.repeat(1024 * 1024 - 17);
  t.deepEqual(await inTurn(client, `RPUSH fullList ${filler}`, `SADD fullSet ${filler}`), [1, 1]);
  const [list, set, ...sizes] = await pipelined(
    client,
    'RPOPLPUSH l fullList',
    'SMOVE s fullSet 1',
    'LLEN l',
    'SCARD s',
  );
  for (const reply of [list, set]) t.regex(`${reply}`, /^-TOOLARGE .*full.* at most 1048576/);
  t.deepEqual(sizes, [5, 3]);
});

test.serial(
  'a user can neither read nor copy the elements of a write-only key, nor edit a read-only key',
  async (t) => {
    const users = join(folderFor(t), 'users.json');
    writeFileSync(users, usersText([{ name: 'anna', read: ['r', 'both'], write: ['w', 'both'] }]));
    const client = await redisClient(t, (await readyNode(t, { secret: 'swordfish', users, partitions: 1 })).address);
    await client.call('AUTH', 'anna', bytesOfText(PASSWORD));
    for (const line of [
      ...['LPOP w', 'LMPOP 2 both w LEFT', 'LRANGE w 0 1', 'LPOS w a', 'RPOPLPUSH w both', 'RPOPLPUSH both r'],
      ...[
        'SPOP w',
        'SMEMBERS w',
        'SMOVE w both a',
        'SMOVE r both a',
        'SUNION r w',
        'SUNIONSTORE w w',
        'SDIFFSTORE r r',
      ],
      ...['ZPOPMIN w', 'ZADD w XX INCR 0 a', 'ZINCRBY w 0 a', 'ZRANGESTORE both w 0 1', 'ZUNIONSTORE both 2 r w'],
      ...['LPUSH r a', 'LPOP r', 'LTRIM r 0 1', 'SREM r a', 'ZADD r 1 a'],
    ])
      t.regex(`${await client.call(...line.split(' '))}`, /^-NOPERM /, line);
    const allowed = ['ZADD w 1 a', 'ZREM w a', 'RPUSH w a', 'ZUNIONSTORE w 1 r', 'SADD both a', 'SMOVE both w a'];
    t.deepEqual(await inTurn(client, ...allowed), [1, 1, 1, 0, 1, 1]);
  },
);

replies('only a single star matches an empty member', [
  ['SADD e ', 1],
  ['SSCAN e 0 MATCH *', ['0', ['']]],
  ['SSCAN e 0 MATCH **', ['0', []]],
]);

replies('MEMORY USAGE without a key fails in a script', [
  ["EVAL return(redis.pcall('memory','usage')) 0", '-ERR Wrong number of args calling Redis command from script'],
]);
