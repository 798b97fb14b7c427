/** C49: which process runs a schedule. Each test runs with the exact clock of `testCluster`, and with real sleeps. */
import test, { type ExecutionContext } from 'ava';
import { type TestCluster, testCluster } from '../../../src/testing/index.ts';
import { Recorder, shiftClock, useRealSleeps } from './support/schedules.ts';

const MINUTE = 60_000;
const DAY = 1440 * MINUTE;
const OFTEN = { everyMs: 5 * MINUTE };
const fail = () => Promise.reject(new Error('broken'));

function timed(title: string, body: (t: ExecutionContext, c: TestCluster) => Promise<void>): void {
  for (const sleeps of ['exact', 'real'])
    test.serial(`${title} (${sleeps} sleeps)`, async (t) => {
      await using cluster = await testCluster({ now: Date.UTC(2026) + 2 * MINUTE, callbackWaitMs: 0 });
      if (sleeps === 'real') useRealSleeps(cluster);
      await body(t, cluster);
    });
}

test.serial('with one broken process of three, all of 100 daily occurrences succeed, and start on time', async (t) => {
  await using c = await testCluster({ now: Date.UTC(2026) + MINUTE });
  const [job, done, lateness] = [new Recorder(), new Set<number>(), new Set<number>()];
  let broken = -1;
  for (const index of [0, 1, 2])
    void job.start(await c.client(), { cron: '@daily' }, ({ scheduledAt, attempt }) => {
      lateness.add(c.now - scheduledAt.getTime());
      // On every tenth day, the fault moves to the process that has the run.
      if (done.size % 10 === 0 && attempt === 1) broken = index;
      return index === broken ? fail() : done.add(scheduledAt.getTime());
    });
  await c.advance(100 * DAY);
  t.deepEqual([done.size, job.runs.length, [...lateness]], [100, 110, [0, 10_000]]);
});

timed('the third attempt reaches the only healthy process of three', async (t, c) => {
  const [job, order] = [new Recorder(), new Set<number>()];
  for (const index of [0, 1, 2])
    void job.start(await c.client(), OFTEN, () => [...order.add(index)].indexOf(index) < 2 && fail());
  await c.advance(15 * MINUTE);
  t.deepEqual(
    job.runs.map(({ attempt }) => attempt),
    [1, 2, 3, 1, 1],
  );
});

for (const options of [{ everyMs: 1000 }, { everyMs: 10_000, atMostOnce: true }])
  timed(`without a retry, the next occurrence moves to a healthy process: ${JSON.stringify(options)}`, async (t, c) => {
    const [broken, healthy] = [new Recorder(), new Recorder()];
    void broken.start(await c.client(), options, () => broken.runs.length > 2 && fail());
    await c.advance(1.9 * options.everyMs);
    void healthy.start(await c.client(), options);
    await c.advance(9 * options.everyMs);
    t.deepEqual([broken.runs.length, healthy.runs.length], [3, 7]);
  });

timed('a healthy process gets the retries of a broken one whose clock is 30 s ahead', async (t, c) => {
  const healthy = new Recorder();
  void new Recorder().start(shiftClock(await c.client(), 30_000), OFTEN, fail);
  void healthy.start(await c.client(), OFTEN);
  await c.advance(15 * MINUTE);
  t.deepEqual(
    healthy.runs.map(({ attempt }) => attempt),
    [2, 2, 2],
  );
});

timed('an occurrence that became due during a slow failure runs in another process', async (t, c) => {
  const [broken, healthy, slow] = [new Recorder(), new Recorder(), Promise.withResolvers<void>()];
  void broken.start(await c.client(), OFTEN, () => slow.promise.then(fail));
  await c.advance(5 * MINUTE);
  void healthy.start(await c.client(), OFTEN);
  await c.advance(5 * MINUTE);
  slow.resolve();
  await c.advance(5000);
  t.deepEqual([broken.runs.length, healthy.runs.length], [1, 1]);
});

