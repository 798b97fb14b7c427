/** Moves of a primary are no outage for a client with `failFast`. All times are simulated. */
import type { Client } from '../../../src/client/client.ts';
import type { NodeLink } from '../../../src/client/connection/node-link.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { type Setup, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { timed } from '../support/outages.ts';

const quality = { delayMs: 5, jitterMs: 0.5, bytesPerMs: 100_000, tears: 0 };
const TEN_MS_APART: Setup = { network: { quality, roomBytes: 2 ** 20, giveUpMs: 60_000 } };
/** The first stays are too short for a periodic probe. The later ones include stays that are longer than an outage. */
const STAYS_MS = Array.from({ length: 200 }, (_, move) => (move < 100 ? 0 : ([3000, 0, 150, 30, 500][move % 5] ?? 0)));

async function movePrimary(c: StoredCluster, to: Seat): Promise<void> {
  await c.client.admin().transfer(0, to.address);
  await c.until(() => c.primary === to && c.client.dispatcher.router.linkOf(0)?.endpoint === to.address);
}

async function findKeysOfFirstPartition(kv: Client, count: number): Promise<string[]> {
  const keys: string[] = [];
  for (let index = 0; keys.length < count; index += 1)
    if ((await kv.locate(`key-${index}`)).partition === 0) keys.push(`key-${index}`);
  return keys;
}

for (const partitions of [1, 8]) {
  scenario(
    `R28: 200 moves of a primary among three nodes fail no call with failFast (partitions: ${partitions})`,
    { ...TEN_MS_APART, partitions },
    async (t, c) => {
      const clients = [0, 1, 2, 3].map(() => c.sim.addClient({ failFast: true }).client);
      const keys = await findKeysOfFirstPartition(c.client, 12);
      const codes: string[] = [];
      for (const [move, stayMs] of STAYS_MS.entries()) {
        let isMoving = true;
        const callers = keys.map(async (key, index) => {
          const kv = clients[index % clients.length] as Client;
          const calls = [() => kv.get(key), () => kv.put(key, ''), () => kv.lock(key, () => undefined)];
          for (await c.sleep(3 * index); isMoving; await c.sleep(30))
            codes.push((await timed(c, calls[index % calls.length] as () => Promise<unknown>)).code);
        });
        await movePrimary(c, c.backups[move % 3 === 0 ? 1 : 0]);
        await c.client.get(keys[0] as string);
        await c.sleep(Math.min(stayMs, 100));
        isMoving = false;
        await Promise.all([...callers, c.sleep(Math.max(0, stayMs - 100))]);
      }
      t.true(codes.length > 2000);
      t.is(codes.filter((code) => code !== 'ok').length, 0);
    },
  );
}

for (const role of ['previous', 'next']) {
  scenario(
    `R28: a move is no outage while a slow consumer delays the replies of the ${role} primary`,
    TEN_MS_APART,
    async (t, c) => {
      const kv = c.sim.addClient({ failFast: true, timeoutMs: 20_000 }).client;
      await kv.get('key');
      await c.sleep(500);
      const [next] = c.backups;
      const { address } = role === 'next' ? next : c.primary;
      const link = kv.dispatcher.links.find(({ endpoint }) => endpoint === address) as NodeLink;
      link.stopReading();
      await c.sleep(4000);
      const during = timed(c, () => kv.get('key'));
      await movePrimary(c, next);
      const after = timed(c, () => kv.get('key'));
      await c.sleep(4000);
      link.resumeReading();
      t.deepEqual([(await during).code, (await after).code], ['ok', 'ok']);
    },
  );
}

scenario('R28: a failover is no outage if the last probe was queued for a long time', TEN_MS_APART, async (t, c) => {
  const kv = c.sim.addClient({ failFast: true }).client;
  await kv.put('key', 'value');
  await c.sleep(500);
  const link = kv.dispatcher.router.linkOf(0) as NodeLink;
  link.stopReading();
  await c.sleep(4000);
  c.kill([c.primary]);
  link.reset();
  await c.sleep(20);
  t.is(await kv.get('key'), 'value');
});

scenario('R17: consecutive moves of a primary each delay a write by less than 300 ms', TEN_MS_APART, async (t, c) => {
  // Each move uses an epoch, and a primary waits if the epochs would overtake the seconds of the clock (L2).
  await c.sleep(30_000);
  for (let move = 0; move < 30; move += 1) {
    await movePrimary(c, c.backups[move % 3 === 0 ? 1 : 0]);
    const { code, ms } = await timed(c, () => c.client.put('key', ''));
    t.true(code === 'ok' && ms < 300, `${code} after ${ms} ms`);
  }
});
