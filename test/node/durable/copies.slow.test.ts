// How stored copies are updated. tools/simulate/store/copy-watch.ts compares every batch with the state of its replica.
import {
  BEHIND,
  EVERY_STORE,
  FLOOR_MS,
  LOCAL_BEHIND,
  LOCAL_THROUGH,
  SHARED_BEHIND,
  scenario,
} from '../support/stored-cluster.ts';

const PAGE = 'x'.repeat(60_000);

scenario(
  'S1: a large batch of changes is persisted as a consistent snapshot, even if clients modify the same keys while it is being written',
  { stores: BEHIND },
  async (t, c) => {
    const keys = Array.from({ length: 12 }, (_, index) => `k${index}`);
    const mend = c.suffer('stalled');
    for (const key of keys) await c.client.put(key, PAGE);
    await c.sleep(600);
    await c.client.put('k0', 'changed');
    await c.client.delete('k1');
    await c.client.expire('k2', 600_000);
    await c.client.put('later', '1');
    mend();
    await c.until(() => c.storedKeys().length > 0);
    t.deepEqual(c.storedKeys(), keys.sort());
    await c.stored();
    t.true(c.storedKeys().includes('later'));
  },
);

scenario(
  'S2: every replica writes to its own store file, but only the primary writes to a shared database',
  { stores: BEHIND },
  async (t, c) => {
    await c.client.put('a', '1');
    await c.stored();
    for (const backup of c.backups) {
      t.deepEqual(c.storedKeys(backup), ['a']);
      t.is(c.facts(backup).batches > 0, c.map.store?.kind === 'local');
    }
  },
);

scenario(
  'S3: writes, deletions and TTL changes are persisted without a full scan of the stored partition',
  { stores: BEHIND },
  async (t, c) => {
    for (const key of ['deleted', 'expired', 'again', 'limited']) await c.client.put(key, '1');
    await c.stored();
    const { copiesCompared } = c.counters.happened;
    await c.client.delete('deleted');
    await c.client.expire('expired', 10);
    await c.client.expire('limited', 600_000);
    await c.client.delete('again');
    await c.client.put('again', '2');
    await c.stored();
    t.deepEqual(c.storedKeys(), ['again', 'limited']);
    t.is(c.counters.happened.copiesCompared, copiesCompared);
  },
);

scenario(
  'S3: a restarted node removes a key from its store file if the key was deleted while it was down',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const [sleeper] = c.backups;
    await c.client.put('gone', '1');
    c.kill([sleeper]);
    await c.client.delete('gone');
    await c.client.put('new', '1');
    await c.sleep(10_000);
    await c.start();
    await c.stored();
    t.deepEqual(c.storedKeys(sleeper), ['new']);
  },
);

scenario(
  'S4: a long store outage uses bounded memory and loses no write',
  { stores: BEHIND, nodes: 1, memoryBytesMax: 2 ** 22 },
  async (t, c) => {
    await c.client.put('old', '1');
    await c.stored();
    const mend = c.suffer('down');
    await c.client.delete('old');
    for (let index = 0; index < 200; index += 1) {
      const key = `${index}`.padEnd(1000, '.');
      await c.client.put(key, '1');
      await c.client.delete(key);
    }
    await c.sleep(120_000);
    await c.client.put('new', '1');
    t.true(Number(c.primary.node?.context.replicas[0]?.state.keys.notes?.notedBytes) <= 2 ** 22 / 32);
    mend();
    await c.stored();
    t.deepEqual(c.storedKeys(), ['new']);
  },
);

scenario(
  'S5: a new primary stores the writes that the crashed primary had not stored, without a full rewrite',
  { store: SHARED_BEHIND },
  async (t, c) => {
    await c.client.put('a', '1');
    await c.stored();
    for (const { node } of c.backups) t.is(node?.context.replicas[0]?.state.keys.notes?.notedBytes, 0);
    const { copiesCompared } = c.counters.happened;
    await c.client.put('b', '1');
    c.kill([c.primary]);
    await c.served();
    await c.stored();
    t.deepEqual(c.storedKeys(), ['a', 'b']);
    t.is(c.counters.happened.copiesCompared, copiesCompared);
  },
);

