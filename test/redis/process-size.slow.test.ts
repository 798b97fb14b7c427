/** Checks the peak size of a node process whose Redis clients use very large values. */
import test from 'ava';
import { processBytesFor } from '../../src/node/memory-limits.ts';
import { freeAddresses } from '../../tools/cluster/addresses.ts';
import { processUsage } from '../../tools/proc.ts';
import { clusterFor } from '../helpers/process-cluster.ts';
import { freePortFor } from '../tools/start/ports.ts';
import { redisClient } from './support/clients.ts';

const MIB = 1024 * 1024;

test('a node stays within its process size while Redis clients fill it with two values and read them', async (t) => {
  const addresses = await freeAddresses(1, await freePortFor(1));
  const cluster = clusterFor(t, { addresses, args: ['--max-memory', '128M'] });
  await cluster.start();
  const client = await redisClient(t, cluster.endpoints[0] as string);
  const value = '0123456789'.repeat(6_000_000);
  t.is(await client.call('SET', 'a', value), '+OK');
  t.is(await client.call('SET', 'b', value, 'NX', 'EX', '1000'), '+OK');
  t.true(Number(await client.call('TTL', 'b')) > 0);
  for (const key of ['a', 'b']) t.true((await client.call('GET', key)) === value);
  const { peakBytes } = processUsage(cluster.node(0).pid);
  t.log(`the peak was ${Math.round(peakBytes / MIB)} MiB`);
  t.true(peakBytes <= processBytesFor(128 * MIB));
});
