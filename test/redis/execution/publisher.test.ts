/** X10: the messages of a script whose channels are in other slots than its keys. */
import { ROUND_TRIP_10_MS } from '../../node/support/conditions.ts';
import { scenario } from '../../node/support/stored-cluster.ts';
import { SimGateway } from '../support/simulated.ts';

const SETUP = { ...ROUND_TRIP_10_MS, partitions: 4 };
const SCRIPT = `for i = 1, ARGV[1] + 0 do redis.call('publish', 'events', i .. string.rep(' ', ARGV[2])) end
  return redis.call('incr', KEYS[1])`;

scenario('messages share requests and arrive in order, even if they exceed one request', SETUP, async (t, c) => {
  const gateway = new SimGateway(c);
  const [redis, subscriber] = [await gateway.connect(), await gateway.connect()];
  await subscriber.call('SUBSCRIBE', 'events');
  const startMs = c.sim.world.nowMs;
  t.is(await redis.call('EVAL', SCRIPT, 1, 'n', 200, 10_000), 1);
  t.true(c.sim.world.nowMs - startMs < 500, 'a request for each message would take 4 s of virtual time');
  for (let count = 1; count <= 200; count += 1) t.is(Number(((await subscriber.next()) as string[])[2]), count);
});

scenario('messages that fail after the commit are logged, and their script succeeds', SETUP, async (t, c) => {
  const gateway = new SimGateway(c);
  const redis = await gateway.connect();
  gateway.beforeSending('events', () => {
    gateway.cutOff();
    return 0;
  });
  t.is(await redis.call('EVAL', SCRIPT, 1, 'n', 3, 0), 1);
  t.like(c.logged('Redis messages may not have been published'), [{ messages: 3, total: 3 }]);
});
