/** S41: every node erases its store once that has the deletes, and a client learns which nodes have done so. */
import { eraseDeletedValues } from '../../../src/client/admin/erasure.ts';
import { HELD_BUILD, PREVIOUS_BUILD } from '../../../src/testing/cluster/builds.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import {
  LOCAL_BEHIND,
  LOCAL_THROUGH,
  SHARED_THROUGH,
  type StoredCluster,
  scenario,
  WITNESSED_PAIR,
} from '../support/stored-cluster.ts';

const stores = [LOCAL_BEHIND, LOCAL_THROUGH];
const isErased = ({ store }: Seat): boolean => store.local.erasure.id !== '' && store.local.erasure.stepsLeft === 0;
const keysLeftBy = ({ store }: Seat): readonly string[] => store.local.erasure.keys;

async function storeSecret(c: StoredCluster): Promise<void> {
  for (const key of ['kept', 'secret']) await c.client.put(key, 'v');
  await c.stored();
}

/** Deletes the secret, and returns the reason of each node that has not confirmed its erasure. */
async function purge(c: StoredCluster): Promise<Record<string, string>> {
  await c.client.delete('secret');
  const nodes = await eraseDeletedValues(c.client.dispatcher, 15_000);
  return Object.fromEntries(nodes.flatMap(({ node, reason }) => (reason === null ? [] : [[node, reason]])));
}

scenario(
  'S41: all nodes confirm an erasure that started after they had stored the delete',
  { stores, partitions: 4 },
  async (t, c) => {
    await storeSecret(c);
    t.deepEqual(await purge(c), {});
    t.true(c.seats.every(isErased));
    t.deepEqual(c.seats.map(keysLeftBy), Array(3).fill(['kept']));
    await c.stop();
    await c.start();
    await c.sleep(10_000);
    t.is(c.logged('store erased').length, 3, 'a restart does not repeat the erasure');
    t.deepEqual(await Promise.all([purge(c), purge(c), purge(c)]), [{}, {}, {}]);
    t.true(c.logged('store erased').length >= 6, 'a purge without a delete erases too');
  },
);

scenario('S41: a node that was down is named, and erases after a restart of all nodes', { stores }, async (t, c) => {
  await storeSecret(c);
  const [absent] = c.backups;
  c.kill([absent]);
  await c.sleep(3000);
  t.deepEqual(await purge(c), { [absent.address]: 'it is down' });
  await c.killAndStart();
  await c.until(() => isErased(absent));
  t.deepEqual(keysLeftBy(absent), ['kept']);
});

scenario('S41: a node that is killed during its erasure completes it after its restart', { stores }, async (t, c) => {
  await storeSecret(c);
  const [victim] = c.backups;
  const end = c.suffer('slow', [victim]);
  const purged = purge(c);
  await c.until(() => victim.store.local.erasure.id !== '');
  c.kill([victim]);
  end();
  t.deepEqual(Object.keys(await purged), [victim.address]);
  t.false(isErased(victim));
  await c.start([victim]);
  await c.until(() => isErased(victim));
});

scenario('S41: a node whose store fails does not confirm, and erases once it works again', { stores }, async (t, c) => {
  await storeSecret(c);
  const [sick] = c.backups;
  const end = c.suffer('full', [sick]);
  t.deepEqual(await purge(c), { [sick.address]: 'the disk is full' });
  end();
  await c.until(() => isErased(sick));
  t.deepEqual(keysLeftBy(sick), ['kept']);
});

scenario(
  'S41: a replaced node erases only after it has dropped its old copy',
  { store: LOCAL_THROUGH, nodes: 4 },
  async (t, c) => {
    await storeSecret(c);
    const [replaced] = c.backups;
    c.kill([replaced]);
    await c.sleep(120_000);
    await purge(c);
    await c.start([replaced]);
    await c.until(() => isErased(replaced));
    t.false(keysLeftBy(replaced).includes('secret'));
  },
);

scenario('S41: a purge does not wait for a witness', { ...WITNESSED_PAIR, store: LOCAL_THROUGH }, async (t, c) => {
  await storeSecret(c);
  c.kill(c.seats.slice(2));
  t.deepEqual(await purge(c), {});
});

scenario('S41: nodes with a shared store confirm without erasing', { store: SHARED_THROUGH }, async (t, c) => {
  t.deepEqual(await purge(c), {});
  t.deepEqual(c.logged('store erased'), []);
});

scenario(
  'S41: continuous requests keep a store busy for at most a quarter of the time',
  { nodes: 1, store: LOCAL_BEHIND },
  async (t, c) => {
    const [seat] = c.seats as [Seat];
    c.suffer('slow');
    let busy = 0;
    for (let token = 0; token < 400; token += 1) {
      seat.node?.propose({ kind: 'erase', token });
      await c.sleep(250);
      if (seat.store.local.erasure.stepsLeft > 0) busy += 1;
    }
    t.true(busy > 50 && busy < 120, `${busy} of 400 samples`);
  },
);

for (const [name, build] of [
  ['a hold', HELD_BUILD],
  ['a member of the previous release', PREVIOUS_BUILD],
] as const)
  scenario(
    `S41: with ${name}, an erasure is rejected and leaves the cluster map unchanged`,
    { store: LOCAL_BEHIND, prepare: (c) => Object.assign(c.seats[2] as Seat, { build }) },
    async (t, c) => {
      await t.throwsAsync(purge(c), { code: 'KV_VERSION' });
      t.is(c.map.erasure, undefined);
    },
  );
