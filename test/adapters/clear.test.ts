/** An adapter's `clear` takes effect in the order of the calls, even if it is not awaited. */
import test from 'ava';
import { Keyv as Keyv6 } from 'keyv';
import Keyv5 from 'keyv5';
import { KeyvalSessionStore } from '../../src/adapters/express-session.ts';
import { KeySpace } from '../../src/adapters/key-space.ts';
import { KeyvalStore } from '../../src/adapters/keyv.ts';
import { FileNode } from '../helpers/node.ts';
import { adapters, keysUnder, sessionOf } from './support/adapters.ts';

const server = new FileNode();

for (const [name, create] of Object.entries(adapters)) {
  test(`the storage adapter for the ${name} library deletes earlier writes on clear(), but not later ones`, async (t) => {
    const store = create(await server.client(), { prefix: name });
    await Promise.all([store.write('old'), store.write('again')]);
    const calls = [store.write('earlier'), store.clear(), store.write('again'), store.write('later')];
    t.false(await store.has('old'));
    await Promise.all(calls);
    t.deepEqual(await Promise.all(['earlier', 'again', 'later'].map(store.has)), [false, true, true]);
  });
}

for (const [version, Keyv] of [
  [5, Keyv5],
  [6, Keyv6 as unknown as typeof Keyv5],
] as const) {
  test(`Keyv ${version}: clear() does not delete a later set(), even if clear() is not awaited`, async (t) => {
    const keyv = new Keyv(new KeyvalStore(await server.client(), { prefix: `keyv${version}` }));
    await keyv.set('a', 'old');
    await Promise.all([keyv.clear(), keyv.set('a', 'new')]);
    t.is(await keyv.get('a'), 'new');
  });
}

for (const isIndexed of [false, true]) {
  test(`the express-session store runs clear(), set() and touch() in call order, ${isIndexed ? 'with' : 'without'} an index of sessions by user`, async (t) => {
    const kv = await server.client();
    const prefix = `steps-${isIndexed}/`;
    const store = new KeyvalSessionStore(kv, { prefix, ...(isIndexed && { userOf: ({ user }) => user }) });
    for (const id of ['old', 'again']) await store.set(id, sessionOf('ada'));
    await Promise.all([
      store.touch('earlier', sessionOf('ada')),
      store.set('earlier', sessionOf('ada')),
      store.clear(),
      store.set('again', sessionOf('bob')),
    ]);
    t.deepEqual(await store.all(), { again: sessionOf('bob') });
    t.is((await keysUnder(kv, prefix)).length, isIndexed ? 2 : 1);
  });
}

test("when a library such as Keyv clears a key prefix, keys that had to be shortened to fit keyval's length limit are deleted too", async (t) => {
  const { text } = await server.client();
  const keys = new KeySpace('long/');
  const start = `${'x'.repeat(300)}a`;
  const names = [`${start}1`, `${start}2`, `${'x'.repeat(300)}b`].map((name) => name.padEnd(70_000, 'y'));
  for (const name of names) await keys.write(text, name, 'old', Infinity);
  await Promise.all([keys.clear(text, start), keys.write(text, names[1], 'new', Infinity)]);
  t.deepEqual(await Promise.all(names.map((name) => keys.read(text, name))), [undefined, 'new', 'old']);
});
