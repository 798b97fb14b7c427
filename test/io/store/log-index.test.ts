import test from 'ava';
import { LOG_END, LOG_START, LogIndex } from '../../../src/io/store/log-index.ts';
import { batchOf, type Row, step } from './support/stores.ts';

/** Returns an index in which two rows fill a range. Each chunk has one row for each letter of its name. */
function indexOf(dueMsByChunk: Record<string, number>): LogIndex {
  const index = new LogIndex(46);
  for (const [id, [keys, dueMs]] of Object.entries(dueMsByChunk).entries()) {
    const rows = batchOf(
      step(
        0,
        [...keys].map((key): Row => [key, '', 1]),
      ),
    ).next()?.rows as Uint8Array;
    index.add({ id, bytes: rows.length, checksum: 0 }, rows, dueMs);
  }
  return index;
}

test('a LogIndex divides the keys into ranges of equal size', (t) => {
  const index = indexOf({ e: 0, b: 0, d: 0, a: 0, c: 0 });
  t.deepEqual(
    [LOG_START, 'c', 'e'].map((from) => index.rangeFrom(from).to),
    ['c', 'e', LOG_END],
  );
});

test('a LogIndex finds the chunks that span a range, even if their rows are not sorted', (t) => {
  const chunks = indexOf({ xay: 0, ab: 0, ca: 0, ef: 0 }).chunksIn({ from: 'c', to: 'e' });
  t.deepEqual(
    chunks.map(({ id }) => id),
    [0, 2],
  );
});

test('a merge is due early enough for the ranges between the cursor and the oldest chunk', (t) => {
  const index = indexOf({ a: 900, b: 900, c: 900, d: 900, e: 500 });
  t.is(index.dueMs(100), 300);
  index.cursor = 'e';
  t.is(index.dueMs(100), 500);
});
