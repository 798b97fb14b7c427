// S11, S37: restarting nodes during a store outage does not change which keys are readable.
import type { ExecutionContext } from 'ava';
import { type StoredCluster, scenario, THROUGH } from '../support/stored-cluster.ts';

const STALLED = { code: 'KV_NO_QUORUM', message: /--store-mode through/ };
const CHANGED_KEYS = ['created', 'overwritten', 'deleted', 'given a TTL'];

/** Restarts each node in turn, so that every replica has been rebuilt from a snapshot. Calls `check` after each. */
async function restartEach(c: StoredCluster, check: () => Promise<void>): Promise<void> {
  for (const seat of c.seats) {
    c.kill([seat]);
    await c.sleep(3000);
    c.boot([seat]);
    await c.sleep(15_000);
    await check();
  }
}

async function checkReads(t: ExecutionContext, { client }: StoredCluster): Promise<void> {
  t.is(await client.get('unchanged'), 'old');
  t.is(await client.get('never written'), null);
  t.is(await client.lock('unchanged', ({ value }) => value), 'old');
  for (const key of CHANGED_KEYS) await t.throwsAsync(client.get(key, { timeoutMs: 500 }), STALLED, key);
}

scenario(
  'S37: after the nodes restart one by one during a store outage, reads fail only for keys whose changes have not been persisted',
  { stores: THROUGH },
  async (t, c) => {
    const { client } = c;
    for (const key of ['unchanged', ...CHANGED_KEYS.slice(1)]) await client.put(key, 'old');
    await c.stored();
    const mend = c.suffer('down');
    await Promise.allSettled([
      client.put('created', 'new', { timeoutMs: 5000 }),
      client.put('overwritten', 'new', { timeoutMs: 5000 }),
      client.delete('deleted', { timeoutMs: 5000 }),
      client.expire('given a TTL', 3_600_000, { timeoutMs: 5000 }),
    ]);
    await restartEach(c, () => checkReads(t, c));
    mend();
    await c.stored();
    t.deepEqual(await c.content(), { unchanged: 'old', created: 'new', overwritten: 'new', 'given a TTL': 'old' });
  },
);

scenario(
  'S37: after the nodes restart one by one during a store outage, a partition without unpersisted changes can still be read in full',
  { stores: THROUGH },
  async (t, c) => {
    await c.client.put('a', '1');
    await c.stored();
    c.suffer('down');
    await restartEach(c, async () => void t.deepEqual(await c.content(), { a: '1' }));
  },
);
