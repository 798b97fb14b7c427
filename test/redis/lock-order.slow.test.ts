/** L5: the order in which KV.LOCK requests from different nodes are granted, on a simulated cluster. */
import type { RespClient } from '../../tools/resp-client.ts';
import { scenario } from '../node/support/stored-cluster.ts';
import { SimGateway } from './support/simulated.ts';

const LOCK = ['KV.LOCK', 'k', 'WAIT', 60_000];

/** Waits for the lock, adds `name` to `order`, and releases the lock. */
async function takeTurn(redis: RespClient, name: number, order: number[]): Promise<void> {
  const [, handle] = (await redis.call(...LOCK)) as string[];
  order.push(name);
  await redis.call('KV.UNLOCK', 'k', handle as string);
}

for (const fault of ['a gateway stalls', 'the primary is killed'])
  scenario(`L5: queued KV.LOCK requests from different nodes retain their order if ${fault}`, {}, async (t, c) => {
    const gateways = c.backups.map((seat) => new SimGateway(c, seat));
    const held = await c.client.lock('k');
    const order: number[] = [];
    const turns = [];
    for (let name = 0; name < 6; name += 1) {
      turns.push(takeTurn(await (gateways[name % 2] as SimGateway).connect(), name, order));
      await c.sleep(200);
    }
    const heal = fault === 'a gateway stalls' ? gateways[0]?.cutOff() : void c.kill([c.primary]);
    await c.sleep(500);
    const released = held.release();
    await c.sleep(2500);
    heal?.();
    await Promise.all([released, ...turns]);
    t.deepEqual(order, [0, 1, 2, 3, 4, 5]);
  });

scenario('L5: a KV.LOCK request is queued when it reaches the primary, not its own node', {}, async (t, c) => {
  const [slow, fast] = c.backups.map((seat) => new SimGateway(c, seat)) as [SimGateway, SimGateway];
  const held = await c.client.lock('k');
  const order: number[] = [];
  const heal = slow.cutOff();
  const first = takeTurn(await slow.connect(), 0, order);
  await c.sleep(200);
  const second = takeTurn(await fast.connect(), 1, order);
  await c.sleep(200);
  heal();
  await c.sleep(2000);
  await Promise.all([held.release(), first, second]);
  t.deepEqual(order, [1, 0]);
});
