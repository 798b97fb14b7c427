// C22: the lock of a registration skips the wait after a restart, so it does not prove that the wait has ended.
import { defaultSettings } from '../../../src/node/settings.ts';
import { LOCAL_BEHIND, scenario } from '../support/stored-cluster.ts';

const LEASE_MS = 30_000;
const SETUP = { clusterMap: { ...defaultSettings, maxLeaseMs: LEASE_MS }, store: LOCAL_BEHIND };

scenario(
  'C22: after a cluster restart, a call to `register()` does not end the period in which new locks wait for pre-restart leases to expire',
  SETUP,
  async (t, c) => {
    await c.sim.addClient().client.lock('job', { leaseMs: LEASE_MS, renew: false });
    await c.stop();
    await c.start();
    await c.client.register('service', 'up');
    await c.until(() => c.map.partitions[0]?.isr.length === 3);
    await c.stop([c.primary]);
    await c.client.put('after', 'the hand-over');
    await t.throwsAsync(c.client.lock('job', { waitMs: 0 }), { message: /^no lock is granted for another/ });
  },
);
