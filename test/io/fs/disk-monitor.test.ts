import type { StatsFs } from 'node:fs';
import test from 'ava';
import { DiskGauge } from '../../../src/io/fs/disk-monitor.ts';

function diskOf(totalMib: number, freeMib: number, files = 0, ffree = 0): StatsFs {
  return { bsize: 2 ** 20, blocks: totalMib, bfree: freeMib, bavail: freeMib, files, ffree } as StatsFs;
}

for (const [title, stats, isShort, expected] of [
  ['a small, half-empty disk is never low', diskOf(64, 32), false, [false, false]],
  ['a disk with 100 GiB free is never low', diskOf(2_000_000, 102_400), false, [false, false]],
  ['a disk that reports no size is never low', diskOf(0, 0), false, [false, false]],
  ['a disk that is 90 % full is low after ten minutes', diskOf(100_000, 10_000), false, [false, true]],
  ['a large disk with 200 MiB free is low immediately', diskOf(100_000, 200), false, [true, true]],
  ['a disk with few inodes is low immediately', diskOf(64, 32, 10_000, 500), false, [true, true]],
  ['a disk whose quota is used up is low immediately', diskOf(64, 32), true, [true, true]],
] as const) {
  test(title, (t) => {
    const gauge = new DiskGauge('state', '/data');
    t.deepEqual(
      [0, 600_000].map((nowMs) => gauge.update(stats, isShort, nowMs).isLow),
      [...expected],
    );
    t.false(gauge.update(diskOf(64, 64), false, 605_000).isLow);
  });
}
