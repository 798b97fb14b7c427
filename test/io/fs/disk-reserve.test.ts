/** The state directory and the rescue file under a quota that lets no file grow, however much space is freed. */
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { StateDirectory } from '../../../src/io/fs/state-directory.ts';
import { DiskRescueFolder } from '../../../src/io/store/disk-rescue-folder.ts';
import { DurableLog } from '../../../src/raft/durable-log.ts';
import { readIdentity } from '../../../src/raft/identity.ts';
import type { Snapshot } from '../../../src/raft/messages.ts';
import { decodeSegmentHeader, scanRecords } from '../../../src/raft/segment.ts';
import { until } from '../../../tools/until.ts';
import { entry } from '../../raft/support/messages.ts';

const readDisk = async () => ({ blockBytes: 1024, blocks: 1024, bfree: 1024, bavail: 1024, files: 0, ffree: 0 });
const LOG = 'log-00000001';
const IDENTITY = { node: 7, cluster: 'test', promise: new Uint8Array(0) };
const SNAPSHOT = { index: 0, term: 0, configuration: { voters: [7], learners: [] }, data: new Uint8Array(0) };
const quota = { isUsedUp: false, rejections: 0 };

test.before(async () => {
  await using file = await open(import.meta.filename);
  const prototype = Object.getPrototypeOf(file);
  const { write } = prototype;
  prototype.write = async function (this: FileHandle, bytes: Uint8Array, at: number, length: number, position: number) {
    // A file can still fill its last block, so a write can be partial.
    const fitting = quota.isUsedUp ? Math.ceil((await this.stat()).size / 64) * 64 - position : length;
    if (fitting > 0) return write.call(this, bytes, at, Math.min(length, fitting), position);
    quota.rejections += 1;
    throw Object.assign(new Error('unknown error'), {
      code: 'UNKNOWN',
      errno: -constants.errno.EDQUOT,
      syscall: 'write',
    });
  };
});

async function openOverQuota(t: ExecutionContext): Promise<{ disk: StateDirectory; log: DurableLog }> {
  Object.assign(quota, { isUsedUp: false, rejections: 0 });
  const disk = StateDirectory.open(mkdtempSync(join(tmpdir(), 'keyval-reserve-')));
  t.teardown(() => disk.close().then(() => rmSync(disk.path, { recursive: true })));
  await disk.maintain(readDisk, true);
  t.is(readIdentity(disk), null, 'a directory with only a reserve is unused');
  await new Promise((resolve) => DurableLog.create(disk, IDENTITY, SNAPSHOT, resolve));
  quota.isUsedUp = true;
  return { disk, log: DurableLog.open(disk, IDENTITY).log };
}

function append(log: DurableLog, index: number, bytes = 100, snapshot: Snapshot | null = null): Promise<Error | null> {
  const entries = [entry(index, 1, 'x'.repeat(bytes))];
  const ready = { hardState: { term: 1, vote: 7, commit: index }, snapshot, isInstalled: false, entries };
  return new Promise((resolve) => log.persist({ ...ready, messages: [], committed: [] }, resolve));
}

/** Waits until the quota has rejected more than `count` attempts, or the write has ended. */
async function untilRejections(count: number, written: Promise<unknown>): Promise<void> {
  let hasEnded = false;
  void written.then(() => {
    hasEnded = true;
  });
  await until(() => hasEnded || quota.rejections > count);
}

function storedIndexes(disk: StateDirectory): number[] {
  return DurableLog.open(disk, IDENTITY).state.entries.map(({ index }) => index);
}

/** Scans the log file including any padding, as older releases do. */
function scanFile({ path }: StateDirectory): [records: number, tail: string] {
  const bytes = readFileSync(join(path, LOG));
  const { records, tail } = scanRecords(bytes, decodeSegmentHeader(bytes)?.end ?? 0);
  return [records.length, tail];
}

test.serial('the Raft log accepts entries and a compaction without free space', async (t) => {
  const { disk, log } = await openOverQuota(t);
  disk.stopWaiting();
  for (let index = 1; index <= 8; index += 1) t.is(await append(log, index), null);
  t.is(await append(log, 9, 100, { ...SNAPSHOT, index: 7, term: 1, data: Uint8Array.of(1, 0) }), null);
  t.is(await append(log, 10), null);
  t.deepEqual(storedIndexes(disk), [8, 9, 10]);
  t.is(DurableLog.open(disk, IDENTITY).tornBytes, 0);
  t.true(disk.reserve.isShort);
});

test.serial('older releases can read a padded log, and the padding is removed when there is space again', async (t) => {
  const { disk, log } = await openOverQuota(t);
  await append(log, 1);
  t.deepEqual(scanFile(disk), [2, 'torn']);
  quota.isUsedUp = false;
  await disk.maintain(readDisk, true);
  await append(log, 2);
  t.deepEqual(scanFile(disk), [3, 'clean']);
  t.like(disk.reserve, { isShort: false, isComplete: true });
});

test.serial('a restart drops a torn record from a padded log and retains its space', async (t) => {
  const { disk, log } = await openOverQuota(t);
  await append(log, 1);
  await append(log, 2, 3000);
  await disk.close();
  await using file = await open(join(disk.path, LOG), 'r+');
  await file.write(new Uint8Array(512), 0, 512, 1024);
  const { size, ino } = await file.stat();
  const reopened = StateDirectory.open(disk.path);
  t.deepEqual(storedIndexes(reopened), [1]);
  await append(DurableLog.open(reopened, IDENTITY).log, 2);
  t.deepEqual(storedIndexes(reopened), [1, 2]);
  t.is(DurableLog.open(reopened, IDENTITY).tornBytes, 0);
  t.like(statSync(join(disk.path, LOG)), { size, ino });
  await reopened.close();
});

test.serial('a write that exceeds the reserve waits for space and is stored once', async (t) => {
  const { disk, log } = await openOverQuota(t);
  await append(log, 1);
  const written = append(log, 2, 50_000);
  await untilRejections(8, written);
  quota.isUsedUp = false;
  t.is(await written, null);
  t.deepEqual(scanFile(disk), [3, 'clean']);
});

test.serial('a write that waits for space fails with KV_STATE when the node stops', async (t) => {
  const { disk, log } = await openOverQuota(t);
  const written = append(log, 1, 50_000);
  await untilRejections(2, written);
  disk.stopWaiting();
  t.like(await written, { code: 'KV_STATE' });
  t.regex(`${await written}`, /the disk quota is used up; free some space/);
  t.deepEqual(storedIndexes(disk), []);
});

test.serial('a rescue file uses the reserve, and one that does not fit appears only when there is space', async (t) => {
  const { disk } = await openOverQuota(t);
  const events: string[] = [];
  const folder = new DiskRescueFolder(disk.path, disk.reserve, { write: (_, event) => events.push(event) });
  const chunk = new Uint8Array(40_000).fill(1);
  await folder.write('a.rescue', [chunk]);
  t.true(readFileSync(folder.pathOf('a.rescue')).equals(chunk));
  await disk.maintain(readDisk, true);
  const written = folder.write('b.rescue', [chunk, chunk]);
  await until(() => events.includes('rescue file waits for disk space'));
  t.deepEqual(await folder.list(), ['a.rescue']);
  quota.isUsedUp = false;
  await written;
  t.true(readFileSync(folder.pathOf('b.rescue')).equals(Buffer.concat([chunk, chunk])));
});
