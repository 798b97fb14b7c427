/** The memory of large values that a primary retains for backups that are absent or catching up (H7, H9). */
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { nodeOf } from '../support/coordination.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

const MIB = 1024 * 1024;
const VALUE = 'x'.repeat(MIB);
const SETUP = { memoryBytesMax: 64 * MIB, partitions: 8 } as const;

/** Overwrites 16 keys `count` times in all. Returns the most that the primary has retained after any write. */
async function overwrite(c: StoredCluster, count: number): Promise<number> {
  let mostBytes = 0;
  for (let write = 0; write < count; write += 1) {
    await c.client.put(`key ${write % 16}`, VALUE);
    mostBytes = Math.max(mostBytes, nodeOf(c.primary).context.memory.retained.bytes);
  }
  return mostBytes;
}

scenario(
  'H9: a primary does not hold overwritten large values in memory for a backup that has crashed',
  SETUP,
  async (t, c) => {
    await overwrite(c, 16);
    const backup = c.seats.find((seat) => seat !== c.primary) as Seat;
    c.kill([backup]);
    t.is(await overwrite(c, 24), 0);
    c.boot([backup]);
    await overwrite(c, 24);
    await c.until(() => c.map.partitions.every(({ isr }) => isr.length === 3));
    await c.sleep(500);
    for (const seat of c.seats) t.is(nodeOf(seat).context.memory.retained.bytes, 0);
  },
);

scenario(
  'C36: a node defragments its memory after many deletes without evicting any key',
  { memoryBytesMax: 8 * MIB },
  async (t, c) => {
    for (let key = 0; key < 800; key += 1) await c.client.put(`key ${key}`, 'x'.repeat(8000));
    for (let key = 0; key < 800; key += 1) if (key % 10 !== 0) await c.client.delete(`key ${key}`);
    await c.sleep(6000);
    const { arena, memory } = nodeOf(c.primary).context;
    t.true(memory.fragmentedBytes - arena.spareBytes < 3 * MIB);
    t.is(Object.keys(await c.content()).length, 80);
  },
);
