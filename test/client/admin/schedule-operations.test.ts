/** C50: pauses, manual runs and the history of a schedule. */
import { once } from 'node:events';
import test, { type ExecutionContext } from 'ava';
import type { ClusterAdmin } from '../../../src/client/admin/cluster-admin.ts';
import { scheduleKeys } from '../../../src/client/recipes/schedule-state.ts';
import { type TestCluster, testCluster } from '../../../src/testing/index.ts';
import { LOCAL_THROUGH, scenario } from '../../node/support/stored-cluster.ts';
import { Recorder } from '../recipes/support/schedules.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const START = Date.UTC(2026);
const HOURLY = { cron: '0 * * * *' };
const NAME = '{app}/job';
const fail = () => Promise.reject(new Error('broken'));
const infoOf = async (admin: ClusterAdmin) => (await admin.schedules()).schedules[0];

type Body = (t: ExecutionContext, c: TestCluster, job: Recorder, admin: ClusterAdmin) => Promise<void>;

/** The clock starts one minute before the first occurrence. */
function timed(title: string, body: Body): void {
  test.serial(title, async (t) => {
    await using cluster = await testCluster({ now: START - MINUTE, callbackWaitMs: 0 });
    await body(t, cluster, new Recorder(), (await cluster.client()).admin());
  });
}

timed('a pause outlasts a deployment, and a resume runs the latest missed occurrence', async (t, c, job, admin) => {
  const first = await c.client();
  void job.start(first, HOURLY, fail);
  await c.advance(MINUTE);
  await admin.pauseSchedule(NAME);
  await c.advance(1.5 * HOUR);
  await first.close();
  void job.start(await c.client(), HOURLY);
  await c.advance(HOUR);
  t.like(await infoOf(admin), { pausedAtMs: START, overdue: false });
  await admin.resumeSchedule(NAME);
  await c.advance(0);
  t.deepEqual(job.times, [START, START + 2 * HOUR]);
});

timed(
  'a process that is about to store the start of a run does not start it after a pause',
  async (t, c, job, admin) => {
    const kv = await c.client();
    const put = kv.text.put.bind(kv.text);
    kv.text.put = async (key, value, options) => {
      if (value.includes('"running"')) await admin.pauseSchedule(NAME);
      return put(key, value, options);
    };
    void job.start(kv, HOURLY);
    await c.advance(5 * MINUTE);
    t.like(await infoOf(admin), { pausedAtMs: START, last: null });
  },
);

timed('an operator repeats a failed occurrence once, which ends its alarm', async (t, c, job, admin) => {
  const kv = await c.client({ name: 'web-1' });
  void job.start(kv, HOURLY, (fence) => (fence.attempt < 4 ? fail() : kv.namespace('{app}/').put('a', '', { fence })));
  await c.advance(MINUTE);
  t.false((await infoOf(admin))?.failed);
  await c.advance(5 * MINUTE);
  t.true((await infoOf(admin))?.failed);
  await admin.runSchedule(NAME, { scheduledAtMs: START });
  await c.advance(0);
  t.like(await infoOf(admin), { failed: false, manual: { result: 'succeeded' }, nextAtMs: START + HOUR });
  t.like(await admin.scheduleHistory(NAME), [
    { scheduledAtMs: START, attempt: 4, result: 'succeeded', manual: true, process: 'web-1', durationMs: 0 },
    { attempt: 3, error: 'Error: broken', manual: false, startedAtMs: START + 70_000 },
  ]);
  await t.throwsAsync(admin.runSchedule(NAME, { scheduledAtMs: START }), { message: /already succeeded/ });
});

timed('a schedule counts as failed until a later occurrence has succeeded', async (t, c, job, admin) => {
  void job.start(await c.client(), HOURLY, () => job.runs.length < 5 && fail());
  await c.advance(HOUR + MINUTE);
  t.like(await infoOf(admin), { failed: true, last: { attempt: 1 } });
  await c.advance(MINUTE);
  t.false((await infoOf(admin))?.failed);
});

timed(
  'a manual run waits for the current run, and neither overlaps nor replaces the next',
  async (t, c, job, admin) => {
    const ends: (() => void)[] = [];
    for (const kv of [await c.client(), await c.client()])
      void job.start(kv, HOURLY, () => new Promise<void>((end) => ends.push(end)));
    await c.advance(HOUR - MINUTE);
    const { scheduledAtMs } = await admin.runSchedule(NAME);
    await t.throwsAsync(admin.runSchedule(NAME), { code: 'KV_CONFLICT' });
    for (const count of [1, 2, 3]) {
      await c.advance(5 * MINUTE);
      t.is(job.runs.length, count);
      ends.at(-1)?.();
    }
    t.deepEqual([job.times, job.warnings], [[START, scheduledAtMs, START + HOUR], []]);
  },
);

