// Rolling restarts with --store-mode through, where comparing a copy takes longer than writes may wait (S12).
import { LOCAL_THROUGH, SHARED_THROUGH, type StoredCluster, scenario } from '../support/stored-cluster.ts';

/** On a slow store, comparing this takes about 7 s. */
async function fill(c: StoredCluster): Promise<void> {
  for (let index = 0; index < 48; index += 1) await c.client.put(`k${index}`, 'v'.repeat(64_000));
}

scenario(
  'S12: a restarted node is ready only when its store file is up to date',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    await fill(c);
    const [first, second] = c.backups;
    await c.stop([first]);
    await c.client.put('missed', '1');
    await c.sleep(10_000);
    const speedUp = c.suffer('slow', [first]);
    void c.until(() => c.storedKeys(first).includes('missed')).then(speedUp);
    await c.start([first]);
    await c.stop([second]);
    await t.notThrowsAsync(c.client.put('next', '1', { timeoutMs: 3000 }));
  },
);

scenario(
  'S12: a restarted node becomes ready even if its store file cannot be written',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const [seat] = c.backups;
    await c.stop([seat]);
    await c.client.put('missed', '1');
    c.suffer('full', [seat]);
    await c.start([seat]);
    t.is(c.facts(seat).failure, 'the disk is full');
  },
);

scenario(
  'S5: a rolling restart while a client acquires and releases locks does not make any node rescan a partition in the shared database',
  { store: SHARED_THROUGH, partitions: 4 },
  async (t, c) => {
    const { client } = c;
    for (let index = 0; index < 12; index += 1) await client.put(`k${index}`, '1');
    const { copiesCompared } = c.counters.happened;
    let isOn = true;
    const locking = (async (): Promise<void> => {
      for (let index = 0; isOn; index += 1) {
        await client.lock(`k${index % 12}`, () => c.sleep(10));
      }
    })();
    await c.roll(SHARED_THROUGH);
    isOn = false;
    await locking;
    t.is(c.counters.happened.copiesCompared, copiesCompared);
  },
);
