/** C45: transactions whose callback, or a request in its async context, changes a key that the callback has read. */
import { OwnWrites } from '../../../src/client/requests/own-writes.ts';
import type { Client } from '../../../src/index.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

/** Runs a transaction that reads the key `a` and then calls `during`. Returns the outcome, the runs and the warnings. */
async function transact(c: StoredCluster, during: (kv: Client, run: number) => unknown): Promise<unknown[]> {
  const kv = c.sim.addClient({ timeoutMs: 20_000 }).client;
  let [runs, warnings] = [0, 0];
  kv.on('warning', ({ message }) => {
    if (message.includes("change 'a' outside the transaction")) warnings += 1;
  });
  await kv.put('a', '0');
  const outcome = kv.transaction(async (tx) => {
    await tx.get('a');
    await during(kv, ++runs);
    tx.put('result', '1');
    return 'committed';
  });
  return [await outcome.catch(({ code }) => code), runs, warnings];
}

scenario(
  'a callback that keeps changing a key that it has read warns once and fails after three runs',
  {},
  async (t, c) => {
    const writes: ((kv: Client) => unknown)[] = [
      (kv) => kv.incr('a'),
      (kv) => kv.namespace('').put(Buffer.from('a'), '1'),
      (kv) => kv.transaction(async (tx) => tx.put('a', `${await tx.get('a')}1`)),
      (kv) => kv.transaction(() => kv.incr('a')),
      async (kv) => (await kv.lock('a')).release({ value: '1' }),
    ];
    for (const write of writes) t.deepEqual(await transact(c, write), ['KV_USAGE', 3, 1], String(write));
    t.deepEqual([await c.client.get('result'), OwnWrites.running], [null, 0]);
  },
);

scenario("a conflict with another client restarts the count of a callback's own conflicts", {}, async (t, c) => {
  const outcome = await transact(c, (kv, run) => run < 6 && (run === 3 ? c.client : kv).incr('a'));
  t.deepEqual(outcome, ['committed', 6, 1]);
});

scenario('nested calls that do not change a value that was read are not blamed for conflicts', {}, async (t, c) => {
  const outcome = await transact(c, async (kv, run) => {
    await kv.transaction(async (tx) => tx.put('b', `${await tx.get('a')}`));
    await kv.expire('a', 60_000);
    await kv.atomic([{ expire: 'a', ttlMs: 60_000 }]);
    await kv.cas('a', 1n, '1');
    await t.throwsAsync(kv.atomic([{ incr: 'a', max: -1 }]), { code: 'KV_CONFLICT' });
    await t.throwsAsync(kv.put('\ud800', ''), { code: 'KV_BAD_KEY' });
    if (run < 5) await c.client.incr('a');
  });
  t.deepEqual(outcome, ['committed', 5, 0]);
});

scenario('unawaited writes fail a transaction only if it is too slow to be guarded', {}, async (t, c) => {
  const writes: Promise<unknown>[] = [];
  const fast = await transact(c, (kv) => {
    writes.push(kv.incr('a'));
    return c.sleep(50);
  });
  t.deepEqual(fast, ['committed', 3, 1]);
  // A queue starts its next task when the task of the callback ends.
  const slow = await transact(c, async (kv) => {
    await c.sleep(400);
    writes.push(kv.incr('a'));
  });
  t.deepEqual(slow, ['KV_USAGE', 3, 1]);
  await Promise.all(writes);
});

scenario(
  'a transaction that times out says whether its callback or another client changed the key',
  {},
  async (t, c) => {
    const kv = c.sim.addClient({ timeoutMs: 500 }).client;
    kv.on('warning', () => undefined);
    const conflictWith = (writer: Client): Promise<void> =>
      kv.transaction(async (tx) => {
        tx.put('result', `${await tx.get('a')}`);
        await writer.incr('a');
        await c.sleep(600);
      });
    await t.throwsAsync(conflictWith(kv), { code: 'KV_CONFLICT', message: /^timed out: .* change 'a' outside/ });
    await t.throwsAsync(conflictWith(c.client), { code: 'KV_CONFLICT', message: /^other clients changed/ });
  },
);

scenario(
  'a callback that creates its missing keys outside the transaction commits and warns once',
  {},
  async (t, c) => {
    const kv = c.sim.addClient().client;
    const warnings: unknown[] = [];
    kv.on('warning', (warning) => warnings.push(warning));
    await kv.transaction(async (tx) => {
      for (let at = 0; at < 100; at += 1) if ((await tx.get(`${at}`)) === null) await kv.cas(`${at}`, 0n, '0');
      tx.put('result', '1');
    });
    t.deepEqual([await kv.get('result'), warnings.length], ['1', 1]);
  },
);

scenario('a callback that always conflicts with itself is diagnosed even if the key varies', {}, async (t, c) => {
  const kv = c.sim.addClient({ timeoutMs: 2000 }).client.on('warning', () => undefined);
  let runs = 0;
  const rotate = (keys: number): Promise<void> =>
    kv.transaction(async (tx) => {
      const key = `${runs++ % keys}`;
      tx.put('result', `${await tx.get(key)}`);
      await kv.incr(key);
    });
  await t.throwsAsync(rotate(2), { code: 'KV_USAGE', message: /change '0' outside .* 5 runs/ });
  await t.throwsAsync(rotate(1e9), { code: 'KV_CONFLICT', message: /^timed out: .* outside the transaction/ });
});
