import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { bytesWrittenByThread, WriteMeter } from '../../../src/io/store/write-meter.ts';
import { folderFor } from '../../helpers/notes.ts';

/** The megabytes that were written and changed in one minute, and the number of commits. */
type Load = readonly [written: number, changed: number, commits: number];
const SCATTERED: Load = [120, 2, 300];
const IDLE: Load = [0, 0, 0];

function run(meter: WriteMeter, minutes: number, [written, changed, commits]: Load): WriteMeter['excess'] {
  for (let minute = 0; minute < minutes; minute++) {
    meter.changedBytes += changed * 1e6;
    meter.onSample({ bytes: written * 1e6, commits });
  }
  return meter.excess;
}

test('the meter reports excess writes after five consecutive minutes, until an hour passes without any', (t) => {
  const meter = new WriteMeter();
  t.is(run(meter, 4, SCATTERED), null);
  run(meter, 1, IDLE);
  t.is(run(meter, 4, SCATTERED), null);
  t.deepEqual(run(meter, 1, SCATTERED), { bytesPerSecond: 2e6, factor: 60 });
  t.truthy(run(meter, 59, IDLE));
  t.truthy(run(meter, 1, SCATTERED));
  t.truthy(run(meter, 59, IDLE));
  t.is(run(meter, 1, IDLE), null);
});

for (const [name, load] of Object.entries<Load>({
  'a small volume': [10, 0.1, 60],
  'an import': [1500, 300, 600],
  'large values': [1300, 600, 300],
  'frequent commits of one key': [50, 0.3, 3000],
  'the deletion of a partition': [500, 0, 10],
}))
  test(`the meter reports nothing for ${name}`, (t) => {
    t.is(run(new WriteMeter(), 10, load), null);
  });

test('bytesWrittenByThread counts writes to a file, if the system reports them', (t) => {
  const file = join(folderFor(t), 'file');
  writeFileSync(file, 'x');
  const before = bytesWrittenByThread();
  writeFileSync(file, new Uint8Array(100_000));
  t.is(bytesWrittenByThread() - before >= 100_000, existsSync('/proc/thread-self/io'));
});
