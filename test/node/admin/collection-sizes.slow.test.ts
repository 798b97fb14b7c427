/** Checks the reports of Redis collections that are close to their size limit (Y9). */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { COLLECTION_BYTES_MAX } from '../../../src/base/packed.ts';
import { upNodes } from '../../../src/client/admin/health.ts';
import type { StatusDocument } from '../../../src/documents/status-json.ts';
import type { RespClient } from '../../../tools/resp-client.ts';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { keyval } from '../../helpers/processes.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';
import { inTurn, redisClient } from '../../redis/support/clients.ts';
import { metric, untilMetric } from '../../redis/support/metrics.ts';
import { SimGateway } from '../../redis/support/simulated.ts';
import { scenario } from '../support/stored-cluster.ts';

const THRESHOLD = 0.75 * COLLECTION_BYTES_MAX;
const COUNT = 'keyval_redis_collections_nearly_full';

/** Writes a hash of exactly `bytes`. */
const fill = (client: RespClient, key: string, bytes: number) => client.call('HSET', key, 'a', 'x'.repeat(bytes - 19));

scenario('a nearly full collection is reported once, until any gateway shrinks it', {}, async (t, c) => {
  const reported = async () => upNodes(await c.client.status()).flatMap((node) => node.nearlyFullCollections ?? []);
  const [one, other] = [await new SimGateway(c).connect(), await new SimGateway(c, c.primary).connect()];
  await fill(one, 'h', THRESHOLD);
  await one.call('SET', 'text', 'x'.repeat(900_000));
  t.deepEqual(await reported(), []);
  await fill(one, 'h', THRESHOLD + 1);
  t.deepEqual(await reported(), [{ bytes: THRESHOLD + 1, key: 'h', key64: btoa('h') }]);
  await other.call('RENAME', 'h', '{h}2');
  t.like(await reported(), [{ key: '{h}2' }]);
  await c.client.admin().setPolicy('{h}', { history: 5 }); // The saved version does not count.
  await fill(other, '{h}2', THRESHOLD);
  t.deepEqual(await reported(), []);
});

test.serial(
  'the metrics count all nearly full collections, and name the five largest until they are gone',
  async (t) => {
    const { address } = await readyNode(t);
    const client = await redisClient(t, address);
    const named = async () => (await (await fetch(`http://${address}/metrics`)).text()).match(/(?<=ratio\{key=")\w+/g);
    for (const [at, name] of ['SADD', 'RPUSH', 'SADD', 'RPUSH', 'SADD'].entries())
      await client.call(name, `k${at}`, 'x'.repeat(800_000 + at));
    await client.call('ZADD', 'k5', 1, 'x'.repeat(900_000));
    await fill(client, 'k6', COLLECTION_BYTES_MAX);
    t.deepEqual((await named())?.sort(), ['k2', 'k3', 'k4', 'k5', 'k6']);
    t.is(await metric(address, COUNT), 7);
    t.is(await metric(address, 'keyval_redis_collection_size_ratio{key="k6"}'), 1);
    const { stdout, code } = await keyval(t, address, ['status']);
    t.regex(stdout.replace(/\s+/g, ' '), /The Redis collection 'k6' uses 100 % of its limit of 1 MiB/);
    t.is(code, 0);
    await inTurn(client, 'DEL k0 k1 k2 k3 k4 k5', 'PEXPIRE k6 1');
    await untilMetric(address, COUNT, 0);
    t.is(await named(), null);
  },
);

test.serial('the status and the metrics name a collection only to users who may read it', async (t) => {
  const users = join(folderFor(t), 'users.json');
  const others = { name: 'other', read: ['redis/{db2}/'], write: [''], lock: [''] };
  writeFileSync(users, usersText([{ name: 'reader', read: ['redis/{db1}/'] }, others]));
  const { address } = await readyNode(t, { secret: 'swordfish', users });
  const client = await redisClient(t, address);
  await inTurn(client, 'AUTH swordfish', 'SELECT 1');
  await fill(client, 'private', 900_000);
  for (const user of ['reader', 'other']) {
    const headers = { authorization: `Basic ${Buffer.from(`${user}:${PASSWORD}`).toString('base64')}` };
    const read = async (path: string) => (await fetch(`http://${address}${path}`, { headers })).text();
    await using kv = await connect(address, { user, password: PASSWORD });
    const [status, metrics] = [await read('/status'), await read('/metrics')];
    const facts = upNodes(await kv.status())[0]?.nearlyFullCollections;
    const key = 'redis/{db1}/private';
    t.deepEqual(facts, [{ bytes: 900_000, ...(user === 'reader' && { key, key64: btoa(key) }) }]);
    for (const text of [status, metrics]) t.is(text.includes(key), user === 'reader', user);
    t.is(status.includes("('private' in database 1)"), user === 'reader');
    t.false(status.includes(btoa(key)));
    t.is(metrics.includes('keyval_redis_collection_size_ratio{key="(hidden)"}'), user === 'other');
    t.true((JSON.parse(status) as StatusDocument).warnings.some(({ code }) => code === 'redis-collection-nearly-full'));
  }
});
