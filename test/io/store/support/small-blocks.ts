/**
 * Run this with the mount point of a small disk. It fills the disk, tries an oversized batch with ever more free space,
 * then writes a small batch, and finally a large one on the emptied disk. It prints the results.
 */
import { appendFileSync, rmSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { batchOf, copyIn, manyRows, proxyOf, step, USER } from './stores.ts';

const disk = process.argv[2] as string;
const filler = join(disk, 'filler');
const url = `sqlite:${join(disk, 'keys.db')}`;
// Closing moves the new tables out of the WAL, so that a later close on the full disk can delete it.
const creator = proxyOf(url, '');
await creator.open(USER);
await creator.close();
const store = proxyOf(url, '');
await store.open(USER);

function fillDisk(freeBytes: number): void {
  for (const bytes of [2 ** 20, 1024]) {
    try {
      for (;;) appendFileSync(filler, Buffer.alloc(bytes));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
    }
  }
  truncateSync(filler, statSync(filler).size - freeBytes);
}

// Each failure closes the connection, so the next batch creates the -shm file again.
const messages: string[] = [];
for (let freeKib = 0; freeKib < 20; freeKib += 1) {
  fillDisk(freeKib * 1024);
  messages.push((await store.write(batchOf(step(0, manyRows(4000, 800)))).catch((error) => error)).message);
}

// This space suffices for the WAL of a small batch, but not also for the holes of a new -shm file.
rmSync(filler);
await copyIn(store);
fillDisk(28 * 1024);
await store.write(batchOf(step(0, [['a', 'one', 1]], { isWhole: true })));
const copy = await copyIn(store);

rmSync(filler);
await store.write(batchOf(step(0, manyRows(6, 2 ** 20), { partition: 1, isWhole: true })));
await store.write(batchOf(step(0, [['b', 'two', 1]], { partition: 2, isWhole: true })));
console.log(JSON.stringify({ messages, ...copy, walBytes: statSync(join(disk, 'keys.db-wal')).size }));
await store.close();
