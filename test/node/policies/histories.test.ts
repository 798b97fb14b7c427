/** Tests which records the writes to a prefix with a history leave on a simulated cluster (Q9 to Q14). */
import { scenario } from '../support/stored-cluster.ts';
import { savedValues } from './support.ts';

scenario('a key retains its last values, and failed conditions push none out', { partitions: 4 }, async (t, c) => {
  const kv = c.client;
  await kv.put('config/old', 'from before the policy');
  await kv.admin().setPolicy('config/', { history: 3 });
  await kv.put('config/old', 'new');
  t.deepEqual(await savedValues(kv, 'config/old'), ['from before the policy']);
  for (const value of 'abc') await kv.put('config/k', value);
  t.deepEqual(await savedValues(kv, 'config/k'), [null, 'a', 'b']);
  for (const value of 'def') await kv.put('config/k', value);
  t.deepEqual(await savedValues(kv, 'config/k'), ['a', 'b', 'c', 'd', 'e']);
  for (let count = 0; count < 30; count += 1)
    await t.throwsAsync(
      kv.atomic([
        { check: 'config/k', value: 'x' },
        { put: 'config/k', value: 'y' },
      ]),
      { code: 'KV_CONFLICT' },
    );
  t.deepEqual(await savedValues(kv, 'config/k'), ['b', 'c', 'd', 'e', 'f']);
});

scenario('unchanged writes get revisions, but push no version out and are not listed', {}, async (t, c) => {
  const kv = c.client;
  await kv.admin().setPolicy('c/', { history: 2 });
  // The large values differ only in their last byte.
  for (const [key, start] of [
    ['c/small', ''],
    ['c/large', 'x'.repeat(100_000)],
  ] as const) {
    const [good, bad] = [`${start}g`, `${start}b`];
    const revisions: bigint[] = [];
    for (const value of [good, good, bad, bad, bad, bad, bad, bad]) revisions.push(await kv.put(key, value));
    t.is(new Set(revisions).size, 8);
    t.deepEqual(await savedValues(kv, key), [null, good, bad]);
    for (const values of [true, false])
      t.deepEqual(await Array.fromAsync(kv.history(key, { values }), ({ revision }) => revision), [revisions[1], 0n]);
    await t.throwsAsync(kv.rollback(key, revisions[0] as bigint), { code: 'KV_NOT_FOUND', message: /unchanged write/ });
    await kv.rollback(key, revisions[1] as bigint);
    t.is(await kv.get(key), good);
  }
});

scenario(
  'a record says whether the key was absent or had a TTL, and no value is mistaken for that',
  {},
  async (t, c) => {
    const kv = c.client;
    await kv.admin().setPolicy('c/', { history: 9 });
    await kv.put('c/k', 'absent');
    await kv.put('c/k', 'expiring', { ttlMs: 600_000 });
    await kv.put('c/k', 'ttl');
    await kv.put('c/k', 'last');
    for (const values of [true, false])
      t.deepEqual(await Array.fromAsync(kv.history('c/k', { values }), ({ hadTtl }) => hadTtl), [
        undefined,
        true,
        undefined,
        false,
      ]);
  },
);

scenario('new records follow an imported one with a higher revision and a later time', {}, async (t, c) => {
  const kv = c.client;
  const later = `f000000000000007${'1'.padStart(16, '0')}f00000000000/.keep`;
  await kv.put(`.keyval-history/c/k\0{c/k}${later}`, 'imported');
  await kv.put('c/k', 'a');
  await kv.admin().setPolicy('c/', { history: 2 });
  for (const value of 'bc') await kv.put('c/k', value);
  t.deepEqual(await savedValues(kv, 'c/k'), ['imported', 'a', 'b']);
  for (const value of 'de') await kv.put('c/k', value);
  const versions = await Array.fromAsync(kv.history('c/k'), ({ value, replacedAt }) => [value, Number(replacedAt)]);
  t.deepEqual(
    versions,
    ['d', 'c', 'b', 'a'].map((value) => [value, 0xf00000000000]),
  );
});

scenario('history=off exempts a prefix from an enclosing history, until history=inherit', {}, async (t, c) => {
  const admin = c.client.admin();
  const savedAfterWrites = async (key: string): Promise<unknown[]> => {
    await c.client.put(key, 'secret');
    await c.client.delete(key);
    return savedValues(c.client, key);
  };
  await admin.setPolicy('app/tokens/', { history: 'off' });
  t.deepEqual(await admin.policies(), []);
  for (const prefix of ['app/', 'app/tokens/public/']) await admin.setPolicy(prefix, { history: 3 });
  await admin.setPolicy('app/tokens/', { history: 'off' });
  t.deepEqual(await savedAfterWrites('app/tokens/a'), []);
  for (const key of ['app/a', 'app/tokens/public/a']) t.deepEqual(await savedAfterWrites(key), [null, 'secret']);
  await admin.setPolicy('app/tokens/', { history: 'inherit' });
  t.deepEqual(await savedAfterWrites('app/tokens/a'), [null, 'secret']);
});
