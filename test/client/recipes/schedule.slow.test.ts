/** Schedules over a year, in large numbers, and on a simulated cluster with faults. */
import test from 'ava';
import { parseState, scheduleKeys } from '../../../src/client/recipes/schedule-state.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { testCluster } from '../../../src/testing/index.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { LOCAL_THROUGH, scenario } from '../../node/support/stored-cluster.ts';
import { Recorder, shiftClock, useRealSleeps } from './support/schedules.ts';

const DAY_MS = 86_400_000;
const SLOW_NETWORK = {
  quality: { delayMs: 5, jitterMs: 1, bytesPerMs: 100_000, tears: 0 },
  roomBytes: 2 ** 20,
  giveUpMs: 2000,
};

test.serial('a daily schedule at 02:30 in Europe/Berlin runs once on every day of a year', async (t) => {
  await using c = await testCluster({ now: Date.UTC(2026) });
  const [timeZone, local] = ['Europe/Berlin', [] as string[]];
  void new Recorder().start(await c.client(), { cron: '30 2 * * *', timeZone }, () =>
    local.push(new Date(c.now).toLocaleString('sv', { timeZone })),
  );
  await c.advance(365 * DAY_MS);
  const days = new Set(local.map((time) => time.slice(0, 10))).size;
  t.log(`${local.length} runs on ${days} days`);
  t.deepEqual([local.length, days], [365, 365]);
  t.deepEqual(
    local.filter((time) => !time.endsWith('02:30:00')),
    ['2026-03-29 03:00:00'],
  );
});

test.serial('with 50 processes, an occurrence costs each about one request', async (t) => {
  await using c = await testCluster({ now: Date.UTC(2026) });
  useRealSleeps(c);
  let [runs, requests] = [0, 0];
  for (let count = 0; count < 50; count += 1) {
    const kv = await c.client();
    const submit = kv.dispatcher.submit.bind(kv.dispatcher);
    kv.dispatcher.submit = (operation) => {
      if (operation.key.length > 0) requests += 1;
      return submit(operation);
    };
    for (let name = 0; name < 4; name += 1)
      kv.schedule(`job-${name}`, { everyMs: 60_000 }, () => (runs += 1)).catch(() => undefined);
  }
  await c.advance(90_000);
  [runs, requests] = [0, 0];
  await c.advance(60_000);
  t.log(`${requests / runs} requests for each occurrence`);
  t.is(runs, 4);
  t.true(requests / runs >= 50 && requests / runs < 75);
});

scenario(
  'three processes with clocks 30 s apart never overlap or repeat a completed occurrence under faults',
  { store: LOCAL_THROUGH, network: SLOW_NETWORK },
  async (t, c) => {
    const job = new Recorder();
    const completed = new Set<number>();
    let runner = 0;
    const start = (index: number) => {
      const added = c.sim.addClient({ leaseMs: 2000 });
      const { client, process } = added;
      const put = client.text.put.bind(client.text);
      client.text.put = async (key, value, options) => {
        const revision = await put(key, value, options);
        const last = parseState(value)?.last;
        if (last?.result === 'succeeded') completed.add(last.scheduledAtMs);
        return revision;
      };
      void job
        .start(shiftClock(client, 30_000 * index), { everyMs: 20_000 }, async (run) => {
          runner = index;
          t.false(completed.has(run.scheduledAt.getTime()));
          t.is(job.runs.filter(({ held }) => held).length, 1);
          await new Promise<void>((resolve) => process.timers.after(300, resolve));
          await client.namespace('{app}/').put('result', '', { fence: run });
        })
        .then((code) => t.fail(code));
      return added;
    };
    const processes = [0, 1, 2].map(start);
    const faults: (() => () => unknown)[] = [
      () => c.cutOff(c.primary),
      ...[() => c.kill([c.primary]), () => c.kill()].map((kill) => () => {
        kill();
        return () => c.start();
      }),
      () => {
        const paused = processes[runner]?.process;
        paused?.pause();
        return () => paused?.resume();
      },
      () => {
        const index = runner;
        processes[index]?.process.crash(true);
        return () => processes.splice(index, 1, start(index));
      },
    ];
    for (const afterMs of [100, 335, 600])
      for (const inject of faults) {
        const count = job.runs.length;
        await c.until(() => job.runs.length > count);
        await c.sleep(afterMs);
        const heal = inject();
        await c.sleep(4000);
        await heal();
      }
    await c.sleep(20_000);
    t.log(`15 faults, ${job.runs.length} runs of ${new Set(job.times).size} occurrences, ${completed.size} completed`);
    t.deepEqual(job.times, job.times.toSorted());
    t.true(completed.size >= 8);
  },
);

