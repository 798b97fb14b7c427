// S4: after an outage the store catches up while clients keep creating and deleting keys.
import { BEHIND, LOCAL_BEHIND, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const MEMORY_BYTES = 8 * 2 ** 20;
const PARTITIONS = 8;
const SETUP = { stores: BEHIND, nodes: 1, partitions: PARTITIONS, memoryBytesMax: MEMORY_BYTES };

/** Removes about 300 KB of key names a second, which is the whole budget of the notes. Returns a function that ends the load. */
function churn(c: StoredCluster): () => Promise<void> {
  let isOn = true;
  const running = (async (): Promise<void> => {
    for (let index = 0; isOn; index += 1) {
      await c.client.put(`${index}`.padEnd(7500, '.'), '1', { ttlMs: 10 });
      await c.sleep(25);
    }
  })();
  return () => {
    isOn = false;
    return running;
  };
}

async function fill(c: StoredCluster, bytes: number): Promise<void> {
  for (let index = 0; index * 16_000 < bytes; index += 1) await c.client.put(`k${index}`, 'v'.repeat(16_000));
  await c.stored();
}

/** Starts the load, and takes the store away until the notes have overflowed. The store is slow afterwards. */
async function outageUnderLoad(c: StoredCluster): Promise<() => Promise<void>> {
  const endChurn = churn(c);
  const mend = c.suffer('down');
  await c.sleep(6000);
  const speedUp = c.suffer('slow');
  mend();
  return () => {
    speedUp();
    return endChurn();
  };
}

function positions(c: StoredCluster): number[] {
  return Array.from({ length: PARTITIONS }, (_, id) => c.primary.store.database.copyOf(id).mark?.position ?? 0);
}

scenario(
  'S4: catching up after a long store outage takes at most one full scan of each stored partition',
  SETUP,
  async (t, c) => {
    await fill(c, MEMORY_BYTES / 8);
    const before = c.counters.happened.copiesCompared;
    const end = await outageUnderLoad(c);
    await c.until(() => c.counters.happened.copiesCompared >= before + PARTITIONS / 2);
    await c.sleep(25_000);
    t.true(c.counters.happened.copiesCompared <= before + PARTITIONS);
    t.is(c.facts().failure, null);
    await end();
    await c.stored();
    t.true(c.counters.happened.copiesCompared <= before + PARTITIONS);
  },
);

scenario(
  'S4: every partition is stored even if the node has no memory left to track which keys changed',
  SETUP,
  async (t, c) => {
    await fill(c, MEMORY_BYTES / 4);
    const { memory } = (c.primary.node as NonNullable<typeof c.primary.node>).context;
    const hasMemory = memory.hasMemory.bind(memory);
    // Single writes still fit, so the load goes on.
    memory.hasMemory = (bytes): boolean => bytes < MEMORY_BYTES / 32 && hasMemory(bytes);
    const end = await outageUnderLoad(c);
    for (let round = 0; round < 2; round += 1) {
      const before = positions(c);
      await c.until(() => positions(c).every((position, id) => position > (before[id] as number)));
    }
    await end();
    await c.stored();
    t.is(c.facts().lagMs, 0);
  },
);

scenario(
  'S4: a node at its memory limit stores a partition even if its keys are overwritten constantly',
  { store: LOCAL_BEHIND, nodes: 1, memoryBytesMax: MEMORY_BYTES },
  async (t, c) => {
    const count = 440;
    const overwrite = async (): Promise<void> => {
      for (let index = count - 1; index >= 0; index -= 1)
        await Promise.allSettled([c.client.put(`k${index}`, 'v'.repeat(16_000))]);
    };
    const mend = c.suffer('down');
    await overwrite();
    c.suffer('slow');
    mend();
    for (let round = 0; round < 20 && c.storedKeys().length === 0; round += 1) {
      await overwrite();
      await c.sleep(2000);
    }
    t.is(c.storedKeys().length, count);
  },
);
