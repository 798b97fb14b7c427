/** The store options of a node, their validation at startup, and the progress file. */
import { cpSync, existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { printedConfiguration } from '../../../src/cli/config/configuration.ts';
import { nodeConfiguration } from '../../../src/cli/node/node-configuration.ts';
import { StateDirectory } from '../../../src/io/fs/state-directory.ts';
import { nodeStore } from '../../../src/io/store/node-store.ts';
import { DiskProgressFile } from '../../../src/io/store/progress-file.ts';
import { readIdentity } from '../../../src/raft/identity.ts';
import { checkNodeOptions } from '../../../src/server/check-options.ts';
import type { NodeOptions } from '../../../src/server/node-options.ts';
import { startNode } from '../../../src/server/start-node.ts';
import { folderOf } from './support/stores.ts';

const store = 'sqlite:keys.db';
const configured = (environment: Record<string, string>) =>
  nodeConfiguration({ _: [] }, environment, { tryAddress: false });

test('a single node with --store has the default mode and gets a state directory', (t) => {
  t.like(checkNodeOptions({ store, onLoss: 'load' }, ''), {
    data: './keyval-data/127.0.0.1-6234',
    store: { location: { kind: 'local', path: 'keys.db' }, adopt: null },
    settings: { storeMode: undefined, isDefaultStore: undefined, isNew: false, own: { onLoss: null } },
  });
  t.like(checkNodeOptions({ store, storeMode: 'through', storeAdopt: '0e~1-4f', onLoss: 'stop' }, ''), {
    store: { adopt: '0e~1-4f' },
    settings: { storeMode: 'through', own: { onLoss: 'stop' } },
  });
});

test('S39: a node without --store gets the default store, unless its options declare its keys as temporary', (t) => {
  const peers = ['127.0.0.1', '127.0.0.2'];
  const pathOf = (options: NodeOptions) => {
    const location = checkNodeOptions({ listen: '127.0.0.1', ...options }, '').store?.location;
    return location?.kind === 'local' ? location.path : null;
  };
  t.is(pathOf({ data: '/state', peers }), '/state/keys.db');
  t.is(pathOf({ data: '/state', new: true, storeMode: 'behind', onLoss: 'stop' }), '/state/keys.db');
  t.is(pathOf({ store, onLoss: 'empty', new: true }), 'keys.db');
  const temporary: NodeOptions[] = [
    { store: 'none' },
    { peers, witness: true },
    { peers, witness: true, store: 'none' },
    { data: 'none' },
    { port: 0 },
    { port: 0, data: '/state' },
    { onLoss: 'empty' },
    { new: true },
    { new: true, peers },
  ];
  for (const options of temporary) t.is(pathOf(options), null, JSON.stringify(options));
});

test('S39: a state directory records its SQLite file, so that the default store does not replace a named one', async (t) => {
  const portsOf = async (directory: string, path: string | null, isDefault = false) => {
    const location = path === null ? null : ({ kind: 'local', path } as const);
    const stored = nodeStore({ location, isDefault, adopt: null, version: '1' }, directory, { write: () => undefined });
    if (stored?.ports.otherStore === undefined)
      await stored?.ports.store?.open({ cluster: 'c1', partitions: 1, address: 'a:1', incarnation: '1' });
    await stored?.close();
    return stored?.ports;
  };
  const otherOf = async (directory: string) => (await portsOf(directory, join(directory, 'keys.db'), true))?.otherStore;
  const [first, named] = [folderOf(t), join(folderOf(t), 'named.db')];
  t.is(await portsOf(first, null), undefined);
  t.is(await otherOf(first), undefined);
  const moved = join(folderOf(t), 'moved');
  cpSync(first, moved, { recursive: true });
  t.is(await otherOf(moved), undefined);
  await portsOf(first, named);
  t.is(await otherOf(first), `--store sqlite:${named}`);
  t.is((await portsOf(first, null))?.previousStore?.name, `sqlite:${named}`);
  const ofEarlierRelease = folderOf(t);
  writeFileSync(join(ofEarlierRelease, 'progress'), '');
  t.is(await otherOf(ofEarlierRelease), 'a named store');
  t.false(existsSync(join(ofEarlierRelease, 'keys.db')));
});

test('invalid and conflicting store options are rejected with a message that names them', (t) => {
  const refuses = (options: NodeOptions, message: RegExp) =>
    t.throws(() => checkNodeOptions(options, ''), { code: 'KV_USAGE', message });
  refuses({ store: 'none', storeMode: 'through' }, /^--store-mode needs a store; remove --store none/);
  refuses({ onLoss: 'empty', storeMode: 'behind' }, /^--store-mode needs a store; .*--on-loss empty implies none/);
  refuses({ port: 0, storeAdopt: 'aa' }, /^--store-adopt needs a store; .*port 0 implies none/);
  refuses({ store: 'none', onLoss: 'load' }, /^--on-loss load needs a store/);
  refuses({ store, witness: true }, /remove --store/);
  refuses({ store, port: 0 }, /^--store cannot be used with port 0/);
  refuses({ store, storeAdopt: 'yes' }, /the id of a cluster/);
  for (const store of ['', 'keys.db', 'sqlite:', 'sqlite::memory:', 'sqlite:a/', 'sqlite:a\n', 'postgres://h:port/d'])
    refuses({ store }, /^--store must be sqlite:PATH or/);
});

test("S23: the printed configuration, its summary and its errors never contain the store's password", async (t) => {
  const good = ['u:hunter2@h/d', 'u:x@hunter2@h/d', 'u@h/d?password=hunter2', 'u@h/d?password=x&hunter2'].map(
    (rest) => `postgres://${rest}`,
  );
  for (const url of [...good, 'postgres://u:1/hunter2@h/d', 'postgres:u:hunter2@h', 'host=h password=hunter2']) {
    const { found, problems, summary } = await configured({ KEYVAL_STORE: url });
    t.notRegex([printedConfiguration(found), summary, ...problems].join(), /hunter2/);
    t.is(summary.endsWith('store postgres://u@h/d (through)'), good.includes(url));
  }
});

test('S23: the configuration check rejects an invalid PGSSLMODE and warns about an unknown URL parameter', async (t) => {
  const check = (PGSSLMODE: string) =>
    configured({ KEYVAL_STORE: 'postgres://u@h/d?schema=app', HOME: folderOf(t), PGSSLMODE });
  t.regex((await check('on')).problems.join(), /^--store postgres:\/\/u@h\/d: PGSSLMODE must be one of/);
  const { problems, warnings } = await check('require');
  t.deepEqual(problems, []);
  t.regex(warnings.join(), /^--store: the parameter schema is unknown/);
});

test('a SQLite path in a configuration file is relative to the folder of that file', async (t) => {
  const folder = folderOf(t);
  writeFileSync(join(folder, 'node.json'), JSON.stringify({ store }));
  const { options, found } = await configured({ KEYVAL_CONFIG: join(folder, 'node.json') });
  t.is(options.store, `sqlite:${folder}/keys.db`);
  t.like(JSON.parse(printedConfiguration(found)), { 'on-loss': 'load', 'store-mode': 'through' });
});

test('startNode rejects a SQLite path that is a folder or whose folder does not exist', async (t) => {
  const data = folderOf(t);
  const start = (path: string) => startNode({ port: 0, data, store: `sqlite:${path}`, logLevel: 'silent' });
  await t.throwsAsync(start(`${data}/gone/keys.db`), { code: 'KV_USAGE', message: /gone does not exist; create it/ });
  await t.throwsAsync(start(data), { code: 'KV_USAGE', message: /is a folder, not a file/ });
});

test('S21: the file in which a node records how far it has applied each partition returns the last written bytes when reopened', async (t) => {
  const directory = StateDirectory.open(folderOf(t));
  t.teardown(() => directory.close());
  const file = new DiskProgressFile(directory.path);
  t.is(file.read(), null);
  file.write(Uint8Array.of(1, 2));
  file.write(Uint8Array.of(3, 4));
  await file.close();
  t.deepEqual(new DiskProgressFile(directory.path).read(), Uint8Array.of(3, 4));
  t.is(readIdentity(directory), null);
});
