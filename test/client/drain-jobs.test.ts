/** L24: what a job that is running during `close` can still do, and what its caller is told. */
import { once } from 'node:events';
import { inspect } from 'node:util';
import { runInNewContext } from 'node:vm';
import type { Client } from '../../src/client/client.ts';
import type { Fence } from '../../src/client/input/fence.ts';
import type { Lock } from '../../src/client/locks/lock.ts';
import type { Permit } from '../../src/client/locks/permit.ts';
import { type StoredCluster, scenario, WITNESSED_PAIR } from '../node/support/stored-cluster.ts';
import { timed } from './support/outages.ts';

type Holder = Fence & { readonly signal: AbortSignal; readonly held?: boolean };
type Call = (kv: Client, callback: (holder: Holder) => unknown) => Promise<unknown>;

const REJECTING_CALLS: Readonly<Record<string, Call>> = {
  withPermit: (kv, callback) => kv.semaphore('permit', 1).withPermit(callback),
  'Web Lock': (kv, callback) => kv.locks.request('web', (lock) => callback(lock as Holder)),
};
const CALLS: Readonly<Record<string, Call>> = {
  ...REJECTING_CALLS,
  lock: (kv, callback) => kv.lock('lock', callback),
  group: (kv, callback) => kv.lock(['{g}a', '{g}b'], callback),
  'lock of a group': (kv, callback) => kv.lock(['c', 'd'], ({ locks }) => callback(locks[1] as Lock)),
  're-entry': (kv, callback) => kv.lock('again', (within) => kv.lock(['again'], { within }, callback)),
  namespace: (kv, callback) => kv.namespace('n/').lock('a', callback),
  'another lease': (kv, callback) => kv.lock('lease', { leaseMs: 500 }, callback),
  oncePer: (kv, callback) => kv.oncePer('once', { periodMs: 1 }, callback),
  idempotent: (kv, callback) => kv.idempotent('id', { ttlMs: 1 }, callback),
};
const GRACEFUL = { timeoutMs: 15_000, allowNestedLocks: true };
const MINUTE = { ttlMs: 60_000 };

/** Starts `job` on a new client, closes the client 300 ms later, and returns the job's result. */
async function closeDuring<T>(c: StoredCluster, job: (kv: Client) => Promise<T>, options = {}): Promise<T> {
  const { client } = c.sim.addClient({ leaseMs: 10_000, timeoutMs: 2000 });
  await client.get('warm');
  const result = job(client);
  result.catch(() => undefined);
  await c.sleep(300);
  await client.close(options);
  return result;
}

scenario('a job that returns after close() has aborted its signal is not reported as done', {}, async (t, c) => {
  for (const [name, call] of Object.entries(REJECTING_CALLS)) {
    const result = closeDuring(c, (kv) => call(kv, ({ signal }) => once(signal, 'abort')));
    const expected = name === 'Web Lock' ? { name: 'AbortError' } : { code: 'KV_LOCK_LOST' };
    await t.throwsAsync(result, { ...expected, any: true, message: /treat its work as unfinished/ }, name);
  }
});

scenario('a callback that only logs and checks its lock retains its result during close()', {}, async (t, c) => {
  const work = (holder: Holder) => c.sleep(600).then(() => inspect(holder) !== '' && holder.held !== false);
  for (const [name, call] of Object.entries(REJECTING_CALLS))
    t.is(await closeDuring(c, (kv) => call(kv, work)), true, name);
});

scenario('kv.lock retains the result of a callback that close() has signalled', {}, async (t, c) => {
  t.is(await closeDuring(c, (kv) => kv.lock('a', ({ signal }) => once(signal, 'abort').then(() => 1))), 1);
});

scenario('withPermit fails if close() stops a callback that has already released its permit', {}, async (t, c) => {
  const work = (permit: Permit) => permit.release().then(() => once(permit.signal, 'abort'));
  await t.throwsAsync(
    closeDuring(c, (kv) => kv.semaphore('a', 1).withPermit(work)),
    { code: 'KV_LOCK_LOST' },
  );
});

scenario('with allowNestedLocks, a job gets a lock that one of its finished callbacks requested', {}, async (t, c) => {
  const job = (kv: Client) =>
    kv.lock('job', async () => {
      await c.sleep(500);
      return Promise.all(await kv.lock('queue', () => [kv.lock('item', ({ signal }) => signal.aborted)]));
    });
  t.deepEqual(await closeDuring(c, job, GRACEFUL), [false]);
});

scenario('a computation that fails during close() lets that of another client store its value', {}, async (t, c) => {
  const other = c.client.cached('price', MINUTE, () => c.sleep(2000).then(() => '12'));
  await c.sleep(100);
  const job = (kv: Client) => kv.lock('job', () => kv.cached('price', MINUTE, () => Promise.reject(new Error('down'))));
  await t.throwsAsync(closeDuring(c, job), { message: 'down' });
  await other;
  t.is(await c.client.get('price'), '12');
});

scenario('close() ignores the argument of a shutdown hook, and reads options from another realm', {}, async (t, c) => {
  for (const hook of [{ signal: 'SIGTERM' }, { signal: AbortSignal.abort() }, { err: new Error() }, { manual: true }]) {
    const kv = await closeDuring(c, async (client) => client, hook);
    await t.throwsAsync(kv.get('a'), { code: 'KV_CLOSED' });
  }
  const options = runInNewContext('({ timeoutMs: 9000 })');
  await t.notThrowsAsync(closeDuring(c, (kv) => kv.lock('a', () => c.sleep(4000)), options));
});

