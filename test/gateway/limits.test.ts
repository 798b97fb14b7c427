/** C27: KV.LIMIT and POST /limits against a real node, and the limiter that they share with the Node.js client. */
import test, { type ExecutionContext } from 'ava';
import { bytesOfText } from '../../src/redis/reply.ts';
import { connect } from '../helpers/connect.ts';
import { httpOf } from '../helpers/http.ts';
import { FileNode } from '../helpers/node.ts';
import { inTurn, pipelined, redisClient } from '../redis/support/clients.ts';

const server = new FileNode();
const DAY_MS = 86_400_000;
const RATE = `LIMIT 10 WINDOW ${DAY_MS}`;
const QUERY = `limit=10&windowMs=${DAY_MS}`;

async function setUp(t: ExecutionContext) {
  const { address } = await server.node();
  const kv = await connect(address);
  t.teardown(() => kv.close());
  const redis = await redisClient(t, address);
  const call = async (words: string) => (await redis.call('KV.LIMIT', ...words.split(' '))) as unknown[];
  return { kv, redis, call, request: httpOf(address) };
}

for (const algorithm of ['fixed-window', 'token-bucket'] as const) {
  const rate = algorithm === 'token-bucket' ? `${RATE} BUCKET` : RATE;

  test(`${algorithm}: Node.js, Redis and HTTP clients share a budget and settle each other's receipts once`, async (t) => {
    const { kv, call, request } = await setUp(t);
    const limiter = kv.rateLimiter('app/é', { algorithm, limit: 10, windowMs: DAY_MS });
    const redis = (words: string) => call(bytesOfText(`app/é ü/{1} ${rate} ${words}`));
    const http = async (query: string) =>
      (await request(`POST /limits/app/%C3%A9?id=%C3%BC/{1}&${QUERY}&algorithm=${algorithm}&${query}`)).json;
    const ofNode = await limiter.reserve('ü/{1}', { cost: 4 });
    const ofRedis = await redis('COST 3 RESERVE');
    const ofHttp = await http('action=reserve&cost=3');
    t.deepEqual([ofNode.remaining, ofRedis.slice(0, 3), ofHttp.remaining], [6, [1, 3, 0], 0]);
    t.like(await redis('RESERVE'), { 0: 0, 1: 0, 3: null });
    t.like(await http('action=reserve'), { allowed: false, receipt: null });
    t.deepEqual(await redis(`COST 0 SETTLE ${ofHttp.receipt}`), [1, 3, 0]);
    const settle = `action=settle&cost=2&receipt=${ofNode.receipt}`;
    t.deepEqual(await http(settle), { allowed: true, remaining: 5, retryAfterMs: 0 });
    t.deepEqual(await limiter.settle(ofRedis[3] as string, 4), { settled: true, remaining: 4 });
    t.deepEqual(await redis(`COST 0 SETTLE ${ofNode.receipt}`), [0, 4, 0]);
    t.deepEqual(await http(settle), { allowed: false, remaining: 4, retryAfterMs: 0 });
    t.deepEqual(await redis('COST 2'), [1, 2, 0]);
    t.deepEqual(await http(''), { allowed: true, remaining: 1, retryAfterMs: 0 });
    t.deepEqual([await redis('PEEK'), (await http('action=peek')).remaining], [[1, 1, 0], 1]);
  });

  test(`${algorithm}: a gateway refunds nothing for a receipt from before a client's reset`, async (t) => {
    const { kv, call, request } = await setUp(t);
    const http = async (query: string) =>
      (await request(`POST /limits/reset?id=a&${QUERY}&algorithm=${algorithm}&${query}`)).json;
    const [ofRedis, ofHttp] = [await call(`reset a ${rate} COST 4 RESERVE`), await http('action=reserve&cost=4')];
    await kv.rateLimiter('reset', { algorithm, limit: 10, windowMs: DAY_MS }).reset('a');
    t.deepEqual(await call(`reset a ${rate} COST 10`), [1, 0, 0]);
    t.deepEqual(await call(`reset a ${rate} COST 0 SETTLE ${ofHttp.receipt}`), [1, 0, 0]);
    t.like(await http(`action=settle&cost=0&receipt=${ofRedis[3]}`), { allowed: true, remaining: 0 });
  });

  test(`${algorithm}: on request, every action of both gateways reports the reset time`, async (t) => {
    const { call, request } = await setUp(t);
    const inTenths = (ms: unknown): number => Math.round((10 * (ms as number)) / DAY_MS);
    const redis = async (words: string) => {
      const reply = await call(`time a ${rate} WITHRESETTIME ${words}`);
      return { allowed: reply[0] === 1, tenths: inTenths(reply.at(-1)), receipt: reply[3], fields: reply.length };
    };
    const http = async (query: string) => {
      const { json } = await request(`POST /limits/time?id=b&${QUERY}&algorithm=${algorithm}&withResetTime&${query}`);
      return { ...json, tenths: inTenths(json.resetAfterMs), fields: Object.keys(json).length };
    };
    const after = (used: number) => ({ tenths: algorithm === 'token-bucket' ? used : 10, fields: 4 });
    const [ofRedis, ofHttp] = [await redis('COST 4 RESERVE'), await http('action=reserve&cost=4')];
    for (const reply of [ofRedis, ofHttp]) t.like(reply, { ...after(4), allowed: true, fields: 5 });
    for (const [words, query, expected] of [
      ['COST 2', 'cost=2', { ...after(6), allowed: true }],
      ['COST 5', 'cost=5', { ...after(6), allowed: false }],
      ['COST 5 RESERVE', 'cost=5&action=reserve', { ...after(6), receipt: null, fields: 5 }],
      ['PEEK', 'action=peek', after(6)],
      [`COST 1 SETTLE ${ofRedis.receipt}`, `action=settle&cost=1&receipt=${ofHttp.receipt}`, after(3)],
    ] as const)
      for (const reply of [await redis(words), await http(query)]) t.like(reply, expected, words);
  });

  test(`${algorithm}: pipelined KV.LIMIT commands take effect in order`, async (t) => {
    const { redis } = await setUp(t);
    const round = ['', ' PEEK', ' RESERVE', ' PEEK'].map((action) => `KV.LIMIT order a ${rate}${action}`);
    const replies = (await pipelined(redis, ...round, ...round, ...round)) as number[][];
    t.is(replies.map((reply) => reply[1]).join(''), '998877665544');
  });
}