timed('a process that its run has crashed does not get the retry after its restart', async (t, c) => {
  const [crashing, healthy, busy] = [new Recorder(), new Recorder(), await c.client()];
  for (let count = 0; count < 8; count += 1) busy.schedule(`other-${count}`, OFTEN, () => {}).catch(() => {});
  await c.advance(5 * MINUTE);
  const restart = async (): Promise<void> => {
    const kv = await c.client();
    void crashing.start(kv, OFTEN, () => new Promise(() => c.crash(kv).then(restart)));
  };
  await restart();
  void healthy.start(busy, OFTEN);
  await c.advance(15 * MINUTE);
  t.deepEqual([crashing.runs.length, healthy.runs.map(({ attempt }) => attempt)], [1, [2, 1, 1]]);
});

for (const times of ['the same time', 'different times'])
  timed(`30 schedules with ${times} spread over processes that start one after another`, async (t, c) => {
    const runners = new Map<number, number>();
    for (const index of [0, 1, 2]) {
      const kv = await c.client();
      for (let name = 0; name < 30; name += 1) {
        const cron = `${times === 'the same time' ? 1 : name + 1} * * * * *`;
        kv.schedule(`job-${name}`, { cron }, () => runners.set(name, index)).catch(() => {});
      }
      await c.advance(MINUTE);
    }
    const counts = [0, 1, 2].map((index) => [...runners.values()].filter((runner) => runner === index).length);
    t.log(counts.join());
    t.true(runners.size === 30 && Math.max(...counts) <= 15);
  });

timed('a second live call with one name warns, unless the first was aborted', async (t, c) => {
  const [kv, job, stop] = [await c.client(), new Recorder(), new AbortController()];
  void job.start(kv, { ...OFTEN, signal: stop.signal });
  stop.abort();
  kv.schedule('{app}/job', OFTEN, () => {}).catch(() => {});
  await c.advance(1000);
  t.is(job.warnings.length, 0);
  kv.schedule('{app}/job', OFTEN, () => {}).catch(() => {});
  await c.advance(1000);
  t.regex(job.warnings.join(), /already started on this client/);
});

timed('a process in a crash loop does not take the attempts of processes that have failed earlier', async (t, c) => {
  const recovered = new Recorder();
  for (const _ of [1, 2]) void recovered.start(await c.client(), OFTEN, () => recovered.runs.length <= 3 && fail());
  await c.advance(5 * MINUTE);
  const restart = async (): Promise<void> => {
    const kv = await c.client();
    void new Recorder().start(kv, OFTEN, () => new Promise(() => c.crash(kv).then(restart)));
  };
  await restart();
  await c.advance(15 * MINUTE);
  t.is(new Set(recovered.times.slice(3)).size, 3);
});

for (const options of [OFTEN, { ...OFTEN, atMostOnce: true }])
  timed(
    `three broken newcomers cost a busy healthy process no occurrence: ${JSON.stringify(options)}`,
    async (t, c) => {
      let completed = 0;
      const start = async (body: () => unknown): Promise<void> => {
        const kv = await c.client();
        for (let name = 0; name < 20; name += 1)
          kv.schedule(`job-${name}`, { ...options, onError() {} }, body).catch(() => {});
      };
      await start(() => (completed += 1));
      await c.advance(5 * MINUTE);
      for (const _ of [1, 2, 3]) await start(fail);
      await c.advance(15 * MINUTE);
      t.is(completed, 80);
    },
  );

timed('a new process runs an atMostOnce job whose previous process has left', async (t, c) => {
  const [first, job] = [await c.client(), new Recorder()];
  void job.start(first, { ...OFTEN, atMostOnce: true });
  await c.advance(5 * MINUTE);
  await first.close();
  void job.start(await c.client(), { ...OFTEN, atMostOnce: true });
  await c.advance(10 * MINUTE);
  t.is(job.runs.length, 3);
});
