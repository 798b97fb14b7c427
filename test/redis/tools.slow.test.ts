/** Runs HAProxy, the Prometheus exporter and Redis's own programs against keyval. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import { startBuiltCluster } from '../../tools/cluster/cluster.ts';
import { RedisServer } from '../../tools/redis.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { RespClient, type Value } from '../../tools/resp-client.ts';
import { PATH_WITH_SBIN } from '../../tools/test/requirements.ts';
import { poll, until } from '../../tools/until.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { inTurn, redisClient } from './support/clients.ts';

const PATIENCE = { timeoutMs: 50_000, intervalMs: 100 };
const run = promisify(execFile);

/** Runs a server until the test ends. The returned function stops it earlier, and returns its log. */
function serve(t: ExecutionContext, program: string, ...args: string[]): () => Promise<string> {
  const child = spawn(program, args, { env: { PATH: PATH_WITH_SBIN }, stdio: ['ignore', 'ignore', 'pipe'] });
  const ended = Promise.all([child.stderr.toArray(), once(child, 'close')]);
  const stop = async (): Promise<string> => {
    child.kill('SIGKILL');
    return (await ended)[0].join('');
  };
  t.teardown(async () => void (await stop()));
  return stop;
}

/** Returns a page, or an empty string while its server is starting. */
function pageAt(port: number, path: string): Promise<string> {
  return fetch(`http://127.0.0.1:${port}${path}`).then(
    (response) => response.text(),
    () => '',
  );
}

needs('haproxy').serial(
  "HAProxy's tcp-check and redis-check pass on running nodes, and remove a killed one",
  async (t) => {
    const cluster = await startBuiltCluster({ port: 27_530 });
    t.teardown(async () => {
      await cluster.kill();
      await cluster[Symbol.asyncDispose]();
    });
    const [stats, inline, builtIn] = [await reservePort(), await reservePort(), await reservePort()];
    const servers = cluster.nodes.map(({ address }, at) => `server node${at} ${address} check inter 300ms`).join('\n');
    const file = join(folderFor(t), 'haproxy.cfg');
    writeFileSync(
      file,
      String.raw`
    global
      maxconn 100
    defaults
      mode tcp
      balance roundrobin
      timeout connect 30s
      timeout check 30s
      timeout client 60s
      timeout server 60s
    listen stats
      bind 127.0.0.1:${stats}
      mode http
      stats uri /
    listen inline
      bind 127.0.0.1:${inline}
      option tcp-check
      tcp-check connect
      tcp-check send PING\r\n
      tcp-check expect string +PONG
      tcp-check send info\ replication\r\n
      tcp-check expect string role:master
      tcp-check send QUIT\r\n
      tcp-check expect string +OK
      ${servers}
    listen built-in
      bind 127.0.0.1:${builtIn}
      option redis-check
      ${servers}
`,
    );
    serve(t, 'haproxy', '-db', '-f', file);
    // A server is UP before its first check, so the check's result must match too.
    const states = async (): Promise<string> =>
      [...(await pageAt(stats, '/;csv')).matchAll(/,node\d,.*?,(UP(?=,.*L7OK)|DOWN),/g)]
        .map(([, state]) => state)
        .join();
    const expectServed = async (expected: string): Promise<void> => {
      t.is(await poll(states, (actual) => actual === `${expected},${expected}`, PATIENCE), `${expected},${expected}`);
      for (const port of [inline, builtIn]) {
        const pids = new Set<number>();
        for (let count = 0; count < 6; count += 1) {
          using client = await RespClient.connect(`127.0.0.1:${port}`);
          t.is(
            await poll(
              () => client.call('GET', 'k'),
              (reply) => !`${reply}`.startsWith('-CLUSTERDOWN'),
              PATIENCE,
            ),
            'stored',
          );
          pids.add(Number(/process_id:(\d+)/.exec(`${await client.call('INFO', 'server')}`)?.[1]));
        }
        t.deepEqual([...pids].sort(), cluster.nodes.flatMap((node) => (node.isUp ? node.pid : [])).sort());
      }
    };
    const writer = await redisClient(t, cluster.node(0).address);
    await until(async () => `${await inTurn(writer, 'SET k stored', 'WAIT 2 0')}` === '+OK,2', PATIENCE);
    await expectServed('UP,UP,UP');
    await cluster.node(0).kill();
    await expectServed('DOWN,UP,UP');
  },
);

