/** L21: what happens to the queued lock request of a gateway whose node is killed, on a simulated cluster. */
import { defaultSettings } from '../../src/node/settings.ts';
import { scenario } from '../node/support/stored-cluster.ts';
import { SimGateway } from './support/simulated.ts';

const LEASE_MS = 60_000;
const SETUP = { clusterMap: { ...defaultSettings, maxLeaseMs: LEASE_MS } };

for (const role of ['a backup', 'the primary']) {
  scenario(`L21: a waiter whose gateway was killed with ${role} delays the next one briefly`, SETUP, async (t, c) => {
    const doomed = new SimGateway(c, role === 'a backup' ? c.backups[0] : c.primary);
    const [dead, live] = [await doomed.connect(), await new SimGateway(c, c.backups[1]).connect()];
    const [, handle] = (await live.call('KV.LOCK', 'job', 'LEASE', LEASE_MS, 'WAIT', 60_000)) as [string, string];
    dead.send(['KV.LOCK', 'job', 'LEASE', LEASE_MS, 'WAIT', 60_000]);
    await c.sleep(500);
    doomed.kill();
    await c.sleep(3000);
    t.is(await live.call('KV.UNLOCK', 'job', handle), 1);
    t.is(await live.call('KV.LOCK', 'job', 'WAIT', 500), null, 'the dead waiter holds the lock');
    t.true(Array.isArray(await live.call('KV.LOCK', 'job', 'WAIT', 1500)), 'its lease has ended early');
  });
}
