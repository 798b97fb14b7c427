import test from 'ava';
import { sqliteSiteOf } from './support/sqlite-site.ts';
import { batchOf, marksOf, opened, step } from './support/stores.ts';

test('a batch whose pages are mostly empty is read at one page per turn of the event loop', async (t) => {
  const store = await opened(t, sqliteSiteOf(t));
  const batch = batchOf(step(0, [['key', 'value', 1]], { isWhole: true }));
  const turns: number[] = [];
  let turn = 0;
  let counter = setImmediate(function count() {
    turn += 1;
    counter = setImmediate(count);
  });
  t.teardown(() => clearImmediate(counter));
  const next = () => (turns.push(turn) < 200 ? { rows: new Uint8Array(0), isLast: false } : batch.next());
  await store.write({ ...batch, next });
  t.is(new Set(turns).size, 200);
  t.deepEqual(await marksOf(store), [1]);
});

test('writing a page does not detach its buffer, which would slow down all typed arrays of the main thread', async (t) => {
  const store = await opened(t, sqliteSiteOf(t));
  const batch = batchOf(step(0, [['key', 'value', 1]], { isWhole: true }));
  const page = batch.next();
  await store.write({ ...batch, next: () => page });
  t.is(page?.rows.length, 30);
  t.deepEqual(await marksOf(store), [1]);
});
