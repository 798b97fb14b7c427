/** Keyspace events (N1 to N7), on a simulated cluster. */
import { User } from '../../../src/node/access/user.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { decodeReply, type RespClient } from '../../../tools/resp-client.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { inTurn } from '../support/clients.ts';
import { SimGateway } from '../support/simulated.ts';

const MIB = 2 ** 20;
const DEL = '__keyevent@1__:del';
const EXPIRED = '__keyevent@1__:expired';
const namesOf = (count: number): string[] => Array.from({ length: count }, (_, at) => `k${at}`).sort();

async function open(gateway: SimGateway, ...lines: string[]): Promise<RespClient> {
  const client = await gateway.connect();
  await inTurn(client, ...lines);
  return client;
}

/** Waits a second, and returns the channel and text of each unread message. */
async function received(c: StoredCluster, client: RespClient): Promise<string[]> {
  await c.sleep(1000);
  return client.unread.splice(0).map((raw) => (decodeReply(raw) as string[]).slice(-2).join(' '));
}

/** Connects a user that may read these prefixes. `grant` replaces them, as a reload of the users file does. */
async function openAs(gateway: SimGateway, ...read: string[]) {
  const client = await open(gateway, 'PING');
  const user = new User('anna', { read });
  [...gateway.gateway.connections].at(-1)?.logIn(user);
  const grant = (...prefixes: string[]): void => {
    user.permissions = new User('anna', { read: prefixes }).permissions;
    gateway.gateway.broker.checkPermissions();
  };
  return { client, grant };
}

scenario("a repository of Spring Session's kind learns of expired and deleted sessions", {}, async (t, c) => {
  const gateway = new SimGateway(c);
  const redis = await open(gateway, 'SELECT 1');
  const events = await open(gateway, `SUBSCRIBE ${DEL}`, `SUBSCRIBE ${EXPIRED}`, 'PSUBSCRIBE s:event:1:created:*');
  for (const id of ['a', 'b']) {
    await inTurn(redis, `HMSET s:${id} user ada`, `SADD s:index:ada ${id}`, `PUBLISH s:event:1:created:${id} new`);
    await redis.call('APPEND', `s:expires:${id}`, '');
    await inTurn(redis, `PEXPIRE s:expires:${id} 1500`, `PEXPIRE s:${id} 301500`);
  }
  t.deepEqual(await received(c, events), ['s:event:1:created:a new', 's:event:1:created:b new']);
  await redis.call('DEL', 's:expires:a');
  t.deepEqual(await received(c, events), [`${DEL} s:expires:a`, `${EXPIRED} s:expires:b`]);
  t.deepEqual(await inTurn(redis, 'HGET s:b user', 'SREM s:index:ada a b'), ['ada', 2]);
});

scenario('CONFIG SET accepts only the classes of removals, and changes nothing', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const set = (...args: string[]) => redis.call('CONFIG', 'SET', 'notify-keyspace-events', ...args);
  for (const classes of ['Egx', 'Ke', '']) t.is(await set(classes), '+OK');
  for (const classes of ['KEA', 'E$', '\r\n']) t.regex(`${await set(classes)}`, /^-ERR .*expired, evicted and del/);
  for (const args of [[], ['Ex', 'maxmemory', '1']]) t.regex(`${await set(...args)}`, /^-ERR wrong number/);
  t.deepEqual(await redis.call('CONFIG', 'GET', 'notify-*'), ['notify-keyspace-events', 'gxeKE']);
});

