/** Slow and stalled readers of a large value, which stream it as an HTTP gateway does, on a simulated cluster. */
import { StreamedRead } from '../../../src/client/requests/streamed-values.ts';
import { STUCK_MS } from '../../../src/node/connection/connection.ts';
import { TRANSFER_BYTES_PER_MS_MIN } from '../../../src/protocol/limits.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

const MIB = 2 ** 20;
const VALUE = 'x'.repeat(6 * MIB);
const SETUP = { nodes: 2, replicas: 2 };

/** Starts a read and overwrites its key, so that the read cannot resume on another connection. */
async function startRead(c: StoredCluster, isRelayed: boolean): Promise<(bytes: number) => Promise<void>> {
  await c.client.put('large', VALUE);
  const { address } = isRelayed ? c.backups[0] : c.primary;
  const { client } = c.sim.addClient({ directRouting: false }, undefined, [address]);
  const read = new StreamedRead(client.dispatcher, Buffer.from('large'), 5000, () => undefined);
  await read.outline;
  await c.client.put('large', 'new');
  return async (bytes) => {
    for (let left = bytes; left > 0;) left -= (await read.next()).length;
  };
}

for (const isRelayed of [false, true]) {
  const route = isRelayed ? 'a relayed' : 'a direct';

  scenario(`${route} read of a large value completes in bursts at the minimum rate`, SETUP, async (t, c) => {
    const consume = await startRead(c, isRelayed);
    await consume(MIB);
    await c.sleep(MIB / TRANSFER_BYTES_PER_MS_MIN);
    await t.notThrowsAsync(consume(VALUE.length - MIB));
    t.deepEqual(c.logged('connection dropped'), []);
  });

  scenario(`${route} read of a large value is disconnected if it stalls`, SETUP, async (t, c) => {
    const consume = await startRead(c, isRelayed);
    await c.sleep(STUCK_MS + VALUE.length / TRANSFER_BYTES_PER_MS_MIN);
    t.is(c.logged('connection dropped').length, isRelayed ? 2 : 1);
    await t.throwsAsync(consume(VALUE.length), { code: 'KV_NO_QUORUM' });
  });
}
