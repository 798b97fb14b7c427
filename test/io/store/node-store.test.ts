/** The store options of a node, their validation at startup, and the progress file. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { printedConfiguration } from '../../../src/cli/config/configuration.ts';
import { nodeConfiguration } from '../../../src/cli/node/node-configuration.ts';
import { StateDirectory } from '../../../src/io/fs/state-directory.ts';
import { DiskProgressFile } from '../../../src/io/store/progress-file.ts';
import { readIdentity } from '../../../src/raft/identity.ts';
import { checkNodeOptions } from '../../../src/server/check-options.ts';
import type { NodeOptions } from '../../../src/server/node-options.ts';
import { startNode } from '../../../src/server/start-node.ts';
import { folderOf } from './support/stores.ts';

const store = 'sqlite:keys.db';
const configured = (environment: Record<string, string>) =>
  nodeConfiguration({ _: [] }, environment, { tryAddress: false });

test('a single node with --store defaults to write-behind mode and gets a state directory', (t) => {
  t.like(checkNodeOptions({ store, onLoss: 'load' }, ''), {
    data: './keyval-data/127.0.0.1-6234',
    store: { location: { kind: 'local', path: 'keys.db' }, adopt: null },
    settings: { storeMode: 'behind', isNew: false, own: { onLoss: null } },
  });
  t.like(checkNodeOptions({ store, storeMode: 'through', storeAdopt: '0e~1-4f', onLoss: 'stop' }, ''), {
    store: { adopt: '0e~1-4f' },
    settings: { storeMode: 'through', own: { onLoss: 'stop' } },
  });
});

test('invalid and conflicting store options are rejected with a message that names them', (t) => {
  const refuses = (options: NodeOptions, message: RegExp) =>
    t.throws(() => checkNodeOptions(options, ''), { code: 'KV_USAGE', message });
  refuses({ storeMode: 'through' }, /^--store-mode needs a store/);
  refuses({ storeMerge: 'size' }, /^--store-merge needs a store/);
  refuses({ storeAdopt: 'aa' }, /^--store-adopt needs a store/);
  refuses({ onLoss: 'load' }, /^--on-loss load needs a store/);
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
    t.is(summary.endsWith('store postgres://u@h/d (behind)'), good.includes(url));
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
  t.like(JSON.parse(printedConfiguration(found)), { 'on-loss': 'load', 'store-mode': 'behind' });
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