scenario(
  'S10: in write-behind mode, the primary persists a write within a second, and the backups persist it a few seconds later',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    const { batches } = c.facts();
    for (let index = 0; index < 20; index += 1) await c.client.incr('a');
    await c.sleep(900);
    t.is(c.facts().batches, batches + 1);
    t.deepEqual(
      [c.primary, ...c.backups].map((seat) => c.storedKeys(seat)),
      [['a'], [], []],
    );
    await c.sleep(5500);
    for (const backup of c.backups) t.deepEqual(c.storedKeys(backup), ['a']);
  },
);

scenario(
  'S10: backups store writes within a second while the primary cannot write to its store file',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    c.suffer('full', [c.primary]);
    await c.client.put('a', '1');
    await c.until(() => !c.isDurable(c.primary));
    await c.client.put('b', '1');
    await c.sleep(1000);
    for (const backup of c.backups) t.deepEqual(c.storedKeys(backup), ['a', 'b']);
  },
);

for (const nodes of [1, 3]) {
  scenario(
    `S10: a clean shutdown of a ${nodes}-node cluster under load loses no acknowledged write`,
    { stores: EVERY_STORE, nodes, partitions: 2 },
    async (t, c) => {
      const { client } = c;
      const answered: string[] = [];
      const write = async (): Promise<void> => {
        for (let index = 0; ; index += 1) {
          await client.put(`k${index}`, '1', { timeoutMs: 1000 });
          answered.push(`k${index}`);
          await c.sleep(5);
        }
      };
      const writing = t.throwsAsync(write());
      await c.until(() => answered.length > 5);
      const mend = c.suffer('slow');
      await c.stop();
      await writing;
      mend();
      await c.start();
      t.like(await c.content(), Object.fromEntries(answered.map((key) => [key, '1'])));
    },
  );
}

scenario('S10: a full shutdown waits for a store that is temporarily down', { stores: BEHIND }, async (t, c) => {
  const mend = c.suffer('down');
  await c.client.put('a', '1');
  await c.sleep(1000);
  await Promise.all([c.stop(), c.sleep(12_000).then(mend)]);
  // Without waiting, all three nodes would save the write in rescue files, and the key would still be there.
  t.true(c.logged('stopped before everything was stored').length < 3);
  await c.start();
  t.is(await c.client.get('a'), '1');
});

scenario(
  'S10: no write is lost when nodes stop one after another during a temporary store outage',
  { store: SHARED_BEHIND },
  async (t, c) => {
    for (const apartMs of [0, 1, 3, 10, 100, 1000, 1100]) {
      const mend = c.suffer('down');
      await c.client.put('a', `${apartMs}`);
      await c.sleep(600);
      const stops = [c.primary, ...c.backups].map((seat, index) => c.sleep(index * apartMs).then(() => c.stop([seat])));
      await Promise.all([...stops, c.sleep(8000).then(mend)]);
      await c.start();
      t.is(await c.client.get('a'), `${apartMs}`);
    }
  },
);

scenario(
  'S10: a node shuts down even if its store stays down, and logs how many partitions it could not persist',
  { stores: BEHIND, nodes: 1 },
  async (t, c) => {
    c.suffer('down');
    await c.client.put('a', '1');
    await c.stop();
    t.like(c.logged('stopped before everything was stored'), [{ partitions: 1 }]);
  },
);

scenario(
  'S19: a node that is no longer a replica of a partition deletes its stored copy only after a delay',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    await c.sleep(FLOOR_MS);
    await c.client.put('a', '1');
    await c.client.admin().changeSettings({ replicas: 2 });
    const copies = (): number => c.seats.filter((seat) => c.storedKeys(seat).length > 0).length;
    await c.until(() => c.seats.some(({ node }) => node?.context.replicas[0] === null));
    await c.sleep(2000);
    t.is(copies(), 3);
    await c.sleep(FLOOR_MS);
    t.is(copies(), 2);
  },
);

scenario(
  'S20: a node logs when its store starts to lag, once a minute while it lags, and when it catches up',
  { stores: BEHIND, nodes: 1 },
  async (t, c) => {
    const mend = c.suffer('full');
    await c.sleep(10_000);
    t.is(c.facts().lagMs, 0);
    await c.client.put('a', '1');
    await c.sleep(80_000);
    await c.client.put('a', '2');
    await c.sleep(200);
    t.true(Math.abs(c.facts().lagMs - 80_000) < 8000);
    t.is(c.facts().failure, 'the disk is full');
    t.is(c.logged('store lags').length, 2);
    mend();
    await c.untilLogged('store lags no more');
    t.like(c.facts(), { lagMs: 0, failure: null });
  },
);