timed('a requested repeat is dropped if a retry succeeds first', async (t, c, job, admin) => {
  const slow = Promise.withResolvers<void>();
  void job.start(await c.client(), HOURLY, ({ attempt }) => (attempt === 1 ? fail() : slow.promise));
  await c.advance(2 * MINUTE);
  await admin.runSchedule(NAME, { scheduledAtMs: START });
  slow.resolve();
  await c.advance(MINUTE);
  t.like([job.runs.length, await infoOf(admin)], [2, { manual: { result: 'succeeded' } }]);
});

timed('a shutdown hands a manual run over, and a crash fails it', async (t, c, job, admin) => {
  const [first, second] = [await c.client({ name: 'first' }), await c.client({ name: 'second' })];
  void job.start(first, HOURLY, ({ signal }) => once(signal, 'abort'));
  await c.advance(0);
  await admin.pauseSchedule(NAME);
  await admin.runSchedule(NAME);
  await c.advance(0);
  void job.start(second, HOURLY, ({ signal }) => once(signal, 'abort'));
  await first.close();
  await c.advance(1000);
  await c.crash(second);
  await c.advance(MINUTE);
  t.like(await admin.scheduleHistory(NAME), [{ process: 'second', result: 'failed' }, { process: 'first' }]);
  void job.start(await c.client(), HOURLY);
  await c.advance(MINUTE);
  t.regex(job.warnings.join(), /attempt 2 .* crashed/);
  t.is(job.runs.length, 2);
});

timed('a request without a process becomes overdue, and a pause cancels it', async (t, c, job, admin) => {
  const kv = await c.client();
  void job.start(kv, HOURLY);
  await c.advance(2 * MINUTE);
  await kv.close();
  await admin.runSchedule(NAME);
  await c.advance(2 * MINUTE);
  t.true((await infoOf(admin))?.overdue);
  await admin.pauseSchedule(NAME);
  t.like(await infoOf(admin), { overdue: false, manual: null });
  await c.advance(HOUR);
  await t.throwsAsync(admin.runSchedule(NAME, { scheduledAtMs: START + HOUR }), { message: /may still run it/ });
  for (const scheduledAtMs of [START + 1000, START / 1000, c.now + 1, Number.NaN])
    await t.throwsAsync(admin.runSchedule(NAME, { scheduledAtMs }), { code: 'KV_USAGE' });
  t.true(await admin.removeSchedule(NAME));
  for (const call of ['pauseSchedule', 'resumeSchedule', 'runSchedule', 'scheduleHistory'] as const)
    await t.throwsAsync(admin[call](NAME), { code: 'KV_NOT_FOUND' });
  t.deepEqual(await Array.fromAsync((await c.client()).scan()), []);
});

timed(
  'the history has the last 20 runs, replaces a damaged value, and is hidden in namespaces',
  async (t, c, job, admin) => {
    const [kv, { history, control }] = [await c.client({ name: 'x'.repeat(200) }), scheduleKeys(NAME)];
    for (const key of [history, control]) await kv.put(key, '{"runs":[null],"manual":5}');
    void job.start(kv, { ...HOURLY, attempts: 25 }, () => Promise.reject('\0'.repeat(9000)));
    await c.advance(HOUR);
    t.deepEqual(
      (await admin.scheduleHistory(NAME)).map(({ attempt }) => attempt),
      Array.from({ length: 20 }, (_, index) => 25 - index),
    );
    t.deepEqual(await Array.fromAsync(kv.namespace('{app}/', { codec: 'json' }).scan()), []);
  },
);

timed('a retry that a pause has let the next occurrence overtake is reported as final', async (t, c, job, admin) => {
  const reports: boolean[] = [];
  void job.start(
    await c.client(),
    { ...HOURLY, onError: (_, run) => reports.push(run.isLastAttempt) },
    () => job.runs.length < 3 && fail(),
  );
  await c.advance(MINUTE);
  await admin.pauseSchedule(NAME);
  await c.advance(HOUR);
  t.true((await infoOf(admin))?.failed);
  await admin.resumeSchedule(NAME);
  await c.advance(0);
  t.deepEqual(reports, [false, true, false]);
  await admin.runSchedule(NAME, { scheduledAtMs: START });
  await c.advance(0);
  t.like(await infoOf(admin), { failed: false, last: { scheduledAtMs: START + HOUR, result: 'failed' } });
});

