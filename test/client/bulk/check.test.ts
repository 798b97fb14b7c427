/** `Client.check` while the replicas of a partition change their roles, in the simulator. */
import { ROUND_TRIP_10_MS } from '../../node/support/conditions.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { scenario } from '../../node/support/stored-cluster.ts';

scenario("check() reports 'unknown' while a new primary waits to start its epoch", {}, async (t, c) => {
  await c.client.put('key', 'value');
  const [successor] = c.backups;
  const { context } = nodeOf(successor);
  // An epoch does not start before the primary's wall clock has reached it (L2).
  const { clock } = context.ports;
  const unixMs = clock.unixMs.bind(clock);
  clock.unixMs = () => unixMs() - 3000;
  const transfer = c.client.admin().transfer(0, successor.address);
  await c.until(() => context.elected.has(0));
  const [during] = await Array.fromAsync(c.client.check());
  t.is(during?.verdict, 'unknown');
  t.regex(`${during?.reason}`, new RegExp(`${successor.address}: KV_NO_QUORUM: .* is starting`));
  clock.unixMs = unixMs;
  await transfer;
  await c.served();
  t.like(await Array.fromAsync(c.client.check()), [{ verdict: 'same', reason: null }]);
});

scenario(
  "check() reports 'same' during a rolling restart only for all three replicas",
  ROUND_TRIP_10_MS,
  async (t, c) => {
    const { client } = c;
    await client.put('key', 'value');
    const results = new Set<string>();
    for (const seat of c.seats) {
      await c.stop([seat]);
      const heal = c.cutOff(seat);
      c.boot([seat]);
      for (let round = 0; round < 60; round += 1) {
        if (round === 30) heal();
        for await (const { verdict, replicas } of client.check())
          results.add(verdict === 'unknown' ? verdict : `${verdict} ${replicas.length}`);
        await c.sleep(50);
      }
      await c.served();
    }
    t.deepEqual([...results].sort(), ['same 3', 'unknown']);
  },
);

scenario(
  "check() reports 'unknown' for a replica that has moved to a failed node since the check started",
  { partitions: 16 },
  async (t, c) => {
    await c.client.put('key', 'value');
    const check = c.client.check()[Symbol.asyncIterator]();
    await check.next();
    await c.sleep(500);
    const added = c.sim.addSeat('');
    await c.sleep(30_000);
    c.kill([added]);
    const results = await Array.fromAsync({ [Symbol.asyncIterator]: () => check });
    const incomplete = results.filter(({ replicas }) => replicas.length < 3);
    t.deepEqual([...new Set(incomplete.map(({ verdict }) => verdict))], ['unknown']);
    t.true(incomplete.some(({ reason }) => reason?.includes('a replica has moved')));
  },
);

scenario(
  'check() names only the node that is cut off from its peers, and ignores it once it is replaced',
  { ...ROUND_TRIP_10_MS, nodes: 5, partitions: 4 },
  async (t, c) => {
    const { client } = c;
    const [isolated] = c.seats as [(typeof c.seats)[0]];
    const outcomes = async (): Promise<string[]> => {
      for (let at = 0; at < 20; at += 1) await client.put(`key-${at}`, 'value');
      const results = await Array.fromAsync(client.check());
      return [
        ...new Set(results.map(({ verdict, replicas, reason }) => reason ?? `${verdict} ${replicas.length}`)),
      ].sort();
    };
    t.deepEqual(await outcomes(), ['same 3']);
    c.cutOff(isolated);
    t.deepEqual(await outcomes(), [`${isolated.address} did not reach the requested revision in time`, 'same 3']);
    await c.sleep(120_000);
    t.deepEqual(await outcomes(), ['same 3']);
  },
);
