/** How long a lock stays held, and how soon its holder learns of a loss, in simulated time (L3). */
import { scenario } from '../../node/support/stored-cluster.ts';

scenario('L3: a lock stays held for ten lease durations while its client renews it', {}, async (t, c) => {
  const lock = await c.sim.addClient({ name: 'holder' }).client.lock('k', { leaseMs: 1000 });
  await c.sleep(10_000);
  t.true(lock.held);
  t.is(await c.client.tryLock('k'), null);
});

scenario("a lock's signal aborts within 100 ms after an operator breaks the lock", {}, async (t, c) => {
  const lock = await c.sim.addClient({ name: 'holder' }).client.lock('k');
  await c.client.admin().breakLock('k');
  await c.sleep(100);
  t.true(lock.signal.aborted);
});
