/** Tests `keyval del --prefix --dry-run` where it cannot recognize every ephemeral key. */
import test from 'ava';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { keyval } from '../../helpers/processes.ts';
import { secretFile } from '../../helpers/secret-file.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';

const DRY_RUN = ['del', '--prefix', 'a/', '--dry-run'];
const CAVEAT = /deletes 2 keys, except for any that are ephemeral\n$/;

test('a dry run works for a user who may not list locks, and says that it may list ephemeral keys', async (t) => {
  const users = secretFile(t, usersText([{ name: 'anna', read: ['a/'] }]));
  const { address } = await readyNode(t, { secret: 's', users });
  await using kv = await connect(address, { secret: 's' });
  await kv.put('a/1', 'v');
  await using _registration = await kv.register('a/worker', 'v');
  const env = { KEYVAL_USER: 'anna', KEYVAL_PASSWORD: PASSWORD };
  const { stdout, stderr } = await keyval(t, address, [...DRY_RUN, '--output', 'json'], { env });
  t.regex(stderr, CAVEAT);
  t.deepEqual((JSON.parse(stdout) as { key: string }[]).map(({ key }) => key).sort(), ['a/1', 'a/worker']);
});

test('a dry run does not mistake a key for a longer ephemeral key that starts with it', async (t) => {
  const { address } = await readyNode(t);
  await using kv = await connect(address);
  const key = 'a/'.padEnd(1024, 'x');
  await kv.put(key, 'v');
  await using _registration = await kv.register(`${key}y`, 'v');
  t.regex((await keyval(t, address, DRY_RUN)).stderr, CAVEAT);
});
