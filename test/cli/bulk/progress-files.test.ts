/** Tests the progress files of exports and imports, which decide whether a run can be resumed. */
import {
  appendFileSync,
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { ExportTarget } from '../../../src/cli/bulk/export-target.ts';
import { ImportProgressFile, importProgressPathOf } from '../../../src/cli/bulk/import-progress.ts';
import type { ClusterIdentity, RestartDetector } from '../../../src/cli/bulk/restart-detector.ts';
import { type FileInfo, fileInfo } from '../../../src/io/fs/long-files.ts';
import { folderFor } from '../../helpers/notes.ts';

const life: ClusterIdentity = { cluster: 'keyval', nodes: { '127.0.0.1:1': 'a1', '127.0.0.2:1': 'b1' } };
const fresh = { partitions: 0, partitionsTotal: 16, prefix: 'user:', rows: 0, bytes: 0, life, force: false };
const forced = { ...fresh, force: true };
const anew = { resume: false };
const quiet = (): void => undefined;
const resume = { resume: true };

test('a resumed export continues after the last complete partition and removes its progress file', async (t) => {
  const file = join(folderFor(t), 'all.ndjson');
  const first = await ExportTarget.open(file, fresh, anew);
  await first.append(Buffer.from('one\n'));
  await first.partitionDone(1);
  await first.append(Buffer.from('two\nthr'));
  t.true(await first.rollBack());
  t.is(readFileSync(`${file}.partial`, 'utf8'), 'one\n');
  await first.close(false);
  // A crash would have left the start of the next partition in the file.
  appendFileSync(`${file}.partial`, 'two\ntorn');
  const again = await ExportTarget.open(file, fresh, resume);
  t.like(again.before, { partitions: 1, rows: 1, bytes: 4 });
  t.is(readFileSync(`${file}.partial`, 'utf8'), 'one\n');
  t.false(existsSync(file));
  await again.append(Buffer.from('two\n'));
  await again.partitionDone(1);
  await again.close(true);
  t.is(readFileSync(file, 'utf8'), 'one\ntwo\n');
  t.false(existsSync(`${file}.progress`));
});

test('an export does not overwrite an existing file or a partial export without --force', async (t) => {
  const file = join(folderFor(t), 'all.ndjson');
  writeFileSync(file, 'precious\n');
  await t.throwsAsync(ExportTarget.open(file, fresh, anew), {
    code: 'KV_USAGE',
    message: /use --force to overwrite it/,
  });
  await t.throwsAsync(ExportTarget.open(file, fresh, resume), { message: /no export to .* to resume/ });
  await t.throwsAsync(ExportTarget.open('/dev/null', fresh, anew), { message: /not a regular file/ });
  const target = await ExportTarget.open(file, forced, anew);
  await target.append(Buffer.from('one\n'));
  await target.partitionDone(1);
  await target.close(false);
  t.is(readFileSync(file, 'utf8'), 'precious\n');
  await t.throwsAsync(ExportTarget.open(file, fresh, anew), { message: /use --resume to continue it/ });
  await t.throwsAsync(ExportTarget.open(file, { ...fresh, prefix: '' }, resume), {
    message: /started with --prefix 'user:'/,
  });
  const again = await ExportTarget.open(file, fresh, resume);
  t.is(readFileSync(file, 'utf8'), 'precious\n');
  await again.close(true);
  t.is(readFileSync(file, 'utf8'), 'one\n');
  t.false(existsSync(`${file}.partial`));
});

test('a new export is private, also over a readable leftover, and a replaced one retains its owner and mode', async (t) => {
  const file = join(folderFor(t), 'all.ndjson');
  writeFileSync(`${file}.partial`, '');
  chmodSync(`${file}.partial`, 0o666);
  await (await ExportTarget.open(file, fresh, anew)).close(true);
  t.is(statSync(file).mode & 0o777, 0o600);
  chmodSync(file, 0o664);
  if (process.getuid?.() === 0) chownSync(file, 12, 34);
  const { uid, gid, mode } = statSync(file);
  const again = await ExportTarget.open(file, forced, anew);
  t.is(statSync(`${file}.partial`).mode & 0o777, 0o600);
  await again.close(true);
  t.like(statSync(file), { uid, gid, mode });
});

test('an export cannot be resumed if the output file already exists or its .partial or .progress file is damaged', async (t) => {
  const file = join(folderFor(t), 'all.ndjson');
  const target = await ExportTarget.open(file, fresh, anew);
  await target.append(Buffer.from('one\n'));
  await target.partitionDone(1);
  await target.close(false);
  writeFileSync(file, 'precious\n');
  await t.throwsAsync(ExportTarget.open(file, fresh, resume), { message: /already exists; use --resume --force/ });
  rmSync(file);
  writeFileSync(`${file}.partial`, '');
  await t.throwsAsync(ExportTarget.open(file, fresh, resume), { message: /fewer than the 4 that were written/ });
  writeFileSync(`${file}.progress`, '{"partitions":-1}');
  await t.throwsAsync(ExportTarget.open(file, fresh, resume), { message: /not a valid export progress file/ });
});

const otherLives: readonly (readonly [ClusterIdentity, RegExp])[] = [
  [{ ...life, cluster: 'test' }, /interrupted run used the cluster 'keyval', not 'test'/],
  [
    { ...life, nodes: { ...life.nodes, '127.0.0.2:1': 'b2' } },
    /127\.0\.0\.2:1 was restarted since the interrupted run started/,
  ],
  [{ ...life, nodes: { '127.0.0.1:1': 'a2', '127.0.0.2:1': 'b2' } }, /1:1, 127\.0\.0\.2:1 were restarted since/],
  [{ ...life, nodes: { '10.0.0.1:1': 'a1' } }, /interrupted run used other nodes/],
];

test('an export or import cannot be resumed after a node restart or against another cluster', async (t) => {
  const file = join(folderFor(t), 'all.ndjson');
  await (await ExportTarget.open(file, fresh, anew)).close(false);
  writeFileSync(file, 'one\n');
  const facts = (await fileInfo(file)) as FileInfo;
  const adopted: ClusterIdentity[] = [];
  const clusterOf = (now: ClusterIdentity): RestartDetector =>
    ({ identity: now, adopt: (before: ClusterIdentity) => adopted.push(before) }) as unknown as RestartDetector;
  const notes = await ImportProgressFile.open(file, facts, false, quiet);
  notes.begin(clusterOf(life));
  await notes.write();
  const resumed = await ImportProgressFile.open(file, facts, true, quiet);
  for (const [now, message] of otherLives) {
    await t.throwsAsync(ExportTarget.open(file, { ...forced, life: now }, resume), { code: 'KV_USAGE', message });
    const error = t.throws(() => resumed.begin(clusterOf(now)), { code: 'KV_USAGE', message });
    t.regex(
      error?.message ?? '',
      /the rows imported earlier may be lost; import the file from the start, without --resume/,
    );
  }
  t.deepEqual(adopted, []);
  // A node that is unreachable now is checked when it reconnects.
  resumed.begin(clusterOf({ ...life, nodes: { '127.0.0.2:1': 'b1' } }));
  t.deepEqual(adopted, [life]);
});

test('an import can be resumed only if the input file is unchanged', async (t) => {
  const file = join(folderFor(t), 'all.ndjson');
  writeFileSync(file, 'one\ntwo\n');
  const facts = (await fileInfo(file)) as FileInfo;
  await t.throwsAsync(ImportProgressFile.open(file, facts, true, quiet), {
    code: 'KV_USAGE',
    message: /no import to resume/,
  });
  const notes = await ImportProgressFile.open(file, facts, false, quiet);
  notes.begin({ identity: life } as RestartDetector);
  await notes.advance(4, 1, 1, 0);
  await Promise.all([notes.write(), notes.advance(8, 1, 0, 1), notes.write(), notes.write()]);
  t.deepEqual((await ImportProgressFile.open(file, facts, true, quiet)).state, {
    size: 8,
    mtimeMs: facts.mtimeMs,
    offset: 8,
    lines: 2,
    rows: 1,
    failed: 1,
    life,
  });
  appendFileSync(file, 'three\n');
  const changed = (await fileInfo(file)) as FileInfo;
  await t.throwsAsync(ImportProgressFile.open(file, changed, true, quiet), { message: /has changed/ });
  await notes.remove();
  t.false(existsSync(`${file}.import-progress`));
});

test('an import that cannot write its progress file warns once and continues', async (t) => {
  const file = join(folderFor(t), 'all.ndjson');
  writeFileSync(file, 'one\ntwo\n');
  mkdirSync(importProgressPathOf(file)); // A directory blocks the write, even for root.
  const told: string[] = [];
  const facts = (await fileInfo(file)) as FileInfo;
  const notes = await ImportProgressFile.open(file, facts, false, (message) => told.push(message));
  await notes.write();
  await notes.advance(4, 1, 1, 0);
  await notes.write();
  t.is(told.length, 1);
  t.regex(told[0] ?? '', /^cannot write: .*import-progress/);
  t.false(notes.exists);
  await notes.remove();
});
