/** The recipes and the adapters at a full quota, on a simulated cluster. */
import type { ExecutionContext } from 'ava';
import type { SessionData } from 'express-session';
import { KeyvalSessionStore } from '../../../src/adapters/express-session.ts';
import { adapters, sessionOf } from '../../adapters/support/adapters.ts';
import { cacheWith, MIB } from '../../node/eviction/support.ts';
import { fillQuota, OVER_QUOTA, quotaFacts } from '../../node/policies/support.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { Recorder } from './support/schedules.ts';

const APP = '{app}/';
const YEAR = { periodMs: 365 * 86_400_000 };

/** Declares a scenario with a quota for `APP`, once without eviction and once with it. */
function quotaScenario(title: string, body: (t: ExecutionContext, c: StoredCluster) => Promise<void>): void {
  for (const [eviction, setup] of [
    ['off', {}],
    ['lru', { ...cacheWith('lru'), memoryBytesMax: 16 * MIB }],
  ] as const)
    scenario(`eviction=${eviction}: ${title}`, setup, async (t, c) => {
      await c.client.admin().setPolicy(APP, { quotaBytes: MIB });
      await c.client.put(`${APP}spare`, '');
      await body(t, c);
    });
}

/** Fills the quota to its last byte. */
async function fill(c: StoredCluster): Promise<void> {
  await fillQuota(c, APP);
  const freeBytes = MIB - Math.max(...quotaFacts(c, APP).map(({ usedBytes }) => usedBytes));
  if (freeBytes > 0) await c.client.put(`${APP}spare`, `${await c.client.get(`${APP}spare`)}${'x'.repeat(freeBytes)}`);
}

function rejections(c: StoredCluster): number {
  return quotaFacts(c, APP).reduce((sum, { rejectedWrites }) => sum + rejectedWrites, 0);
}

const raiseQuota = (c: StoredCluster): Promise<unknown> => c.client.admin().setPolicy(APP, { quotaBytes: 4 * MIB });

quotaScenario('lead, register and semaphores work at a full quota', async (t, c) => {
  await fill(c);
  const app = c.client.namespace(APP);
  t.is(await app.lead('leader', { value: 'me' }, () => app.get('leader')), 'me');
  await using _registration = await app.register('members/a', 'address');
  t.is(await app.get('members/a'), 'address');
  t.is(await app.semaphore('pool', 2).withPermit(() => 'ran'), 'ran');
});

quotaScenario('beyond the reserve of a quota, register fails, and lead warns and backs off', async (t, c) => {
  await raiseQuota(c);
  await fillQuota(c, APP);
  await c.client.admin().setPolicy(APP, { quotaBytes: MIB }, { force: true });
  const [app, before, warnings] = [c.client.namespace(APP), rejections(c), [] as string[]];
  c.client.on('warning', ({ message }) => warnings.push(message));
  let terms = 0;
  const leading = app.lead('leader', { value: 'me' }, () => (terms += 1));
  await t.throwsAsync(app.register('members/a', 'address'), OVER_QUOTA);
  await c.sleep(60_000);
  t.is(terms, 0);
  t.regex(warnings.join(), /quota exceeded/);
  t.log(`${rejections(c) - before} rejections in a minute`);
  t.true(rejections(c) - before < 200);
  await c.client.admin().setPolicy(APP, { quotaBytes: 'off' });
  t.is(await leading, 1);
});

quotaScenario('oncePer records a run during which the quota fills, and starts none at a full quota', async (t, c) => {
  const app = c.client.namespace(APP);
  t.true(await app.oncePer('first', YEAR, () => fill(c)));
  t.false(await app.oncePer('first', YEAR, () => t.fail()));
  await t.throwsAsync(
    app.oncePer('second', YEAR, () => t.fail()),
    OVER_QUOTA,
  );
});

