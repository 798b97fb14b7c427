/** Schedules on a cluster whose clock the test advances. */
import { once } from 'node:events';
import test, { type ExecutionContext } from 'ava';
import type { ScheduleOptions } from '../../../src/client/recipes/schedule.ts';
import { scheduleKeys } from '../../../src/client/recipes/schedule-state.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { type TestCluster, testCluster } from '../../../src/testing/index.ts';
import { Recorder, shiftClock, useRealSleeps } from './support/schedules.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const START = Date.UTC(2026);
const HOURLY = { cron: '0 * * * *' };
const hoursOf = ({ times }: Recorder): number[] => times.map((ms) => (ms - START) / HOUR);
const hang = (): Promise<never> => new Promise(() => undefined);

/** The clock starts at 00:10. */
function timed(title: string, body: (t: ExecutionContext, c: TestCluster, job: Recorder) => Promise<void>): void {
  test.serial(title, async (t) => {
    await using cluster = await testCluster({ now: START + 10 * MINUTE, callbackWaitMs: 0 });
    useRealSleeps(cluster);
    await body(t, cluster, new Recorder());
  });
}

timed('invalid options fail at the call and name the cause', async (t, c) => {
  const kv = await c.client();
  const cases: [unknown, RegExp][] = [
    [undefined, /either cron/],
    [{ ...HOURLY, everyMs: 1 }, /either cron/],
    [{ everyMs: 1, timeZone: 'UTC' }, /either cron/],
    [{ cron: '61 * * * *' }, /': Invalid value for minute: 61/],
    [{ cron: '0 12 * * ? *' }, /AWS/],
    [{ cron: '0 12 ? * 2 *' }, /AWS/],
    [{ ...HOURLY, timeZone: 'BST' }, /IANA/],
    [{ cron: '' }, /five/],
    [{ cron: 5 }, /cron/],
    [{ cron: '0 0 30 2 *' }, /no future date/],
    [{ cron: '2030-01-01T00:00:00' }, /is a date/],
    [{ ...HOURLY, timeZone: 'Berlin' }, /IANA/],
    [{ ...HOURLY, timeZone: '' }, /IANA/],
    [{ ...HOURLY, timezone: 'UTC' }, /timeZone/],
    [{ everyMs: 0 }, /everyMs/],
    [{ everyMs: Number.NaN }, /everyMs/],
    [{ ...HOURLY, leaseMs: 1 }, /leaseMs/],
    [{ ...HOURLY, maxHoldMs: -1 }, /maxHoldMs/],
    [{ ...HOURLY, onError: 1 }, /onError/],
  ];
  for (const [options, message] of cases)
    await t.throwsAsync(
      kv.schedule('a', options as ScheduleOptions, () => t.fail()),
      { code: 'KV_USAGE', message },
    );
  // @ts-expect-error Neither cron nor everyMs is set.
  await t.throwsAsync(kv.schedule('a', {}, hang));
  // @ts-expect-error Both are set.
  await t.throwsAsync(kv.schedule('a', { ...HOURLY, everyMs: 1 }, hang));
  t.deepEqual(await Array.fromAsync(kv.scan()), []);
});

timed(
  'a schedule without a process is overdue, and a restart runs only the latest missed occurrence',
  async (t, c, job) => {
    const [first, second] = [await c.client(), await c.client()];
    const ended = job.start(first, HOURLY);
    await c.advance(MINUTE);
    await first.close();
    t.is(await ended, 'KV_CLOSED');
    await c.advance(7 * HOUR);
    t.like((await second.admin().schedules()).schedules, [
      { name: '{app}/job', last: null, nextAtMs: START + HOUR, overdue: true },
    ]);
    void job.start(second, HOURLY);
    await c.advance(HOUR);
    t.deepEqual(hoursOf(job), [7, 8]);
    t.like((await second.admin().schedules()).schedules, [{ last: { result: 'succeeded' }, overdue: false }]);
    await second.close();
    const kv = await c.client();
    t.true(await kv.admin().removeSchedule('{app}/job'));
    t.deepEqual(await Array.fromAsync(kv.scan()), []);
  },
);

for (const atMostOnce of [false, true]) {
  const attempts = atMostOnce ? [1] : [1, 2, 3];
  for (const fault of ['throws', 'crashes'])
    timed(
      `a run that always ${fault} has ${attempts.length} reported attempts among five processes`,
      async (t, c, job) => {
        for (let count = 0; count < 5; count += 1) {
          const kv = await c.client();
          void job.start(kv, { ...HOURLY, atMostOnce }, () =>
            fault === 'throws' ? Promise.reject(Object.create(null)) : c.crash(kv).then(hang),
          );
        }
        await c.advance(HOUR);
        t.deepEqual(
          job.runs.map(({ attempt }) => attempt),
          attempts,
        );
        t.is(job.warnings.length, attempts.length);
        await c.advance(HOUR);
        t.is(hoursOf(job).at(-1), 2);
      },
    );

  for (const code of ['KV_CLOSED', 'KV_ABORTED'])
    timed(`a run that ${code} interrupts is ${atMostOnce ? 'reported' : 'handed over'}`, async (t, c, job) => {
      const [kv, stop] = [await c.client(), new AbortController()];
      const ended = job.start(kv, { ...HOURLY, atMostOnce, signal: stop.signal }, (run) => once(run.signal, 'abort'));
      await c.advance(HOUR);
      void job.start(await c.client(), { ...HOURLY, atMostOnce });
      await (code === 'KV_CLOSED' ? kv.close() : stop.abort());
      t.is(await ended, code);
      await c.advance(MINUTE);
      t.deepEqual([hoursOf(job), job.warnings.length], atMostOnce ? [[1], 1] : [[1, 1], 0]);
    });
}

timed('a logged run with a fenced write that finishes during close is not repeated', async (t, c, job) => {
  const kv = await c.client();
  void job.start(kv, HOURLY, (fence) => {
    void kv.close();
    const logged = JSON.stringify(fence, (_name, value) => (typeof value === 'bigint' ? `${value}` : value));
    t.like(JSON.parse(logged), { key: 'job', attempt: 1 });
    return kv.namespace('{app}/').put('a', '', { fence });
  });
  await c.advance(HOUR);
  void job.start(await c.client(), HOURLY);
  await c.advance(HOUR);
  t.deepEqual(hoursOf(job), [1, 2]);
});

timed('a slow run has no waiters, and is followed by the latest occurrence', async (t, c, job) => {
  const [kv, slow] = [await c.client(), Promise.withResolvers<void>()];
  for (const client of [kv, await c.client()]) void job.start(client, { everyMs: MINUTE }, () => slow.promise);
  await c.advance(5.5 * MINUTE);
  t.is((await kv.admin().lock('{app}/job')).lock?.waiterCount, 0);
  slow.resolve();
  await c.advance(1000);
  t.deepEqual(job.times, [START + 11 * MINUTE, START + 15 * MINUTE]);
});

timed('maxHoldMs passes a hanging run on, and an error of onError becomes a warning', async (t, c, job) => {
  const options = { ...HOURLY, maxHoldMs: 5000, onError: () => Promise.reject(new Error('broken logger')) };
  for (const kv of [await c.client(), await c.client()])
    void job.start(kv, options, ({ attempt }) => attempt === 1 && hang());
  await c.advance(HOUR);
  t.deepEqual(hoursOf(job), [1, 1]);
  t.regex(job.warnings.join(), /lost the lock.*broken logger/);
});

timed('the only process reports a run that hangs beyond maxHoldMs, and continues', async (t, c, job) => {
  const kv = await c.client();
  const stuck = Promise.withResolvers<void>();
  void job.start(kv, { ...HOURLY, maxHoldMs: 5000 }, () => job.times.length === 1 && stuck.promise);
  await c.advance(50 * MINUTE + 14_000);
  t.deepEqual(job.warnings, []);
  await c.advance(2000);
  t.regex(job.warnings.join(), /exceeded maxHoldMs \(5000\)/);
  t.regex((await kv.admin().schedules()).schedules[0]?.last?.error ?? '', /maxHoldMs/);
  await c.advance(MINUTE);
  stuck.reject(new Error('too late'));
  await c.advance(HOUR);
  t.deepEqual([hoursOf(job), job.warnings.length], [[1, 1, 2], 1]);
});

for (const maxHoldMs of [5 * MINUTE, Infinity])
  timed(`a process waits for a run whose lock was broken until maxHoldMs (${maxHoldMs})`, async (t, c, job) => {
    const kv = await c.client();
    void job.start(kv, { ...HOURLY, maxHoldMs }, async () => {
      if (job.times.length === 1) await kv.admin().breakLock('{app}/job').then(hang);
    });
    await c.advance(54 * MINUTE);
    t.deepEqual(hoursOf(job), [1]);
    await c.advance(HOUR);
    t.deepEqual(hoursOf(job), maxHoldMs === Infinity ? [1] : [1, 1, 2]);
  });

for (const code of ['KV_ABORTED', 'KV_CLOSED'])
  timed(`with maxHoldMs, the call ends with ${code} although its run hangs`, async (t, c, job) => {
    const [kv, stop] = [await c.client(), new AbortController()];
    const ended = job.start(kv, { ...HOURLY, maxHoldMs: 5 * MINUTE, signal: stop.signal }, hang);
    await c.advance(51 * MINUTE);
    if (code === 'KV_CLOSED') await kv.close();
    else stop.abort();
    await c.advance(code === 'KV_CLOSED' ? 0 : 5 * MINUTE);
    t.is(await Promise.race([ended, 'pending']), code);
  });

timed('after a rollback, the listing returns to the remaining spec within minutes', async (t, c, job) => {
  const [kv, withdrawn] = [await c.client(), await c.client()];
  void job.start(kv, { cron: '@daily' });
  await c.advance(3000);
  void job.start(withdrawn, { everyMs: 1000 });
  await c.advance(4000);
  await c.crash(withdrawn);
  await c.advance(6 * MINUTE);
  t.like((await kv.admin().schedules()).schedules, [{ spec: '@daily UTC', overdue: false }]);
});

timed('a thrown plain object is reported with its fields', async (t, c, job) => {
  void job.start(await c.client(), HOURLY, () => Promise.reject({ status: 503, request: { secret: 'x' } }));
  await c.advance(HOUR);
  t.regex(job.warnings.join(), /\{ status: 503, request: an object \}/);
});

timed('the listing reports the crash of the only process', async (t, c, job) => {
  const [kv, admin] = [await c.client(), (await c.client()).admin()];
  void job.start(kv, HOURLY, hang);
  await c.advance(HOUR);
  t.like((await admin.schedules()).schedules, [{ last: { result: 'running' } }]);
  await c.crash(kv);
  await c.advance(MINUTE);
  t.like((await admin.schedules()).schedules, [{ last: { result: 'failed' } }]);
});

timed('a run by a clock that is a year ahead costs at most two occurrences', async (t, c, job) => {
  void job.start(await c.client(), HOURLY);
  await c.advance(HOUR);
  const wrong = shiftClock(await c.client(), 8760 * HOUR);
  void job.start(wrong, HOURLY);
  await c.advance(MINUTE);
  await wrong.close();
  await c.advance(4 * HOUR);
  t.deepEqual(hoursOf(job), [1, 8761, 3, 4, 5]);
  t.regex(job.warnings.join(), /check the clocks/);
});

timed('a clock that is a year behind repeats nothing', async (t, c, job) => {
  void job.start(await c.client(), HOURLY);
  await c.advance(HOUR);
  void job.start(shiftClock(await c.client(), -8760 * HOUR), HOURLY);
  await c.advance(4 * HOUR);
  t.deepEqual(hoursOf(job), [1, 2, 3, 4, 5]);
});

timed('a wait above 2^31 ms notices a jump of the clock, and a jump back repeats nothing', async (t, c, job) => {
  const kv = await c.client();
  void job.start(kv, { cron: '0 0 1 * *' });
  for (const hours of [0, 31 * 24, -5]) {
    shiftClock(kv, hours * HOUR);
    await c.advance(2 * HOUR);
  }
  t.deepEqual(hoursOf(job), [31 * 24]);
});

timed(
  'two specs both run during a deployment, and the new one runs nothing from before its start',
  async (t, c, job) => {
    const [old, kv] = [await c.client(), await c.client()];
    void job.start(old, HOURLY);
    await c.advance(1.5 * HOUR);
    void job.start(kv, { cron: '30 1,2,9 * * *' });
    await c.advance(1.5 * HOUR);
    await old.close();
    await c.advance(3 * HOUR);
    t.deepEqual(hoursOf(job), [1, 2, 2.5, 3]);
    t.like((await kv.admin().schedules()).schedules, [{ spec: '30 1,2,9 * * * UTC', overdue: false }]);
  },
);

timed('a damaged state is reported and replaced, and no occurrence is lost or repeated', async (t, c, job) => {
  const [kv, { state }] = [await c.client(), scheduleKeys('{app}/job')];
  void job.start(kv, HOURLY);
  await c.advance(HOUR);
  const valid = JSON.parse((await kv.get(state)) as string);
  for (const value of [
    '',
    'null',
    '{',
    JSON.stringify({ ...valid, last: 0 }),
    JSON.stringify({ ...valid, sinceMs: 1e300 }),
  ]) {
    await kv.put(state, value);
    t.deepEqual((await kv.admin().schedules()).schedules, []);
    await c.advance(HOUR);
  }
  t.deepEqual([hoursOf(job), job.warnings.length], [[1, 2, 3, 4, 5, 6], 5]);
});

timed('a schedule warns while its lock or its state key has another use, and then starts', async (t, c, job) => {
  const [kv, { state }] = [await c.client(), scheduleKeys('{app}/job')];
  const bytes = await (await c.client()).namespace('{app}/', { codec: 'buffer' }).lock(state.slice('{app}/'.length));
  await bytes.put(Uint8Array.of(0xff, 0), { ephemeral: true });
  const name = await kv.lock('{app}/job');
  void job.start(kv, HOURLY);
  for (const lock of [name, bytes]) {
    await c.advance(2 * MINUTE);
    t.regex(job.warnings.splice(0).join(), /cannot start/);
    await lock[Symbol.asyncDispose]();
  }
  await c.advance(HOUR);
  t.deepEqual(hoursOf(job), [1]);
});

timed('a schedule that is started in a lock callback waits for that lock like any other caller', async (t, c, job) => {
  const kv = await c.client();
  const order: string[] = [];
  await kv.lock('setup', async () => {
    void job.start(kv, HOURLY, () => kv.lock('setup', () => order.push('run')));
    await c.advance(51 * MINUTE);
    order.push('setup');
  });
  await c.advance(1000);
  t.deepEqual([order, job.warnings], [['setup', 'run'], []]);
});

timed(
  'a clock that is hours behind repeats nothing during a long run or without other processes',
  async (t, c, job) => {
    const [kv, slow] = [await c.client(), Promise.withResolvers<void>()];
    void job.start(kv, HOURLY, () => job.runs.length === 5 && slow.promise);
    await c.advance(4 * HOUR);
    void job.start(shiftClock(await c.client(), -6 * HOUR), HOURLY);
    await c.advance(3 * HOUR);
    slow.resolve();
    await c.advance(MINUTE);
    await kv.close();
    await c.advance(7 * HOUR);
    t.deepEqual(hoursOf(job), [1, 2, 3, 4, 5, 7, 8]);
    t.regex(job.warnings.join(), /check the clocks/);
  },
);

timed('a rejected index entry causes one warning, and is written once the nodes accept it', async (t, c, job) => {
  const kv = await c.client();
  const put = kv.text.put.bind(kv.text);
  kv.text.put = (key, ...rest) =>
    String(key).startsWith('.schedules/') ? Promise.reject(new KeyvalError('KV_FORBIDDEN', '')) : put(key, ...rest);
  void job.start(kv, HOURLY);
  await c.advance(3 * HOUR);
  kv.text.put = put;
  await c.advance(2 * HOUR);
  t.deepEqual([job.runs.length, job.warnings.length, (await kv.admin().schedules()).schedules.length], [5, 1, 1]);
});

timed('the schedules of a cleared namespace do not use up the limit of a listing', async (t, c, job) => {
  const [kv, retired] = [await c.client(), await c.client()];
  for (const name of ['a/1', 'a/2']) retired.schedule(name, HOURLY, hang).catch(() => undefined);
  void job.start(kv, HOURLY);
  await c.advance(MINUTE);
  await retired.close();
  await kv.namespace('a/').clear();
  t.like(await kv.admin().schedules({ limit: 1 }), { schedules: [{ name: '{app}/job' }], truncated: false });
});

for (const ending of ['returns', 'never ends'])
  timed(
    `a run that shuts down its process and ${ending} has three free interruptions in each occurrence`,
    async (t, c, job) => {
      const startProcess = async (): Promise<void> => {
        const kv = await c.client();
        void job.start(kv, { ...HOURLY, attempts: 2 }, async (run) => {
          void kv.close({ timeoutMs: 1000 }).then(startProcess);
          await (ending === 'returns' ? once(run.signal, 'abort') : hang());
        });
      };
      await startProcess();
      for (let minutes = 0; minutes < 140; minutes += 1) await c.advance(MINUTE);
      t.deepEqual(hoursOf(job), [1, 1, 1, 1, 1, 2, 2, 2, 2, 2]);
      t.like((await (await c.client()).admin().schedules()).schedules, [{ failed: true, last: { attempt: 5 } }]);
    },
  );

timed('failed attempts do not use up the free interruptions of an occurrence', async (t, c, job) => {
  for (let count = 0; count < 4; count += 1) {
    const kv = await c.client();
    void job.start(kv, HOURLY, async ({ attempt, signal }) => {
      if (attempt <= 2) throw new Error('broken');
      if (attempt > 5) return;
      void kv.close({ timeoutMs: 1000 });
      await once(signal, 'abort');
    });
  }
  await c.advance(HOUR);
  t.like((await (await c.client()).admin().schedules()).schedules, [{ last: { attempt: 6, result: 'succeeded' } }]);
});
