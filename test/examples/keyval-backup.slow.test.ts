/** examples/keyval-backup.service: its command lines, run by a shell against a real node. */
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';
import { parsePolicyFile } from '../../src/cli/policy/changes.ts';
import { startNode } from '../../src/index.ts';
import { connect } from '../helpers/connect.ts';
import { folderFor } from '../helpers/notes.ts';
import { cleanEnvironment } from '../helpers/processes.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const service = readFileSync(join(root, 'examples/keyval-backup.service'), 'utf8').replaceAll('\\\n', ' ');
const script = (service.match(/(?<=^ExecStart=).*/gm) ?? []).join('\n').replaceAll(/([$%])\1/g, '$1');

test('keyval-backup.service saves the keys and policies, records that, and deletes only old backups with at most twice the keys', async (t) => {
  const node = await startNode({ port: 0, logLevel: 'silent', partitions: 4 });
  t.teardown(() => node.close());
  await node.ready();
  await using kv = await connect(node.address);
  await kv.admin().setPolicy('shop/', { quotaBytes: 2 ** 20 });
  const [bin, cwd, cache] = [folderFor(t), folderFor(t), folderFor(t)];
  const launcher = `#!/bin/sh\nexec "${process.execPath}" "${root}src/cli/keyval.ts" "$@" --timeout 30s\n`;
  writeFileSync(join(bin, 'keyval'), launcher, { mode: 0o755 });
  const PATH = `${bin}:${process.env.PATH}`;
  const env = { ...cleanEnvironment, KEYVAL_ENDPOINTS: node.address, PATH, CACHE_DIRECTORY: cache };
  const run = async (commands: string) => (await promisify(execFile)('sh', ['-ec', commands], { cwd, env })).stdout;

  for (let key = 0; key < 21; key++) await kv.put(`${key}`, 'value');
  await run('keyval backup keyval-large.kvb');
  await kv.delete('20');
  await run('keyval backup keyval-twice.kvb; cp keyval-twice.kvb "keyval-a copy.kvb"');
  const others = ['large.kvb.policies.json', 'twice.kvb.policies.json', 'damaged.kvb', 'killed.kvb.0a1b2c3d.partial'];
  for (const name of others) writeFileSync(join(cwd, `keyval-${name}`), '');
  for (const name of readdirSync(cwd)) utimesSync(join(cwd, name), 0, 0);
  await run('cp keyval-twice.kvb keyval-recent.kvb');
  for (let key = 10; key < 20; key++) await kv.delete(`${key}`);

  const stdout = await run(script);
  t.regex(stdout, /is valid: 10 keys in 4 partitions, from cluster [0-9a-f]+ at /);
  t.regex(stdout, /retained \S*keyval-large.kvb: it has 21 keys, and the new backup has 10;/);
  const [newest = '', policies = '', ...rest] = readdirSync(cwd).sort();
  t.regex(newest, /^keyval-\d{8}T\d{6}Z\.kvb$/);
  t.deepEqual(parsePolicyFile(readFileSync(join(cwd, policies), 'utf8'), ''), [
    { prefix: 'shop/', change: { quotaBytes: 2 ** 20 } },
  ]);
  t.deepEqual(rest, ['keyval-damaged.kvb', 'keyval-large.kvb', 'keyval-large.kvb.policies.json', 'keyval-recent.kvb']);
  const metrics = () => readFileSync(join(cache, 'keyval-backup.prom'), 'utf8');
  t.regex(metrics(), /^keyval_backup_last_success_timestamp_seconds\{.*\} \d+$/m);

  for (let key = 0; key < 10; key++) await kv.delete(`${key}`);
  await run(`mv ${newest} keyval-ten.kvb; touch -t 200001010000 keyval-ten.kvb`);
  t.regex(await run(script), /retained \S*keyval-ten.kvb: it has 10 keys, and the new backup has 0;/);
  t.regex(metrics(), /^keyval_backup_keys\{.*\} 0$/m);
  t.true(readdirSync(cwd).includes('keyval-ten.kvb'));
});
