/** Long queues of a client's operations on one key, on a simulated cluster (R29). */
import { LOCAL_THROUGH, scenario } from '../../node/support/stored-cluster.ts';

scenario(
  '4,000 queued read-and-increment transactions do not time out as long as the queue makes progress',
  { stores: [LOCAL_THROUGH] },
  async (t, c) => {
    const { client } = c.sim.addClient();
    const startMs = c.sim.world.nowMs;
    const calls = Array.from({ length: 4000 }, () => client.atomic([{ get: 'n' }, { incr: 'n' }]));
    t.true((await Promise.all(calls)).every(({ values }, index) => Number(values[0]) === index));
    t.true(c.sim.world.nowMs - startMs > client.timeoutMs);
  },
);

scenario(
  "when the backing store stalls and a client's reads and writes pile up, its lock requests for keys with the same hash tag are still granted",
  { stores: [LOCAL_THROUGH] },
  async (t, c) => {
    const { client } = c.sim.addClient();
    await client.put('{t}a', '0');
    c.suffer('stalled');
    const calls: Promise<unknown>[] = [];
    const locks: Promise<unknown>[] = [];
    for (let step = 0; step < 400; step += 1) {
      calls.push(Promise.allSettled([client.incr('{t}a'), client.get('{t}a')]));
      if (step % 50 === 1)
        locks.push(client.lock(`{t}${step}`, { fetch: false, timeoutMs: 1000 }).catch((error) => error));
      await c.sleep(20);
    }
    await Promise.all(calls);
    t.deepEqual(
      (await Promise.all(locks)).filter((lock) => lock instanceof Error),
      [],
    );
  },
);