for (const startMs of [0, 500]) {
  const when = startMs === 0 ? 'before' : 'after';
  scenario(`with allowNestedLocks, a job gets a busy lock that it requests ${when} close()`, {}, async (t, c) => {
    for (const [name, call] of Object.entries(CALLS)) {
      const other = call(c.client, () => c.sleep(1000));
      await c.sleep(100);
      const aborted: boolean[] = [];
      const job = (kv: Client) =>
        kv.lock('job', async (outer) => {
          await c.sleep(startMs);
          await call(kv, ({ signal }) => aborted.push(outer.signal.aborted, signal.aborted));
        });
      await Promise.all([other, closeDuring(c, job, GRACEFUL)]);
      t.deepEqual(aborted, [true, false], name);
    }
  });

  scenario(`with allowNestedLocks, a lock call outside any job fails immediately ${when} close()`, {}, async (t, c) => {
    await c.client.lock('busy');
    const calls = async (kv: Client) => {
      const job = kv.lock('job', () => c.sleep(3000));
      const request = () => t.throwsAsync(kv.lock('busy'), { code: 'KV_CLOSED' });
      const [leftover] = await kv.lock('ended', () => [c.sleep(startMs).then(request)]);
      t.true((await timed(c, () => Promise.all([leftover, c.sleep(startMs).then(request)]))).ms < 600);
      await job;
    };
    await closeDuring(c, calls, GRACEFUL);
  });

  scenario(`a job computes and stores a cached miss that it requests ${when} close()`, {}, async (t, c) => {
    const other = c.client.cached('price', MINUTE, () => c.sleep(8000).then(() => 'late'));
    await c.sleep(100);
    const price = (kv: Client) => kv.cached('price', MINUTE, () => c.sleep(3000).then(() => '12'));
    const job = (kv: Client) => kv.lock('job', () => c.sleep(startMs).then(() => price(kv)));
    t.is(await closeDuring(c, job, { timeoutMs: 15_000 }), '12');
    t.is(await other, '12');
  });
}

scenario('a cached miss that starts just before close() returns its value', {}, async (t, c) => {
  const value = c.client.cached('price', MINUTE, () => '12');
  await c.client.close();
  t.is(await value, '12');
});

scenario('without allowNestedLocks, the error of a nested lock call names that option', {}, async (t, c) => {
  const job = (kv: Client) => kv.lock('job', () => c.sleep(500).then(() => kv.lock('row')));
  await t.throwsAsync(closeDuring(c, job), { code: 'KV_CLOSED', message: /allowNestedLocks: true/ });
});

scenario('a nested wait fails at the timeout of close(), and leaves no lock behind', {}, async (t, c) => {
  const busy = await c.client.lock('busy');
  const job = (kv: Client) => kv.lock('job', () => kv.lock('busy'));
  await t.throwsAsync(closeDuring(c, job, { ...GRACEFUL, timeoutMs: 1000 }), { code: 'KV_CLOSED' });
  await busy.release();
  t.not(await c.client.tryLock(['busy', 'job']), null);
});

scenario('a grant for a callback that has ended during close() does not block another job', {}, async (t, c) => {
  const other = c.client.lock('row', () => c.sleep(1500));
  const jobs = async (kv: Client) => {
    const job = kv.lock('job', () => c.sleep(1000).then(() => kv.lock('row', () => 'done')));
    const [leftover] = await kv.lock('ended', async () => [kv.lock('row'), await c.sleep(600)] as const);
    await t.throwsAsync(leftover, { code: 'KV_CLOSED' });
    return job;
  };
  t.is(await closeDuring(c, jobs, GRACEFUL), 'done');
  await other;
});

scenario('with allowNestedLocks, a job upgrades and takes locks across a failover', {}, async (t, c) => {
  const reader = c.client.lock('job', { mode: 'read' }, () => c.sleep(800));
  const job = (kv: Client) =>
    kv.lock('job', { mode: 'read' }, async (lock) => {
      await lock.convert('exclusive');
      c.kill([c.primary]);
      await kv.lock('row', { timeoutMs: 5000 }, (row) => row.put('billed'));
    });
  await Promise.all([reader, closeDuring(c, job, GRACEFUL)]);
  t.is(await c.client.get('row'), 'billed');
});

const LAYOUTS = {
  'a witness': { ...WITNESSED_PAIR, replicas: 2 },
  zones: { nodes: 4, zones: ['a', 'b', 'c'] },
  'full nodes': { memoryBytesMax: 2 ** 22 },
};

for (const [layout, setup] of Object.entries(LAYOUTS))
  scenario(
    `a closing job takes nested locks and strict turns during a failover with ${layout}`,
    setup,
    async (t, c) => {
      const { client: kv } = c.sim.addClient({ leaseMs: 10_000, strictTurns: true });
      if ('memoryBytesMax' in setup)
        for (let count = 0; (await timed(c, () => kv.put(`${count}`, 'x'.repeat(30_000)))).code === 'ok';) count += 1;
      const events: string[] = [];
      const work = async ({ signal }: Lock) => {
        events.push('start');
        await c.sleep(4000);
        events.push(signal.aborted ? 'aborted' : 'end');
      };
      const job = kv.lock('job', async ({ signal }) => {
        await once(signal, 'abort');
        c.kill([c.primary]);
        await kv.lock('item', (within) => Promise.all([1, 2].map(() => kv.lock('item', { within }, work))));
      });
      await c.sleep(300);
      await Promise.all([job, kv.close(GRACEFUL)]);
      t.deepEqual(events, ['start', 'end', 'start', 'end']);
      t.not(await c.client.tryLock(['job', 'item']), null);
    },
  );
