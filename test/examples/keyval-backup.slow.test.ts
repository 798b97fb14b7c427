/** examples/keyval-backup.service: its command lines, run by a shell against a real node. */
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { parsePolicyFile } from '../../src/cli/policy/changes.ts';
import { startNode } from '../../src/index.ts';
import { connect } from '../helpers/connect.ts';
import { folderFor } from '../helpers/notes.ts';
import { cleanEnvironment } from '../helpers/processes.ts';

/** Runs the service once beside an old and a recent backup, and returns what it has printed, recorded and left. */
async function runService(
  t: ExecutionContext,
  keys: number,
): Promise<Record<'stdout' | 'metrics' | 'files' | 'policies', string>> {
  const node = await startNode({ port: 0, logLevel: 'silent', partitions: 4 });
  t.teardown(() => node.close());
  await node.ready();
  await using kv = await connect(node.address);
  for (let key = 0; key < keys; key++) await kv.put(`${key}`, 'value');
  await kv.admin().setPolicy('shop/', { quotaBytes: 2 ** 20 });
  const [bin, cwd, cache] = [folderFor(t), folderFor(t), folderFor(t)];
  const root = fileURLToPath(new URL('../..', import.meta.url));
  const launcher = `#!/bin/sh\nexec "${process.execPath}" "${root}src/cli/keyval.ts" "$@" --timeout 30s\n`;
  writeFileSync(join(bin, 'keyval'), launcher, { mode: 0o755 });
  const old = ['keyval-old.kvb', 'keyval-old.kvb.policies.json'];
  for (const name of [...old, 'keyval-recent.kvb']) writeFileSync(join(cwd, name), '');
  for (const name of old) utimesSync(join(cwd, name), 0, 0);
  const lines = readFileSync(join(root, 'examples/keyval-backup.service'), 'utf8').match(/(?<=^ExecStart=).*/gm) ?? [];
  const env = { ...cleanEnvironment, KEYVAL_ENDPOINTS: node.address, PATH: `${bin}:${process.env.PATH}` };
  const { stdout } = await promisify(execFile)('sh', ['-ec', lines.join('\n').replaceAll(/([$%])\1/g, '$1')], {
    cwd,
    env: { ...env, CACHE_DIRECTORY: cache },
  });
  const metrics = readFileSync(join(cache, 'keyval-backup.prom'), 'utf8');
  const files = readdirSync(cwd).sort();
  return {
    stdout,
    metrics,
    files: files.join(' '),
    policies: readFileSync(join(cwd, `${files[0]}.policies.json`), 'utf8'),
  };
}

test('the commands in keyval-backup.service create a backup, verify it, save the policies, record its time and delete old backups', async (t) => {
  const { stdout, metrics, files, policies } = await runService(t, 10);
  t.deepEqual(parsePolicyFile(policies, ''), [{ prefix: 'shop/', change: { quotaBytes: 2 ** 20 } }]);
  t.regex(stdout, /is valid: 10 keys in 4 partitions, from cluster [0-9a-f]+ at /);
  t.regex(metrics, /^keyval_backup_last_success_timestamp_seconds\{.*\} \d+$/m);
  t.regex(files, /^(keyval-\d{8}T\d{6}Z\.kvb) \1\.policies\.json keyval-recent\.kvb$/);
});

test('after an empty backup, keyval-backup.service succeeds and records it, but deletes no old backup', async (t) => {
  const { metrics, files } = await runService(t, 0);
  t.regex(metrics, /^keyval_backup_last_success_timestamp_seconds\{.*\} \d+$/m);
  t.regex(metrics, /^keyval_backup_keys\{.*\} 0$/m);
  t.regex(files, /^keyval-\d{8}T\d{6}Z\.kvb \S+ keyval-old\.kvb keyval-old\.kvb\.policies\.json keyval-recent\.kvb$/);
});
