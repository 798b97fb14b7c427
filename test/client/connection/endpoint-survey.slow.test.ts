/** Tests with real nodes and sockets that clients and commands reject or report separate clusters, and nothing else. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, createConnection, createServer, type Socket } from 'node:net';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { until } from '../../../tools/until.ts';
import { connect } from '../../helpers/connect.ts';
import { readyNode, startedNode } from '../../helpers/node.ts';
import { keyval } from '../../helpers/processes.ts';

/** The explicit routing prevents `npm run test:transport` from replacing the endpoints. */
const STATUS = ['status', '--direct-routing', 'on'];

const unwrapped = (text: string): string => text.replaceAll('\n  ', ' ');

/** Starts a server that maps its port to `target`. Without a target, it accepts connections and stays silent. */
async function listen(t: ExecutionContext, target?: string): Promise<{ address: string; sockets: Socket[] }> {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    sockets.push(socket.on('error', () => undefined));
    if (target === undefined) return;
    const node = createConnection(Number(target.split(':')[1]), '127.0.0.1').on('error', () => socket.destroy());
    socket.on('close', () => node.destroy());
    socket.pipe(node).pipe(socket);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, sockets };
}

test.serial('a client with the WebSocket URLs of separate clusters warns, and retains its lock', async (t) => {
  const [one, other] = await Promise.all([readyNode(t), readyNode(t)]);
  const alias = await listen(t, one.address);
  const urls = [one, other, alias].map(({ address }) => `ws://${address}/`);
  await using kv = await connect(urls);
  const warned = once(kv, 'warning');
  const lock = await kv.lock('billing');
  const [warning] = await warned;
  t.is(warning.code, 'KV_WRONG_CLUSTER');
  t.regex(warning.message, /^the endpoints lead to 2 separate clusters: /);
  t.true(warning.message.includes(` at ${urls[0]}, ${urls[2]}`));
  t.true(warning.message.includes(` at ${urls[1]}`));
  await t.notThrowsAsync(kv.put('billing', 'done', { fence: lock }));
});

test.serial('connect fails if its endpoints lead to separate clusters without a majority', async (t) => {
  const addresses = (await Promise.all([readyNode(t), readyNode(t)])).map(({ address }) => address);
  const message = /^the endpoints lead to 2 separate clusters: .* List the endpoints of only one cluster/;
  for (const startOffline of [false, true])
    await t.throwsAsync(connect(addresses, { startOffline }), { code: 'KV_WRONG_CLUSTER', message });
});

test.serial('all sessions of a client use the cluster of the majority', async (t) => {
  const [one, foreign] = await Promise.all([readyNode(t), readyNode(t)]);
  // The foreign node has the shortest route, so it tends to reply first.
  const aliases = await Promise.all([listen(t, one.address), listen(t, one.address)]);
  await using kv = await connect([foreign, ...aliases].map(({ address }) => address));
  await using direct = await connect(one.address);
  kv.on('warning', () => undefined);
  for (const leaseMs of [20_000, 21_000, 22_000]) {
    await using lock = await kv.lock(`billing-${leaseMs}`, { leaseMs });
    t.is(await direct.tryLock(lock.key), null);
  }
});

test.serial(
  'only the commands that diagnose or recover a cluster run on separate clusters without a majority',
  async (t) => {
    const endpoints = (await Promise.all([readyNode(t), readyNode(t)])).map(({ address }) => address).join();
    const run = (command: string) => keyval(t, endpoints, [...command.split(' '), '--direct-routing', 'on']);
    for (const command of ['ping', 'cluster status', 'locks ls']) t.like(await run(command), { code: 0 }, command);
    t.regex((await run('cluster recover')).stderr, /no reachable node has cluster state on disk/);
    for (const command of ['put k v', 'cluster settings min=1']) {
      const { code, stderr } = await run(command);
      t.is(code, 1, command);
      t.regex(unwrapped(stderr), /2 separate clusters/);
    }
  },
);

