/** When a cursor resumes exactly and when it causes a reset, on a simulated cluster (C7, C9 to C11, C14). */
import { beforeSending, feedOf, linesUntilSynced, nodeOf, Recorder, synced } from '../support/coordination.ts';
import { BEHIND, scenario } from '../support/stored-cluster.ts';

const prefix = 'app/';

scenario('C9: a watch resumes from its cursor only if the node still has all later changes', {}, async (t, c) => {
  const watch = await synced(c, { prefix });
  await c.client.put('app/a', '1');
  await watch.through('write app/a=1');
  const below = watch.cursor;
  const { revision } = await c.client.atomic([{ delete: 'app/a' }]);
  await watch.through('delete app/a');
  const at = watch.cursor;
  // The buffer has room for the next batch only.
  nodeOf(c.primary).context.feedBudget.bytesMax = 1500;
  const value = 'x'.repeat(1000);
  await c.client.put('app/b', value);
  t.like(feedOf(c.primary, prefix), { floorOperation: Number(BigInt.asUintN(32, revision)) });
  t.deepEqual(await linesUntilSynced(c, { prefix, after: at }), [`write app/b=${value}`, 'synced']);
  t.deepEqual(await linesUntilSynced(c, { prefix, after: below }), ['reset lagged', `list app/b=${value}`, 'synced']);
});

scenario(
  'C9, C10: a watch on an unchanged prefix can resume after many other writes and a rolling restart',
  { memoryBytesMax: 2 ** 22 },
  async (t, c) => {
    const quiet = await synced(c, { prefix });
    const flooded = await synced(c, { prefix: 'flood/' });
    await c.client.put('app/a', '1');
    await quiet.through('write app/a=1');
    const after = quiet.cursor;
    await flooded.close();
    for (let round = 0; round < 30; round += 1) await c.client.put('flood/a', 'x'.repeat(20_000));
    t.is((await linesUntilSynced(c, { prefix: 'flood/', after: flooded.cursor }))[0], 'reset lagged');
    await c.roll(null);
    t.true(c.seats.every(({ incarnations }) => incarnations === 2));
    await c.client.put('app/b', '2');
    t.deepEqual(await quiet.through('write app/b=2'), ['write app/b=2']);
    t.deepEqual(await linesUntilSynced(c, { prefix, after }), ['write app/b=2', 'synced']);
  },
);

scenario(
  'C7: a node discards the change history of a prefix five minutes after its last watch closes',
  { nodes: 1 },
  async (t, c) => {
    await c.client.put('app/a', '1');
    const open = await synced(c, { prefix: 'open/' });
    const closed = await synced(c, { prefix });
    await closed.close();
    const { clock } = nodeOf(c.primary).context.ports;
    const closedAtMs = clock.monotonicMs();
    await c.sleep(200_000);
    await c.until(() => feedOf(c.primary, prefix) === null);
    t.is(Math.round((clock.monotonicMs() - closedAtMs) / 10_000), 30);
    await c.client.delete('app/a');
    await synced(c, { prefix });
    t.not(feedOf(c.primary, prefix), null);
    t.deepEqual(await linesUntilSynced(c, { prefix, after: closed.cursor }), ['reset lagged', 'synced']);
    await c.client.put('open/a', '1');
    t.deepEqual(await open.through('write open/a=1'), ['write open/a=1']);
  },
);

scenario(
  'C11: a watch reports `data-loss` if a restart from the store loses a change that it has delivered',
  { stores: BEHIND },
  async (t, c) => {
    await c.client.put('app/a', '90');
    await c.stored();
    const watch = await synced(c, { prefix });
    const mend = c.suffer('down');
    await c.client.put('app/a', '100');
    await watch.through('write app/a=100');
    const after = watch.cursor;
    c.kill();
    mend();
    await watch.through('stale');
    await c.start();
    const expected = ['reset data-loss', 'list app/a=90', 'synced'];
    t.deepEqual(await watch.through('synced'), expected);
    // The feed exists again, and the partition has passed the cursor's revision.
    for (let round = 0; round < 20; round += 1) await c.client.put('other', '1');
    t.deepEqual(await linesUntilSynced(c, { prefix, after }), expected);
  },
);

scenario(
  'C11: a watch reports `data-loss` if it has delivered a change that is then lost in a forced recovery from a single surviving node',
  { isObserved: false },
  async (t, c) => {
    const watch = await synced(c, { prefix });
    await c.client.put('app/a', '90');
    await c.sleep(500);
    const [survivor] = c.backups;
    const lost = c.seats.filter((seat) => seat !== survivor);
    const heal = c.cutOff(survivor);
    await c.client.put('app/a', '100');
    await watch.through('write app/a=100');
    const after = watch.cursor;
    c.kill(lost);
    for (const { disk } of lost) disk.wipe();
    heal();
    await c.sleep(45_000);
    t.deepEqual(watch.take(), ['stale']);
    c.sim.world.schedule(survivor.process, 0, () => t.is(nodeOf(survivor).recover(false), null));
    await c.until(() => nodeOf(survivor).context.control.isCommander);
    await c.start();
    t.not(feedOf(survivor, prefix), null);
    const expected = ['reset data-loss', 'list app/a=90', 'synced'];
    t.deepEqual(await watch.through('synced'), expected);
    for (let round = 0; round < 20; round += 1) await c.client.put('other', '1');
    t.deepEqual(await linesUntilSynced(c, { prefix, after }), expected);
  },
);

scenario(
  'C14, C17: a watch delivers all writes of a transaction that commits while it lists the existing keys',
  { nodes: 1 },
  async (t, c) => {
    const keys = Array.from({ length: 1200 }, (_, index) => `app/${1000 + index}`);
    const pair = [keys[0], keys.at(-1)] as string[];
    const putAll = (names: string[], value: string) => c.client.atomic(names.map((put) => ({ put, value })));
    for (let at = 0; at < keys.length; at += 100) await putAll(keys.slice(at, at + 100), 'old');
    const reader = c.sim.addClient();
    const route = [reader.process.host, c.primary.host] as const;
    await reader.client.ping();
    const commitBeforeSecondPage = (value: string): void =>
      beforeSending(c, reader, 'RNGE', 2, () => {
        c.sim.network.cut(...route);
        void putAll(pair, value).then(() => c.sim.network.heal(...route));
      });

    commitBeforeSecondPage('new');
    const lines = await new Recorder(c, reader.client, { prefix }).through('synced');
    t.deepEqual(
      lines.filter((line) => pair.some((key) => line.includes(key))),
      ['list app/1000=old', 'write app/1000=new', 'write app/2199=new'],
    );

    commitBeforeSecondPage('newer');
    const mirror = await reader.client.mirror(prefix);
    t.is(mirror.size, keys.length);
    for (const key of pair) t.like(mirror.getEntry(key), { value: 'newer', cause: 'write' });
  },
);
