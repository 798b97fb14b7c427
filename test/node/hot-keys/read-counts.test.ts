import test from 'ava';
import { ReadCounts } from '../../../src/node/hot-keys/read-counts.ts';

test('P4: sampling of reads finds one hot key among many rarely read keys', (t) => {
  for (const phase of [0, 5, 15]) {
    const counts = new ReadCounts(1000, phase);
    for (let read = 0; read < 128_000; read += 1) {
      const key = Buffer.from(read % 32 === phase ? 'popular' : `key ${read}`);
      counts.read(key, 0, key.length, true);
    }
    const found = counts.take(2);
    t.deepEqual(
      found.map(({ key }) => `${key}`),
      ['popular'],
    );
    t.true(found.every(({ reads, movableReads }) => reads > 1600 && reads < 2400 && movableReads === reads));
    t.deepEqual(counts.take(1), []);
  }
});
