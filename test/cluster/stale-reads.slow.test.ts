// Tests R13 with real processes: while the primary is frozen, the backups serve stale reads and report their age.

import test from 'ava';
import type { Client, Entry } from '../../src/index.ts';
import { servingCluster } from '../helpers/process-cluster.ts';

const PORT = 28_350;

/** Repeats a stale read until `isWanted` accepts the entry. */
async function staleUntil(
  kv: Client,
  key: string,
  isWanted: (entry: Entry<string>) => boolean,
): Promise<Entry<string>> {
  for (;;) {
    const entry = await kv.getEntry(key, { reads: 'stale' });
    if (entry !== null && isWanted(entry)) return entry;
  }
}

test.serial(
  'R13: reads that allow stale data succeed while two of three nodes are frozen, and report that the data is getting older',
  async (t) => {
    const cluster = await servingCluster(t, PORT);
    const kv = await cluster.connect({ timeoutMs: 20_000 });
    t.teardown(() => kv.close());
    const keys = Array.from({ length: 30 }, (_, index) => `key:${index}`);
    const revisions = await Promise.all(keys.map((key) => kv.put(key, 'value')));
    // All three nodes soon have the committed values and an upper bound for their age.
    const known = (await kv.getEntry(keys[0] as string)) as Entry<string>;
    t.is(known.staleMs, null);
    for (const key of keys) {
      for (let time = 0; time < 5; time += 1) {
        const { staleMs, value } = await staleUntil(kv, key, (entry) => entry.staleMs !== Number.POSITIVE_INFINITY);
        t.is(value, 'value');
        t.true(staleMs !== null && staleMs >= 0);
      }
    }
    const frozen = 1;
    void cluster.node(frozen).signal('SIGSTOP');
    const entries = await Promise.all(keys.map((key) => kv.getEntry(key, { reads: 'stale' })));
    for (const [index, entry] of entries.entries()) {
      t.like(entry, { value: 'value', revision: revisions[index], ttlMs: null });
      t.true(entry?.staleMs !== null);
    }
    // With two of three nodes frozen, no failover is possible. The third serves its own data, whose age grows.
    void cluster.node(0).signal('SIGSTOP');
    const alone = await staleUntil(kv, keys[0] as string, ({ staleMs }) => (staleMs ?? 0) > 700);
    t.is(alone.value, 'value');
    await Promise.all(
      keys.map((key) => kv.getEntry(key, { reads: 'stale' }).then((entry) => t.is(entry?.value, 'value'))),
    );
    void cluster.node(0).signal('SIGCONT');
    void cluster.node(frozen).signal('SIGCONT');
    await kv.put(keys[0] as string, 'after');
    t.is((await staleUntil(kv, keys[0] as string, ({ value }) => value === 'after')).value, 'after');
  },
);