scenario(
  'a run that finishes during a long outage is recorded afterwards and not repeated',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const job = new Recorder();
    for (const _ of [1, 2]) void job.start(c.sim.addClient().client, { cron: '20 0 0 * * *' }, () => c.kill());
    await c.until(() => job.runs.length > 0);
    await c.sleep(120_000);
    await c.start();
    await c.sleep(40_000);
    t.is(job.runs.length, 1);
    t.is(parseState(await c.client.get(scheduleKeys('{app}/job').state))?.last?.result, 'succeeded');
  },
);

scenario(
  'on a full node, a schedule warns and continues when memory is free',
  { memoryBytesMax: 2 ** 22 },
  async (t, c) => {
    const [job, filled] = [new Recorder(), [] as string[]];
    for (const size of [60_000, 2000, 50, 0])
      while (await c.client.put(`fill/${filled.length}`, 'x'.repeat(size)).catch(() => false))
        filled.push(`fill/${filled.length}`);
    void job.start(c.client, { everyMs: 1000 });
    await c.until(() => job.warnings.length > 0);
    t.regex(job.warnings.join(), /memory/);
    await c.client.deleteMany(filled);
    await c.until(() => job.runs.length > 0);
  },
);

scenario(
  'a user has the same permissions for index entries as for names',
  { secret: Buffer.from('s') },
  async (t, c) => {
    const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16)));
    const [prefix, job] = ['{app}/', new Recorder()];
    const user = { name: 'app', passwordHash, read: [prefix, 'shared/'], write: [prefix], lock: [prefix] };
    for (const { node } of c.seats) node?.context.access.replace({ users: [user] });
    const kv = c.sim.addClient({ user: 'app', password: 'password' }).client;
    c.client.schedule('other', { everyMs: 1000 }, () => undefined).catch(() => undefined);
    void job.start(kv, { everyMs: 1000 });
    await c.until(() => job.runs.length > 1);
    t.deepEqual(job.warnings, []);
    t.deepEqual(
      (await kv.admin().schedules({ prefix })).schedules.map(({ name }) => name),
      ['{app}/job'],
    );
    const forbidden = { code: 'KV_FORBIDDEN' };
    for (const method of ['scan', 'range', 'watch'] as const) {
      const firstKey = async (start: string): Promise<unknown> => {
        for await (const item of kv[method]({ prefix: start })) {
          if ('key' in item) return item.key;
          if (item.type === 'changes') return item.events[0]?.key;
          if (item.type === 'synced') break;
        }
        return null;
      };
      t.is(await firstKey(`.schedules/${prefix}`), scheduleKeys('{app}/job').index, method);
      for (const start of ['.schedules', '.schedules/', '.schedules/{app}', `.schedules/.schedules/${prefix}`])
        await t.throwsAsync(firstKey(start), forbidden);
    }
    await t.throwsAsync(kv.get(scheduleKeys('other').index), forbidden);
    await t.throwsAsync(kv.put(scheduleKeys('shared/job').index, ''), forbidden);
    await t.throwsAsync(kv.admin().removeSchedule('other'), forbidden);
  },
);

for (const options of [{ attempts: 1 }, { atMostOnce: true }])
  test.serial(
    `a run that outlasts close() is repeated after its delay unless it is atMostOnce: ${JSON.stringify(options)}`,
    async (t) => {
      await using c = await testCluster({ now: Date.UTC(2026) - 1000, callbackWaitMs: 0 });
      const [first, hung, next] = [await c.client(), new Recorder(), new Recorder()];
      void hung.start(first, { cron: '@daily', ...options }, () => new Promise(() => undefined));
      await c.advance(2000);
      void next.start(await c.client(), { cron: '@daily', ...options });
      await first.close();
      await c.advance(9000);
      t.is(next.runs.length, 0);
      await c.advance(60_000);
      t.deepEqual(
        next.runs.map(({ attempt }) => attempt),
        'attempts' in options ? [2] : [],
      );
      t.regex(next.warnings.join(), /crashed or lost the lock/);
    },
  );

scenario(
  '300 schedules of a client use 50 watches, and the last one starts a manual run within 45 s',
  { isObserved: false },
  async (t, c) => {
    const { client } = c.sim.addClient();
    const ran: number[] = [];
    for (let id = 0; id < 300; id += 1)
      client.schedule(`job/${id}`, { cron: '0 3 29 2 *' }, () => ran.push(id)).catch(() => {});
    await c.sleep(3000);
    const feeds = c.seats.flatMap(({ node }) => node?.context.primaries.flatMap((one) => one?.state.feeds ?? []) ?? []);
    t.is(
      feeds.reduce((sum, { size }) => sum + size, 0),
      50,
    );
    for (const id of [0, 299]) await c.client.admin().runSchedule(`job/${id}`);
    await c.sleep(1000);
    t.deepEqual(ran, [0]);
    await c.sleep(44_000);
    t.deepEqual(ran, [0, 299]);
  },
);

