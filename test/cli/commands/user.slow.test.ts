/** Tests `keyval user`, and logging in with the users that it creates. */
import { chmodSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { type Ended, keyval, servingNode, startKeyvalNode } from '../../helpers/processes.ts';
import { secretFile } from '../../helpers/secret-file.ts';
import { usersText } from '../../helpers/users.ts';

test.serial(
  '`keyval user` adds, changes, removes and lists users in a file that a node then uses for logins',
  async (t) => {
    const users = join(folderFor(t), 'users.json');
    const user = (line: string, input = '', file = users): Promise<Ended> =>
      keyval(t, '', ['user', ...line.split(' '), '--users', file], { input });
    t.like(await user('add anna --read * --write a/,b/* --write c/', 'first\n'), {
      code: 0,
      stdout: "user 'anna' added\n",
    });
    t.is(statSync(users).mode & 0o777, 0o600);
    chmodSync(users, 0o640);
    symlinkSync(users, `${users}.link`);
    t.is((await user('passwd anna', 'swordfish\r\n', `${users}.link`)).code, 0);
    t.is(statSync(users).mode & 0o777, 0o640);
    t.regex((await user('add bert --certificate b')).stderr, /for access to keys, add permissions/);
    t.is((await user('rm bert')).code, 0);
    for (const database of ['0', '16', '1,'])
      t.regex((await user(`add app --certificate a --redis-database ${database}`)).stderr, /must be from 1 to 15/);
    await user('add app --certificate a --redis-database 1 --read news');
    const own = ['redis/{db1}/'];
    const app = { name: 'app', certificate: 'a', read: ['news', ...own], write: own, lock: own };
    t.deepEqual(JSON.parse(readFileSync(users, 'utf8')).users[1], app);
    await user('rm app');
    t.regex((await user('ls')).stdout, /^NAME.*\nanna +password +"" +"a\/" "b\/" "c\/" +- +-\n$/);

    const { address } = await readyNode(t, { secret: 's', users });
    const env = { KEYVAL_USER: 'anna', KEYVAL_PASSWORD: 'swordfish' };
    t.is((await keyval(t, address, ['put', 'a/1', 'x'], { env })).code, 0);
    const login = ['--user', 'anna', '--password-file', secretFile(t, '\ufeffswordfish\r\n')];
    for (const command of ['locks', 'connections'])
      t.regex((await keyval(t, address, [command, ...login])).stderr, /^keyval: KV_FORBIDDEN: /);
    const { stdout } = await keyval(t, `anna:swordfish@${address}`, ['--print-config'], { env });
    t.deepEqual([stdout.includes(address), stdout.includes('swordfish')], [true, false]);
  },
);

test.serial('a failed user command leaves the file unchanged and does not print the password', async (t) => {
  const folder = folderFor(t);
  const users = join(folder, 'users.json');
  const text = usersText([{ name: 'anna' }]);
  writeFileSync(users, text);
  const refused = async (line: string, expected: RegExp): Promise<void> => {
    const { stderr } = await keyval(t, '', ['user', ...line.split(' ')], { env: { KEYVAL_USERS: users } });
    t.regex(stderr, expected);
    t.notRegex(stderr, /swordfish/);
  };
  await refused('add anna --certificate a', /KV_CONFLICT/);
  await refused('add bert swordfish', /pass the password on standard input/);
  await refused('add bert', /the password is empty/);
  await refused('add bert --read a/,', /an empty prefix/);
  await refused('rm bert', /KV_NOT_FOUND/);
  t.deepEqual(readdirSync(folder), ['users.json']);
  writeFileSync(`${users}.editing`, '');
  await refused('rm anna', /another command is changing the file/);
  t.is(readFileSync(users, 'utf8'), text);
});

test('`keyval user add` with --certificate and --password-file stores both the certificate name and the password hash', async (t) => {
  const users = join(folderFor(t), 'users.json');
  writeFileSync(`${users}.password`, 'swordfish');
  await keyval(t, '', [
    'user',
    'add',
    'bert',
    '--certificate',
    'b',
    '--password-file',
    `${users}.password`,
    '--users',
    users,
  ]);
  const [{ certificate, passwordHash }] = JSON.parse(readFileSync(users, 'utf8')).users;
  t.is(certificate, 'b');
  t.regex(passwordHash, /^scrypt:/);
});

test.serial('user add fails if the users file would become larger than a node can read', async (t) => {
  const users = join(folderFor(t), 'users.json');
  const add = (name: string): Promise<Ended> =>
    keyval(t, '', ['user', 'add', name, '--certificate', name, '--read', 'a/', '--users', users]);
  const textWith = (prefix: string): string =>
    JSON.stringify({ seed: 's'.repeat(16), users: [{ name: 'large', read: [prefix] }] });
  // There is space for one more user, but only without indentation.
  writeFileSync(users, textWith('p'.repeat(4 * 1024 * 1024 - textWith('').length - 60)));
  t.is((await add('anna')).code, 0);
  const before = readFileSync(users, 'utf8');
  t.is(JSON.parse(before).users[1].name, 'anna');
  t.regex((await add('bert')).stderr, /^keyval: KV_TOO_LARGE: .* a node reads at most 4194304; the file is unchanged/);
  t.true(readFileSync(users, 'utf8') === before);
});

test.serial('`keyval user` and nodes warn about a * that stays in a prefix', async (t) => {
  const users = join(folderFor(t), 'users.json');
  const user = (line: string): Promise<Ended> => keyval(t, '', ['user', ...line.split(' '), '--users', users]);
  t.like(await user('add anna --certificate a --read shop/* --lock *'), { code: 0, stderr: '' });
  const args = ['--secret-file', secretFile(t, 's'), '--users', users];
  const { run } = await servingNode(t, args);
  t.notRegex(run.stdout + run.stderr, /literal/);
  const added = await user('add bert --certificate b --write shop/*/cart');
  t.like(added, { code: 0, stdout: "user 'bert' added\n" });
  t.regex(added.stderr, /of user 'bert' contain a \*; a \* in a prefix matches only a literal \*/);
  t.regex(`${(await run.logged('a permission contains a literal *')).message}`, /user 'bert'/);

  writeFileSync(
    users,
    usersText([{ name: 'anna', read: ['shop/*'] }, { name: 'bert', admin: ['*'] }, { name: 'cleo' }]),
  );
  for (const { code, stderr } of [await user('ls'), await startKeyvalNode(t, ['--check-config', ...args]).ended]) {
    t.is(code, 0);
    t.regex(stderr, /of user 'anna' and 1 other user contain a \*/);
  }
});
