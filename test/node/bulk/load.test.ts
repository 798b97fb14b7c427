import test from 'ava';
import type { RowBatch } from '../../../src/bulk/row-batches.ts';
import { Load } from '../../../src/node/bulk/load.ts';
import type { Connection } from '../../../src/node/connection/connection.ts';

const ROWS = 2000;
const LIMITS = { partitions: 32, rowsMax: 256, bytesMax: 65_535 };

/** Returns a load whose text takes several steps to parse. */
function createLoad(): Load {
  const lines = Array.from({ length: ROWS }, (_, at) => JSON.stringify({ key: `key${at}`, value: 'v'.repeat(64) }));
  const text = new TextEncoder().encode(lines.join('\n'));
  return new Load({} as Connection, 1, 0, text.length, text);
}

test('a load that is parsed in several steps yields one batch for each partition', (t) => {
  const batches: RowBatch[] = [];
  for (const load = createLoad(); load.hasMore;) {
    const batch = load.next(LIMITS);
    if (batch !== null) batches.push(batch);
  }
  t.is(batches.length, LIMITS.partitions);
  t.is(new Set(batches.flatMap(({ lines }) => lines)).size, ROWS);
});

test('failing a load also fails the rows of its incomplete batches', (t) => {
  const load = createLoad();
  t.is(load.next(LIMITS), null);
  while (load.hasMore) load.failRows('KV_DEADLINE', 'too late');
  t.is(load.result.failed, ROWS);
});