timed(
  'a failed manual run between retries has its own number, and is not the last attempt',
  async (t, c, job, admin) => {
    const reports: string[] = [];
    void job.start(
      await c.client(),
      { ...HOURLY, onError: (_, run) => reports.push(`${run.attempt} ${run.isLastAttempt}`) },
      fail,
    );
    await c.advance(MINUTE);
    await admin.runSchedule(NAME, { scheduledAtMs: START });
    await c.advance(5 * MINUTE);
    t.deepEqual(reports, ['1 false', '2 false', '3 false', '4 true']);
  },
);

timed(
  'removing a paused schedule does not run the occurrence that the pause has suppressed',
  async (t, c, job, admin) => {
    void job.start(await c.client(), HOURLY);
    await c.advance(0);
    await admin.pauseSchedule(NAME);
    await c.advance(5 * MINUTE);
    await admin.removeSchedule(NAME);
    await c.advance(HOUR);
    t.deepEqual(job.times, [START + HOUR]);
  },
);

timed('a failure that only the state has recorded stays in the history after its repeat', async (t, c, job, admin) => {
  const kv = await c.client();
  void job.start(kv, { ...HOURLY, attempts: 1 }, ({ attempt }) => attempt === 1 && fail());
  await c.advance(MINUTE);
  await kv.delete(scheduleKeys(NAME).history);
  await admin.runSchedule(NAME, { scheduledAtMs: START });
  await c.advance(0);
  t.like(await admin.scheduleHistory(NAME), [{ result: 'succeeded' }, { error: 'Error: broken', process: null }]);
});

timed('a manual run does not take the time of an occurrence that has yet to run', async (t, c, job, admin) => {
  void job.start(await c.client(), { everyMs: 500 });
  await c.advance(0);
  await admin.pauseSchedule(NAME);
  await c.advance(500);
  await admin.runSchedule(NAME);
  await c.advance(0);
  await admin.resumeSchedule(NAME);
  await c.advance(0);
  t.deepEqual(job.times, [c.now + 1, c.now]);
});

timed(
  'skipped occurrences are listed and can be run, but one without a record needs force',
  async (t, c, job, admin) => {
    void job.start(await c.client(), HOURLY);
    await c.advance(0);
    await admin.pauseSchedule(NAME);
    await c.advance(3.5 * HOUR);
    const run = (hours: number, force = false) =>
      admin.runSchedule(NAME, { scheduledAtMs: START + hours * HOUR, force }).then(() => c.advance(0));
    await run(1);
    await admin.resumeSchedule(NAME);
    await c.advance(0);
    t.like(await admin.scheduleHistory(NAME), [
      { result: 'succeeded' },
      { scheduledAtMs: START + 2 * HOUR, attempt: 0 },
    ]);
    await run(2);
    await t.throwsAsync(run(1, true), { message: /already succeeded/ });
    await t.throwsAsync(run(-1), { code: 'KV_CONFLICT', message: /no record/ });
    await run(-1, true);
    t.deepEqual(
      job.times.map((ms) => (ms - START) / HOUR),
      [1, 3, 2, -1],
    );
  },
);

for (const [pauseSeconds, skipped] of [
  [40, [30]],
  [100, [90, 60, 30]],
  [400, [90, 60, 30]],
] as const)
  timed(
    `the history lists the occurrences that a pause of ${pauseSeconds + 25} s has skipped`,
    async (t, c, job, admin) => {
      await c.advance(START - c.now);
      void job.start(await c.client(), { everyMs: 30_000 });
      await c.advance(1000);
      await admin.pauseSchedule(NAME);
      await c.advance((pauseSeconds + 25) * 1000);
      await admin.resumeSchedule(NAME);
      await c.advance(0);
      const runs = (await admin.scheduleHistory(NAME)).filter(({ attempt }) => attempt === 0);
      t.deepEqual(
        runs.map(({ scheduledAtMs }) => (scheduledAtMs - START) / 1000),
        [...skipped],
      );
      t.is(runs[0]?.error?.includes('and the following ones'), pauseSeconds === 400);
    },
  );

timed('the history has the causes of an error, and a request expires after a day', async (t, c, job, admin) => {
  const [kv, options] = [await c.client(), { cron: '@monthly', attempts: 1 }];
  const cause = new AggregateError([new Error('ECONNREFUSED')]);
  void job.start(kv, options, () => Promise.reject(new Error('fetch failed', { cause })));
  await c.advance(MINUTE);
  await kv.close();
  await admin.runSchedule(NAME);
  await c.advance(25 * HOUR);
  void job.start(await c.client(), options);
  await c.advance(0);
  t.like(await infoOf(admin), { manual: { result: 'failed', attempt: 0 } });
  t.like(await admin.scheduleHistory(NAME), [{ error: 'Error: fetch failed; caused by Error: ECONNREFUSED' }]);
});

