// S3: comparisons that take many pages, under writes. The simulator checks each committed copy against the replica (S1).
import type { Node } from '../../../src/node/node.ts';
import { BEHIND, LOCAL_BEHIND, SHARED_BEHIND, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const COUNT = 120;
const MEMORY_BYTES = 8 * 2 ** 20;

const nameOf = (index: number): string => `k${1000 + index}`;
const contextOf = (c: StoredCluster): Node['context'] => (c.primary.node as Node).context;
const storedPosition = (c: StoredCluster): number => c.primary.store.database.copyOf(0).mark?.position ?? 0;

/** Fills the partition, and makes the primary compare it with a slow store. Returns a function that speeds the store up. */
async function startComparison(c: StoredCluster): Promise<() => void> {
  for (let index = 0; index < COUNT; index += 1) await c.client.put(nameOf(index), 'v'.repeat(16_000));
  await c.stored();
  const speedUp = c.suffer('slow', [c.primary]);
  await c.client.put('unstored', '1');
  const partition = contextOf(c).replicas[0]?.durable;
  partition?.dropNotes(partition.notes.lastChange);
  await c.until(() => partition?.comparingAt !== null);
  return speedUp;
}

/** Overwrites, deletes and expires keys at both ends of the partition. */
async function changeBothEnds(c: StoredCluster, round: number): Promise<void> {
  await c.client.atomic([
    { put: 'a', value: `${round}` },
    { put: 'z', value: `${round}` },
    ...[2 * round, COUNT - 2 - 2 * round].flatMap((index) => [
      { delete: nameOf(index) },
      { put: nameOf(index + 1), value: 'expiring', ttlMs: 400 },
    ]),
  ]);
  await c.sleep(300);
}

scenario(
  'S3: a comparison stores the transactions on both sides of its cursor',
  { stores: BEHIND, nodes: 1 },
  async (t, c) => {
    const speedUp = await startComparison(c);
    const before = storedPosition(c);
    for (let round = 0; storedPosition(c) === before; round += 1) await changeBothEnds(c, round);
    speedUp();
    await c.killAndStart();
    const content = await c.content();
    t.true(Number(content.a) > 4);
    t.is(content.z, content.a);
    for (const index of [8, 9, COUNT - 10, COUNT - 9]) t.false(nameOf(index) in content);
  },
);

scenario(
  'S1: a crash before a comparison commits leaves the previous copy',
  { stores: BEHIND, nodes: 1 },
  async (t, c) => {
    const speedUp = await startComparison(c);
    for (let round = 0; round < 5; round += 1) await changeBothEnds(c, round);
    speedUp();
    await c.killAndStart();
    t.deepEqual(
      Object.keys(await c.content()).sort(),
      Array.from({ length: COUNT }, (_, index) => nameOf(index)),
    );
  },
);

scenario('S6: a comparison does not store the writes of the next primary', { store: SHARED_BEHIND }, async (t, c) => {
  const speedUp = await startComparison(c);
  const previous = c.primary;
  const partition = contextOf(c).replicas[0]?.durable;
  const { appliedEpoch = 0 } = partition?.replica.state ?? {};
  const resume = c.suffer('stalled', [previous]);
  c.sim.stopNode(previous);
  await c.until(() => partition?.replica.state.appliedEpoch !== appliedEpoch);
  await changeBothEnds(c, 0);
  t.not(partition?.comparingAt, null);
  speedUp();
  resume();
  await c.until(() => previous.node === null);
  await c.stored();
  t.true(c.storedKeys().includes('z'));
});

scenario(
  'S4: a comparison finishes although the names of the deleted keys exceed the budget of the notes',
  { store: LOCAL_BEHIND, nodes: 1, memoryBytesMax: MEMORY_BYTES },
  async (t, c) => {
    await startComparison(c);
    const { memory } = contextOf(c);
    const hasMemory = memory.hasMemory.bind(memory);
    memory.hasMemory = (bytes): boolean => bytes < MEMORY_BYTES / 32 && hasMemory(bytes);
    const before = storedPosition(c);
    for (let index = 0; index < 600 && storedPosition(c) === before; index += 1) {
      await c.client.put(`${index}`.padEnd(7500, '.'), '1', { ttlMs: 10 });
      await c.sleep(50);
    }
    t.true(c.storedKeys().includes('unstored'));
  },
);

scenario(
  'S4: a comparison is not repeated if the notes exceed their budget during its closing difference',
  { store: LOCAL_BEHIND, nodes: 1, memoryBytesMax: MEMORY_BYTES },
  async (t, c) => {
    const speedUp = await startComparison(c);
    const { memory, replicas } = contextOf(c);
    const partition = replicas[0]?.durable;
    const startedAt = partition?.comparingAt;
    const { copiesCompared } = c.counters.happened;
    await c.sleep(700);
    for (let index = 0; index < 50; index += 1) await c.client.put(`${index}`.padEnd(7500, '.'), '1', { ttlMs: 10 });
    await c.until(() => partition?.comparingAt !== startedAt);
    t.true(Number(partition?.notes.notedBytes) > MEMORY_BYTES / 32);
    const hasMemory = memory.hasMemory.bind(memory);
    memory.hasMemory = (bytes): boolean => bytes < MEMORY_BYTES / 32 && hasMemory(bytes);
    await c.client.put('later', '1');
    await c.until(() => Number(partition?.notes.notedBytes) < MEMORY_BYTES / 32);
    t.not(partition?.comparingAt, null);
    speedUp();
    await c.stored();
    t.is(c.counters.happened.copiesCompared, copiesCompared + 1);
  },
);

scenario(
  'S36: a follower removes thousands of keys from its base copy without a comparison',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    const groups = ['a', 'b', 'c'].map((prefix) => Array.from({ length: 2000 }, (_, index) => prefix + index));
    for (const keys of groups) await c.client.atomic(keys.map((put) => ({ put, value: '1' })));
    await c.client.put('retained', '1');
    await c.stored();
    await c.killAndStart();
    await c.stored();
    const [follower] = c.backups;
    await c.stop([follower]);
    for (const keys of groups) await c.client.atomic(keys.map((key) => ({ delete: key })));
    const { copiesCompared } = c.counters.happened;
    await c.start();
    await c.until(() => c.storedKeys(follower).length === 1);
    t.is(c.counters.happened.copiesCompared, copiesCompared);
    t.deepEqual(c.logged('snapshot given up'), []);
  },
);