quotaScenario('at a full quota, rate limiters count and settle for known IDs, and reject new ones', async (t, c) => {
  const limiters = (['fixed-window', 'token-bucket'] as const).map((algorithm) =>
    c.client.namespace(APP).rateLimiter(algorithm, { limit: 20, windowMs: 86_400_000, algorithm }),
  );
  const reservations = await Promise.all(limiters.map((limiter) => limiter.reserve('known', { cost: 2 })));
  await fill(c);
  for (const [at, limiter] of limiters.entries()) {
    await t.throwsAsync(limiter.consume('new'), OVER_QUOTA);
    await t.throwsAsync(limiter.reserve('known'), OVER_QUOTA);
    let allowed = 0;
    while ((await limiter.consume('known')).allowed) allowed += 1;
    t.is(allowed, 18);
    t.like(await limiter.settle(reservations[at]?.receipt as string, 1), { settled: true, remaining: 1 });
    await fill(c);
  }
});

for (const moment of ['between', 'during'] as const) {
  quotaScenario(`a schedule records each of its runs if the quota fills ${moment} runs`, async (t, c) => {
    const [job, admin] = [new Recorder(), c.client.admin()];
    let isFilling = false;
    for (let count = 0; count < 2; count += 1)
      void job.start(c.sim.addClient({}).client, { everyMs: 10_000 }, () => isFilling && fill(c));
    await c.until(() => job.runs.length === 2);
    await c.sleep(1000);
    isFilling = true;
    if (moment === 'between') await fill(c);
    await c.sleep(60_000);
    const { last } = (await admin.schedules()).schedules[0] ?? {};
    t.log(`${job.runs.length} runs, ${rejections(c)} rejections`);
    t.like(last, { result: 'succeeded' });
    await raiseQuota(c);
    isFilling = false;
    const count = job.runs.length;
    await c.sleep(30_000);
    t.true(job.runs.length > count);
    t.is(new Set(job.times).size, job.runs.length);
  });
}

quotaScenario('an operator can pause and resume a schedule at a full quota', async (t, c) => {
  const [job, admin] = [new Recorder(), c.client.admin()];
  void job.start(c.client, { everyMs: 10_000 });
  await c.until(() => job.runs.length === 1);
  await c.sleep(1000);
  await fill(c);
  await admin.pauseSchedule(`${APP}job`);
  await c.sleep(30_000);
  t.is(job.runs.length, 1);
  await admin.resumeSchedule(`${APP}job`);
  t.is((await admin.schedules()).schedules[0]?.pausedAtMs, null);
});

quotaScenario('a new schedule warns and backs off at a full quota, and starts when it is raised', async (t, c) => {
  await fill(c);
  const [job, before] = [new Recorder(), rejections(c)];
  void job.start(c.client, { everyMs: 10_000 });
  await c.sleep(60_000);
  t.log(`${rejections(c) - before} rejections in a minute`);
  t.true(rejections(c) - before < 200);
  t.is(job.runs.length, 0);
  t.regex(job.warnings.join(), /quota exceeded/);
  await raiseQuota(c);
  await c.until(() => job.runs.length > 0);
});

scenario('a full quota rejects new sessions, but the others can be saved, renewed and destroyed', {}, async (t, c) => {
  await c.client.admin().setPolicy(APP, { quotaBytes: MIB });
  const store = new KeyvalSessionStore(c.client, { prefix: `${APP}session`, userOf: ({ user }) => user });
  for (const id of ['a', 'b', 'c']) await store.set(id, sessionOf('ada'));
  await fillQuota(c, APP);
  await t.throwsAsync(store.set('d', sessionOf('ada')), OVER_QUOTA);
  await store.set('a', (await store.get('a')) as SessionData);
  await store.touch('b', (await store.get('b')) as SessionData);
  await store.destroy('c');
  await fillQuota(c, APP);
  t.is(await store.destroySessionsOf('ada'), 2);
  t.deepEqual(await store.all(), {});
});

for (const [name, create] of Object.entries(adapters)) {
  scenario(
    `at a full quota, the ${name} adapter rejects new keys, and can rewrite and clear others`,
    {},
    async (t, c) => {
      await c.client.admin().setPolicy(APP, { quotaBytes: MIB });
      const adapter = create(c.client, { prefix: `${APP}store` });
      await adapter.write('known');
      await fillQuota(c, APP);
      await t.throwsAsync(adapter.write('new'), { message: /quota exceeded/ });
      await adapter.write('known');
      await adapter.clear();
      await adapter.write('new');
      t.true(await adapter.has('new'));
    },
  );
}