scenario('an operator can pause and resume a schedule on a full node', { memoryBytesMax: 2 ** 22 }, async (t, c) => {
  const [job, admin] = [new Recorder(), c.client.admin()];
  void job.start(c.client, { cron: '0 3 29 2 *' });
  await c.sleep(1000);
  for (let id = 0, size = 65_536; size >= 1; size /= 4)
    while (await c.client.put(`fill/${id++}`, 'x'.repeat(size)).catch(() => false));
  const isPaused = async (): Promise<boolean> => (await admin.schedules()).schedules[0]?.pausedAtMs !== null;
  await admin.pauseSchedule('{app}/job');
  t.true(await isPaused());
  await admin.resumeSchedule('{app}/job');
  t.false(await isPaused());
  await t.throwsAsync(c.client.put(scheduleKeys('{app}/job').state, 'x'.repeat(2000)), { code: 'KV_OUT_OF_MEMORY' });
});

scenario(
  'a listing without values reads the keys of 100 schedules in a few round trips',
  { network: SLOW_NETWORK, isObserved: false },
  async (t, c) => {
    const [shop, stop] = [c.client.namespace('{shop}/'), new AbortController()];
    for (let id = 0; id < 100; id += 1)
      shop.schedule(`job/${id}`, { cron: '0 3 29 2 *', signal: stop.signal }, () => {}).catch(() => {});
    await c.sleep(3000);
    stop.abort();
    await shop.put('settings', 'x');
    const startMs = c.sim.world.nowMs;
    t.deepEqual(await Array.fromAsync(shop.range({ values: false }), ({ key }) => key), ['settings']);
    t.true(c.sim.world.nowMs - startMs < 300);
  },
);

scenario(
  'a listing with a limit of one passes the keys of 100 schedules in a few pages',
  { network: SLOW_NETWORK, isObserved: false },
  async (t, c) => {
    const shop = c.client.namespace('{shop}/');
    for (let id = 0; id < 100; id += 1) shop.schedule(`job/${id}`, { cron: '0 3 29 2 *' }, () => {}).catch(() => {});
    await c.sleep(3000);
    await shop.put('settings', 'x');
    const startMs = c.sim.world.nowMs;
    t.deepEqual(await Array.fromAsync(shop.range({ values: false, limit: 1 }), ({ key }) => key), ['settings']);
    t.true(c.sim.world.nowMs - startMs < 300);
  },
);

scenario(
  'a run that returns just after close() is recorded within three round trips, and is not repeated',
  { network: { ...SLOW_NETWORK, quality: { ...SLOW_NETWORK.quality, delayMs: 50 } }, isObserved: false },
  async (t, c) => {
    const [{ client }, job, next] = [c.sim.addClient(), new Recorder(), new Recorder()];
    const options = { everyMs: 600_000, attempts: 1 };
    const closing = Promise.withResolvers<void>();
    void job.start(client, options, () => closing.promise.then(() => c.sleep(10)));
    while (job.runs.length === 0) await c.sleep(1000);
    closing.resolve();
    await client.close({ timeoutMs: 400 });
    void next.start(c.client, options);
    await c.sleep(60_000);
    t.deepEqual([next.runs, next.warnings], [[], []]);
  },
);

scenario(
  'a healthy process gets the quick retries of schedules for which it has no watch',
  { isObserved: false },
  async (t, c) => {
    const options = { everyMs: 600_000, retryDelaysMs: [1000], onError() {} };
    const [failed, completed] = [new Set<number>(), new Set<number>()];
    for (const isBroken of [false, true]) {
      const { client } = c.sim.addClient();
      const run = async (id: number, attempt: number): Promise<void> => {
        if (!isBroken) return void completed.add(id);
        t.is(attempt, 1);
        failed.add(id);
        await c.sleep(15_000);
        throw new Error('broken');
      };
      for (let id = 0; id < 120; id += 1)
        client.schedule(`job/${id}`, options, ({ attempt }) => run(id, attempt)).catch(() => {});
    }
    while (completed.size === 0) await c.sleep(1000);
    await c.sleep(60_000);
    t.deepEqual([completed.size, [...failed].some((id) => id >= 50)], [120, true]);
  },
);

test.serial('the requests of a standby for 100 running schedules do not depend on their retry delays', async (t) => {
  const counts: number[] = [];
  for (const delayMs of [500, 60_000]) {
    await using c = await testCluster({ now: Date.UTC(2026) - 1000, callbackWaitMs: 0 });
    useRealSleeps(c);
    const start = async () => {
      const kv = await c.client();
      for (let id = 0; id < 100; id += 1)
        kv.schedule(`job/${id}`, { cron: '@daily', retryDelaysMs: [delayMs] }, () => new Promise(() => {})).catch(
          () => {},
        );
      await c.advance(5000);
      return kv;
    };
    await start();
    const { dispatcher } = await start();
    const submit = dispatcher.submit.bind(dispatcher);
    let requests = 0;
    dispatcher.submit = (operation) => {
      requests += 1;
      return submit(operation);
    };
    await c.advance(30_000);
    counts.push(requests);
  }
  const [short = 0, long = 0] = counts;
  t.true(long > 0 && short < 1.3 * long, `${counts}`);
});
