/** Watches on a simulated cluster with a failing store (C13). */
import { slotOf, synced } from '../support/coordination.ts';
import { BEHIND, scenario, THROUGH } from '../support/stored-cluster.ts';

const prefix = 'app/';

scenario(
  'C13: with write-through, a watch never delivers a change that is lost in a crash before it is persisted',
  { stores: THROUGH },
  async (t, c) => {
    const writer = c.sim.addClient();
    await writer.client.put('app/a', 'stored');
    const watch = await synced(c, { prefix });
    const mend = c.suffer('down');
    t.true(await c.waits(writer.client.put('app/b', 'lost')));
    t.true(slotOf(c.primary, 'app/b') >= 0);
    c.kill();
    writer.process.crash(false);
    mend();
    await c.start();
    t.deepEqual(await watch.through('synced'), ['stale', 'reset data-loss', 'list app/a=stored', 'synced']);
  },
);

scenario(
  'C13: with write-through, a watch reports `stale` and delivers no changes while the store hangs',
  { stores: THROUGH },
  async (t, c) => {
    const registration = await c.client.register('app/service', 'up');
    const watch = await synced(c, { prefix });
    const mend = c.suffer('stalled');
    const writing = c.client.put('app/a', '1', { timeoutMs: 100_000 });
    await c.until(() => slotOf(c.primary, 'app/a') >= 0);
    const closing = registration.close();
    t.deepEqual(await watch.through('stale'), ['stale']);
    mend();
    await Promise.all([writing, closing]);
    const lines = await watch.through('synced', 'release app/service');
    t.deepEqual(lines, ['write app/a=1', 'release app/service', 'synced']);
  },
);

scenario('C13: in write-behind mode, a stalled store does not delay watch events', { stores: BEHIND }, async (t, c) => {
  const watch = await synced(c, { prefix });
  c.suffer('stalled');
  await c.client.put('app/a', '1');
  t.deepEqual(await watch.through('write app/a=1'), ['write app/a=1']);
  t.deepEqual(c.storedKeys(), []);
});
