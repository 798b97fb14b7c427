import test from 'ava';
import { reservePort } from '../../../tools/reserve-port.ts';
import { connect } from '../../helpers/connect.ts';
import { servingCluster } from '../../helpers/process-cluster.ts';
import { redisClient } from '../support/clients.ts';

test('locks proceed and no node fails over while edits from all nodes flood a hash of 1 MB', async (t) => {
  t.timeout(120_000);
  const cluster = await servingCluster(t, await reservePort());
  await using client = await connect(cluster.endpoints);
  const redis = await redisClient(t, cluster.endpoints[0] as string);
  const fields = Array.from({ length: 19_000 }, (_, at) => [`${at}`.padStart(50, 'm'), 0]);
  t.is(await redis.call('HSET', '{a}hash', ...fields.flat()), fields.length);
  const epochOf = async (): Promise<bigint> => (await client.put('{a}probe', 'x')) >> 32n;
  const epoch = await epochOf();
  const sums: number[] = [];
  let [locks, isDone] = [0, false];
  const flood = async (address: string): Promise<void> => {
    const editor = await redisClient(t, address);
    const edits = Array.from({ length: 20 }, () => ['HINCRBY', '{a}hash', 'n', 1]);
    while (!isDone) sums.push(...(await editor.pipeline(...edits)).map(Number));
  };
  const lock = async (): Promise<void> => {
    for (; !isDone && (locks < 50 || sums.length < 300); locks += 1) await (await client.lock('{a}lock')).release();
    isDone = true;
  };
  t.teardown(() => {
    isDone = true;
  });

  await Promise.all([lock(), ...[...cluster.endpoints, ...cluster.endpoints].map(flood)]);

  t.deepEqual(
    sums.toSorted((a, b) => a - b),
    sums.map((_, at) => at + 1),
  );
  t.is(await epochOf(), epoch);
});
