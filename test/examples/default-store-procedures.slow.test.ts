/** Follows the procedures of docs/operations/store.md that put existing SQLite files into a state directory. */
import { copyFileSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { type Client, type NodeOptions, startNode } from '../../src/index.ts';
import { freeAddresses } from '../../tools/cluster/addresses.ts';
import { until } from '../../tools/until.ts';
import { folderFor } from '../helpers/notes.ts';

// Port 0 would imply no store.
const [listen = ''] = await freeAddresses(1, 17_391);
const start = (options: NodeOptions) => startNode({ listen, partitions: 1, logLevel: 'silent', ...options });

async function run<T>(options: NodeOptions, work: (kv: Client) => Promise<T>): Promise<T> {
  await using node = await start(options);
  await node.ready();
  await using kv = await node.client({ timeoutMs: 60_000 });
  return await work(kv);
}

function copyStore(from: string, to: string): void {
  for (const name of readdirSync(from).filter((one) => one.startsWith('keys.db')))
    copyFileSync(join(from, name), join(to, name));
}

test.serial('a single node adopts a default store with the ID from the error of its first start', async (t) => {
  const folder = folderFor(t);
  const [moved, data] = [join(folder, 'moved'), join(folder, 'state')];
  await run({ data: moved }, (kv) => kv.put('a', 'kept'));
  mkdirSync(data);
  copyStore(moved, data);
  const rejected = await start({ data });
  const { message } = await rejected.failed;
  await rejected.close();
  const [, storeAdopt = ''] = /--store-adopt (\w+)/.exec(message) ?? [];
  t.is(await run({ data, storeAdopt }, (kv) => kv.get('a')), 'kept');
});

test.serial('a single node retains its keys when it moves from a named file to the default store', async (t) => {
  const folder = folderFor(t);
  const data = join(folder, 'state');
  await run({ data, store: `sqlite:${join(folder, 'keys.db')}` }, (kv) => kv.put('a', 'kept'));
  copyStore(folder, data);
  await run({ data, store: `sqlite:${join(data, 'keys.db')}` }, (kv) => kv.put('b', 'added'));
  t.deepEqual(await run({ data }, (kv) => Promise.all([kv.get('a'), kv.get('b')])), ['kept', 'added']);
});

test.serial("onLoss: 'empty' neither removes nor empties the default store of an existing cluster", async (t) => {
  const data = folderFor(t);
  await run({ data }, (kv) => kv.put('a', 'kept'));
  await run({ data, onLoss: 'empty' }, (kv) => kv.put('b', 'added'));
  t.deepEqual(await run({ data, onLoss: 'empty' }, (kv) => Promise.all([kv.get('a'), kv.get('b')])), ['kept', 'added']);
});

test.serial("a cache with onLoss: 'empty' does not return to a default store that it has left", async (t) => {
  const data = folderFor(t);
  const storeOf = async (kv: Client) => (await kv.status()).nodes.map((node) => 'store' in node && node.store);
  await run({ data }, (kv) => kv.put('a', 'old'));
  await run({ data, store: 'none' }, (kv) => until(async () => !(await storeOf(kv))[0]));
  await run({ data, onLoss: 'empty' }, async (kv) => {
    await kv.put('b', 'cached');
    t.is(await kv.get('a'), null);
    t.regex(JSON.stringify(await kv.status()), /runs with --on-loss empty/);
    t.deepEqual(await storeOf(kv), [false]);
  });
});

test.serial('a node says why it cannot adopt its default store while the cluster version is held', async (t) => {
  await using node = await start({ data: folderFor(t), storeAdopt: '0123456789abcdef', holdVersion: 9 });
  const readiness = async () => (await fetch(`http://${node.address}/readyz`)).text();
  await until(async () => (await readiness()).includes('--store-adopt'));
  t.regex(await readiness(), /--store-adopt waits for the default store, because .* remove any --hold-version/);
});
