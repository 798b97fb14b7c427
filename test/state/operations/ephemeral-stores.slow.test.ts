/** Ephemeral keys never reach a store or a rescue file (C21). */
import type { StoreEvents } from '../../../src/testing/store/machine-store.ts';
import { slotOf } from '../../node/support/coordination.ts';
import { BEHIND, LOCAL_BEHIND, scenario } from '../../node/support/stored-cluster.ts';

/** A batch with such a value reads its keys from a snapshot, instead of copying them when it starts. */
const LARGE = 'x'.repeat(20_000);

scenario(
  'C21: an ephemeral (lock-bound) key is never written to the durable store',
  { stores: BEHIND },
  async (t, c) => {
    const { client, primary } = c;
    await client.put('stored', '1');
    const lock = await client.lock('ephemeral');
    await c.stored();
    const slot = slotOf(primary, 'stored');
    const events = primary.store.events as StoreEvents;
    let openBatches = 0;
    primary.store.events = {
      writing: (part, isAdvanced) => {
        const onCommit = events.writing(part, isAdvanced);
        if (!isAdvanced) openBatches += 1;
        return (before, after) => {
          openBatches -= 1;
          onCommit(before, after);
        };
      },
    };
    const mend = c.suffer('stalled');
    await client.atomic(
      [{ delete: 'stored' }, { put: 'ephemeral', value: '1', ephemeral: true }, { put: 'large', value: LARGE }],
      { fence: lock },
    );
    t.is(slotOf(primary, 'ephemeral'), slot);
    await c.until(() => openBatches === 1);
    await lock.release({ confirm: true });
    t.deepEqual([openBatches, c.storedKeys()], [1, ['stored']]);
    mend();
    await c.until(() => openBatches === 0);
    t.deepEqual(c.storedKeys(), ['large']);
    t.like(primary.store.database.copyOf(0).mark, { keys: 1 });
    await c.killAndStart();
    t.deepEqual(Object.keys(await c.content()), ['large']);
  },
);

scenario(
  'S36: if a key was recreated as ephemeral (never persisted) while a backup node was down, that node deletes the key from its durable store on return',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    const others = Array.from({ length: 100 }, (_, index) => `other/${index}`).sort();
    await c.client.atomic([...others, 'replaced'].map((put) => ({ put, value: '1' })));
    await c.stored();
    const [backup] = c.backups;
    await c.stop([backup]);
    await c.client.delete('replaced');
    await c.client.register('replaced', '2');
    await c.client.register('added', '2');
    t.true(c.storedKeys(backup).includes('replaced'));
    const before = { ...c.counters.happened };
    await c.start([backup]);
    await c.stored();
    t.is(c.counters.happened.differentialSnapshots, before.differentialSnapshots + 1);
    t.true(slotOf(backup, 'replaced') >= 0);
    t.deepEqual(c.storedKeys(backup), others);
  },
);

scenario(
  'S32: when nodes shut down while the durable store is down, the files that save their pending writes hold complete transactions and no ephemeral keys',
  { stores: BEHIND },
  async (t, c) => {
    const { client, process } = c.sim.addClient();
    await client.put('replaced', 'stored');
    await c.stored();
    const mend = c.suffer('down');
    await client.atomic([{ put: 'a', value: '1' }, { put: 'b', value: LARGE }, { delete: 'replaced' }]);
    await client.register('replaced', 'ephemeral');
    await client.register('added', 'ephemeral');
    await c.stop();
    process.crash(false);
    const files = c.seats.flatMap(({ store }) => [...store.rescueFolder.files.values()]);
    t.is(files.length, 3);
    for (const file of files) t.false(Buffer.from(file).includes('ephemeral'));
    mend();
    await c.start();
    t.true(c.counters.happened.rescuesLoaded > 0);
    t.deepEqual(await c.content(), { a: '1', b: LARGE });
  },
);
