/** Tests `keyval backup` as a process against real nodes, and restores the result. */

import {
  copyFileSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { type Client, type NodeOptions, type RunningNode, startNode } from '../../../src/index.ts';
import { keysIn } from '../../helpers/backups.ts';
import { connect } from '../../helpers/connect.ts';
import { folderFor } from '../../helpers/notes.ts';
import { servingCluster } from '../../helpers/process-cluster.ts';
import { keyval, type Run, startKeyval } from '../../helpers/processes.ts';

const PORT = 26_926;
const keys = Array.from({ length: 1000 }, (_, at) => `key-${at}`).sort();

async function nodeFor(t: ExecutionContext, options: NodeOptions = {}): Promise<RunningNode> {
  const node = await startNode({ port: 0, logLevel: 'silent', partitions: 4, data: 'none', new: true, ...options });
  t.teardown(() => node.close());
  await node.ready();
  return node;
}

function clientOf(endpoints: string): Promise<Client<Uint8Array>> {
  return connect(endpoints, { codec: 'buffer' });
}

async function fill(endpoints: string): Promise<void> {
  await using client = await clientOf(endpoints);
  await Promise.all(keys.map((key) => client.put(key, Buffer.from(key))));
}

/** Starts a backup to `all.kvb`, and suspends it with SIGSTOP once it has written data. */
async function stoppedBackup(t: ExecutionContext, endpoints: string, folder: string): Promise<Run> {
  const run = startKeyval(t, endpoints, ['backup', '--force', '--rate', '300', join(folder, 'all.kvb')]);
  const isBegun = (name: string): boolean => name.endsWith('.partial') && statSync(join(folder, name)).size > 10;
  while (run.child.exitCode === null && !readdirSync(folder).some(isBegun)) await sleep(10);
  run.child.kill('SIGSTOP');
  return run;
}

test.serial(
  'a backup restores binary, large and expiring keys into a cluster with a different partition count',
  async (t) => {
    const [from, to] = [await nodeFor(t), await nodeFor(t, { partitions: 16 })];
    await using source = await clientOf(from.address);
    await using target = await clientOf(to.address);
    const binary = Uint8Array.of(0xff, 0, 0x0a);
    await fill(from.address);
    await source.put(binary, new Uint8Array(0), { ttlMs: 3_600_000 });
    await source.put('large', Buffer.alloc(3_000_000, binary));
    const file = join(folderFor(t), 'all.kvb');
    t.regex((await keyval(t, from.address, ['backup', file])).stdout, /^backed up 1,002 keys from 4 partitions/);
    t.is(statSync(file).mode & 0o777, 0o600);
    t.regex((await keyval(t, from.address, ['backup', file])).stderr, /KV_USAGE: .* already exists; use --force/);
    // Both clusters may have been bootstrapped in the same second.
    t.like(await keyval(t, to.address, ['restore', '--accept-lower-revisions', file]), { code: 0, stderr: '' });
    t.deepEqual(await target.getMany(keys), await source.getMany(keys));
    t.is((await target.digest('large'))?.sha256, (await source.digest('large'))?.sha256);
    const entry = await target.getEntry(binary);
    t.is(entry?.value.length, 0);
    t.is(Math.ceil((entry?.ttlMs ?? 0) / 3_600_000), 1);
    await source.delete('key-7');
    t.regex(
      (await keyval(t, from.address, ['restore', file])).stdout,
      /^restored 1 key in .*, 1,001 already present\n/,
    );
  },
);

test.serial('backup --prefix writes matching keys to stdout, and exits with 1 if the pipe is closed', async (t) => {
  const { address } = await nodeFor(t);
  await fill(address);
  const run = startKeyval(t, address, ['backup', '--prefix', 'key-99', '-']);
  t.is((await run.ended).code, 0);
  t.deepEqual((await keysIn(run.stdoutBytes)).sort(), keys.slice(-11));
  const gone = startKeyval(t, address, ['backup', '-']);
  gone.child.stdout?.destroy();
  t.is((await gone.ended).code, 1);
});

test.serial('S26: a backup completes despite concurrent writes and a primary that stops responding', async (t) => {
  const cluster = await servingCluster(t, PORT, { args: ['--partitions', '4'] });
  const [endpoints, folder] = [cluster.endpoints.join(), folderFor(t)];
  await fill(endpoints);
  // The first node is also the one that a client queries first for the cluster map.
  await keyval(t, endpoints, ['cluster', 'transfer', '3', '--to', `${cluster.endpoints[0]}`]);
  const run = await stoppedBackup(t, endpoints, folder);
  void cluster.node(0).signal('SIGSTOP');
  run.child.kill('SIGCONT');
  await fill(cluster.endpoints.slice(1).join());
  t.is((await run.ended).code, 0, run.stderr);
  t.deepEqual((await keysIn(readFileSync(join(folder, 'all.kvb')))).sort(), keys);
});

test.serial('S26: a failed or interrupted backup leaves an existing backup file unchanged', async (t) => {
  const [node, folder] = [await nodeFor(t, { port: PORT }), folderFor(t)];
  await fill(node.address);
  writeFileSync(join(folder, 'all.kvb'), 'former');
  const interrupted = await stoppedBackup(t, node.address, folder);
  interrupted.child.kill('SIGTERM');
  interrupted.child.kill('SIGCONT');
  t.like(await interrupted.ended, { code: 143, stderr: 'keyval: interrupted; no backup was created\n' });
  const emptied = await stoppedBackup(t, node.address, folder);
  await node.close();
  await nodeFor(t, { port: PORT });
  emptied.child.kill('SIGCONT');
  t.regex((await emptied.ended).stderr, /KV_RESTARTED: every node that held partition 0 /);
  t.deepEqual(readdirSync(folder), ['all.kvb']);
  t.is(readFileSync(join(folder, 'all.kvb'), 'utf8'), 'former');
});

test.serial('backup --store reads a SQLite store whether its node is running or stopped', async (t) => {
  const folder = folderFor(t);
  const [store, file] = [`sqlite:${join(folder, 'keys.db')}`, join(folder, 'all.kvb')];
  const node = await nodeFor(t, { port: PORT, data: join(folder, 'state'), store, storeMode: 'through' });
  await fill(node.address);
  const args = ['backup', '--force', '--store', store, file];
  t.regex((await keyval(t, node.address, args)).stdout, /^backed up 1,000 keys from 4 partitions/);
  await node.close();
  t.like(await keyval(t, node.address, args), { code: 0, stderr: '' });
  writeFileSync(join(folder, 'keys.db'), 'no database'.repeat(100));
  t.regex((await keyval(t, node.address, args)).stderr, /^keyval: KV_STORE: /);
  t.deepEqual((await keysIn(readFileSync(file))).sort(), keys);
});

test.serial(
  'backup and export to a symbolic link overwrite the file that it points to, and fail if the link is broken',
  async (t) => {
    const { address } = await nodeFor(t);
    await using client = await clientOf(address);
    await client.put('written-today', Buffer.from('1'));
    for (const command of ['backup', 'export']) {
      const folder = folderFor(t);
      const [link, target] = [join(folder, 'link'), join(folder, 'volume', 'file')];
      symlinkSync(join('volume', 'file'), link);
      const broken = await keyval(t, address, [command, '--force', link]);
      t.regex(broken.stderr, /KV_USAGE: .* is a symbolic link to volume.file, which does not exist/);
      mkdirSync(join(folder, 'volume'));
      writeFileSync(target, 'old');
      t.is((await keyval(t, address, [command, '--force', link])).code, 0);
      t.true(lstatSync(link).isSymbolicLink());
      t.true(readFileSync(target).includes('written-today'));
      t.deepEqual(readdirSync(folder, { recursive: true }).sort(), ['link', 'volume', join('volume', 'file')]);
    }
  },
);

test.serial("S26: keys in a backup of a stopped node's database keep their original expiry times", async (t) => {
  const folder = folderFor(t);
  const path = join(folder, 'keys.db');
  const node = await nodeFor(t, { store: `sqlite:${path}`, data: join(folder, 'state') });
  {
    await using client = await clientOf(node.address);
    await client.put('code', Buffer.from('1'), { ttlMs: 3_600_000 });
    await client.put('session', Buffer.from('1'), { ttlMs: 36_000_000 });
  }
  await node.close();
  // The watermarks now look as if they had been written three hours ago.
  const database = new DatabaseSync(path);
  database.exec('UPDATE keyval_partitions SET unix_ms = unix_ms - 3 * 3600000');
  database.close();
  const file = join(folder, 'all.kvb');
  const { address } = await nodeFor(t);
  t.is((await keyval(t, address, ['backup', '--store', `sqlite:${path}`, file])).code, 0);
  t.regex((await keyval(t, address, ['restore', '--under', 'x', file])).stdout, /^restored 1 key .* 1 expired/);
  await using client = await clientOf(address);
  t.is(Math.round(Number((await client.getEntry('xsession'))?.ttlMs) / 3_600_000), 7);
});

test.serial('backup with several --store options omits a key that only an outdated file contains', async (t) => {
  const folder = folderFor(t);
  const [current, outdated, file] = [join(folder, 'keys.db'), join(folder, 'old,copy.db'), join(folder, 'all.kvb')];
  const options = { port: PORT, store: `sqlite:${current}`, data: join(folder, 'state') };
  const first = await nodeFor(t, options);
  await fill(first.address);
  await first.close();
  copyFileSync(current, outdated);
  const second = await nodeFor(t, { ...options, new: false });
  {
    await using client = await clientOf(second.address);
    await client.delete('key-0');
  }
  await second.close();
  for (const paths of [
    [outdated, current],
    [current, outdated],
  ]) {
    const stores = paths.flatMap((path) => ['--store', `sqlite:${path}`]);
    t.like(await keyval(t, second.address, ['backup', '--force', ...stores, file]), { code: 0, stderr: '' });
    t.deepEqual((await keysIn(readFileSync(file))).sort(), keys.slice(1));
  }
});
