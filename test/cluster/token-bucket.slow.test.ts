/** C27: the bound of a token bucket on three node processes, whose primary is killed under load. */

import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { bucketKey } from '../../src/client/input/recipe-names.ts';
import type { Client } from '../../src/index.ts';
import {
  BUCKET,
  BucketLoad,
  CALLERS,
  describeInterval,
  ID,
  NAME,
  tightestInterval,
} from '../client/recipes/support/bucket-load.ts';
import { servingCluster } from '../helpers/process-cluster.ts';

const PORT = 26_937;
const REFILLED_TOKENS = 100;

test("C27: 64 callers never take more tokens than a token bucket's rate limit allows, even during a failover", async (t) => {
  const cluster = await servingCluster(t, PORT, { hasState: true, args: ['--partitions', '4'] });
  const clients = await Promise.all(Array.from({ length: 4 }, () => cluster.connect({ timeoutMs: 60_000 })));
  t.teardown(() => Promise.all(clients.map((client) => client.close())));
  const kv = clients[0] as Client;
  const startMs = performance.now();
  const load = new BucketLoad(clients, { nowMs: () => performance.now(), pause: () => Promise.resolve() });
  t.teardown(() => load.stop());
  const untilTaken = async (tokens: number): Promise<void> => {
    while (load.tokens < tokens && load.errors.length === 0) await sleep(20);
  };
  await untilTaken(BUCKET.capacity + REFILLED_TOKENS);
  const { primary } = await kv.locate(bucketKey(NAME, ID));
  await cluster.node(cluster.endpoints.indexOf(primary as string)).kill();
  await untilTaken(load.tokens + 2 * REFILLED_TOKENS);
  const tightest = tightestInterval(load.allowed);
  const seconds = (performance.now() - startMs) / 1000;
  t.log(`${CALLERS} callers made ${load.calls} calls in ${seconds.toFixed(1)} s, and took ${load.tokens} tokens`);
  t.log(describeInterval(tightest));
  t.not((await kv.locate(bucketKey(NAME, ID))).primary, primary);
  t.true(tightest.tokens <= tightest.bound);
  await load.stop();
  t.deepEqual(load.errors, []);
});
