/** A call that waits for an internal timer would hang on the clock of `testCluster`. */
import test from 'ava';
import type { Client } from '../../../src/index.ts';
import { testCluster } from '../../../src/testing/index.ts';

const ignore = (): void => undefined;
const LARGE = 'x'.repeat(3_000_000);

async function first(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items) return;
}

const CALLS: Record<string, (a: Client, b: Client) => Promise<unknown>> = {
  'a large value': (a) => a.put('large', LARGE).then(() => Promise.all([a.get('large'), a.digest('large')])),
  'a burst': (a) => Promise.all(Array.from({ length: 1000 }, (_, n) => (n % 2 ? a.incr(`n${n % 9}`) : a.get('n1')))),
  'a sequence of key calls': (a) =>
    Promise.all([
      a.getMany(['k', 'l']),
      a.expire('k', 5),
      a.touch('k'),
      a.cas('l', 0n, ''),
      a.getAndDelete('k'),
      a.deleteMany(['l']),
    ]),
  scan: (a) => Array.fromAsync(a.scan()),
  range: (a) => Array.fromAsync(a.range()),
  deletePrefix: (a) => a.deletePrefix('k'),
  export: (a) => Array.fromAsync(a.export()),
  load: (a) => a.load('{"key":"l","value":"v"}\n'),
  check: (a) => Array.fromAsync(a.check()),
  subscribe: async (a, b) => Promise.all([first(await a.subscribe({ channel: 'c' })), b.publish('c', 'm')]),
  mirror: async (a) => (await a.mirror('k')).close(),
  'a lock group': (...all) => Promise.all(all.map((kv) => kv.lock(['x', 'y'], { leaseMs: 500 }, ignore))),
  convert: (a) => a.lock('k', { mode: 'read' }, (lock) => lock.convert('exclusive')),
  semaphore: (...all) => Promise.all(all.map((kv) => kv.semaphore('s', 1).withPermit(ignore))),
  'a Web Lock': (...all) => Promise.all(all.map((kv) => kv.lockManager('w').request('x', ignore))),
  register: async (a) => (await a.register('r', '1')).update('2'),
  lead: (...all) => Promise.all(all.map((kv) => kv.lead('e', { value: '' }, () => first(kv.leaders('e'))))),
  barrier: (...all) => Promise.all(all.map((kv) => kv.barrier('b', 2).wait())),
  latch: (a, b) => Promise.all([a.latch('l', 1).wait(), b.latch('l', 1).countDown('b')]),
  oncePer: (...all) => Promise.all(all.map((kv) => kv.oncePer('o', { periodMs: 1000 }, ignore))),
  idempotent: (...all) => Promise.all(all.map((kv) => kv.idempotent('i', { ttlMs: 1000 }, ignore))),
  cached: (...all) => Promise.all(all.map((kv) => kv.cached('c', { ttlMs: 1000 }, () => 'v'))),
  'a status query': (a) => Promise.all([a.status(), a.ping(), a.connections(), a.locate('k')]),
  'a listing': (a) =>
    Promise.all(
      (['members', 'partitions', 'memoryInfo', 'locks', 'schedules'] as const).map((name) => a.admin()[name]()),
    ),
  breakLock: (a, b) => a.lock('k').then(() => Promise.all([b.admin().breakLock('k'), b.lock('k')])),
  changeSettings: (a) => a.admin().changeSettings({ replaceAfterMs: 600_000 }),
  'close in a callback': (a) => a.lock('k', () => a.close()),
};

for (const [name, call] of Object.entries(CALLS))
  test.serial(`${name} completes in a test cluster without time passing`, async (t) => {
    await using cluster = await testCluster({ callbackWaitMs: 600_000 });
    const { now } = cluster;
    const [a, b] = [await cluster.client(), await cluster.client()];
    await a.put('k', 'v');
    await call(a, b);
    t.is(cluster.now, now);
  });
