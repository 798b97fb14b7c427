import test from 'ava';
import { LiveTable } from '../../io/store/support/live-table.ts';
import { manyRows } from '../../io/store/support/stores.ts';

test('S3: a comparison retains no old values and ends although keys are added faster than it reads', (t) => {
  const table = new LiveTable(manyRows(1000, 1000));
  const batch = table.compare((page) => {
    for (let index = 0; index < 300; index += 1) table.put(`k1000500/${1000 + page}/${index}`, 'v'.repeat(1000));
    table.put(`k${1_000_999 - page}`, 'changed');
    t.is(table.keys.watchedBytes, 0);
  });
  let pages = 1;
  while (pages < 20 && !batch.next()?.compared) pages += 1;
  t.true(pages < 20);
});

test('S4: a comparison is aborted if it loses the notes of a change', (t) => {
  const table = new LiveTable(manyRows(1000, 1000));
  const batch = table.compare(() => table.put('a', 'changed'));
  t.not(batch.next(), null);
  table.remove('k1000000');
  table.keys.notes?.forgetRemovedNames(Number.POSITIVE_INFINITY);
  t.is(batch.next(), null);
});