test.serial('a probe of a silent endpoint does not keep the process alive', async (t) => {
  const [node, silent] = await Promise.all([readyNode(t), listen(t)]);
  const program = fileURLToPath(new URL('../support/surveying-program.ts', import.meta.url));
  const child = spawn(process.execPath, [program, `${node.address},${silent.address}`]);
  t.teardown(() => child.kill('SIGKILL'));
  const closed = once(child, 'close');
  await until(() => silent.sockets.length >= 2, { goal: 'the client probes the endpoint', timeoutMs: 60_000 });
  child.stdin.end();
  t.deepEqual(await closed, [0, null]);
});

test.serial('`keyval status` names separate clusters in every format, and exits with 0', async (t) => {
  const nodes = await Promise.all([readyNode(t), readyNode(t), readyNode(t)]);
  const addresses = nodes.map(({ address }) => address);
  const ids = await Promise.all(
    addresses.map(
      async (address) => JSON.parse((await keyval(t, address, ['cluster', '--output', 'json'])).stdout).cluster.id,
    ),
  );
  const status = (...args: string[]) => keyval(t, addresses.join(), [...STATUS, ...args]);
  const [table, hot] = [await status(), await status('--hot')];
  const [json, ndjson] = [await status('--output', 'json'), await status('--output', 'ndjson')];
  t.deepEqual([table.code, hot.code, json.code, ndjson.code], [0, 0, 0, 0]);
  t.is(table.stderr, '');
  for (const text of [table.stdout, hot.stdout, json.stderr, ndjson.stderr])
    for (const [at, address] of addresses.entries()) t.true(unwrapped(text).includes(`${ids[at]} at ${address}`), text);
  const expected = addresses.map((address, at) => ({ id: ids[at], members: [address], endpoints: [address] }));
  t.deepEqual(new Set(JSON.parse(json.stdout).clusters), new Set(expected));
  t.like(JSON.parse(ndjson.stdout), { state: 'up' });
});

test.serial(
  '`keyval status` counts aliases as one cluster, and explains the endpoints that it cannot identify',
  async (t) => {
    const [node, renamed, silent] = await Promise.all([readyNode(t), readyNode(t, { cluster: 'other' }), listen(t)]);
    const alias = await listen(t, node.address);
    const endpoints = [node, alias, renamed, silent].map(({ address }) => address).join();
    const table = await keyval(t, endpoints, [...STATUS]);
    t.like(table, { code: 0, stderr: '' });
    t.notRegex(unwrapped(table.stdout), /separate clusters|omits a cluster/);
    t.true(unwrapped(table.stdout).includes(`the endpoint ${silent.address} could not be checked: KV_UNREACHABLE`));
    const json = await keyval(t, endpoints, [...STATUS, '--output', 'json']);
    t.like(json, { code: 0, stderr: '' });
    const { clusters, unidentifiedEndpoints } = JSON.parse(json.stdout);
    t.is(clusters.length, 1);
    t.deepEqual(clusters[0].endpoints, [node.address, alias.address]);
    t.like(unidentifiedEndpoints, [
      { endpoint: renamed.address, error: { code: 'KV_WRONG_CLUSTER' } },
      { endpoint: silent.address, error: { code: 'KV_UNREACHABLE' } },
    ]);
  },
);

test.serial('`keyval status` does not count a node that waits to join as a cluster', async (t) => {
  const [node, silent] = await Promise.all([readyNode(t), listen(t)]);
  const joining = await startedNode(t, { new: false, join: [silent.address] });
  const { stdout, stderr } = await keyval(t, `${node.address},${joining.address}`, [...STATUS, '--output', 'json']);
  t.is(stderr, '');
  const { clusters, unidentifiedEndpoints } = JSON.parse(stdout);
  t.deepEqual(
    clusters.map(({ endpoints }: { endpoints: string[] }) => endpoints),
    [[node.address]],
  );
  t.deepEqual(unidentifiedEndpoints, [{ endpoint: joining.address, error: null }]);
});
