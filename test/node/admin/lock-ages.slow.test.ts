/** Tests how the metrics and the status report old and stuck locks, on a simulated cluster. All times are virtual. */
import { once } from 'node:events';
import test from 'ava';
import { statusText } from '../../../src/cli/commands/status.ts';
import { upNodes } from '../../../src/client/admin/health.ts';
import type { Survey } from '../../../src/http/status/survey.ts';
import { warningsOf } from '../../../src/http/status/warnings.ts';
import { User } from '../../../src/node/access/user.ts';
import { metricsText } from '../../../src/node/admin/metrics-text.ts';
import type { Node } from '../../../src/node/node.ts';
import { testCluster } from '../../../src/testing/index.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

const ONE_NODE = { nodes: 1, replicas: 1, isObserved: false };
const nodeOf = (c: StoredCluster): Node => c.primary.node as Node;
const agesOf = (c: StoredCluster) => nodeOf(c).dataPlane.lockAges.read(null);
const userFor = (prefix: string): User => new User('anna', { read: [''], write: [], lock: [prefix], admin: [] });
const stuckSeries = (c: StoredCluster, user?: User) => metricsText(nodeOf(c), user).match(/(?<=stuck_seconds)\{.*\}/g);

scenario('a stuck lock is named after a failover, until it passes on', {}, async (t, c) => {
  const lock = await c.sim.addClient({ name: 'worker-1' }).client.lock('report');
  await c.client.lock('unwanted');
  await c.sleep(30_000);
  const next = c.client.lock('report');
  void c.client.lock('report');
  await c.sleep(1000);
  t.deepEqual(agesOf(c).stuck, []);
  c.kill([c.primary]);
  await c.sleep(70_000);
  t.regex(metricsText(nodeOf(c)), /longest_hold_seconds (9|10)\d\b.*longest_wait_seconds [67]\d\b/s);
  t.deepEqual(stuckSeries(c), ['{key="report"}']);
  t.regex(
    statusText(await c.client.status(), null, 500),
    /The lock 'report' has been held by worker-1 for (9|10)\d s, and requests have waited for [67]\d s\.\n.*locks break/,
  );
  t.true(nodeOf(c).isServing);
  await lock.release();
  await next;
  t.deepEqual(agesOf(c).stuck, []);
});

scenario('leaders, candidates, registrations and labelled locks have no age', ONE_NODE, async (t, c) => {
  await c.client.register('service', 'up');
  await c.client.lock('placeholder', { mode: 'null' });
  for (let rival = 0; rival < 2; rival += 1) {
    const kv = c.sim.addClient({}).client;
    void kv.lead('leader', { value: 'me', label: 'custom' }, () => new Promise(() => undefined));
    for (const label of ['indefinite', 'election', 'distribute']) void kv.lock(label, rival === 0 ? { label } : {});
    await c.sleep(100);
  }
  await c.sleep(70_000);
  t.is(upNodes(await c.client.status())[0]?.waiters, 4);
  t.deepEqual(agesOf(c), { holdMs: 0, waitMs: 0, stuck: [] });
});

scenario('a distributed item is stuck only while its next owner has waited for a minute', ONE_NODE, async (t, c) => {
  const finish = Promise.withResolvers<void>();
  const { client } = c.sim.addClient({ name: 'deaf' });
  client.on('warning', () => undefined);
  void client.distribute('work', [1, 2], () => finish.promise);
  await c.sleep(20_000);
  void c.client.distribute('work', [1, 2], () => undefined);
  await c.sleep(50_000);
  t.deepEqual([agesOf(c).stuck, agesOf(c).holdMs, agesOf(c).waitMs > 45_000], [[], 0, true]);
  await c.sleep(15_000);
  t.regex(String(agesOf(c).stuck.map(({ key, holder }) => `${key} ${holder}`)), /^work\/item\/\S+ deaf$/);
  finish.resolve();
  await c.sleep(1000);
  t.deepEqual(agesOf(c), { holdMs: 0, waitMs: 0, stuck: [] });
});