test("the name of a limiter gets its database's prefix, and can be an HTTP parameter", async (t) => {
  const { kv, redis, call, request } = await setUp(t);
  await redis.call('SELECT', 3);
  t.deepEqual(await call(`db a ${RATE} BUCKET CAPACITY 20 COST 15`), [1, 5, 0]);
  const options = { algorithm: 'token-bucket', limit: 10, windowMs: DAY_MS, capacity: 20 } as const;
  t.like(await kv.namespace('redis/{db3}/').rateLimiter('db', options).peek('a'), { remaining: 5 });
  t.like(await kv.rateLimiter('db', options).peek('a'), { remaining: 20 });
  const { json } = await request(`POST /limits?key=redis/{db3}/db&id=a&${QUERY}&algorithm=token-bucket&capacity=20`);
  t.like(json, { remaining: 4 });
});

test('KV.LIMIT names an invalid argument, counts nothing, and leaves the connection usable', async (t) => {
  const { redis, call } = await setUp(t);
  const [, , , receipt] = await call(`bad other ${RATE} RESERVE`);
  const cases: Record<string, RegExp> = {
    'bad a WINDOW 1': /^-ERR LIMIT is missing; use KV.LIMIT name id/,
    'bad LIMIT 1 WINDOW 1': /^-ERR the name or the id is missing/,
    'bad a LIMIT 1': /^-ERR WINDOW is missing/,
    'bad a LIMIT 1 WINDOW': /^-ERR WINDOW needs a value/,
    'bad a LIMIT x WINDOW 1': /^-ERR LIMIT must be an integer from 1 to \d+, got 'x'/,
    'bad a LIMIT 0 WINDOW 1': /^-ERR LIMIT must be an integer from 1 to/,
    'bad a LIMIT 1 WINDOW -1': /^-ERR WINDOW must be an integer from 1 to/,
    [`bad a ${RATE} COST 11`]: /^-ERR COST must be an integer from 1 to 10, got '11'/,
    [`bad a ${RATE} COST 0 RESERVE`]: /^-ERR COST must be an integer from 1 to 10, got '0'/,
    [`bad a ${RATE} CAPACITY 5`]: /^-ERR CAPACITY needs BUCKET/,
    [`bad a ${RATE} BUCKET CAPACITY 0`]: /^-ERR CAPACITY must be an integer from 1/,
    [`bad a ${RATE} LIMIT 1`]: /^-ERR LIMIT is given twice/,
    [`bad a ${RATE} BURST`]: /^-ERR unknown option 'BURST'/,
    [`bad a ${RATE} PEEK RESERVE`]: /^-ERR PEEK and RESERVE exclude each other/,
    [`bad other ${RATE} SETTLE ${receipt}`]: /^-ERR COST is missing/,
    [`bad other ${RATE} COST -1 SETTLE ${receipt}`]: /^-ERR COST must be an integer from 0 to/,
    [`bad a ${RATE} COST 0 SETTLE ${receipt}`]: /^-ERR .* receipt belongs to another id than 'a'/,
    [`bad a ${RATE} COST 0 SETTLE x`]: /^-ERR .* receipt must be .* got 'x'/,
    [` a ${RATE}`]: /^-ERR the name is empty/,
    [`b{ad a ${RATE}`]: /^-ERR .* the name 'b{ad' has braces/,
    [`bad \xff ${RATE}`]: /^-ERR .* the id must be UTF-8/,
    [`bad ${'a'.repeat(65_510)} ${RATE} RESERVE`]: /^-ERR .* the ID is \d+ bytes too long/,
  };
  for (const [words, error] of Object.entries(cases)) t.regex(`${await call(words)}`, error);
  t.regex(`${(await inTurn(redis, 'MULTI', `KV.LIMIT bad a ${RATE}`, 'EXEC'))[2]}`, /^-/);
  t.deepEqual(await call(`bad a ${RATE}`), [1, 9, 0]);
});