scenario(
  'at a witness, each name follows one database, and * none',
  { partitions: 8, witness: 2, replicas: 2 },
  async (t, c) => {
    const gateway = new SimGateway(c, c.seats[2] as Seat);
    const zero = await open(gateway, 'PSUBSCRIBE __keyevent@*__:del');
    const one = await open(gateway, 'SELECT 1', 'PSUBSCRIBE __keyevent@*__:del');
    const twelve = await open(gateway, 'PSUBSCRIBE __key*@12__:*');
    const resp3 = await open(gateway, 'HELLO 3', 'SUBSCRIBE __keyspace@1__:\xff\n');
    const all = await open(gateway, 'SELECT 1', 'PSUBSCRIBE *', 'PSUBSCRIBE __ke*');
    for (const key of namesOf(20)) await c.client.put(key, 'v').then(() => c.client.delete(key));
    const redis = await open(gateway, 'SELECT 1', 'SET \xff\n v', 'RENAME \xff\n b', 'FLUSHDB');
    await inTurn(redis, 'SELECT 12', 'SET c v PX 10');
    t.deepEqual(
      (await received(c, zero)).sort(),
      namesOf(20).map((key) => `__keyevent@0__:del ${key}`),
    );
    t.deepEqual(await received(c, one), [`${DEL} \xff\n`, `${DEL} b`]);
    t.deepEqual(await received(c, twelve), ['__keyspace@12__:c expired', '__keyevent@12__:expired c']);
    t.deepEqual(resp3.unread, ['>3\r\n$7\r\nmessage\r\n$17\r\n__keyspace@1__:\xff\n\r\n$3\r\ndel\r\n']);
    await redis.call('PUBLISH', DEL, 'own');
    t.deepEqual(await received(c, all), [`${DEL} own`, `${DEL} own`]);
    t.deepEqual(await received(c, zero), [`${DEL} own`]);
  },
);

scenario('30,000 expiries arrive once each while their primary is killed', { isObserved: false }, async (t, c) => {
  const events = await open(new SimGateway(c), `SUBSCRIBE ${EXPIRED}`);
  const keys = namesOf(30_000);
  for (let at = 0; at < keys.length; at += 1000)
    await Promise.all(keys.slice(at, at + 1000).map((key) => c.client.put(`redis/{db1}/${key}`, 'v', { ttlMs: 2000 })));
  while (events.unread.length < 1000) await c.sleep(1);
  t.true(events.unread.length < keys.length / 2);
  c.kill([c.primary]);
  await c.until(() => events.unread.length >= keys.length);
  t.is((await received(c, events)).sort().join(), keys.map((key) => `${EXPIRED} ${key}`).join());
});

scenario('a user receives only the keys that it may read, also after its permissions change', {}, async (t, c) => {
  const gateway = new SimGateway(c);
  const { client, grant } = await openAs(gateway, 'redis/{db1}/a');
  for (const name of ['__keyevent@0__:del', '__keyspace@2__:a', '__keyevent@16__:del', '__keys'])
    t.regex(`${await client.call('SUBSCRIBE', name)}`, /^-NOPERM/);
  await client.call('SUBSCRIBE', DEL);
  const remove = () => open(gateway, 'SELECT 1', 'MSET a 1 b 1', 'DEL a b', `PUBLISH ${DEL} private`);
  await remove();
  t.deepEqual(await received(c, client), [`${DEL} a`]);
  grant('redis/{db1}/b');
  await remove();
  t.deepEqual(await received(c, client), [`${DEL} b`]);
  grant('redis/{db2}/');
  t.false(await c.waits(client.closed));
});

scenario('a permission for only the channel gives its published messages and no events', {}, async (t, c) => {
  const gateway = new SimGateway(c);
  const { client, grant } = await openAs(gateway, '__key');
  await inTurn(client, `SUBSCRIBE ${DEL}`, 'SUBSCRIBE __keyevent@0__:del', 'SUBSCRIBE __keys');
  await open(gateway, `SUBSCRIBE ${DEL}`);
  const redis = await open(gateway, 'SET a 1', 'DEL a', 'SELECT 1', 'SET a 1', 'DEL a');
  [...gateway.gateway.connections].at(-1)?.logIn(new User('bert', { write: ['__key'] }));
  await inTurn(redis, `PUBLISH ${DEL} own`, 'PUBLISH __keys other');
  t.deepEqual(await received(c, client), [`${DEL} own`, '__keys other']);
  grant('__key', 'redis/{db1}/');
  t.false(await c.waits(client.closed));
});

