/** L24: `kv.drain` lets running work finish, and has one rule for what counts as done. */
import { inspect } from 'node:util';
import type { Client } from '../../src/client/client.ts';
import { type StoredCluster, scenario } from '../node/support/stored-cluster.ts';

type Handle = { readonly signal: AbortSignal };
type Call = (kv: Client, name: string, callback: (handle: Handle) => unknown) => Promise<unknown>;

/** The work has 5 s, and its signals abort after 4 s. */
const LIMIT = { timeoutMs: 6000 };
const ONE_NODE = { nodes: 1, replicas: 1, isObserved: false };
const NO_HANDLE: Handle = { signal: new AbortController().signal };
const USES: Readonly<Record<string, (handle: Handle) => unknown>> = {
  ignores: () => undefined,
  logs: (handle) => inspect(handle, { getters: true }),
  spreads: (handle) => ({ ...handle }),
  'reads the signal of': ({ signal }) => signal?.aborted,
};
/** Each call, with its result for work that returns after the signal. */
const CALLS: Readonly<Record<string, readonly [Call, string]>> = {
  lock: [(kv, name, callback) => kv.lock(name, callback), 'done'],
  withLock: [(kv, name, callback) => kv.withLock(name, callback), 'KV_LOCK_LOST'],
  'withLock of a group': [(kv, name, callback) => kv.withLock([name, `${name}2`], callback), 'KV_LOCK_LOST'],
  withPermit: [(kv, name, callback) => kv.semaphore(name, 1).withPermit(callback), 'KV_LOCK_LOST'],
  'Web Lock': [(kv, name, callback) => kv.locks.request(name, (lock) => callback(lock as Handle)), 'AbortError'],
  oncePer: [(kv, name, callback) => kv.oncePer(name, { periodMs: 1e10 }, callback), 'KV_CLOSED'],
  cached: [(kv, name, callback) => kv.cached(name, { ttlMs: 1e6 }, async () => `${await callback(NO_HANDLE)}`), 'done'],
  transaction: [
    (kv, name, callback) =>
      kv.transaction(
        async (tx) => {
          await callback(tx as never);
          tx.put(name, '1');
        },
        { timeoutMs: 20_000 },
      ),
    'done',
  ],
};

const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'done',
    ({ code, name }) => (typeof code === 'string' ? code : name),
  );

async function connect(c: StoredCluster): Promise<Client> {
  const { client } = c.sim.addClient({ leaseMs: 10_000 });
  await client.get('warm');
  return client;
}

/** Drains the client, and returns how long that took on the client's simulated clock, which drifts. */
async function timeDrain(kv: Client): Promise<number> {
  const { clock } = kv.dispatcher.ports;
  const startMs = clock.monotonicMs();
  await kv.drain(LIMIT);
  return clock.monotonicMs() - startMs;
}

for (const [title, [call, lateOutcome]] of Object.entries(CALLS))
  scenario(`during drain(), only the time of its return decides the outcome of ${title}`, ONE_NODE, async (t, c) => {
    for (const [use, touch] of Object.entries(USES))
      for (const workMs of [3500, 4700]) {
        const kv = await connect(c);
        const result = outcomeOf(
          call(kv, `${use} ${workMs}`, (handle) => c.sleep(workMs).then(() => void touch(handle))),
        );
        await c.sleep(200);
        const startMs = c.sim.world.nowMs;
        await kv.drain(LIMIT);
        t.true(c.sim.world.nowMs - startMs < workMs);
        t.is(await result, workMs < 4000 ? 'done' : lateOutcome, `the callback ${use} its handle after ${workMs} ms`);
      }
  });

for (const [workMs, expected] of [
  [3500, 1],
  [4700, 2],
  [60_000, 2],
] as const)
  scenario(`a scheduled run of ${workMs} ms during drain() is started ${expected} times`, ONE_NODE, async (t, c) => {
    for (const [use, touch] of Object.entries(USES)) {
      const [kv, other] = [await connect(c), await connect(c)];
      const due = new Date(kv.dispatcher.ports.clock.unixMs() + 3000);
      const options = { cron: `${due.getUTCSeconds()} ${due.getUTCMinutes()} * * * *`, attempts: 1, onError() {} };
      let starts = 0;
      const ended = outcomeOf(
        kv.schedule(use, options, (run) => {
          starts += 1;
          return c.sleep(workMs).then(() => touch(run));
        }),
      );
      await c.until(() => starts > 0);
      void outcomeOf(other.schedule(use, options, () => (starts += 1)));
      await kv.drain(LIMIT);
      await c.sleep(60_000);
      t.deepEqual([await ended, starts], ['KV_CLOSED', expected], use);
      await other.close();
    }
  });

