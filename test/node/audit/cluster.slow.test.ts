/** Each action of a native, HTTP or Redis client leaves exactly one audit line in a cluster, with its real user. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { Redis } from 'ioredis';
import { KeyvalSessionStore } from '../../../src/adapters/express-session.ts';
import type { Client } from '../../../src/index.ts';
import { until } from '../../../tools/until.ts';
import { connect } from '../../helpers/connect.ts';
import { LocalCluster } from '../../helpers/local-cluster.ts';
import { keyval } from '../../helpers/processes.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';

type Line = Readonly<Record<string, unknown>>;

const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
const login = { user: 'ann', password: PASSWORD };
const VALUE = 'confidential';
const lines: Line[] = [];
let cluster: LocalCluster;
let address: string;
let kv: Client;

test.before(async () => {
  const users = join(folder, 'users.json');
  writeFileSync(
    users,
    usersText([
      { name: 'ann', read: [''], write: [''], lock: [''], admin: [''] },
      { name: 'bob', lock: [''] },
    ]),
  );
  cluster = await LocalCluster.start({
    secret: 'the secret of the audit tests',
    users,
    redisFlush: true,
    auditPrefixes: ['c/', 'redis/{db1}/c/'],
  });
  for (const { log } of cluster.nodes) log.write = (_, event, fields) => event === 'audit' && lines.push(fields);
  address = cluster.addresses[0] as string;
  kv = await connect(address, login);
});

test.after.always(async () => {
  await kv.destroy();
  await cluster.close();
  rmSync(folder, { recursive: true });
});

async function takeLines(t: ExecutionContext, protocol: string, expected: string[]): Promise<Line[]> {
  await until(() => lines.length >= expected.length, { goal: `the nodes log ${expected}`, timeoutMs: 30_000 });
  const taken = lines.splice(0);
  t.deepEqual(taken.map(({ operation, action, target }) => `${operation ?? action} ${target}`).sort(), expected.sort());
  for (const line of taken) {
    t.like(line, { user: 'ann', protocol });
    t.regex(`${line.address}`, /^127\.0\.0\.1:\d+$/);
  }
  t.false(JSON.stringify(taken).includes(VALUE));
  return taken;
}

async function http(method: string, path: string, body: string | null = null): Promise<void> {
  const authorization = `Basic ${Buffer.from(`ann:${PASSWORD}`).toString('base64')}`;
  const response = await fetch(`http://${address}${path}`, { method, body, headers: { authorization } });
  const text = await response.text();
  if (!response.ok) throw new Error(text);
}

test.serial('native writes under a prefix are logged, unlike reads, other keys and forbidden writes', async (t) => {
  await using bob = await connect(address, { ...login, user: 'bob' });
  await t.throwsAsync(bob.put('c/a', VALUE), { code: 'KV_FORBIDDEN' });
  await kv.put('other', VALUE);
  await kv.put('c/a', VALUE.repeat(100_000));
  await kv.atomic([{ put: 'c/{t}1', value: VALUE }, { get: 'c/{t}2' }]);
  await (await kv.lock('c/l')).release({ value: VALUE });
  await kv.namespace('c/{t}').clear();
  const taken = await takeLines(t, 'native', [
    'put c/a',
    'transaction c/{t}1',
    'unlock c/l',
    'delete-prefix c/{t}',
    'delete c/{t}1',
  ]);
  t.deepEqual(
    taken.filter((line) => line.reportedByClient).map(({ action }) => action),
    ['delete-prefix'],
  );
  await using _ = await kv.register('c/e', VALUE);
  await takeLines(t, 'native', ['transaction c/e']);
});

test.serial('a stolen lock is logged, unlike an ordinary or forbidden request', async (t) => {
  await using bob = await connect(address, { ...login, user: 'bob' });
  const request = (client: Client, steal: boolean): Promise<void> =>
    client.lockManager('web').request('a', { steal }, () => undefined);
  await request(bob, false);
  await t.throwsAsync(request(bob, true), { any: true });
  await request(kv, true);
  await takeLines(t, 'native', ['steal-lock web/{web}/a']);
});

test.serial('clearing an adapter is logged once, with or without an index of users', async (t) => {
  for (const options of [{}, { userOf: () => 'ann' }]) {
    const store = new KeyvalSessionStore(kv, { prefix: 'sessions/', ...options });
    t.falsy(await new Promise((resolve) => store.clear(resolve)));
    await takeLines(t, 'native', ['delete-prefix sessions/']);
  }
});

test.serial('a relayed write is logged with the address of its client', async (t) => {
  // Two of the three nodes have to relay.
  for (const entry of cluster.addresses) {
    await using relayed = await connect(entry, { ...login, directRouting: false });
    await relayed.delete('c/r');
    const [line] = await takeLines(t, 'native', ['delete c/r']);
    const listing = (await kv.connections()).find(({ endpoint }) => endpoint === entry);
    t.true(listing?.connections.some(({ from }) => from === line?.address));
  }
});

test.serial('the HTTP gateway logs its writes, prefix deletions and broken locks', async (t) => {
  await http('PUT', '/kv/c/h/1', VALUE);
  await http('PATCH', '/kv/c/h/1?persist');
  await http('DELETE', '/kv/c/h/2');
  await http('POST', '/atomic', JSON.stringify([{ put: 'c/t', value: VALUE }]));
  await http('DELETE', '/kv?prefix=c/h/');
  const lock = (await kv.lock('stuck')).on('lost', () => undefined);
  await http('DELETE', `/locks?key=stuck&token=${lock.token}`);
  await takeLines(t, 'http', [
    'put c/h/1',
    'expire c/h/1',
    'delete c/h/2',
    'transaction c/t',
    'delete-prefix c/h/',
    'delete c/h/1',
    'break-lock stuck',
  ]);
});

test.serial('the control of a schedule is logged for native and HTTP clients', async (t) => {
  const stop = new AbortController();
  const running = kv
    .schedule('job', { everyMs: 3_600_000, signal: stop.signal }, () => undefined)
    .catch(() => undefined);
  await until(
    () =>
      kv
        .admin()
        .pauseSchedule('job')
        .then(
          () => true,
          () => false,
        ),
    { goal: 'the schedule exists' },
  );
  stop.abort();
  await running;
  await kv.admin().resumeSchedule('job');
  await kv.admin().runSchedule('job');
  await takeLines(t, 'native', ['pause-schedule job', 'resume-schedule job', 'run-schedule job']);
  await http('POST', '/schedules/pause?name=job');
  await takeLines(t, 'http', ['pause-schedule job']);
  await kv.admin().removeSchedule('job');
  await takeLines(t, 'native', ['remove-schedule job']);
});

test.serial('the Redis gateway logs commands, blocks, the writes of scripts, and flushes that run', async (t) => {
  const redis = new Redis(`redis://ann:${encodeURIComponent(PASSWORD)}@${address}/1`);
  t.teardown(() => redis.disconnect());
  await redis.mset('c/a', VALUE, 'other', VALUE);
  await redis.multi().get('c/a').del('c/a').exec();
  await redis.eval("redis.call('get', KEYS[1]); redis.call('set', 'c/s', ARGV[1])", 1, 'c/read', VALUE);
  await redis.blpop('c/empty', 0.01);
  await t.throwsAsync(redis.multi().flushdb().exec(), { message: /EXECABORT/ });
  await redis.flushdb();
  const expected = ['set c/a', 'del c/a', 'eval c/s', 'flushdb ', 'flushdb c/s'];
  await takeLines(
    t,
    'redis',
    expected.map((line) => line.replace(' ', ' redis/{db1}/')),
  );
});

test.serial('the CLI announces an import, a prefix deletion and a restore before it exits', async (t) => {
  const run = async (...args: string[]): Promise<void> => {
    const options = { env: { KEYVAL_PASSWORD: PASSWORD }, input: `{"key":"c/i/1","value":"${VALUE}"}\n` };
    const { code, stderr } = await keyval(t, address, [...args, '--user', 'ann'], options);
    t.is(code, 0, stderr);
  };
  const file = join(folder, 'backup.kvb');
  await run('import', '-');
  await run('backup', '--prefix', 'c/i/', file);
  await run('del', '--prefix', 'c/i/');
  await takeLines(t, 'native', ['import -', 'import c/i/1', 'delete-prefix c/i/', 'delete c/i/1']);
  await run('restore', '--under', 'copy/', file);
  const restores = lines.splice(0).filter(({ action }) => action === 'restore');
  t.like(restores, [{ user: 'ann', target: 'copy/', source: file, reportedByClient: true }]);
});

test.serial('the line of an import from Redis omits the credentials of its URL', async (t) => {
  const url = `redis://bob:${encodeURIComponent(PASSWORD)}@${address}/2`;
  await keyval(t, address, ['import', url, '--user', 'ann'], { env: { KEYVAL_PASSWORD: PASSWORD } });
  await takeLines(t, 'native', [`import redis://${address}/2`]);
});

test.serial('each administrative action has one line, although the client repeats its request', async (t) => {
  const admin = kv.admin().at(address);
  const { token } = (await kv.lock('held')).on('lost', () => undefined);
  await kv.admin().breakLock('held', { token });
  await admin.changeSettings({ eviction: 'lru' });
  await kv.admin().transfer(0);
  await takeLines(t, 'native', ['break-lock held', 'change-settings eviction=lru', 'transfer partition 0']);
  await admin.raiseEpochs(Math.floor(Date.now() / 1000) + 100);
  await takeLines(t, 'native', ['raise-epochs cluster']);
});

test.serial('FLUSHALL has one line for all databases, and one for each audited key', async (t) => {
  const redis = new Redis(`redis://ann:${encodeURIComponent(PASSWORD)}@${address}/1`);
  t.teardown(() => redis.disconnect());
  await redis.set('c/f', VALUE);
  await kv.deleteMany(['c/a', 'c/l', 'c/t']);
  lines.length = 0;
  await redis.flushall();
  await takeLines(t, 'redis', ['flushall ', 'flushall redis/{db1}/c/f']);
});

test.serial('a rollback to a time and a purge are logged, unlike their dry runs', async (t) => {
  await kv.admin().setPolicy('h/', { history: 1 });
  await takeLines(t, 'native', ['set-policy h/']);
  const env = { KEYVAL_USER: 'ann', KEYVAL_PASSWORD: PASSWORD };
  const at = new Date().toISOString().replace('.000Z', 'Z');
  for (const line of [`rollback --prefix h/ --at ${at}`, 'history --purge h/k'])
    for (const rest of [['--dry-run'], []])
      t.is((await keyval(t, address, [...line.split(' '), ...rest], { env })).code, 0);
  const taken = await takeLines(t, 'native', ['rollback h/', 'purge-history h/k']);
  t.like(
    taken.find(({ action }) => action === 'rollback'),
    { source: at, reportedByClient: true },
  );
});

test.serial("a prefix deletion is announced once although the client's first node has stopped", async (t) => {
  await Promise.all(Array.from({ length: 20 }, (_, index) => kv.put(`f/${index}`, VALUE)));
  await cluster.nodes[0]?.close();
  t.is(await kv.deletePrefix('f/'), 20);
  await takeLines(t, 'native', ['delete-prefix f/']);
});
