/** The options that decide whether and when an attempt starts. */
import test, { type ExecutionContext } from 'ava';
import type { FailedRun } from '../../../src/client/recipes/schedule.ts';
import { scheduleKeys } from '../../../src/client/recipes/schedule-state.ts';
import { type TestCluster, testCluster } from '../../../src/testing/index.ts';
import { Recorder } from './support/schedules.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const START = Date.UTC(2026);
const HOURLY = { cron: '0 * * * *' };
const fail = () => Promise.reject(new Error('broken'));

/** The clock starts one minute before the first occurrence. */
function timed(title: string, body: (t: ExecutionContext, c: TestCluster, job: Recorder) => Promise<void>): void {
  test.serial(title, async (t) => {
    await using cluster = await testCluster({ now: START - MINUTE, callbackWaitMs: 0 });
    await body(t, cluster, new Recorder());
  });
}

timed('invalid attempts, delays and lateness fail at the call and name the cause', async (t, c) => {
  const kv = await c.client();
  const cases: [object, RegExp][] = [
    [{ attempts: 0 }, /attempts must be an integer from 1/],
    [{ attempts: Infinity }, /attempts must be an integer from 1/],
    [{ retryDelaysMs: 5 }, /must be an array/],
    [{ retryDelaysMs: [] }, /must be an array/],
    [{ retryDelaysMs: [1, '2'] }, /retryDelaysMs\[1\]/],
    [{ retryDelaysMs: [1, 2, 3] }, /set attempts too/],
    [{ maxLateMs: 60 }, /maxLateMs must be at least 1000/],
    [{ maxLateMs: Number.NaN }, /maxLateMs/],
    [{ atMostOnce: true, attempts: 2 }, /atMostOnce allows no retry/],
  ];
  for (const [options, message] of cases)
    await t.throwsAsync(kv.schedule('a', { ...HOURLY, ...options }, fail), { code: 'KV_USAGE', message });
});

for (const [options, seconds] of [
  [{}, [0, 10, 70]],
  [{ attempts: 1 }, [0]],
  [{ attempts: 2 }, [0, 10]],
  [{ attempts: 5, retryDelaysMs: [1000, 5000] }, [0, 1, 6, 11, 16]],
  [{ attempts: 9, retryDelaysMs: [20 * MINUTE] }, [0, 1200, 2400]],
  [{ attempts: 9, maxLateMs: 150_000 }, [0, 10, 70, 130]],
] as const)
  timed(
    `with ${JSON.stringify(options)}, a lone process tries after ${seconds} s and marks the last`,
    async (t, c, job) => {
      const seen: [number, boolean][] = [];
      const onError = (_error: unknown, run: FailedRun) => seen.push([(c.now - START) / 1000, run.isLastAttempt]);
      void job.start(await c.client(), { ...HOURLY, ...options, onError }, fail);
      await c.advance(HOUR);
      t.deepEqual(
        seen,
        seconds.map((second) => [second, second === seconds.at(-1)]),
      );
    },
  );

for (const attempt of [0, 1])
  timed(
    `${attempt ? 'a retry' : 'an occurrence'} that is later than maxLateMs fails without a run`,
    async (t, c, job) => {
      const [first, kv, reports] = [await c.client(), await c.client(), [] as unknown[]];
      const options = { ...HOURLY, maxLateMs: 5 * MINUTE };
      void new Recorder().start(first, options, fail);
      await c.advance(attempt * MINUTE);
      await first.close();
      await c.advance(10 * MINUTE);
      void job.start(kv, { ...options, onError: (error, run) => reports.push({ ...(error as object), ...run }) });
      await c.advance(MINUTE);
      t.like(reports, [{ code: 'KV_DEADLINE', attempt, isLastAttempt: true }, undefined]);
      t.like((await kv.admin().schedules()).schedules, [{ failed: true, overdue: false }]);
      t.like(await kv.admin().scheduleHistory('{app}/job'), [{ attempt, result: 'failed' }, undefined]);
      await c.advance(HOUR);
      t.deepEqual(job.times, [START + HOUR]);
    },
  );

timed('a failure that version 0.3.0 stored without a time for its retry is still retried', async (t, c, job) => {
  const [kv, { state }] = [await c.client(), scheduleKeys('{app}/job')];
  void job.start(kv, { ...HOURLY, attempts: 5 }, fail);
  await c.advance(MINUTE);
  await kv.put(state, JSON.stringify({ ...JSON.parse((await kv.get(state)) as string), retryAtMs: null }));
  await c.advance(10 * MINUTE);
  t.is(job.runs.length, 5);
});

for (const [cron, times] of [
  ['30 * * * *', []],
  ['1 * * * *', []],
  ['0,30 * * * *', [START + HOUR]],
] as const)
  timed(`a change to '${cron}' catches up only on an occurrence that the previous times had`, async (t, c, job) => {
    const first = await c.client();
    void new Recorder().start(first, HOURLY);
    await c.advance(HOUR);
    await first.close();
    await c.advance(4 * MINUTE);
    void job.start(await c.client(), { cron });
    await c.advance(MINUTE);
    t.deepEqual(job.times, [...times]);
  });

timed('a process with the default options respects the delay that the failed process has stored', async (t, c, job) => {
  void job.start(await c.client(), { ...HOURLY, attempts: 6, retryDelaysMs: [10 * MINUTE] }, fail);
  await c.advance(MINUTE);
  void job.start(await c.client(), HOURLY);
  await c.advance(9 * MINUTE);
  t.is(job.runs.length, 1);
  await c.advance(MINUTE);
  t.is(job.runs.length, 2);
});

timed('a run that outlasts the timeout of close() causes no warning about the history', async (t, c) => {
  const kv = await c.client();
  const warnings: string[] = [];
  kv.on('warning', ({ code }) => warnings.push(code));
  const work = Promise.withResolvers<void>();
  const ended = t.throwsAsync(
    kv.schedule('report', HOURLY, (run) => work.promise.then(() => kv.put('key', 'late', { fence: run }))),
    { code: 'KV_CLOSED' },
  );
  await c.advance(2 * MINUTE);
  const closed = kv.close({ timeoutMs: 1000 });
  await c.advance(2000);
  await closed;
  work.resolve();
  await c.advance(1000);
  await ended;
  t.deepEqual(warnings, ['KV_CALLBACK']);
});
