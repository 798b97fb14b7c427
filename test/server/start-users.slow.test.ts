/** A node with a users file, and clients that log in. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { inspect } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { type Client, startNode } from '../../src/index.ts';
import { Certificates } from '../../tools/certificates.ts';
import { connect, PATIENT } from '../helpers/connect.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { servingNode } from '../helpers/processes.ts';
import { RawClient } from '../helpers/raw-client.ts';
import { codeIn } from '../helpers/raw-session.ts';
import { secretFile } from '../helpers/secret-file.ts';
import { HASH, PASSWORD, rawUser, userHello, usersText } from '../helpers/users.ts';

const ANNA = { name: 'anna', read: ['a/'], write: ['a/'], lock: ['a/'] };
const LOGIN = { ...PATIENT, user: 'anna', password: PASSWORD };

function fileOf(t: ExecutionContext, content: string | Buffer = usersText([ANNA])): string {
  const path = join(folderFor(t), 'users.json');
  writeFileSync(path, content);
  return path;
}

test.serial('--users requires a secret and a valid users file', async (t) => {
  const options = { port: 0, logLevel: 'silent' } as const;
  await t.throwsAsync(startNode({ ...options, users: fileOf(t) }), { message: /^--users needs --secret-file/ });
  await t.throwsAsync(startNode({ ...options, secret: 's', users: fileOf(t, '{') }), { message: /users\.json:1:2/ });
});

test.serial('a client logs in as the user in its URL or options, even if it also has the cluster secret', async (t) => {
  const saved = Buffer.from(`\ufeff${usersText([ANNA]).replaceAll('\n', '\r\n')}`, 'utf16le');
  const { address } = await readyNode(t, { secret: 's', users: fileOf(t, saved) });
  for (const [url, options] of [
    [`keyval://anna:${PASSWORD}@${address}`, PATIENT],
    [new URL(`keyval://anna:${encodeURIComponent(PASSWORD.normalize('NFD'))}@${address}`), PATIENT],
    [`keyval://:s@${address}`, LOGIN],
  ] as const) {
    await using kv = await connect(url, options);
    await kv.put('a/1', 'x');
    await t.throwsAsync(kv.put('b', 'x'), {
      code: 'KV_FORBIDDEN',
      message: /'anna' lacks the permission 'write' for 'b'/,
    });
    await t.throwsAsync(kv.check()[Symbol.asyncIterator]().next(), { code: 'KV_FORBIDDEN' });
    await t.throwsAsync(kv.delete(['a/1'] as never), { code: 'KV_USAGE', message: /deleteMany/ });
    t.notRegex(inspect(kv, { depth: 9 }), /fish|password/);
  }
  for (const name of ['anna', 'nobody']) {
    await t.throwsAsync(connect(`keyval://${name}:fish@${address}`), {
      code: 'KV_UNAUTHORIZED',
      message: 'the user name or the password is wrong',
    });
  }
  for (const login of ['fish', 'fish!:anna', 'fish:'])
    t.notRegex((await t.throwsAsync(connect(`keyval://${login}@${address}`), { code: 'KV_USAGE' })).message, /fish/);
});

test.serial('a password with a trailing line break is rejected with a hint', async (t) => {
  const { address } = await readyNode(t, { secret: 's', users: fileOf(t, usersText([ANNA])) });
  for (const lineEnd of ['\n', '\r\n']) {
    await t.throwsAsync(connect(address, { ...LOGIN, password: `${PASSWORD}${lineEnd}` }), {
      code: 'KV_UNAUTHORIZED',
      message: /^the user name or the password is wrong; the password ends with a line break[^;]*$/,
    });
  }
});

test.serial("a client rejects a node that cannot prove that it knows the user's password", async (t) => {
  for (const options of [{}, { secret: 's' }])
    await t.throwsAsync(connect((await readyNode(t, options)).address, LOGIN), { message: /has no users/ });
  const users = fileOf(t, usersText([{ ...ANNA, passwordHash: HASH.slice(0, -43) + 'A'.repeat(43) }]));
  const { address } = await readyNode(t, { secret: 's', users });
  await t.throwsAsync(connect(address, LOGIN), { message: /does not know the password/ });
});

test.serial("the thread that renews a client's lock leases logs in as the same user as the client", async (t) => {
  const node = await readyNode(t, { secret: 's', users: fileOf(t) });
  await using kv = await connect(node.address, LOGIN);
  await using _lock = await kv.lock('a/1');
  while (node.status().connections !== 2) await new Promise((resolve) => setTimeout(resolve, 20));
  t.is(node.status().clients, 1, 'both connections have one owner');
});

test.serial('changes to the users file take effect on connections that are already open', async (t) => {
  const users = fileOf(t);
  const { run, address } = await servingNode(t, ['--users', users, '--secret-file', secretFile(t, 's')]);
  const save = (text: string, event = 'users file read'): Promise<boolean> => {
    const from = run.log.length;
    writeFileSync(users, text);
    return run.until(() => JSON.stringify(run.log.slice(from)).includes(event) || undefined);
  };
  await using kv = await connect(address, LOGIN);
  const raw = await rawUser(address, 'anna');
  await save(usersText([]).slice(0, 30), 'the former users stay in force');
  await kv.put('a/1', 'x');
  await save(usersText([{ ...ANNA, read: [''] }]));
  t.is(await kv.get('b'), null);
  t.is((await raw.request('PING', 1)).opcode, 'PONG', 'a new right closes nothing');

  await using root = await connect(address, { secret: 's' });
  const [busy, held] = [await root.lock('a/busy'), await kv.lock('a/held')];
  const wait = t.throwsAsync(kv.lock('a/busy', { waitMs: 20_000 }), { message: /lacks the permission 'lock'/ });
  await save(usersText([{ ...ANNA, lock: [] }]));
  await wait;
  await t.throwsAsync(kv.get('b'), { code: 'KV_FORBIDDEN' });
  await Promise.all([busy.release(), held.release()]);
  await (await root.lock(['a/busy', 'a/held'], { waitMs: 20_000 })).release();

  const last = await rawUser(address, 'anna');
  await save(usersText([]));
  await last.closed;
  await t.throwsAsync(connect(address, LOGIN), { code: 'KV_UNAUTHORIZED' });
  t.notRegex(run.stdout + run.stderr, /fish|scrypt:/);
});

test.serial(
  'a client certificate logs in as the user that the users file maps its name to, and is rejected otherwise',
  async (t) => {
    using certificates = new Certificates();
    using foreign = new Certificates();
    const users = fileOf(t, usersText([{ ...ANNA, certificate: 'laptop' }]));
    const { address } = await readyNode(t, { secret: 's', users, ...certificates.options });
    const withCertificate = ({ authority }: Certificates, name: string): Promise<Client> => {
      const { cert, key } = authority.client(name, 1);
      return connect(address, {
        ...PATIENT,
        tls: { caFile: certificates.authority.cert, certFile: cert, keyFile: key },
      });
    };
    await using kv = await withCertificate(certificates, 'laptop');
    await kv.put('a/1', 'x');
    await t.throwsAsync(kv.get('b'), { code: 'KV_FORBIDDEN' });
    await t.throwsAsync(withCertificate(certificates, 'anna'), { code: 'KV_UNAUTHORIZED' });
    await t.throwsAsync(withCertificate(foreign, 'laptop'), { code: 'KV_TLS' });
    const plain = await readyNode(t, { secret: 's', users });
    const raw = await RawClient.connect(plain.address);
    t.is(codeIn(await raw.request('HELO', 0, userHello(''))), 'KV_UNAUTHORIZED');
  },
);
