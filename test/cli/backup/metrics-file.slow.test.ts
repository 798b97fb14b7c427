/** Tests when and how `keyval backup --metrics-file` records a success. */
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import test from 'ava';
import { recordSuccess } from '../../../src/cli/backup/metrics-file.ts';
import { fileOf, HEAD, saved } from '../../helpers/backups.ts';
import { needs } from '../../helpers/needs.ts';
import { FileNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { keyval, startKeyval } from '../../helpers/processes.ts';

const shared = new FileNode();

needs('promtool').serial(
  'a backup writes a valid metrics file that all can read, despite a strict umask',
  async (t) => {
    const { address } = await shared.node();
    const folder = folderFor(t);
    const name = 'a "backup"\\\n\x1b.prom';
    const path = join(folder, name);
    const start = Math.floor(Date.now() / 1000);
    const nodeArgs = ['--import', 'data:text/javascript,process.umask(0o077)'];
    t.is((await keyval(t, address, ['backup', '--metrics-file', path, join(folder, 'all.kvb')], { nodeArgs })).code, 0);
    const input = readFileSync(path, 'utf8');
    execFileSync('promtool', ['check', 'metrics'], { input });
    const time = Number(/^keyval_backup_last_success_timestamp_seconds\{.*\} (\d+)$/m.exec(input)?.[1]);
    t.true(time >= start && time <= Date.now() / 1000);
    t.is(statSync(path).mode & 0o777, 0o644);
    t.deepEqual(readdirSync(folder).sort(), [name, 'all.kvb']);
  },
);

test.serial('a backup that fails, matches no key or lacks partitions records no success', async (t) => {
  const { address } = await shared.node();
  const folder = folderFor(t);
  const [path, store] = [join(folder, 'backup.prom'), join(folder, 'keys.db')];
  const run = startKeyval(t, address, ['backup', '--metrics-file', path, '-']);
  run.child.stdout?.destroy();
  t.regex((await run.ended).stderr, /the backup is incomplete/);

  const input = fileOf([saved(0, [])], { ...HEAD, partitions: 1 });
  await keyval(t, address, ['restore', `--store=sqlite:${store}`, '--partitions=2', '-'], { input });
  const database = new DatabaseSync(store);
  database.exec('UPDATE keyval_store SET partitions = 4');
  database.close();
  const args = ['backup', `--store=sqlite:${store}`, '--metrics-file', path, '-'];
  t.regex((await keyval(t, address, args)).stderr, /not updated, because the backup lacks partitions/);
  t.regex((await keyval(t, address, [...args, '--skip-damaged'])).stderr, /cannot be combined with --skip-damaged/);
  const prefixes = ['backup', '-', '--prefix=a/', '--prefix=b/'];
  t.regex((await keyval(t, address, prefixes)).stderr, /only the last --prefix applies/);
  t.is((await keyval(t, address, [...prefixes, '--metrics-file', path])).code, 2);
  t.regex((await keyval(t, address, [...prefixes.slice(0, 3), '--metrics-file', path])).stderr, /not updated/);
  t.false(existsSync(path));
});

test("the series are labelled with the absolute path of the metrics file, whatever the backup's name", async (t) => {
  const path = join(folderFor(t), 'shop.prom');
  for (const [given, backup, keys] of [
    [path, 'monday.kvb', 3],
    [relative('.', path), 'tuesday.kvb', 0],
  ] as const) {
    await recordSuccess(given, backup, keys);
    const [time, count] = readFileSync(path, 'utf8').match(/^\w.*/gm) ?? [];
    t.true(time?.startsWith(`keyval_backup_last_success_timestamp_seconds{metrics_file="${path}"} `));
    t.is(count, `keyval_backup_keys{metrics_file="${path}"} ${keys}`);
  }
});

test('an unusable metrics path causes an error, and never replaces the backup', async (t) => {
  const folder = folderFor(t);
  const [backup, link] = [join(folder, 'all.kvb'), join(folder, 'link')];
  writeFileSync(backup, 'keys');
  symlinkSync(backup, link);
  for (const path of [backup, link, folder, join(folder, 'absent/backup.prom')])
    await t.throwsAsync(recordSuccess(path, backup, 1), { message: /^the backup is complete, but --metrics-file/ });
  t.is(readFileSync(backup, 'utf8'), 'keys');
});
