import { statfsSync } from 'node:fs';
import test from 'ava';
import { DiskGauge } from '../../../src/io/fs/disk-monitor.ts';
import { type DiskStats, diskReader } from '../../../src/io/fs/disk-space.ts';
import { needs } from '../../helpers/needs.ts';

function diskOf(totalMib: number, freeMib: number, files = 0, ffree = 0): DiskStats {
  return { blockBytes: 2 ** 20, blocks: totalMib, bfree: freeMib, bavail: freeMib, files, ffree };
}

for (const [title, stats, isShort, expected] of [
  ['a small, half-empty disk is never low', diskOf(64, 32), false, [false, false]],
  ['a disk with 100 GiB free is never low', diskOf(2_000_000, 102_400), false, [false, false]],
  ['a disk that is 90 % full is low after ten minutes', diskOf(100_000, 10_000), false, [false, true]],
  ['a large disk with 200 MiB free is low immediately', diskOf(100_000, 200), false, [true, true]],
  ['a disk with few inodes is low immediately', diskOf(64, 32, 10_000, 500), false, [true, true]],
  ['a disk whose quota is used up is low immediately', diskOf(64, 32), true, [true, true]],
] as const) {
  test(title, (t) => {
    const gauge = new DiskGauge('state', '/data');
    t.deepEqual(
      [0, 600_000].map((nowMs) => gauge.update(stats, isShort, nowMs)?.isLow),
      [...expected],
    );
    t.false(gauge.update(diskOf(64, 64), false, 605_000)?.isLow);
  });
}

const VIRTIOFS = { type: 0x6573_5546, bsize: 2 ** 20, blocks: 1000, bfree: 500, bavail: 500, files: 0, ffree: 0 };
const MISSING = `${import.meta.dirname}/missing`;

async function freeBytesOf(path: string, stats: object): Promise<number | undefined> {
  const read = diskReader(path, async () => ({ ...VIRTIOFS, ...stats }));
  return new DiskGauge('state', path).update(await read(), false, 0)?.freeBytes;
}

test('the free space is counted in frsize, and is unknown if the disk reports no size', async (t) => {
  t.is(await freeBytesOf(MISSING, { frsize: 4096 }), 500 * 4096);
  t.is(await freeBytesOf(MISSING, { frsize: 4096, blocks: 0, bavail: 0 }), undefined);
  t.is(await diskReader(MISSING)(), null);
});

test('without frsize, the free space of ext4 and ZFS is counted in bsize', async (t) => {
  t.is(await freeBytesOf(MISSING, { type: 0xef53, bsize: 4096 }), 500 * 4096);
  t.is(await freeBytesOf(MISSING, { type: 0x2fc1_2fc1, bsize: 2 ** 17 }), 500 * 2 ** 17);
});

needs('linux')('without frsize, the unit of virtiofs comes from stat, or the free space is unknown', async (t) => {
  t.is(await freeBytesOf(import.meta.dirname, {}), 500 * statfsSync(import.meta.dirname).frsize);
  t.is(await freeBytesOf(MISSING, {}), undefined);
});

test('a disk of unknown size is reported only while it is full', (t) => {
  const gauge = new DiskGauge('state', '/data');
  t.like(gauge.update({ ...diskOf(64, 0), blockBytes: null }, false, 0), { freeBytes: 0, isLow: true });
  t.like(gauge.update(null, true, 0), { freeBytes: 0, isLow: true });
  gauge.update(null, false, 0);
  t.is(gauge.facts, null);
});
