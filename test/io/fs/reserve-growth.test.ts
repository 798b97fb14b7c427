/** How much space the disk reserve takes. The spares are real files, and the size of their volume is simulated. */
import { mkdtempSync, promises, readdirSync, statSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { constants } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { DiskReserve } from '../../../src/io/fs/disk-reserve.ts';
import { folderOf } from '../store/support/stores.ts';

const MIB = 2 ** 20;
let isOverQuota: () => boolean;

test.before(() => {
  const { appendFile } = promises;
  const error = Object.assign(new Error('unknown error'), { errno: -constants.errno.EDQUOT });
  promises.appendFile = (...args) => (isOverQuota() ? Promise.reject(error) : appendFile(...args));
  syncBuiltinESMExports();
});

/** Returns a volume on which other files leave `availableMib` to the nodes. */
function volumeOf(t: ExecutionContext, totalMib: number, availableMib: number, nodes = 1) {
  const root = folderOf(t);
  const folders = Array.from({ length: nodes }, () => mkdtempSync(join(root, 'node-')));
  const sizes = () => folders.flatMap((one) => readdirSync(one).map((name) => statSync(join(one, name)).size));
  const usedMib = () => sizes().reduce((sum, bytes) => sum + bytes, 0) / MIB;
  const readDisk = async () => {
    const bavail = Math.max(0, volume.availableMib - usedMib()) * 256;
    return { blockBytes: 4096, blocks: totalMib * 256, bfree: bavail, bavail, files: 1000, ffree: volume.freeInodes };
  };
  const start = () => folders.map((folder) => new DiskReserve(folder));
  /** Lets the reserves grow concurrently, by default after a restart, and returns their total size in MiB. */
  const settle = async (reserves = start()) => {
    for (let step = 0; step < 20; step += 1) await Promise.all(reserves.map((one) => one.grow(readDisk, true)));
    return usedMib();
  };
  const volume = { availableMib, quotaMib: Infinity, freeInodes: 1000, sizes, start, settle };
  isOverQuota = () => usedMib() >= volume.quotaMib;
  return volume;
}

test.serial(
  'the reserve takes under 4 % of scarce space, also after restarts, and grows when there is more',
  async (t) => {
    const volume = volumeOf(t, 256, 14);
    for (let starts = 0; starts < 3; starts += 1) t.true((await volume.settle()) < 0.04 * 14);
    t.is(volume.sizes().filter((bytes) => bytes > 100_000).length, 5);
    volume.availableMib = 80;
    t.is(await volume.settle(), 80 - 72);
    volume.availableMib = 100;
    t.is(await volume.settle(), 4 + 16);
  },
);

test.serial('nodes that share a volume leave its margin free, except for one concurrent step each', async (t) => {
  const freeMib = 85 - (await volumeOf(t, 256, 85, 3).settle());
  t.true(freeMib > 72 - 4 && freeMib <= 72, `${freeMib} MiB are free`);
});

test.serial('a complete reserve stays when the disk and the quota fill later, also after a restart', async (t) => {
  const volume = volumeOf(t, 64, 60);
  const reserves = volume.start();
  t.is(await volume.settle(reserves), 8);
  reserves[0]?.cover(1000);
  volume.quotaMib = 8;
  t.is(await volume.settle(reserves), 8);
  volume.availableMib = 8;
  t.deepEqual([await volume.settle(reserves), await volume.settle()], [8, 8]);
});

test.serial('a used spare is not refilled from the little space that an operator has freed', async (t) => {
  const volume = volumeOf(t, 64, 60);
  await volume.settle();
  await volume.start()[0]?.withRescueSpare((spare) => promises.rm(spare));
  volume.availableMib = 4 + 2;
  t.is(await volume.settle(), 4 + 2 / 128);
});

test.serial('the reserve leaves the last inodes to the store', async (t) => {
  const volume = volumeOf(t, 64, 60);
  volume.freeInodes = 8;
  await volume.settle();
  t.deepEqual(volume.sizes(), []);
});

test.serial('a reserve that uses up a quota returns most of the rescue spare, also after a restart', async (t) => {
  const volume = volumeOf(t, 10_000, 10_000);
  volume.quotaMib = 12;
  for (let starts = 0; starts < 2; starts += 1) t.is(Math.ceil(await volume.settle()), 5);
});
