import test from 'ava';
import { reservePort } from '../../../tools/reserve-port.ts';
import { connect } from '../../helpers/connect.ts';
import { servingCluster } from '../../helpers/process-cluster.ts';
import { redisClient } from '../support/clients.ts';

const EFFECTS = "redis.call('set', KEYS[1], 'x') redis.call('publish', 'events', 'x')";
const LOOPS = [
  'while true do pcall(function() while true do end end) end',
  "string.rep('a', 99):find(('.*'):rep(20) .. 'b')",
];

test('hundreds of scripts that write, publish and then never end cause no effect and no failover', async (t) => {
  t.timeout(120_000);
  const cluster = await servingCluster(t, await reservePort());
  await using client = await connect(cluster.endpoints);
  const epochOf = async (): Promise<bigint> => (await client.put('probe', 'x')) >> 32n;
  const epoch = await epochOf();
  const primary = (await client.locate('probe')).primary as string;
  const [subscriber, redis] = [await redisClient(t, primary), await redisClient(t, primary)];
  await subscriber.call('SUBSCRIBE', 'events');
  const keys = Array.from({ length: 300 }, (_, index) => `key${index}`);

  const replies = await redis.pipeline(...keys.map((key, at) => ['EVAL', `${EFFECTS} ${LOOPS[at % 2]}`, 1, key]));

  const stopped = replies.filter((reply) => `${reply}`.includes('exceeded the time limit'));
  t.true(stopped.length >= LOOPS.length);
  t.deepEqual(
    replies.filter((reply) => !stopped.includes(reply) && !`${reply}`.startsWith('-CLUSTERDOWN')),
    [],
  );
  t.is(await redis.call('EXISTS', ...keys), 0);
  await redis.call('PUBLISH', 'events', 'last');
  t.deepEqual(await subscriber.next(), ['message', 'events', 'last']);
  t.is(await epochOf(), epoch);
});