for (const [title, call] of Object.entries<Call>({
  lead: (kv, name, callback) => kv.lead(name, { value: 'a' }, callback),
  distribute: (kv, name, callback) => kv.distribute(name, [1], (_, ownership) => callback(ownership)),
}))
  scenario(`drain() waits for the callback of ${title}, however that uses its handle`, ONE_NODE, async (t, c) => {
    for (const [use, touch] of Object.entries(USES)) {
      const kv = await connect(c);
      let [hasStarted, endMs] = [false, 0];
      const result = outcomeOf(
        call(kv, use, async (handle) => {
          hasStarted = true;
          await c.sleep(2000);
          touch(handle);
          t.true((handle as { held?: boolean }).held);
          endMs = c.sim.world.nowMs;
        }),
      );
      await c.until(() => hasStarted);
      await kv.drain(LIMIT);
      t.true(c.sim.world.nowMs - endMs < 100, use);
      t.is(await result, 'KV_CLOSED', use);
    }
  });

scenario('drain() ends idle and endless work immediately, and serves watches until the end', ONE_NODE, async (t, c) => {
  const kv = await connect(c);
  const untilSignal = ({ signal }: Handle) => new Promise((resolve) => signal.addEventListener('abort', resolve));
  let runs = 0;
  const calls = [
    kv.schedule('often', { everyMs: 500 }, () => (runs += 1)),
    kv.lead('leader', { value: 'a' }, untilSignal),
    kv.distribute('work', [1, 2], (_, ownership) => untilSignal(ownership)),
    kv.barrier('start', 2).wait(),
  ].map(outcomeOf);
  const [mirror, lock] = [await kv.mirror('flags/'), await kv.lock('handle'), await kv.register('me', 'here')];
  await c.sleep(1200);
  const [runsBefore, tookMs] = [runs, timeDrain(kv)];
  t.deepEqual(await Promise.all(calls), Array(4).fill('KV_CLOSED'));
  t.is(await outcomeOf(kv.oncePer('new', { periodMs: 1000 }, () => undefined)), 'KV_CLOSED');
  await c.client.put('flags/a', '1');
  await c.sleep(2000);
  t.deepEqual(
    [await c.client.get('me'), mirror.get('flags/a'), runs, lock.signal.aborted],
    [null, '1', runsBefore, false],
  );
  t.is(await kv.lock('further', () => 'granted'), 'granted');
  await lock.release();
  t.true((await tookMs) < 2500);
  await t.throwsAsync(kv.get('a'), { code: 'KV_CLOSED' });
});

scenario(
  'drain() signals a lock without a callback, and gives it its lock-delay at the deadline',
  ONE_NODE,
  async (t, c) => {
    const kv = await connect(c);
    const lock = await kv.lock('handle', { delayMs: 3000 });
    const tookMs = timeDrain(kv);
    await c.sleep(4100);
    t.deepEqual([lock.signal.aborted, lock.held, (await kv.lock('late')).signal.aborted], [true, true, true]);
    t.true((await tookMs) < LIMIT.timeoutMs);
    t.is(await c.client.tryLock('handle'), null);
  },
);

scenario('close() cuts drain() short', ONE_NODE, async (t, c) => {
  const kv = await connect(c);
  const lock = await kv.lock('handle');
  const tookMs = timeDrain(kv);
  await c.sleep(500);
  await kv.close();
  t.true((await tookMs) < 700);
  t.false(lock.held);
});

scenario('a callback that awaits drain() waits for the deadline', ONE_NODE, async (t, c) => {
  const kv = await connect(c);
  let tookMs = 0;
  await outcomeOf(kv.lock('job', async () => (tookMs = await timeDrain(kv))));
  t.true(tookMs >= 5000 && tookMs < 5100, `${tookMs}`);
});

scenario('drain() lets a callback outlast a pause of the cluster', ONE_NODE, async (t, c) => {
  const kv = await connect(c);
  const result = kv.lock('job', (lock) => c.sleep(3800).then(() => lock.put('done')));
  await c.sleep(200);
  c.seats[0]?.process?.pause();
  const drained = kv.drain(LIMIT);
  await c.sleep(3200);
  c.seats[0]?.process?.resume(true);
  await Promise.all([result, drained]);
  t.is(await c.client.get('job'), 'done');
});

scenario('drain() rejects an unknown option, and leaves the client open', ONE_NODE, async (t, c) => {
  const kv = await connect(c);
  await t.throwsAsync(kv.drain({ timeout: 1 } as never), { code: 'KV_USAGE' });
  t.is(await kv.get('a'), null);
});

scenario('the end of an await using block waits for a drain, and does not cut it short', ONE_NODE, async (t, c) => {
  const kv = await connect(c);
  const result = kv.lock('job', ({ signal }) => c.sleep(2000).then(() => signal.aborted));
  await c.sleep(200);
  void kv.drain(LIMIT);
  await kv[Symbol.asyncDispose]();
  t.false(await result);
});
