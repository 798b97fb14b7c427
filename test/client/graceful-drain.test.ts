/** L24: `kv.drain` lets running work finish, and shares with `kv.close` one rule for what counts as done. */
import { once } from 'node:events';
import { inspect } from 'node:util';
import type { Client } from '../../src/client/client.ts';
import { type StoredCluster, scenario } from '../node/support/stored-cluster.ts';

type Handle = { readonly signal: AbortSignal };
type Call = (kv: Client, name: string, callback: (handle: Handle) => unknown) => Promise<unknown>;

/** The work has 5 s, and its signals abort after 4 s. */
const LIMIT = { timeoutMs: 6000 };
const SHUTDOWNS = ['drain', 'close'] as const;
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
  'lock of a group': [(kv, name, callback) => kv.lock([name, `${name}2`], callback), 'done'],
  tryLock: [(kv, name, callback) => kv.tryLock(name, callback), 'done'],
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

const JOBS: Readonly<Record<string, Call>> = {
  ...Object.fromEntries(['withPermit', 'Web Lock', 'oncePer'].map((title) => [title, CALLS[title]?.[0] as Call])),
  schedule: (kv, name, callback) => kv.schedule(name, { everyMs: 100, onError() {} }, callback),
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

for (const shutdown of SHUTDOWNS)
  for (const [title, [call, lateOutcome]] of Object.entries(CALLS))
    scenario(
      `during ${shutdown}(), only the time of its return decides the outcome of ${title}`,
      ONE_NODE,
      async (t, c) => {
        for (const [use, touch] of Object.entries(USES))
          for (const workMs of [3500, 4700]) {
            const kv = await connect(c);
            const result = outcomeOf(
              call(kv, `${use} ${workMs}`, (handle) => c.sleep(workMs).then(() => void touch(handle))),
            );
            await c.sleep(200);
            const startMs = c.sim.world.nowMs;
            await kv[shutdown](LIMIT);
            t.true(c.sim.world.nowMs - startMs < workMs);
            t.is(
              await result,
              workMs < 4000 ? 'done' : lateOutcome,
              `the callback ${use} its handle after ${workMs} ms`,
            );
          }
      },
    );

for (const shutdown of SHUTDOWNS)
  for (const [workMs, expected] of [
    [3500, 1],
    [4700, 2],
    [60_000, 2],
  ] as const)
    scenario(
      `a scheduled run of ${workMs} ms during ${shutdown}() is started ${expected} times`,
      ONE_NODE,
      async (t, c) => {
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
          await kv[shutdown](LIMIT);
          await c.sleep(60_000);
          t.deepEqual([await ended, starts], ['KV_CLOSED', expected], use);
          await other.close();
        }
      },
    );

for (const shutdown of SHUTDOWNS)
  for (const [title, call] of Object.entries<Call>({
    lead: (kv, name, callback) => kv.lead(name, { value: 'a' }, callback),
    distribute: (kv, name, callback) => kv.distribute(name, [1], (_, ownership) => callback(ownership)),
  }))
    scenario(
      `${shutdown}() waits for the callback of ${title}, however that uses its handle`,
      ONE_NODE,
      async (t, c) => {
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
          await kv[shutdown](LIMIT);
          t.true(c.sim.world.nowMs - endMs < 100, use);
          t.is(await result, 'KV_CLOSED', use);
        }
      },
    );

