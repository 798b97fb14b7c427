/** The commander separates large partitions in a simulated cluster (H31). */
import { hashSlot } from '../../src/base/hash-slot.ts';
import { scenario } from '../node/support/stored-cluster.ts';

const PARTITIONS = 8;
const KEYS = 250;
const VALUE = 'x'.repeat(16_000);

function tagOf(partition: number): string {
  for (let number = 0; ; number += 1) {
    const tag = Buffer.from(`{${number}}`);
    if (Math.floor((hashSlot(tag, 0, tag.length) * PARTITIONS) / 16_384) === partition) return `${tag}`;
  }
}

for (const [outcome, large, moved] of [
  ['are separated by one swap', [0, 1], 2],
  ['stay if the other members also have a large one', [7, 0, 1], 0],
] as const)
  scenario(
    `H31: two large partitions on the same members ${outcome}`,
    { nodes: 6, partitions: PARTITIONS, memoryBytesMax: 16 * 1024 * 1024, isObserved: false },
    async (t, c) => {
      c.sim.world.noteBytes = () => undefined;
      const holders = (): string[] => c.map.partitions.map(({ isr }) => isr.toSorted().join());
      const before = holders();
      t.is(before[0], before[1]);
      for (const tag of large.map(tagOf)) for (let key = 0; key < KEYS; key += 1) await c.client.put(tag + key, VALUE);
      await c.sleep(60_000);
      const after = holders();
      t.is(after[0] === after[1], moved === 0);
      t.is(after.filter((members, index) => members !== before[index]).length, moved);
      t.deepEqual(after.toSorted(), before.toSorted());
      t.is(Object.keys(await c.content()).length, large.length * KEYS);
    },
  );
