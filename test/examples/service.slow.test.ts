/**
 * Runs examples/service/ against one node while its locks are busy or lost. test/tools/chaos/service-run.slow.test.ts
 * runs it through outages.
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { type Client, startNode } from '../../src/index.ts';
import { buildIfChanged } from '../../tools/build/build.ts';
import { Copy } from '../../tools/chaos/service/copy.ts';
import { root } from '../../tools/cluster/checkout.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { folderFor } from '../helpers/notes.ts';

const SWEEPER = '{shop}/sweeper';
const SWEPT_AT = '{shop}/sweeper/swept-at';
const REPORTS = '{shop}/reports';

test.before('build the package', async (t) => {
  t.is((await buildIfChanged(root)).exitCode, 0);
});

/** Starts a node, and returns a client and a copy of the service that has not started yet. */
async function setUp(t: ExecutionContext): Promise<{ kv: Client; service: Copy }> {
  const node = await startNode({ listen: '127.0.0.1:0', partitions: 4, data: 'none', logLevel: 'silent' });
  t.teardown(() => node.close());
  await node.ready();
  const kv = await node.client({ renewal: 'main' });
  t.teardown(() => kv.close());
  const service = new Copy({
    name: 'service',
    shop: 'shop',
    host: '127.0.0.1',
    port: await reservePort(),
    endpoints: node.address,
    eventsOrigin: `http://${node.address}`,
    folder: folderFor(t),
  });
  t.teardown(() => service[Symbol.asyncDispose]());
  return { kv, service };
}

function untilQueued(kv: Client, key: string): Promise<unknown> {
  return until(async () => (await kv.admin().lock(key)).lock?.waiterCount === 1);
}

test.serial('the example service runs its leader task only while it holds the leader lock', async (t) => {
  const { kv, service } = await setUp(t);
  const first = await kv.lock(SWEEPER);
  await service.start();
  await untilQueued(kv, SWEEPER);
  t.is((await fetch(`${service.url}/products/1`)).status, 200);
  t.is(await kv.get(SWEPT_AT), null);
  await first.release();
  await until(async () => (await kv.get(SWEPT_AT)) !== null);

  const next = kv.lock(SWEEPER);
  await untilQueued(kv, SWEEPER);
  await kv.admin().breakLock(SWEEPER);
  const second = await next;
  await kv.delete(SWEPT_AT);
  await untilQueued(kv, SWEEPER);
  t.is(await kv.get(SWEPT_AT), null);
  await second.release();
  await until(async () => (await kv.get(SWEPT_AT)) !== null);

  await service.stop();
  t.like(service.exits, [{ status: 0 }]);
  t.is(await kv.get(SWEEPER), null);
  t.deepEqual(await Array.fromAsync(kv.scan({ prefix: '{shop}/instances/' })), []);
});

test.serial(
  'the example service responds with 503 to POST /reports while the semaphore that limits concurrent reports has no free permit',
  async (t) => {
    const { kv, service } = await setUp(t);
    const permit = await kv.semaphore(REPORTS, 2).acquire({ permits: 2 });
    await service.start();
    const busy = await fetch(`${service.url}/reports`, { method: 'POST' });
    t.deepEqual([busy.status, await busy.json()], [503, { error: 'KV_LOCK_BUSY' }]);
    t.is(await kv.get(`${REPORTS}/latest`), null);
    await permit.release();
    t.is((await fetch(`${service.url}/reports`, { method: 'POST' })).status, 200);
    t.regex(String(await kv.get(`${REPORTS}/latest`)), /^report of /);
  },
);

test.serial(
  'when a semaphore is full, the example service still gets a permit if it is configured with a higher limit than the current holders use',
  async (t) => {
    const { kv, service } = await setUp(t);
    kv.on('warning', () => undefined);
    await kv.semaphore(REPORTS, 2).acquire({ permits: 2 });
    service.concurrentReports = 3;
    await service.start();
    t.is((await fetch(`${service.url}/reports`, { method: 'POST' })).status, 200);
  },
);

test.serial('the example service computes, runs and owns nothing that another process is working on', async (t) => {
  const { kv, service } = await setUp(t);
  const shop = kv.namespace('{shop}/');
  const [owned, computing, finished] = [Promise.withResolvers(), Promise.withResolvers(), Promise.withResolvers()];
  t.teardown(() => finished.resolve(null));
  const occupy = (started: PromiseWithResolvers<unknown>) => async (): Promise<string> => {
    started.resolve(null);
    await finished.promise;
    return '{"cents":7,"quotedAt":0}';
  };
  const leaving = new AbortController();
  kv.on('warning', () => undefined);
  const rates = await shop.lock('rates');
  const left = t.throwsAsync(shop.distribute('warehouses', ['north'], { signal: leaving.signal }, occupy(owned)));
  const quote = shop.cached('prices/tea', { ttlMs: 600_000, waitMs: 600_000, failFast: false }, occupy(computing));
  await Promise.all([owned.promise, computing.promise]);
  leaving.abort();
  await service.start();
  await until(async () => !(await shop.getMany(['stock/east', 'sweeper/swept-at'])).includes(null));
  const countedAt = await shop.get('stock/east');
  await until(async () => (await shop.get('stock/east')) !== countedAt);
  const price = fetch(`${service.url}/prices/tea`);
  await untilQueued(kv, `{shop}/prices/tea/cached/${(await shop.getEntry('prices/tea'))?.revision}`);
  const readBlocked = (): Promise<unknown[]> => shop.getMany(['stock/north', 'rates/updated-at']);
  t.deepEqual(await readBlocked(), [null, null]);

  finished.resolve(null);
  await Promise.all([left, rates.release()]);
  t.is(await (await price).text(), await quote);
  await until(async () => !(await readBlocked()).includes(null));
  await service.stop();
  t.like(service.exits, [{ status: 0 }]);
});

test.serial('the example service ignores an invalid configuration value and a malformed order message', async (t) => {
  const { kv, service } = await setUp(t);
  const read = async (path: string): Promise<string> => (await fetch(service.url + path)).text();
  await kv.put('{shop}/settings/banner', 'Sale');
  await service.start();
  await until(async () => (await read('/products/1')).includes('Sale'));
  await kv.put('{shop}/settings/banner', 'long'.repeat(100));
  await until(async () => {
    await kv.publish('{shop}/orders/tea', 'not JSON');
    await fetch(`${service.url}/orders/tea`, { method: 'POST' });
    const log = readFileSync(join(service.options.folder, 'service-1.log'), 'utf8');
    return log.includes('{shop}/settings/banner') && log.includes('{shop}/orders/tea');
  });
  await until(async () => (await read('/status')).includes('"lastOrder":"tea"'));
  t.regex(await read('/products/1'), /"banner":"Sale"/);
});

test.serial(
  'the example service exits with status 1 and logs the error if a background task fails permanently',
  async (t) => {
    const { kv, service } = await setUp(t);
    await kv.put(SWEEPER, 'a persistent value prevents the election');
    await service.start();
    await until(() => service.exits.length > 0);
    t.like(service.exits, [{ status: 1 }]);
    t.regex(readFileSync(join(service.options.folder, 'service-1.log'), 'utf8'), /KV_CONFLICT/);
    t.is(await kv.get(SWEPT_AT), null);
  },
);
