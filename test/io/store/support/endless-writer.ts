/** Writes batches to the store at the given URL until it is killed, and prints the number of each committed batch. */
import { writeSync } from 'node:fs';
import { batchOf, marksOf, proxyOf, type Row, step, USER } from './stores.ts';

const KEYS = 4000;
const GROUPS = 20;

/** Returns all rows after batch number `batch`. The first batch writes all keys, and each later one a twentieth. */
export function rowsAfter(batch: number): Row[] {
  return Array.from({ length: KEYS }, (_, index) => {
    const last = Math.max(1, batch - ((batch + index) % GROUPS));
    return [`k${10_000 + index}`, `${last}`.padEnd(100, '.'), last];
  });
}

if (import.meta.main) {
  const [url = '', mode, deferMs] = process.argv.slice(2);
  // With these limits, a merge is running most of the time.
  const store = proxyOf(url, '', {
    limits: { burstRows: 0, sliceMs: 0, mergeMs: 10, logBytes: 2 ** 21 },
  });
  await store.open(USER);
  for (let [from = 0] = await marksOf(store); ; from += 1) {
    const batch = batchOf(
      step(
        from,
        rowsAfter(from + 1).filter((row) => row[2] > from),
        { keys: KEYS },
      ),
    );
    await store.write({ ...batch, deferMs: Number(deferMs), mayJournal: mode === 'through' });
    writeSync(1, `${from + 1}\n`);
  }
}
