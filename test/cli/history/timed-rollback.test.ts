/** Tests what a rollback to a time does if other clients write between its listing and its own writes, and after an upgrade. */
import test from 'ava';
import { recordPrefixOf } from '../../../src/base/history-keys.ts';
import { purgeNameOf } from '../../../src/base/purges.ts';
import { listKeys } from '../../../src/cli/history/listed-keys.ts';
import { policiesOf, selectionOf } from '../../../src/cli/history/selection.ts';
import { TimedRollback } from '../../../src/cli/history/timed-rollback.ts';
import type { BytesClient } from '../../../src/cli/shared/connection.ts';
import { Values } from '../../../src/cli/shared/values.ts';
import { CURRENT_BUILD, HELD_BUILD } from '../../../src/testing/cluster/builds.ts';
import { readyNode } from '../../helpers/node.ts';
import { savedValues } from '../../node/policies/support.ts';
import { LOCAL_THROUGH, scenario } from '../../node/support/stored-cluster.ts';
import { contentOf, markTime } from './support.ts';

test('a rollback skips the keys whose value or history changes after it has listed them', async (t) => {
  const node = await readyNode(t);
  await using kv = await node.client();
  await using bytes = await node.client<Uint8Array>({ codec: 'buffer' });
  await kv.admin().setPolicy('config/', { history: 5 });
  for (const name of ['deleted', 'purged', 'quiet', 'written']) await kv.put(`config/${name}`, 'old');
  const atMs = Date.parse(await markTime());
  for (const name of ['created', 'purged', 'quiet', 'written']) await kv.put(`config/${name}`, 'bad');
  await kv.delete('config/deleted');
  const selection = selectionOf('rollback', undefined, new Values({ _: [], prefix: 'config/' }));
  async function* overtaken(): ReturnType<typeof listKeys> {
    const listed = await Array.fromAsync(listKeys(bytes, selection));
    for (const name of ['created', 'deleted', 'written']) await kv.put(`config/${name}`, 'newer');
    await kv.deletePrefix(recordPrefixOf(Buffer.from('config/purged')) as Uint8Array);
    yield* listed;
  }
  const policies = await policiesOf(bytes, selection);
  const plan = {
    selection,
    atMs,
    policies,
    isDryRun: false,
    isForced: false,
    ephemeralKeys: new Set<string>(),
  };
  const steps = await Array.fromAsync(new TimedRollback(bytes, plan).run(overtaken()));
  t.deepEqual(
    steps.map((step) => (step.action === 'skip' ? step.reason : step.action)),
    ['changed', 'changed', 'changed', 'restore', 'changed'],
  );
  t.deepEqual(Object.values(await contentOf(kv)), ['newer', 'newer', 'bad', 'old', 'newer']);
});

test('after the count is raised, a rollback to an earlier time skips only the keys that the old count trimmed', async (t) => {
  const node = await readyNode(t);
  await using bytes = await node.client<Uint8Array>({ codec: 'buffer' });
  await using kv = await node.client();
  for (const name of ['once', 'trimmed']) await kv.put(`config/${name}`, 'old');
  await kv.admin().setPolicy('config/', { history: 1 });
  await kv.put('config/runaway', 'old');
  const atMs = Date.parse(await markTime());
  for (const value of '1234') await kv.put('config/trimmed', value);
  await kv.put('config/once', 'bad');
  await kv.admin().setPolicy('config/', { history: 50 });
  for (const value of '123456') await kv.put('config/runaway', value);
  const selection = selectionOf('rollback', undefined, new Values({ _: [], prefix: 'config/' }));
  const policies = await policiesOf(bytes, selection);
  const plan = {
    selection,
    atMs,
    policies,
    isDryRun: false,
    isForced: false,
    ephemeralKeys: new Set<string>(),
  };
  const steps = await Array.fromAsync(new TimedRollback(bytes, plan).run(listKeys(bytes, selection)));
  t.like(steps, [{ action: 'restore' }, { action: 'restore' }, { reason: 'truncated' }]);
  t.deepEqual(Object.values(await contentOf(kv)), ['old', 'old', '4']);
});

