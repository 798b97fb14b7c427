/** Compares the send mutex with a FIFO queue as its model. */
import test from 'ava';
import { SendMutex } from '../../src/protocol/writer-queue.ts';
import fc from '../helpers/fast-check.ts';

test('the send mutex behaves like a FIFO queue for random sequences of acquire and release', async (t) => {
  const steps = fc.array(fc.boolean(), { maxLength: 60 });
  const run = fc.property(steps, async (list) => {
    const mutex = new SendMutex();
    const line: number[] = []; // The first entry is the holder.
    const granted: number[] = [];
    const expected: number[] = [];
    let last = 0;
    for (const asks of list) {
      if (asks) {
        last += 1;
        const name = last;
        line.push(name);
        if (line.length === 1) expected.push(name);
        void mutex.acquire().then(() => granted.push(name));
      } else if (line.length > 0) {
        line.shift();
        if (line[0] !== undefined) expected.push(line[0]);
        mutex.release();
      }
      await null;
      await null;
      t.is(mutex.held, line.length > 0);
      t.deepEqual(granted, expected);
    }
  });
  await fc.assert(run, { numRuns: 50 });
});
