/** The hints of nodes, clients and commands about white space around secrets and passwords. */
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../helpers/connect.ts';
import { httpOf } from '../helpers/http.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { keyval, servingNode, startKeyvalNode } from '../helpers/processes.ts';
import { secretFile } from '../helpers/secret-file.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

const SECRET_HINT = /the secret is wrong.*; the given secret starts or ends with white space/;
const PASSWORD_HINT = /the password is wrong; the given password starts or ends with white space/;

test.serial('a login that fails with white space around its secret or password gets a hint', async (t) => {
  const { address } = await readyNode(t, { secret: 's', users: secretFile(t, usersText([{ name: 'anna' }])) });
  const ping = async (args: string[], env = {}): Promise<string> =>
    (await keyval(t, address, ['ping', ...args], { env })).stderr;
  for (const text of ['s \n', 's\n\n\n']) t.regex(await ping(['--secret-file', secretFile(t, text)]), SECRET_HINT);
  t.regex(await ping(['--user', 'anna', '--password-file', secretFile(t, `${PASSWORD} \n`)]), PASSWORD_HINT);
  t.regex(await ping(['--user', 'anna'], { KEYVAL_PASSWORD: `${PASSWORD}\r` }), PASSWORD_HINT);
  await t.throwsAsync(connect(address, { secret: ' s' }), { code: 'KV_UNAUTHORIZED', message: SECRET_HINT });
  await t.throwsAsync(connect(address, { secret: 'other\n' }), { message: /\(or the secret option\)$/ });

  const overHttp = async (auth: string): Promise<string> =>
    (await httpOf(address, { auth })('GET /status')).bytes.toString();
  t.regex(await overHttp(':s '), SECRET_HINT);
  for (const user of ['anna', 'anna', 'unknown']) t.regex(await overHttp(`${user}:${PASSWORD} `), PASSWORD_HINT);
  t.notRegex(await overHttp('anna:other'), /white space/);
});

test.serial('a node warns about white space around its secrets, which stays part of them', async (t) => {
  const args = ['--secret-file', secretFile(t, 's \n'), '--accept-secret-file', secretFile(t, 'old\n')];
  const { run, address } = await servingNode(t, args);
  t.like(await run.logged('a secret starts or ends with white space'), { option: '--secret-file' });
  await using _kv = await connect(address, { secret: 's ' });
  await t.throwsAsync(connect(address, { secret: 's' }), { code: 'KV_UNAUTHORIZED', message: /secret option\)$/ });

  const checked = await startKeyvalNode(t, ['--check-config', ...args, '--session-key-file', secretFile(t, '\tk')])
    .ended;
  t.is(checked.code, 0);
  t.deepEqual(checked.stderr.match(/(?<=ends with white space \()[^)]+/g), ['--secret-file', '--session-key-file']);
});

test.serial('a node that another node rejects for white space after its secret logs a hint', async (t) => {
  const { address } = await readyNode(t, { secret: 's' });
  const args = ['--port', '0', '--data', 'none', '--join', address, '--secret-file', secretFile(t, 's \n')];
  const run = startKeyvalNode(t, args);
  await t.notThrowsAsync(run.until(() => SECRET_HINT.exec(run.stdout + run.stderr)?.[0]));
});

test.serial('`keyval user add` points out white space after the password, and retains it', async (t) => {
  const users = join(folderFor(t), 'users.json');
  const added = await keyval(t, '', ['user', 'add', 'anna', '--read', 'a/', '--users', users], { input: 'fish \n' });
  t.like(added, { code: 0, stdout: "user 'anna' added\n" });
  t.regex(added.stderr, /the password starts or ends with white space/);
  const { address } = await readyNode(t, { secret: 's', users });
  await using kv = await connect(address, { user: 'anna', password: 'fish ' });
  t.is(await kv.get('a/1'), null);
});