test('after the count is lowered, a rollback skips a key whose version its own write would remove', async (t) => {
  const node = await readyNode(t);
  await using bytes = await node.client<Uint8Array>({ codec: 'buffer' });
  await using kv = await node.client();
  await kv.admin().setPolicy('config/', { history: 9 });
  await kv.put('config/k', 'old');
  const atMs = Date.parse(await markTime());
  for (const value of '1233') await kv.put('config/k', value);
  await kv.admin().setPolicy('config/', { history: 1 });
  const selection = selectionOf('rollback', 'config/k', new Values({ _: [] }));
  const policies = await policiesOf(bytes, selection);
  const plan = {
    selection,
    atMs,
    policies,
    isDryRun: false,
    isForced: false,
    ephemeralKeys: new Set<string>(),
  };
  t.like(await Array.fromAsync(new TimedRollback(bytes, plan).run(listKeys(bytes, selection))), [
    { reason: 'truncated' },
  ]);
});

scenario(
  'after an upgrade, a rollback trusts neither the count nor the absences of records in format 1',
  { prepare: (c) => Object.assign(c.seats[0] ?? {}, { build: HELD_BUILD }) },
  async (t, c) => {
    const kv = c.client;
    await kv.put('c/busy', 'then');
    await kv.put('c/licence', 'valid', { ttlMs: 3_600_000 });
    await kv.admin().setPolicy('c/', { history: 1 });
    await c.sleep(60_000);
    for (const value of ['same', 'same', 'same']) await kv.put('c/busy', value);
    for (const key of ['c/licence', 'c/new']) await kv.put(key, 'bad');
    Object.assign(c.seats[0] ?? {}, { build: CURRENT_BUILD });
    await c.roll(null, c.seats.slice(0, 1));
    await c.until(() => c.map.settings.clusterVersion === 10);
    await kv.put('c/busy', 'same');
    t.deepEqual(await savedValues(kv, 'c/busy'), ['same', 'same']);

    const bytes = c.sim.addClient({ codec: 'buffer' }).client as unknown as BytesClient;
    const selection = selectionOf('rollback', undefined, new Values({ _: [], prefix: 'c/' }));
    // The simulated time is unrelated to the clock by which the rollback lets a history expire.
    const policies = (await policiesOf(bytes, selection)).map((policy) => ({ ...policy, historyTtlMs: Infinity }));
    const plan = { selection, atMs: (c.map.policies?.[0]?.historySinceMs ?? 0) + 30_000, policies, isDryRun: false };
    const rollBack = (isForced: boolean): Promise<string[]> =>
      Array.fromAsync(
        new TimedRollback(bytes, { ...plan, isForced, ephemeralKeys: new Set() }).run(listKeys(bytes, selection)),
        (step) => (step.action === 'skip' ? step.reason : step.action),
      );
    t.deepEqual(await rollBack(false), ['truncated', 'maybe-ttl', 'maybe-ttl']);
    t.deepEqual(await rollBack(true), ['truncated', 'delete', 'delete']);
  },
);

scenario(
  'Q16: a rollback skips a key that is purged while it runs, and still does after a failover and a restart of all nodes',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const kv = c.client;
    for (const key of ['c/other', 'c/secret']) await kv.put(key, 'old');
    await kv.admin().setPolicy('c/', { history: 5 });
    await c.sleep(2000);
    for (const key of ['c/other', 'c/secret']) await kv.put(key, 'bad');
    const bytes = c.sim.addClient({ codec: 'buffer' }).client as unknown as BytesClient;
    const selection = selectionOf('rollback', undefined, new Values({ _: [], prefix: 'c/' }));
    // The simulated time is unrelated to the clock by which the rollback lets a history expire.
    const policies = (await policiesOf(bytes, selection)).map((policy) => ({ ...policy, historyTtlMs: Infinity }));
    const atMs = (c.map.policies?.[0]?.historySinceMs ?? 0) + 1000;
    const plan = {
      selection,
      atMs,
      policies,
      isDryRun: true,
      isForced: false,
      ephemeralKeys: new Set<string>(),
    };
    const preview = (keys = listKeys(bytes, selection)): Promise<string[]> =>
      Array.fromAsync(new TimedRollback(bytes, plan).run(keys), (step) =>
        step.action === 'skip' ? step.reason : step.action,
      );
    async function* afterPurge(): ReturnType<typeof listKeys> {
      const key = Buffer.from('c/secret');
      await kv.admin().recordPurge({ name: purgeNameOf(key), untilMs: atMs + 2000 });
      await kv.deletePrefix(recordPrefixOf(key) as Uint8Array);
      yield* listKeys(bytes, selection);
    }
    t.deepEqual(await preview(afterPurge()), ['restore', 'purged']);
    c.kill([c.primary]);
    await c.sleep(3000);
    t.deepEqual(await preview(), ['restore', 'purged']);
    await c.killAndStart();
    t.deepEqual(await preview(), ['restore', 'purged']);
  },
);
