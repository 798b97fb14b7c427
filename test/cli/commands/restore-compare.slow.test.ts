/** Tests the commands that precede a restore: `--compare`, `--dry-run --prefix`, and their warnings. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { type BackupRow, fileOf, HEAD, row, saved } from '../../helpers/backups.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode, readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { keyval, startKeyval } from '../../helpers/processes.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';

const shared = new FileNode();

/** Returns a backup that is a minute old. */
function backupOf(rows: BackupRow[]): Buffer {
  return fileOf([{ ...saved(0, rows), unixMs: Date.now() - 60_000 }], { ...HEAD, partitions: 1, countsDowntime: true });
}

function written(t: ExecutionContext, content: Buffer | string): string {
  const path = join(folderFor(t), 'file');
  writeFileSync(path, content, { mode: 0o600 });
  return path;
}

test.serial('a read-only user can list the missing and different keys in every format', async (t) => {
  const users = written(t, usersText([{ name: 'ada', read: ['a/'] }]));
  const { address } = await readyNode(t, { users, secret: 's', partitions: 2 });
  await using client = await connect(address, { secret: 's' });
  const large = 'x'.repeat(3 * 2 ** 20);
  await Promise.all([client.put('a/same', large), client.put('a/large', `${large}1`), client.put('a/empty', '')]);
  const binary = Buffer.from('a/\xff\n\x1b', 'latin1');
  const rows = [row(binary, ''), row('a/same', large), row('a/large', `${large}2`), row('a/empty', '')];
  const file = written(t, backupOf([...rows, row('a/expired', '', 1), row('b', '')]));
  const env = { KEYVAL_USER: 'ada', KEYVAL_PASSWORD: PASSWORD };
  const compare = (...args: string[]) => keyval(t, address, ['restore', '--compare', ...args, file], { env });

  const summary = 'compared 5 keys: 1 missing, 1 different, 2 unchanged, 1 expired since the backup';
  const stdout = `missing\ta/\\xff\\n\\x1b\ndifferent\ta/large\n${summary}\n`;
  t.like(await compare('--prefix=a/'), { code: 4, stderr: '', stdout });
  const differences = [
    { keyBase64: binary.toString('base64'), state: 'missing' },
    { key: 'a/large', state: 'different' },
  ];
  const counts = { missing: 1, different: 1, same: 2, expired: 1, skipped: 1 };
  t.like(JSON.parse((await compare('--prefix=a/', '--output=json')).stdout), { differences, ...counts });
  const lines = (await compare('--prefix=a/', '--output=ndjson', '--keep-expired')).stdout.trim().split('\n');
  t.like(
    lines.map((line) => JSON.parse(line)),
    [...differences, { key: 'a/expired' }, { missing: 2, expired: 0 }],
  );
  t.regex((await compare()).stderr, /^keyval: KV_FORBIDDEN: .*'read'/);
});

test.serial('--compare reads a pipe, applies --under, and exits with 0 if nothing differs', async (t) => {
  const { address } = await shared.node();
  await (await shared.client()).put('copy/a', 'v');
  const args = ['restore', '--compare', '--under=copy/', '--output=json', '-'];
  const { code, stdout } = await keyval(t, address, args, { input: backupOf([row('a', 'v')]) });
  const { differences, same } = JSON.parse(stdout);
  t.deepEqual([code, differences, same], [0, [], 1]);
});

test.serial('--compare still exits with 4 if its reader leaves, and lists nothing from a damaged file', async (t) => {
  const { address } = await shared.node();
  const backup = backupOf(Array.from({ length: 2000 }, (_, index) => row(`${index}`, '')));
  const run = startKeyval(t, address, ['restore', '--compare', written(t, backup)]);
  run.child.stdout?.destroy();
  t.like(await run.ended, { code: 4, stderr: '' });
  const args = ['restore', '--compare', written(t, backup.subarray(0, -1))];
  t.like(await keyval(t, address, args), { code: 1, stdout: '' });
  t.regex((await keyval(t, address, [...args, '--dry-run'])).stderr, /--dry-run cannot be combined with --compare/);
});

test.serial('--dry-run counts the keys that match --prefix without a running cluster', async (t) => {
  const node = await readyNode(t, { partitions: 1 });
  await node.close();
  const file = written(t, backupOf([row('a1', ''), row('a2', '', 1), row('b', '', 1)]));
  const { stdout } = await keyval(t, node.address, ['restore', '--dry-run', '--prefix=a', '--output=json', file]);
  t.like(JSON.parse(stdout), { keys: 3, matching: 2, expired: 1 });
});

test.serial('a prefix that matches nothing causes a warning and exit code 0 in every mode', async (t) => {
  const { address } = await shared.node();
  const file = written(t, backupOf([row('a', '')]));
  const modes = [[], ['--dry-run'], ['--compare'], [`--store=sqlite:${file}.db`, '--partitions=1']];
  for (const args of [...modes.map((mode) => ['restore', ...mode]), ['backup', '--force']]) {
    const { code, stderr } = await keyval(t, address, [...args, '--prefix=typo', file]);
    t.is(code, 0);
    t.regex(stderr, /^keyval: --prefix 'typo' matches no key/);
  }
});