needs('redis-exporter').serial("the Prometheus exporter reports a node's figures and logs no error", async (t) => {
  const { address } = await readyNode(t);
  const client = await redisClient(t, address);
  const waiter = await redisClient(t, address);
  await inTurn(client, 'SET a 1', 'SET b 1 EX 9000', 'MSETNX x 1 y 2', 'KV.LOCK job LEASE 60000');
  waiter.send(['KV.LOCK', 'job', 'WAIT', 60_000]);
  await until(async () => `${await client.call('INFO', 'clients')}`.includes('blocked_clients:1'));
  await inTurn(
    client,
    'SELECT 1',
    'SET a 1 EX 1000',
    'SET b 1 EX 3000',
    'HSET h a 1 b 2',
    'CLIENT SETNAME app',
    'SUBSCRIBE news',
  );
  const port = await reservePort();
  const options = [`-redis.addr=${address}`, `-web.listen-address=127.0.0.1:${port}`, '-check-keys=db1=h*'];
  const stop = serve(t, 'prometheus-redis-exporter', ...options, '-export-client-list');
  const page = await poll(
    () => pageAt(port, '/metrics'),
    (text) => text !== '',
    PATIENCE,
  );
  const metrics = Object.fromEntries(
    [...page.matchAll(/^redis_(.+) (\S+)$/gm)].map(([, name, value]) => [name, Number(value)]),
  );
  t.like(metrics, {
    up: 1,
    'exporter_last_scrape_error{err=""}': 0,
    process_id: process.pid,
    connected_clients: 3,
    blocked_clients: 1,
    pubsub_channels: 1,
    'errors_total{err="CROSSSLOT"}': 1,
    'db_keys{db="db0"}': 2,
    'db_keys_expiring{db="db0"}': 1,
    'db_keys{db="db1"}': 3,
    'db_keys_expiring{db="db1"}': 2,
    'key_size{db="db1",key="h"}': 2,
  });
  t.is(Math.round(metrics['db_avg_ttl_seconds{db="db1"}'] / 1000), 2);
  for (const name of 'start_time_seconds memory_used_rss_bytes cpu_user_seconds_total net_input_bytes_total net_output_bytes_total config_maxclients'.split(
    ' ',
  ))
    t.true(metrics[name] > 0, name);
  t.regex(page, /^redis_connected_client.*name="app"/m);
  t.notRegex(await stop(), /level=(?!info)/);
});

needs('redis-tools').serial(
  'redis-cli --pipe loads lines of text, and redis-benchmark runs its default tests',
  async (t) => {
    const { address } = await readyNode(t);
    const target = ['-h', '127.0.0.1', '-p', address.split(':')[1] as string];
    const piping = run('redis-cli', [...target, '--pipe']);
    piping.child.stdin?.end(`SET text "a b"\r\n\n${'incr n\n'.repeat(2000)}`);
    t.regex((await piping).stdout, /errors: 0, replies: 2001/);
    const { stdout, stderr } = await run('redis-benchmark', [...target, '-n', '100', '-c', '5', '--csv']);
    t.regex(stdout, /"PING_INLINE",.*"ZPOPMIN",.*"MSET/s);
    t.is(stderr, '');
    const client = await redisClient(t, address);
    t.deepEqual(await inTurn(client, 'MGET text n counter:__rand_int__', 'LLEN mylist'), [['a b', '2000', '100'], 100]);
  },
);

needs('redis-reference').serial("COMMAND reports the same arities and positions of keys as Redis's", async (t) => {
  await using server = await RedisServer.start();
  const redis = await redisClient(t, `127.0.0.1:${server.port}`);
  const client = await redisClient(t, (await readyNode(t)).address);
  const names = ((await client.call('COMMAND', 'LIST')) as string[]).filter((name) => !name.startsWith('kv.'));
  const described = async (at: RespClient): Promise<string[]> =>
    ((await at.call('COMMAND', 'INFO', ...names)) as Value[][]).map(
      ([name, arity, flags, ...keys]) => `${name} ${arity} ${`${flags}`.includes('movablekeys')} ${keys.slice(0, 3)}`,
    );
  t.deepEqual(await described(client), await described(redis));
});
