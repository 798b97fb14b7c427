/** Logins, permissions and TLS for Redis clients. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import type { NodeOptions } from '../../src/index.ts';
import type { UserEntry } from '../../src/node/access/users-document.ts';
import { bytesOfText } from '../../src/redis/reply.ts';
import { Certificates } from '../../tools/certificates.ts';
import { RespClient } from '../../tools/resp-client.ts';
import { PATH_WITH_SBIN } from '../../tools/test/requirements.ts';
import { until } from '../../tools/until.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';
import { inTurn, redisClient } from './support/clients.ts';

const SECRET = 'swordfish';
const password = bytesOfText(PASSWORD);
const anna = { name: 'anna', read: [''], write: [''], lock: [''] };
const firstWord = (reply: unknown): string => `${reply}`.split(' ')[0] as string;
const codes = async (client: RespClient, ...lines: string[]) => (await inTurn(client, ...lines)).map(firstWord);

async function guardedNode(t: ExecutionContext, entries: readonly UserEntry[], options: NodeOptions = {}) {
  const users = join(folderFor(t), 'users.json');
  const setUsers = (next: readonly UserEntry[]): void => writeFileSync(users, usersText(next));
  setUsers(entries);
  const { address } = await readyNode(t, { secret: SECRET, users, ...options });
  const logIn = async (name: string): Promise<RespClient> => {
    const client = await redisClient(t, address);
    t.is(await client.call('AUTH', name, password), '+OK');
    return client;
  };
  return { address, setUsers, logIn };
}

test.serial('AUTH and HELLO log in with the secret or as a user, and RESET logs out', async (t) => {
  const { address } = await guardedNode(t, [anna]);
  const fresh = async (...lines: string[]) => codes(await redisClient(t, address), ...lines);
  const before = ['GET a', 'PING', 'MULTI', 'HELLO 3', 'SUBSCRIBE a', 'KV.LOCK a', 'INFO', 'SCAN 0'];
  t.deepEqual(
    await fresh(...before),
    before.map(() => '-NOAUTH'),
  );
  for (const wrong of ['AUTH x', `AUTH anna ${SECRET}`, `AUTH nobody ${password}`, 'HELLO 3 AUTH anna x'])
    t.deepEqual(await fresh(wrong, 'GET a'), ['-WRONGPASS', '-NOAUTH']);
  for (const login of [
    `AUTH ${SECRET}`,
    `AUTH anna ${password}`,
    `HELLO 2 AUTH default ${SECRET}`,
    `HELLO 3 AUTH anna ${password}`,
  ])
    t.deepEqual((await fresh(login, 'SET a 1', 'RESET', 'GET a')).slice(1), ['+OK', '+RESET', '-NOAUTH']);
});

test.serial('a block reports a missing permission when the command is queued, and then fails at EXEC', async (t) => {
  const client = await (await guardedNode(t, [{ name: 'anna', read: [''], write: ['own'] }])).logIn('anna');
  const replies = await codes(client, 'MULTI', 'SET own 1', 'SET other 1', 'EXEC', 'EXISTS own');
  t.deepEqual(replies, ['+OK', '+QUEUED', '-NOPERM', '-EXECABORT', '0']);
});

test.serial('wrong secrets in AUTH are limited', async (t) => {
  const client = await redisClient(t, (await guardedNode(t, [])).address);
  const replies = await client.pipeline(...Array.from({ length: 40 }, (_, at) => ['AUTH', `guess${at}`]));
  t.is(firstWord(replies[0]), '-WRONGPASS');
  t.true(
    replies.some((reply) => /^-ERR too many/.test(`${reply}`)),
    `${replies.at(-1)}`,
  );
});

test('before the login, a large command or the login timeout closes the connection', async (t) => {
  const { address, logIn } = await guardedNode(t, [anna]);
  const [user, large] = [await logIn('anna'), await redisClient(t, address)];
  large.socket.write('*2\r\n$4\r\nAUTH\r\n$5000\r\n');
  t.regex(`${await large.next()}`, /at most 4096 bytes before the login/);
  const idle = await redisClient(t, address);
  await idle.call('RESET');
  await Promise.all([large.closed, idle.closed]);
  t.is(await user.call('PING'), '+PONG');
});

test.serial('each Redis command needs exactly its permissions', async (t) => {
  const users = [
    { name: 'r', read: ['k'] },
    { name: 'w', write: ['k'] },
    { name: 'rw', read: ['k'], write: ['k'] },
    { name: 'l', lock: ['k'] },
  ];
  const { logIn } = await guardedNode(t, users);
  const allowed: Record<string, string[]> = {
    'r rw': ['GET k', 'MGET k', 'GETRANGE k 0 1', 'STRLEN k', 'EXISTS k', 'TTL k', 'WATCH k'],
    'w rw': ['SET k 1', 'MSET k 1', 'DEL k', 'EXPIRE k 100', 'PUBLISH k 1'],
    rw: [
      'INCR k',
      'INCRBYFLOAT k 1',
      'GETSET k 1',
      'SET k 1 GET',
      'GETEX k EX 9',
      'RENAME k k',
      'GETDEL k',
      'EVAL return 1 k',
    ],
    l: ['KV.LOCK k', 'KV.RENEW k 0', 'KV.UNLOCK k 0'],
    '': ['GET x', 'MGET k x', 'DEL k x', 'RENAME k x{k}', 'EVAL return 2 k x{k}', 'KV.LOCK x', 'SUBSCRIBE x'],
  };
  for (const { name } of users) {
    const client = await logIn(name);
    for (const [names, lines] of Object.entries(allowed))
      for (const line of lines)
        t.is((await codes(client, line))[0] !== '-NOPERM', names.split(' ').includes(name), `${name}: ${line}`);
  }
});

test.serial("CLIENT LIST needs admin, and RANDOMKEY and INFO show only the user's databases", async (t) => {
  const { logIn } = await guardedNode(t, [
    { ...anna, admin: [''] },
    { name: 'ben', read: ['own/', 'redis/{db1}/'], admin: ['own/'] },
  ]);
  const [admin, ben] = [await logIn('anna'), await logIn('ben')];
  await inTurn(admin, 'SET hidden 1', 'SELECT 1', 'SET shown 1');
  t.deepEqual(await codes(ben, 'CLIENT LIST', 'RANDOMKEY', 'SELECT 1', 'RANDOMKEY'), [
    '-NOPERM',
    '-NOPERM',
    '+OK',
    'shown',
  ]);
  t.deepEqual(`${await ben.call('INFO')}`.match(/^db\d+/gm), ['db1']);
  t.deepEqual(`${await ben.call('CLIENT', 'INFO')}`.match(/user=\w+/g), ['user=ben']);
  t.deepEqual(`${await admin.call('CLIENT', 'LIST')}`.match(/user=\w+/g), ['user=anna', 'user=ben']);
});

test.serial('a lock handle does not work for another user', async (t) => {
  const { logIn } = await guardedNode(t, [anna, { ...anna, name: 'ben' }]);
  const [, handle] = (await (await logIn('anna')).call('KV.LOCK', 'k', 'LEASE', 60_000)) as string[];
  const lines = [`KV.RENEW k ${handle}`, `KV.UNLOCK k ${handle}`];
  t.deepEqual(await inTurn(await logIn('ben'), ...lines), [0, 0]);
  t.deepEqual(await inTurn(await logIn('anna'), ...lines), [1, 1]);
});

test.serial('a MULTI block has no effect if its user loses a permission or is removed before EXEC', async (t) => {
  const { logIn, setUsers } = await guardedNode(t, [anna, { ...anna, name: 'ben' }]);
  const [writer, fenced, removed] = [await logIn('anna'), await logIn('anna'), await logIn('ben')];
  const probe = await logIn('anna');
  const [token] = (await fenced.call('KV.LOCK', 'kept', 'LEASE', 60_000)) as string[];
  await inTurn(writer, 'MULTI', 'SET lost 1');
  await inTurn(fenced, 'MULTI', `KV.FENCE kept ${token}`, 'SET kept 1');
  await inTurn(removed, 'MULTI', 'SET kept 2');
  setUsers([{ name: 'anna', read: [''], write: ['kept'] }]);
  await until(async () => firstWord(await probe.call('DEL', 'probe')) === '-NOPERM');
  for (const client of [writer, fenced]) t.deepEqual(await codes(client, 'EXEC'), ['-NOPERM']);
  t.is(firstWord(await removed.call('EXEC')), '-NOAUTH');
  await removed.closed;
  t.deepEqual(await probe.call('MGET', 'lost', 'kept'), [null, null]);
});

for (const [tls, plainReply] of [
  ['require', '-DENIED'],
  ['allow', '+OK'],
] as const) {
  test.serial(`with --tls ${tls}, a user's certificate logs in, and AUTH without TLS gets ${plainReply}`, async (t) => {
    using certificates = new Certificates();
    using foreign = new Certificates();
    const { address } = await guardedNode(t, [{ name: 'app', certificate: 'app', read: [''] }], {
      ...certificates.options,
      tls,
    });
    const secured = (files: { cert?: string; key?: string }): RespClient => {
      const pems = Object.entries({ ...files, ca: certificates.options.tlsCa }).map(([name, path]) => [
        name,
        readFileSync(path),
      ]);
      const socket = connect({ host: '127.0.0.1', port: Number(address.split(':')[1]), ...Object.fromEntries(pems) });
      t.teardown(() => void socket.destroy());
      return new RespClient(socket);
    };
    const app = secured(certificates.authority.client('app', 1));
    await once(app.socket, 'secureConnect');
    // A user's connection may stay silent, so it outlasts a later one that needs AUTH.
    if (tls === 'require') {
      const { socket, closed } = secured(certificates.authority.client('unknown', 1));
      socket.removeAllListeners('data').resume();
      await closed;
    }
    t.deepEqual(await codes(app, 'GET a', 'SET a 1'), ['null', '-NOPERM']);
    t.deepEqual(await codes(secured(certificates.authority.client('other', 1)), 'GET a'), ['-NOAUTH']);
    t.deepEqual(await codes(secured({}), 'GET a', `AUTH ${SECRET}`, 'SET a 1'), ['-NOAUTH', '+OK', '+OK']);
    const inline = secured({});
    inline.socket.write(`GET a\r\nauth "${SECRET}"\nGET a\n`);
    for (const reply of ['-NOAUTH', '+OK', '1']) t.is(firstWord(await inline.next()), reply);
    t.deepEqual(await codes(secured(foreign.authority.client('app', 1)), 'GET a'), ['-DENIED']);
    t.deepEqual(await codes(await redisClient(t, address), `AUTH ${SECRET}`), [plainReply]);
  });
}

needs('ip', 'user-namespaces')('a node without a secret serves only Redis clients on loopback', async (t) => {
  const host = '192.0.2.1';
  const setUp = `ip link set lo up; ip address add ${host}/32 dev lo; exec "$@"`;
  const program = [process.execPath, join(import.meta.dirname, 'support/off-loopback.ts'), host];
  const args = ['--map-root-user', '--net', 'sh', '-ec', setUp, 'sh', ...program];
  const { stdout } = await promisify(execFile)('unshare', args, { env: { ...process.env, PATH: PATH_WITH_SBIN } });
  const served = ['+RESET', '+OK', '+OK', '+OK'];
  t.deepEqual(JSON.parse(stdout), { open: ['-DENIED'], loopback: served, guarded: served });
});

test.serial('PUBSUB reveals only the channels that the user may read', async (t) => {
  const { logIn } = await guardedNode(t, [anna, { name: 'shop', read: ['shop:'] }]);
  await inTurn(await logIn('anna'), 'SUBSCRIBE shop:a', 'SUBSCRIBE other');
  const shop = await logIn('shop');
  t.deepEqual(await inTurn(shop, 'PUBSUB CHANNELS shop:*', 'PUBSUB NUMSUB shop:a'), [['shop:a'], ['shop:a', 1]]);
  for (const line of ['PUBSUB CHANNELS', 'PUBSUB NUMPAT', 'PSUBSCRIBE *'])
    t.regex(`${await inTurn(shop, line)}`, /^-NOPERM .* for all channels /, line);
  for (const line of ['PUBSUB NUMSUB shop:a other', 'PUBLISH other x', 'SUBSCRIBE other'])
    t.regex(`${await inTurn(shop, line)}`, /^-NOPERM .* for the channel 'other'/, line);
});

test.serial('a waiting BLPOP pops nothing after its user has lost a permission or was removed', async (t) => {
  const { logIn, setUsers } = await guardedNode(t, [anna, { ...anna, name: 'ben' }, { ...anna, name: 'cleo' }]);
  const [pusher, reduced, removed] = [await logIn('anna'), await logIn('ben'), await logIn('cleo')];
  for (const client of [reduced, removed]) {
    client.send(['PING'], ['BLPOP', 'list', 0]);
    await client.next();
  }
  setUsers([anna, { name: 'ben', write: [''] }]);
  await removed.closed;
  await pusher.call('RPUSH', 'list', 'secret');
  t.is(firstWord(await reduced.next()), '-NOPERM');
  t.is(await pusher.call('LLEN', 'list'), 1);
});

test.serial('SCAN and KEYS in a script need the permission to read the prefix of their pattern', async (t) => {
  const { logIn } = await guardedNode(t, [anna, { name: 'bert', read: ['redis/{db1}/own'] }]);
  await inTurn(await logIn('anna'), 'SELECT 1', 'MSET own1 1 secret 2');
  const bert = await logIn('bert');
  await bert.call('SELECT', 1);
  const run = (...args: string[]) => bert.call('EVAL', 'return redis.call(unpack(ARGV))', 0, ...args);
  t.deepEqual(await run('keys', 'own*'), ['own1']);
  t.is(firstWord(await run('keys', '*')), '-NOPERM');
  t.is(firstWord(await run('scan', '0', 'match', 's*')), '-NOPERM');
});

test.serial('a script needs the permission of each command for its undeclared keys', async (t) => {
  const { logIn } = await guardedNode(t, [anna, { name: 'bert', read: ['{a}own', '{a}shared'], write: ['{a}own'] }]);
  await (await logIn('anna')).call('MSET', '{a}shared', 1, '{a}secret', 2);
  const bert = await logIn('bert');
  const run = async (...args: string[]) =>
    firstWord(await bert.call('EVAL', 'return redis.call(unpack(ARGV))', 1, '{a}own', ...args));
  t.is(await run('get', '{a}shared'), '1');
  t.is(await run('del', '{a}shared'), '-NOPERM');
  t.is(await run('get', '{a}secret'), '-NOPERM');
});
