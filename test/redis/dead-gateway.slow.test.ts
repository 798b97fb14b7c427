import test from 'ava';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { servingCluster } from '../helpers/process-cluster.ts';
import { redisClient } from './support/clients.ts';

/** The keys are spread over the partitions, so the killed node is the primary of some of them. */
const KEYS = Array.from({ length: 12 }, (_, index) => `job:${index * 37}`);

test("L21: waiters whose node was killed do not block the queue for their lease, whichever node is the lock's primary", async (t) => {
  const cluster = await servingCluster(t, await reservePort());
  const { address } = cluster.node(0);
  const [live, dead] = [await redisClient(t, address), await redisClient(t, cluster.node(1).address)];
  const handles: string[] = [];
  for (const key of KEYS) {
    const [, handle] = (await live.call('KV.LOCK', key, 'LEASE', 60_000, 'WAIT', 10_000)) as [string, string];
    handles.push(handle);
    dead.send(['KV.LOCK', key, 'LEASE', 60_000, 'WAIT', 60_000, 'LABEL', 'doomed']);
    await until(async () => (await (await fetch(`http://${address}/locks?key=${key}`)).text()).includes('doomed'), {
      goal: `the request for ${key} is queued`,
    });
  }
  dead.socket.on('error', () => undefined);
  await cluster.node(1).kill();
  for (const [index, key] of KEYS.entries()) t.is(await live.call('KV.UNLOCK', key, handles[index] as string), 1);
  for (const key of KEYS) t.true(Array.isArray(await live.call('KV.LOCK', key, 'WAIT', 20_000)), key);
});