scenario('subscribers share a stream, which pauses between writes and ends with the last one', {}, async (t, c) => {
  const gateway = new SimGateway(c);
  const [first, second] = [await open(gateway, `SUBSCRIBE ${DEL}`), await open(gateway, `SUBSCRIBE ${EXPIRED}`)];
  let polls = 0;
  const count = (): number => {
    polls += 1;
    gateway.beforeSending('POLL', count);
    return 0;
  };
  gateway.beforeSending('POLL', count);
  for (const key of namesOf(200)) await Promise.all([c.client.put(`redis/{db1}/${key}`, 'v'), c.sleep(5)]);
  t.true(polls > 10 && polls < 25, `${polls} polls`);
  await first.call('UNSUBSCRIBE');
  await c.client.expire('redis/{db1}/k0', 10);
  t.deepEqual(await received(c, second), [`${EXPIRED} k0`]);
  await second.call('UNSUBSCRIBE');
  const pollsBefore = polls;
  await c.client.delete('redis/{db1}/k1');
  t.deepEqual([await received(c, second), polls], [[], pollsBefore]);
});

scenario(
  'with 256 MiB, 1,000 SETs of 8 KB a second disconnect no subscriber',
  { memoryBytesMax: 256 * MIB, isObserved: false },
  async (t, c) => {
    const gateway = new SimGateway(c);
    const [events, redis] = [await open(gateway, `SUBSCRIBE ${DEL}`), await open(gateway, 'SELECT 1')];
    const sets = namesOf(10).map((key) => ['SET', key, 'v'.repeat(8192)]);
    for (let ms = 0; ms < 3000; ms += 10) await Promise.all([redis.pipeline(...sets), c.sleep(10)]);
    await redis.call('DEL', 'k0');
    t.deepEqual(await received(c, events), [`${DEL} k0`]);
  },
);

scenario(
  "a gap disconnects only the subscribers of that database's events",
  { memoryBytesMax: 64 * MIB },
  async (t, c) => {
    const gateway = new SimGateway(c);
    const events = await open(gateway, 'SELECT 1', 'PSUBSCRIBE __keyevent@*');
    const other = await open(gateway, 'SELECT 2', 'PSUBSCRIBE __keyevent@*', 'SUBSCRIBE news');
    const reconnect = gateway.cutOff();
    for (let count = 0; count < 60; count += 1) await c.client.put('redis/{db1}/a', 'v'.repeat(60_000));
    reconnect();
    await events.closed;
    const again = await open(gateway, `SUBSCRIBE ${DEL}`);
    await open(gateway, 'SELECT 1', 'DEL a', 'PUBLISH news text');
    t.deepEqual([await received(c, again), await received(c, other)], [[`${DEL} a`], ['news text']]);
  },
);

scenario('one commit that changes 4 MiB of values causes no gap', { memoryBytesMax: 256 * MIB }, async (t, c) => {
  const gateway = new SimGateway(c);
  const redis = await open(gateway, 'SELECT 1', 'SET a 1');
  const keys = namesOf(69);
  for (const key of keys) await redis.call('HSET', key, 'large', 'v'.repeat(60_000));
  const events = await open(gateway, `SUBSCRIBE ${DEL}`);
  await inTurn(redis, 'MULTI', ...keys.map((key) => `HSET ${key} small v`), 'DEL a');
  t.deepEqual(await redis.call('EXEC'), Array(70).fill(1));
  t.deepEqual(await received(c, events), [`${DEL} a`]);
});

scenario('a subscription to an event that is never sent succeeds, and is logged once', {}, async (t, c) => {
  const gateway = new SimGateway(c);
  const [set, hset] = ['__keyevent@1__:set', '__keyevent@*__:hset'];
  await open(gateway, `SUBSCRIBE ${DEL}`, 'SUBSCRIBE __keys', 'SUBSCRIBE __keyspace@1__:a', 'PSUBSCRIBE __keyevent@*');
  t.deepEqual(await (await open(gateway)).call('SUBSCRIBE', set), ['subscribe', set, 1]);
  await open(gateway, `SUBSCRIBE ${set}`, `PSUBSCRIBE ${hset}`, 'SUBSCRIBE __keyspace@16__:secret');
  const channels = c.logged('Redis subscription matches no keyspace event').map(({ channel }) => channel);
  t.deepEqual(channels, [set, hset, '__keyspace@16__']);
});