const network = {
  quality: { delayMs: 5, jitterMs: 1, bytesPerMs: 100_000, tears: 0 },
  roomBytes: 2 ** 20,
  giveUpMs: 2000,
};

scenario(
  'a pause and the history survive a failover and a restart from the store',
  { store: LOCAL_THROUGH, network, witness: 2, replicas: 2 },
  async (t, c) => {
    const job = new Recorder();
    for (const _ of [1, 2]) void job.start(c.sim.addClient().client, { everyMs: 5000 });
    await c.until(() => job.runs.length === 1);
    await c.client.admin().pauseSchedule(NAME);
    for (const seats of [[c.primary], c.seats]) {
      await c.sleep(500);
      c.kill(seats);
      await c.sleep(20_000);
      await c.start();
      const { scheduledAtMs } = await c.client.admin().runSchedule(NAME);
      await c.sleep(25_000);
      t.is(job.times.at(-1), scheduledAtMs);
    }
    t.deepEqual(
      (await c.client.admin().scheduleHistory(NAME)).map(({ manual }) => manual),
      [true, true, false],
    );
  },
);

timed('a manual run that shuts down each process fails after three repetitions', async (t, c, job, admin) => {
  for (let count = 0; count < 6; count += 1) {
    const kv = await c.client();
    void job.start(kv, { cron: '0 12 * * *' }, async ({ signal }) => {
      void kv.close({ timeoutMs: 1000 });
      await once(signal, 'abort');
    });
  }
  await c.advance(1000);
  await admin.runSchedule(NAME);
  await c.advance(HOUR);
  t.is(job.runs.length, 4);
  t.like(await infoOf(admin), { manual: { attempt: 4, result: 'failed' } });
  t.regex(job.warnings.join(), /failed in attempt 4/);
});

/** Leaves the keys of an hourly schedule as a restore at 02:30 does, whose backup has the first run and a request. */
async function restoreSchedule(c: TestCluster, admin: ClusterAdmin, markMs: number = START + 2.5 * HOUR) {
  const kv = await c.client();
  void new Recorder().start(kv, HOURLY);
  await c.advance(2 * MINUTE);
  await kv.close();
  await admin.runSchedule(NAME);
  await c.advance(2.5 * HOUR);
  const client = await c.client();
  await client.put(scheduleKeys(NAME).restore, `${markMs}`);
  return client;
}

timed('after a restore, atMostOnce skips and lists earlier occurrences and requests', async (t, c, job, admin) => {
  const kv = await restoreSchedule(c, admin);
  void job.start(kv, { ...HOURLY, atMostOnce: true });
  await c.advance(MINUTE);
  t.deepEqual(job.times, []);
  t.is(job.warnings.filter((text) => text.includes('between a backup and its restore')).length, 2);
  t.like(await admin.scheduleHistory(NAME), [
    { scheduledAtMs: START + 2 * HOUR, attempt: 0, result: 'failed' },
    { scheduledAtMs: START + HOUR, attempt: 0, result: 'failed' },
    { attempt: 0, result: 'failed', manual: true },
    { scheduledAtMs: START, result: 'succeeded' },
  ]);
  for (const scheduledAtMs of [START + HOUR, START + 2 * HOUR])
    await t.throwsAsync(admin.runSchedule(NAME, { scheduledAtMs }), {
      code: 'KV_CONFLICT',
      message: /restored.*force/,
    });
  await admin.runSchedule(NAME, { scheduledAtMs: START + 2 * HOUR, force: true });
  await c.advance(HOUR);
  t.deepEqual(job.times, [START + 2 * HOUR, START + 3 * HOUR]);
  t.deepEqual(await Array.fromAsync(kv.scan()), []);
  await admin.removeSchedule(NAME);
  t.is(await kv.get(scheduleKeys(NAME).restore), null);
});

timed(
  'after a restore, a schedule without atMostOnce runs its request and its latest occurrence',
  async (t, c, job, admin) => {
    void job.start(await restoreSchedule(c, admin), HOURLY);
    await c.advance(MINUTE);
    t.deepEqual(job.times, [START + MINUTE + 1, START + 2 * HOUR]);
  },
);

timed('a restore on a machine whose clock is ahead does not stop later occurrences', async (t, c, job, admin) => {
  void job.start(await restoreSchedule(c, admin, START + 1000 * HOUR), { ...HOURLY, atMostOnce: true });
  await c.advance(2 * HOUR);
  t.deepEqual(job.times, [START + 3 * HOUR, START + 4 * HOUR]);
});
