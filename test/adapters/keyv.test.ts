/** The Keyv adapter with both major versions of Keyv. */
import test from 'ava';
import { Keyv as Keyv6 } from 'keyv';
import Keyv5 from 'keyv5';
import { KeyvalStore } from '../../src/adapters/keyv.ts';
import { FileNode } from '../helpers/node.ts';

const server = new FileNode();

for (const [version, create] of [
  [5, (store: KeyvalStore, options = {}) => new Keyv5(store, options)],
  [6, (store: KeyvalStore, options = {}) => new Keyv6(store, options) as unknown as Keyv5],
] as const) {
  test(`Keyv ${version}: values, including binary and large ones, are returned unchanged`, async (t) => {
    const keyv = create(new KeyvalStore(await server.client(), { prefix: `values${version}` }));
    const values = [Buffer.from([0, 255, 128]), '\ud800', { list: [1, null] }, false, 'x'.repeat(200_000)];
    const keys = values.map((_, index) => `{key}/${index}`);
    t.deepEqual(await keyv.setMany(keys.map((key, index) => ({ key, value: values[index] }))), Array(5).fill(true));
    t.deepEqual(await keyv.getMany([...keys, 'missing']), [...values, undefined]);
    t.deepEqual(await keyv.hasMany(['{key}/0', 'missing']), [true, false]);
    const listed = await Array.fromAsync(keyv.iterator?.(undefined) ?? []);
    t.deepEqual(Object.fromEntries(listed), Object.fromEntries(keys.map((key, index) => [key, values[index]])));
    t.deepEqual<unknown, unknown>(await keyv.deleteMany(['{key}/0', 'missing']), version === 5 ? false : [true, false]);
  });

  test(`Keyv ${version}: the TTL of a cache entry becomes the TTL of its keyval key`, async (t) => {
    const kv = await server.client();
    const keyv = create(new KeyvalStore(kv, { prefix: `ttl${version}` }));
    await keyv.set('a', 1, 600_000);
    await keyv.setMany([{ key: 'b', value: 1, ttl: 600_000 }]);
    await keyv.set('c', 1);
    await keyv.set('d', 1, 0);
    const entries = await Array.fromAsync(kv.range({ prefix: `ttl${version}/` }));
    const minutes = entries.map(({ ttlMs }) => ttlMs && Math.ceil(ttlMs / 300_000) * 5);
    // A TTL of 0 means no expiry to Keyv 5, and an expired entry to Keyv 6.
    t.deepEqual(minutes, version === 5 ? [10, 10, null, null] : [10, 10, null]);
  });

  test(`Keyv ${version}: clear() affects only its own namespace`, async (t) => {
    const kv = await server.client();
    const all = [undefined, 'a', 'a:b', 'a::b', 'ab', 'a/b'].map((namespace) =>
      create(new KeyvalStore(kv, { prefix: `spaces${version}` }), { namespace }),
    );
    await Promise.all(all.map((keyv, index) => keyv.set('b:key', index)));
    for (const [cleared, keyv] of all.entries()) {
      await keyv.clear();
      const expected = all.map((_, index) => (index > cleared ? index : undefined));
      t.deepEqual(await Promise.all(all.map((other) => other.get('b:key'))), expected);
    }
  });
}

test('the Keyv store rejects a value that contains a function, and deletes the key when set() is given a negative TTL', async (t) => {
  const store = new KeyvalStore(await server.client());
  await t.throwsAsync(store.set('a', { value: () => 1 }), { code: 'KV_USAGE', message: /serializer/ });
  await store.set('a', 'old');
  await store.set('a', 'new', -1);
  t.false(await store.has('a'));
});