scenario('the blocking holder is named for a conversion and a semaphore after a minute', ONE_NODE, async (t, c) => {
  const kv = c.sim.addClient({ name: 'blocker' }).client;
  const reader = await c.client.lock('shared', { mode: 'read' });
  await c.client.lock('shared', { mode: 'null' });
  await kv.lock('shared', { mode: 'read' });
  await kv.semaphore('gpu', 1).acquire();
  await c.sleep(70_000);
  void reader.convert('exclusive');
  void c.client.semaphore('gpu', 1).acquire();
  await c.sleep(1000);
  const { stuck, waitMs } = agesOf(c);
  t.deepEqual(stuck, []);
  await c.sleep(70_000);
  t.deepEqual(
    agesOf(c).stuck.map(({ key, holder }) => `${key} ${holder}`),
    ['shared blocker', 'gpu blocker'],
  );
  t.true(waitMs > 0 && waitMs < 2000);
});

scenario('a lock is stuck while waiters time out and retry, but not after one brief wait', ONE_NODE, async (t, c) => {
  await c.sim.addClient({}).client.lock(['retried', 'once']);
  const wait = (key: string) => t.throwsAsync(c.client.lock(key, { waitMs: 1 }), { code: 'KV_LOCK_BUSY' });
  for (let tries = 0; tries < 9; tries += 1) await wait('retried').then(() => c.sleep(10_000));
  await wait('once');
  t.deepEqual(stuckSeries(c), ['{key="retried"}']);
  await c.sleep(130_000);
  t.is(stuckSeries(c), null);
});

test.serial('a hung scheduled run and a shared lock are each named once after an hour without waiters', async (t) => {
  await using cluster = await testCluster({ callbackWaitMs: 0 });
  const kv = await cluster.client();
  const stuckKeys = async () => upNodes(await kv.status())[0]?.stuckLocks?.map(({ key }) => key);
  kv.schedule('job', { everyMs: 1000 }, ({ signal }) => once(signal, 'abort')).catch(() => undefined);
  for (const reader of [kv, await cluster.client()]) await reader.lock('shared', { mode: 'read' });
  await cluster.advance(3_500_000);
  t.is(await stuckKeys(), undefined);
  await cluster.advance(200_000);
  t.deepEqual(await stuckKeys(), ['shared', 'job']);
});

scenario(
  'five stuck locks are found among many, escaped, and named only to permitted users',
  ONE_NODE,
  async (t, c) => {
    await Promise.all(Array.from({ length: 5500 }, (_, index) => c.client.lock(`other/${index}`)));
    for (const key of ['app/"\\\n', ...[...'abcdef'].map((letter) => `secret/${letter}`)]) {
      await c.client.lock(key);
      void c.client.lock(key);
    }
    await c.sleep(80_000);
    t.is(stuckSeries(c)?.length, 5);
    t.deepEqual(stuckSeries(c, userFor('app/')), ['{key="(hidden)"}', '{key="app/\\"\\\\\ufffd"}']);
    t.deepEqual(Object.keys(JSON.parse(nodeOf(c).status(userFor('app/'))).stuckLocks[1]), ['heldMs', 'waitedMs']);

    const members = upNodes(await c.client.status()).map((facts) => ({ address: facts.endpoint, state: 'up', facts }));
    const survey = { members, summary: null, control: nodeOf(c).controlStatus() } as unknown as Survey;
    const warnings = warningsOf(survey, userFor('app/')).filter(({ code }) => code === 'lock-stuck');
    t.true(warnings.every(({ severity }) => severity === 'info'));
    t.regex(warnings[0]?.message ?? '', /^The lock 'app\//);
    t.regex(warnings[1]?.message ?? '', /^A lock that this user may not list has been held for/);

    await c.client.admin().breakLock('secret/a');
    t.false(agesOf(c).stuck.some(({ key }) => key === 'secret/a'));
  },
);
