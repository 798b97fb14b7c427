// S8, S24: a local file is lost while no key changes, so that no batch notices it.
import { LOCAL_BEHIND, LOCAL_THROUGH, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const SETUP = { stores: [LOCAL_BEHIND, LOCAL_THROUGH], nodes: 1 };

/** Leaves the node with a key that it has loaded and never written, and with a file that cannot be read. */
async function loseFile(c: StoredCluster): Promise<void> {
  await c.client.put('a', '1');
  await c.client.close();
  await c.stop();
  await c.start();
  await c.stored();
  c.primary.store.database.makeUnreadable();
}

scenario(
  'S8: an idle node rebuilds its store file from memory when the file becomes unreadable',
  SETUP,
  async (t, c) => {
    await loseFile(c);
    await c.sleep(12_000);
    t.is(c.logged('store is damaged: a new file is filled from memory').length, 1);
    t.deepEqual(c.storedKeys(), ['a']);
  },
);

scenario(
  'S8: when a node shuts down while its store file is unreadable and its disk is full, its keys are still there after the next start',
  SETUP,
  async (t, c) => {
    await loseFile(c);
    const mend = c.suffer('full');
    await c.stop();
    mend();
    await c.start();
    t.deepEqual(await c.content(), { a: '1' });
  },
);

for (const [moment, beforeMs, afterMs] of [
  ['just before', 30_000, 0],
  ['at the start of', 0, 50],
] as const)
  scenario(
    `S8: a node rebuilds its unreadable store file although another error hides the damage ${moment} its shutdown`,
    SETUP,
    async (t, c) => {
      await loseFile(c);
      const mend = c.suffer('down');
      await c.sleep(beforeMs);
      await Promise.all([c.stop(), c.sleep(afterMs).then(mend)]);
      t.is(c.logged('store is damaged: a new file is filled from memory').length, 1);
      await c.start();
      t.deepEqual(await c.content(), { a: '1' });
    },
  );
