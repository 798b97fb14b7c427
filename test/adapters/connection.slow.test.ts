/** What all adapters have in common: clients and URLs, prefixes, unusual keys and permissions. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { KeyvalSessionStore } from '../../src/adapters/express-session.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { connect } from '../helpers/connect.ts';
import { FileNode, readyNode } from '../helpers/node.ts';
import { secretFile } from '../helpers/secret-file.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';
import { adapters, keysUnder, sessionOf } from './support/adapters.ts';

// Adapters fail fast, so a login must not wait seconds for other tests in this thread, which also runs the nodes.
const server = new FileNode();

for (const [name, create] of Object.entries(adapters)) {
  test.serial(
    `the storage adapter for the ${name} library works whichever codec, cache and read consistency its keyval client uses`,
    async (t) => {
      for (const options of [{ codec: 'buffer' }, { codec: 'json', nearCache: true }, { reads: 'stale' }] as const) {
        await using kv = await connect<unknown>((await server.node()).address, options);
        const adapter = create(kv, { prefix: `codec/${name}` });
        await adapter.write('a');
        t.true(await adapter.has('a'));
        await adapter.clear();
        t.false(await adapter.has('a'));
        await adapter.close();
        t.is(await kv.get('missing'), null);
      }
    },
  );

  test.serial(
    `clearing the storage adapter for the ${name} library does not delete ephemeral keys or keys under similar or nested prefixes`,
    async (t) => {
      const kv = await server.client();
      const prefix = `clear/${name}/app`;
      const own = create(kv, { prefix });
      const others = ['2', ':', '/a', '/:'].map((end) => create(kv, { prefix: prefix + end }));
      await own.write('ephemeral');
      const [taken = ''] = await keysUnder(kv, prefix);
      await kv.delete(taken);
      await using _ = await kv.register(taken, 'of another client');
      await Promise.all(others.map((other) => other.write('a')));
      const spared = await keysUnder(kv, prefix);

      const keys = ['a', 'a/a', '{tag}', '}{', '\ud800', '\ud801', '\ufffd', '%uD800', '.keep', '😀'];
      for (const key of keys) {
        t.false(await own.has(key), key.toWellFormed());
        await own.write(key);
        t.true(await own.has(key), key.toWellFormed());
      }
      await Promise.all(Array.from({ length: 1100 }, (_, index) => own.write(`many-${index}`)));
      await own.clear();
      t.deepEqual(await keysUnder(kv, prefix), spared);
      t.is(spared.length, 5);
    },
  );

  test.serial(
    `creating the storage adapter for the ${name} library throws if the client, URL or options are invalid`,
    async (t) => {
      const kv = await server.client();
      t.throws(() => create(kv, { prefix: '' }), { code: 'KV_USAGE', message: /prefix must not be empty/ });
      t.throws(() => create(kv, { prefix: '\ud800' }), { code: 'KV_BAD_KEY' });
      t.throws(() => create(kv, { prefx: 'a' } as never), { code: 'KV_USAGE', message: /did you mean prefix/ });
      t.throws(() => create(Promise.resolve(kv) as never), { code: 'KV_USAGE', message: /got a Promise/ });
      t.throws(() => create(undefined as never), { code: 'KV_USAGE' });
      t.throws(() => create('redis://127.0.0.1'), { code: 'KV_USAGE' });
    },
  );

  test.serial(
    `if the storage adapter for the ${name} library opened its own connection from a URL, closing the adapter closes that connection`,
    async (t) => {
      const adapter = create(`keyval://${(await server.node()).address}`, { prefix: `url/${name}` });
      await Promise.all([adapter.write('a'), adapter.write('b')]);
      t.true(await adapter.has('b'));
      await adapter.close();
      await t.throwsAsync(adapter.has('a'), { code: 'KV_CLOSED' });
    },
  );
}

test.serial(
  'the adapters for Keyv, unstorage and Express work with a user that may access only their key prefix, even if the first login failed',
  async (t) => {
    const secret = 'the secret of this test, 32 bytes';
    const app = { name: 'app', read: ['app/'], write: ['app/'] };
    const port = await reservePort();
    const first = await readyNode(t, { port, secret, users: secretFile(t, usersText([{ ...app, name: 'other' }])) });
    const url = `keyval://app:${encodeURIComponent(PASSWORD)}@${first.address}`;
    const permitted = Object.entries(adapters).map(([name, create]) => create(url, { prefix: `app/${name}` }));
    await Promise.all(permitted.map((adapter) => t.throwsAsync(adapter.write('a'), { code: 'KV_UNAUTHORIZED' })));

    await first.close();
    await readyNode(t, { port, secret, users: secretFile(t, usersText([app])) });
    for (const adapter of permitted) {
      await adapter.write('a');
      t.true(await adapter.has('a'));
      await adapter.clear();
      t.false(await adapter.has('a'));
      await adapter.close();
    }
    await using kv = await connect(url);
    const sessions = new KeyvalSessionStore(kv, { prefix: 'app/', userOf: ({ user }) => user });
    await sessions.set('a', sessionOf('ada'));
    t.is(await sessions.destroySessionsOf('ada'), 1);
    for (const create of Object.values(adapters)) await t.throwsAsync(create(kv).write('a'), { code: 'KV_FORBIDDEN' });
  },
);

test.serial(
  'data written through the adapters for Keyv, unstorage and Express is still there after a node restarts from its SQLite database',
  async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'keyval-adapters-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    const options = {
      port: await reservePort(),
      data: join(folder, 'state'),
      store: `sqlite:${join(folder, 'keys.db')}`,
    };
    const first = await readyNode(t, options);
    await using kv = await connect(first.address);
    const all = Object.values(adapters).map((create) => create(kv));
    await Promise.all(all.map((adapter) => adapter.write('a')));
    await first.close();
    await readyNode(t, { ...options, new: false });
    t.deepEqual(await Promise.all(all.map((adapter) => adapter.has('a'))), [true, true, true, true]);
  },
);

test.serial('open adapters for Keyv, unstorage and Express do not prevent the process from exiting', async (t) => {
  const program = `import { adapters } from '${new URL('support/adapters.ts', import.meta.url)}';
    for (const [name, create] of Object.entries(adapters)) {
      const adapter = create('keyval://${(await server.node()).address}', { prefix: 'idle/' + name });
      await adapter.write('a');
      console.log(await adapter.has('a'));
    }`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], {
    timeout: 50_000,
  });
  t.is(stdout, 'true\n'.repeat(4));
});
