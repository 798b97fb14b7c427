/** Tests what users with limited permissions can see and change of policies and histories (Q1, Q14). */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { HISTORY_PREFIX } from '../../../src/base/protected-keys.ts';
import { type Client, connect } from '../../../src/index.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';
import { savedValues } from './support.ts';

const FORBIDDEN = { code: 'KV_FORBIDDEN' };
const quotaBytes = 2 ** 20;

async function start(t: ExecutionContext): Promise<Record<'root' | 'app' | 'part', Client>> {
  const users = join(folderFor(t), 'users.json');
  const entries = [
    { name: 'root', read: [''], write: [''], admin: [''] },
    { name: 'app', read: ['app/'], write: ['app/'], admin: ['app/'] },
    { name: 'part', read: ['app/part/'] },
  ];
  writeFileSync(users, usersText(entries), { mode: 0o600 });
  const { address } = await readyNode(t, { users, secret: 's' });
  const logIn = async (user: string): Promise<Client> => {
    const kv = await connect(address, { user, password: PASSWORD });
    t.teardown(() => kv.close());
    return kv;
  };
  return { root: await logIn('root'), app: await logIn('app'), part: await logIn('part') };
}

async function namesUnder(kv: Client, prefix: string, reads?: 'strict'): Promise<string[]> {
  const entries = await Array.fromAsync(kv.range({ prefix, ...(reads && { reads }) }));
  return entries.map(({ key }) => key);
}

test.serial('a user sees the policies of its keys, and needs admin for all keys to change one', async (t) => {
  const { root, app, part } = await start(t);
  for (const prefix of ['', 'app/', 'other/']) await root.admin().setPolicy(prefix, { quotaBytes });
  await t.throwsAsync(app.admin().setPolicy('app/', { quotaBytes: 2 * quotaBytes }), FORBIDDEN);
  const visibleTo = async (kv: Client): Promise<string[]> =>
    (await kv.admin().policies()).map(({ prefix, use }) => `${prefix}:${use?.usedBytes}`);
  t.deepEqual(await visibleTo(root), [':0', 'app/:0', 'other/:0']);
  t.deepEqual(await visibleTo(app), [':undefined', 'app/:0']);
  t.deepEqual(await visibleTo(part), [':undefined', 'app/:undefined']);
});

test.serial(
  "a user reaches only the records of its own keys, and no other key under the records' prefix",
  async (t) => {
    const { root, app, part } = await start(t);
    await root.admin().setPolicy('app', { history: 5 });
    for (const key of ['app', 'app/k', 'app/k', 'app/part/k', 'apple']) await root.put(key, 'v');
    const ordinary = `${HISTORY_PREFIX}app/ordinary`;
    await root.put(ordinary, 'secret');
    t.deepEqual(await savedValues(app, 'app/k'), [null, 'v']);
    for (const key of ['app', 'apple']) await t.throwsAsync(savedValues(app, key), FORBIDDEN);
    await t.throwsAsync(namesUnder(app, HISTORY_PREFIX), FORBIDDEN);
    const records = await namesUnder(app, `${HISTORY_PREFIX}app/`);
    t.is(records.length, 3);
    t.deepEqual(await namesUnder(app, `${HISTORY_PREFIX}app/`, 'strict'), records);
    await t.throwsAsync(app.get(ordinary), FORBIDDEN);
    await t.throwsAsync(app.put(ordinary, 'x'), FORBIDDEN);
    await t.throwsAsync(part.delete(records[2] as string), FORBIDDEN);
    t.true(await app.delete(records[2] as string));
    await root.admin().setPolicy('app', { history: 'off' });
    t.deepEqual(await savedValues(app, 'app/k'), [null, 'v']);
  },
);