scenario('drain() ends idle and endless work immediately, and serves watches until the end', ONE_NODE, async (t, c) => {
  const kv = await connect(c);
  const untilSignal = ({ signal }: Handle) => new Promise((resolve) => signal.addEventListener('abort', resolve));
  let runs = 0;
  const calls = [
    kv.schedule('often', { everyMs: 500 }, () => (runs += 1)),
    kv.lead('leader', { value: 'a' }, untilSignal),
    kv.distribute('work', [1, 2], (_, ownership) => untilSignal(ownership)),
  ].map(outcomeOf);
  const [mirror, lock] = [await kv.mirror('flags/'), await kv.lock('handle'), await kv.register('me', 'here')];
  await c.sleep(1200);
  const [runsBefore, tookMs] = [runs, timeDrain(kv)];
  t.deepEqual(await Promise.all(calls), Array(3).fill('KV_CLOSED'));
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

/** Starts a job on a new client, and resolves when its callback is running. */
async function startJob(
  c: StoredCluster,
  call: Call,
  work: (kv: Client, handle: Handle) => unknown,
): Promise<{ kv: Client; outcome: Promise<string> }> {
  const kv = await connect(c);
  let hasStarted = false;
  const outcome = outcomeOf(
    call(kv, `job ${c.sim.world.nowMs}`, (handle) => {
      hasStarted = true;
      return work(kv, handle);
    }),
  );
  await c.until(() => hasStarted);
  return { kv, outcome };
}

for (const [title, call] of Object.entries(JOBS)) {
  scenario(`during close(), ${title} takes nested locks until its signal, which they share`, ONE_NODE, async (t, c) => {
    const seen: unknown[] = [];
    const { kv, outcome } = await startJob(c, call, (kv, { signal }) =>
      kv.lock('before', async (before) => {
        await c.sleep(1000);
        await using handle = await kv.lock('handle', { leaseMs: 8000 });
        await kv.semaphore('permit', 1).withPermit(async (permit) => {
          const aborted = () => [signal, before.signal, handle.signal, permit.signal].map((one) => one.aborted);
          const wait = outcomeOf(kv.lock('busy'));
          await c.sleep(2500);
          seen.push(aborted());
          await once(signal, 'abort');
          seen.push(aborted(), await wait, await outcomeOf(kv.lock('late')), handle.held);
        });
      }),
    );
    await c.client.lock('busy');
    await kv.close(LIMIT);
    t.not(await outcome, 'done');
    t.deepEqual(seen, [Array(4).fill(false), Array(4).fill(true), 'KV_CLOSED', 'KV_CLOSED', true]);
  });

  scenario(`close() during a shutdown signals ${title} immediately, but disposal does not`, ONE_NODE, async (t, c) => {
    for (const shutdown of SHUTDOWNS) {
      const signals: AbortSignal[] = [];
      const { kv, outcome } = await startJob(c, call, (_, { signal }) => signals.push(signal) && once(signal, 'abort'));
      void kv[shutdown](LIMIT);
      void kv[Symbol.asyncDispose]();
      await c.sleep(500);
      t.false(signals[0]?.aborted, shutdown);
      const closed = kv.close();
      t.true(signals[0]?.aborted, shutdown);
      await closed;
      t.not(await outcome, 'done', shutdown);
    }
  });

  scenario(`${title} is not interrupted while it awaits close() behind slow work`, ONE_NODE, async (t, c) => {
    let isAborted: boolean | undefined;
    const { kv, outcome } = await startJob(c, call, async (kv, { signal }) => {
      await c.sleep(300);
      await kv.close(LIMIT);
      isAborted = signal.aborted;
    });
    await kv.lock('slow', () => c.sleep(4700));
    t.deepEqual([await outcome, isAborted], [title === 'schedule' ? 'KV_CLOSED' : 'done', false]);
  });
}

scenario('a scheduled run uses up no attempt if close() rejects its wait at a barrier', ONE_NODE, async (t, c) => {
  const [kv, other] = [await connect(c), await connect(c)];
  const due = new Date(kv.dispatcher.ports.clock.unixMs() + 3000);
  const options = { cron: `${due.getUTCSeconds()} ${due.getUTCMinutes()} * * * *`, attempts: 1, onError() {} };
  let starts = 0;
  void outcomeOf(kv.schedule('job', options, () => ++starts && kv.barrier('step', 2).wait()));
  await c.until(() => starts > 0);
  void outcomeOf(other.schedule('job', options, () => (starts += 1)));
  await kv.close(LIMIT);
  await c.sleep(20_000);
  t.is(starts, 2);
});

const QUEUED_CALLS: Readonly<Record<string, Call>> = {
  ...Object.fromEntries(
    ['lock', 'lock of a group', 'withPermit', 'Web Lock'].map((one) => [one, CALLS[one]?.[0] as Call]),
  ),
  'lock without a callback': async (kv, name, callback) => {
    await using lock = await kv.lock(name, { leaseMs: 8000 });
    await callback(lock);
  },
};

for (const [title, call] of Object.entries(QUEUED_CALLS))
  scenario(`drain() finishes the calls of ${title} that queue behind its own holder`, ONE_NODE, async (t, c) => {
    // The drain starts before the first grant, during a callback, and between a release and the next grant.
    for (const moment of ['first', 'during', 'between']) {
      const kv = await connect(c);
      const first = () => (moment === 'during' ? void kv.drain(LIMIT) : undefined);
      const jobs = [0, 1, 2, 3].map((index) =>
        outcomeOf(call(kv, moment, () => c.sleep(200).then(index === 0 ? first : undefined))),
      );
      if (moment !== 'first') await jobs[0];
      await kv.drain(LIMIT);
      t.deepEqual(await Promise.all(jobs), Array(4).fill('done'), moment);
    }
  });

scenario(
  'drain() waits for a queued call although another process holds the lock in between',
  ONE_NODE,
  async (t, c) => {
    for (const [otherMs, expected] of [
      [1000, 'done'],
      [8000, 'KV_CLOSED'],
    ] as const) {
      const kv = await connect(c);
      const first = kv.lock('a', () => c.sleep(600));
      await c.sleep(200);
      const other = c.client.lock('a', () => c.sleep(otherMs));
      await c.sleep(200);
      const last = outcomeOf(kv.lock('a', () => undefined));
      t.true((await timeDrain(kv)) < (expected === 'done' ? 1500 : 4200));
      t.is(await last, expected);
      await Promise.all([first, other]);
    }
  },
);

scenario(
  'drain() does not wait for a standby behind another process, or for an invalid key',
  ONE_NODE,
  async (t, c) => {
    await c.client.lock('a');
    for (const waitedMs of [0, 200]) {
      const kv = await connect(c);
      const standbys = [kv.lock('a'), kv.lock('a', () => undefined)].map(outcomeOf);
      const invalid = ['', '\ud800', 'k'.repeat(100_000)].map((key) => outcomeOf(kv.lock(key)));
      if (waitedMs > 0) await c.sleep(waitedMs);
      t.true((await timeDrain(kv)) < 100);
      t.deepEqual(await Promise.all(standbys), ['KV_CLOSED', 'KV_CLOSED']);
      t.false((await Promise.all(invalid)).includes('done'));
    }
  },
);

for (const [title, take] of Object.entries<(kv: Client) => Promise<AsyncDisposable>>({
  lock: (kv) => kv.lock('handle'),
  permit: (kv) => kv.semaphore('handle', 2).acquire(),
}))
  scenario(
    `drain() admits oncePer and barriers until a ${title} without a callback is released`,
    ONE_NODE,
    async (t, c) => {
      const kv = await connect(c);
      const handle = await take(kv);
      const [earlier, unrelated] = [kv.barrier('earlier', 2).wait(), outcomeOf(kv.barrier('unrelated', 2).wait())];
      await c.sleep(200);
      const tookMs = timeDrain(kv);
      await c.sleep(200);
      t.true(await kv.oncePer('receipt', { periodMs: 1e10 }, () => c.sleep(200)));
      await Promise.all([earlier, c.client.barrier('earlier', 2).wait(), kv.barrier('later', 1).wait()]);
      await handle[Symbol.asyncDispose]();
      t.is(await unrelated, 'KV_CLOSED');
      t.true((await tookMs) < 1500);
    },
  );

scenario('drain() rejects oncePer and barriers if only callbacks and recipes hold locks', ONE_NODE, async (t, c) => {
  const kv = await connect(c);
  const work = [kv.lock('job', () => c.sleep(1000)), kv.semaphore('permit', 1).withPermit(() => c.sleep(1000))];
  const waits = ['a', 'b'].map((name) => outcomeOf(kv.barrier(name, 2).wait()));
  await kv.register('me', 'here');
  await c.sleep(200);
  const drained = kv.drain(LIMIT);
  waits.push(outcomeOf(kv.oncePer('new', { periodMs: 1000 }, () => undefined)), outcomeOf(kv.barrier('c', 1).wait()));
  t.deepEqual(await Promise.all(waits), Array(4).fill('KV_CLOSED'));
  await Promise.all([drained, ...work]);
});

for (const title of ['withPermit', 'Web Lock']) {
  scenario(`a queued ${title} does not start after a drain has aborted the signals`, ONE_NODE, async (t, c) => {
    const kv = await connect(c);
    const job = JOBS[title] as Call;
    const running = [job(kv, 'a', () => c.sleep(4400)), kv.lock('other', () => c.sleep(4900))].map(outcomeOf);
    let hasStarted = false;
    const queued = outcomeOf(job(kv, 'a', () => (hasStarted = true)));
    await c.sleep(100);
    await Promise.all([kv.drain(LIMIT), ...running]);
    t.deepEqual([await queued, hasStarted], ['KV_CLOSED', false]);
  });
}

for (const shutdown of SHUTDOWNS) {
  scenario(`a standby runs on time after a run has finished during ${shutdown}()`, ONE_NODE, async (t, c) => {
    const kv = await connect(c);
    const times = new Map<string, number[]>(Array.from({ length: 20 }, (_, index) => [`job/${index}`, []]));
    const start = (client: Client, runMs: number): void => {
      for (const [name, own] of times) {
        const job = ({ scheduledAt }: { scheduledAt: Date }) => own.push(scheduledAt.getTime()) && c.sleep(runMs);
        void outcomeOf(client.schedule(name, { everyMs: 4000 }, job));
      }
    };
    start(kv, 3500);
    await c.until(() => times.values().every(({ length }) => length === 1));
    const standby = await connect(c);
    start(standby, 0);
    await kv[shutdown](LIMIT);
    const { clock } = standby.dispatcher.ports;
    await c.until(() => times.values().every(({ length }) => length >= 2));
    const lateMs = clock.unixMs() - (times.get('job/0')?.[1] as number);
    t.true(lateMs < 500, `${lateMs} ms late on the simulated clock`);
    for (const [first = 0, second] of times.values()) t.is(second, first + 4000);
  });
}
