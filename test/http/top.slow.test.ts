/** `GET /top`, `keyval top` and the metrics by user, on a node with users. */
import { setTimeout } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { sampleCluster } from '../../src/client/admin/top.ts';
import type { TopJson } from '../../src/documents/top-json.ts';
import { bytesOfText } from '../../src/redis/reply.ts';
import { until } from '../../tools/until.ts';
import { connect } from '../helpers/connect.ts';
import { type Ask, httpOf, jsonWhen, RawHttp } from '../helpers/http.ts';
import { readyNode } from '../helpers/node.ts';
import { keyval } from '../helpers/processes.ts';
import { secretFile } from '../helpers/secret-file.ts';
import { PASSWORD, rawUser, usersText } from '../helpers/users.ts';
import { inTurn, redisClient } from '../redis/support/clients.ts';

const SECRET = 'the secret of the tests of top';
const USERS = [
  { name: 'ops', read: [''], admin: [''] },
  { name: 'shop', read: ['shop/', '{s}'], write: ['shop/', '{s}'], lock: ['shop/'] },
  { name: 'guest', read: ['shop/a'] },
];

async function start(t: ExecutionContext): Promise<{ address: string; as: (user: string) => Ask }> {
  const { address } = await readyNode(t, { secret: SECRET, users: secretFile(t, usersText(USERS)), partitions: 2 });
  return { address, as: (user) => httpOf(address, { auth: `${user}:${PASSWORD}` }) };
}

test.serial('metrics count each request and error of the three protocols once, under its user', async (t) => {
  const { address, as } = await start(t);
  await as('shop')('PUT /kv/shop/a', '1');
  await as('shop')('GET /kv/shop/absent');
  await as('shop')('GET /kv/forbidden');
  const redis = await redisClient(t, address);
  await redis.call('AUTH', 'shop', bytesOfText(PASSWORD));
  await inTurn(redis, 'INCR shop/a', 'GET forbidden');
  const raw = await rawUser(address, 'guest');
  await raw.request('PING', 1, Buffer.alloc(0));
  await raw.request('GETK', 2, Buffer.alloc(1));
  raw.destroy();
  const { text } = await as('ops')('GET /metrics');
  const countsOf = (user: string): unknown =>
    text
      .split('\n')
      .flatMap((line) => line.split(`{user="${user}"} `)[1] ?? [])
      .join();
  t.deepEqual(['shop', 'guest', '(secret)'].map(countsOf), ['5,2', '2,1', '0,0']);
});

test.serial('a sample ends when its HTTP client disconnects', async (t) => {
  const { address, as } = await start(t);
  const login = Buffer.from(`guest:${PASSWORD}`).toString('base64');
  const request = `GET /top?duration=30s HTTP/1.1\r\nHost: ${address}\r\nAuthorization: Basic ${login}\r\n\r\n`;
  // A user has four windows, so the rejection of one request shows that the others are sampling.
  const viewers = Array.from({ length: 5 }, () => new RawHttp(address, request));
  await until(() => viewers.some(({ heard }) => heard.includes('KV_OVERLOADED')));
  for (const { socket } of viewers) socket.destroy();
  const isAdmitted = async (): Promise<boolean> =>
    (await as('guest')('GET /top?duration=100ms')).json.missing?.length === 0;
  await t.notThrowsAsync(until(isAdmitted, { goal: 'an abandoned sample ends early', timeoutMs: 20_000 }));
});

test.serial('HTTP clients and their keys are listed, as far as the viewer may see them', async (t) => {
  const { address, as } = await start(t);
  const headers = { 'user-agent': 'cron\tjob', connection: 'close' };
  let isRunning = true;
  const load = (async (): Promise<void> => {
    while (isRunning) {
      await as('shop')('PUT /kv/shop/a', '1', headers);
      await as('shop')('GET /kv?key=shop/%ff%1b', '', headers);
      await as('shop')('POST /lock/shop/job', '', headers);
      await as('shop')('POST /atomic', '[{"incr":"{s}n"}]', headers);
      await setTimeout(20);
    }
  })();
  t.teardown(() => {
    isRunning = false;
    return load;
  });
  const sample = (user: string, count: number): Promise<TopJson<'Top'>> =>
    jsonWhen<TopJson<'Top'>>(as(user), '/top?duration=500ms', ({ keys }) => keys.length >= count);
  const all = await sample('ops', 4);
  t.deepEqual(all.keys.map(({ key, key64 }) => key ?? key64).sort(), [
    btoa('shop/\xff\x1b'),
    'shop/a',
    'shop/job',
    '{s}n',
  ]);
  t.is(all.clients?.length, 1);
  t.like(all.clients, [{ protocol: 'http', user: 'shop', host: '127.0.0.1' }]);
  const limited = await sample('guest', 1);
  t.deepEqual([limited.clients, limited.users, limited.keys.map(({ key }) => key)], [null, [], ['shop/a']]);
  for (const query of ['by=size', 'duration=1h', 'limit=0']) t.is((await as('ops')(`GET /top?${query}`)).status, 400);

  await using guest = await connect(address, { user: 'guest', password: PASSWORD });
  const options = { durationMs: 500, by: 'all', limit: 10, replyMs: 60_000, user: 'ops' } as const;
  const samples = await Promise.all(Array.from({ length: 5 }, () => sampleCluster(guest.dispatcher, options)));
  t.is(samples[0]?.clients, null, "a user's connection cannot name another user");
  t.is(samples[4]?.missing[0]?.code, 'KV_OVERLOADED');

  const { stdout } = await keyval(t, address, ['top', '--secret-file', secretFile(t, SECRET)]);
  t.regex(`${stdout}`, /shop +http +127\.0\.0\.1 +cron\\tjob/);
  t.regex(`${stdout}`, / shop\/\\xff\\x1b$/m);
});
