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