test('POST /limits names an invalid parameter, and counts nothing', async (t) => {
  const { request } = await setUp(t);
  const cases: Record<string, RegExp> = {
    [QUERY]: /parameter id is missing/,
    'id=a&limit=1': /parameter windowMs is missing/,
    'id=a&limit=x&windowMs=1': /limit must be an integer/,
    [`id=a&${QUERY}&cost=11`]: /cost must be an integer from 1 to 10/,
    [`id=a&${QUERY}&cost=1.5`]: /cost must be an integer from 1 to 10,/,
    'id=a&limit=1&windowMs=60s': /windowMs must be an integer from 1 to 316224000000,/,
    [`id=a&${QUERY}&algorithm=leaky`]: /algorithm must be/,
    [`id=a&${QUERY}&capacity=5`]: /a fixed window has no capacity/,
    [`id=a&${QUERY}&action=take`]: /action must be one of/,
    [`id=a&${QUERY}&receipt=x`]: /receipt needs action=settle/,
    [`id=a&${QUERY}&action=settle&receipt=x`]: /parameter cost is missing/,
    [`id=a&${QUERY}&action=settle&receipt=x&cost=0`]: /receipt must be/,
    [`id=a&${QUERY}&withResetTime=soon`]: /withResetTime must be true, false or/,
    [`id=%FF&${QUERY}`]: /id must be UTF-8/,
  };
  for (const [query, error] of Object.entries(cases)) {
    const { status, text } = await request(`POST /limits/wrong?${query}`);
    t.is(status, 400, query);
    t.regex(text, error);
  }
  t.regex((await request(`POST /limits/wrong?id=a&${QUERY}`, '{"cost":2}')).text, /must not have a body/);
  t.like(await request(`POST /limits/wrong?id=a&${QUERY}`), { json: { remaining: 9 } });
});
