/** Nodes that find a cluster by `--join`: real sockets, and a name server of the test's own. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { type NodeOptions, type RunningNode, startNode } from '../../../src/index.ts';
import { until } from '../../../tools/until.ts';
import { DnsServer } from '../../helpers/dns-server.ts';

async function started(t: ExecutionContext, options: NodeOptions): Promise<RunningNode> {
  const node = await startNode({ logLevel: 'silent', data: 'none', ...options });
  t.teardown(() => node.close());
  return node;
}

async function startedAll(t: ExecutionContext, all: readonly NodeOptions[]): Promise<RunningNode[]> {
  const nodes = await Promise.all(all.map((options) => started(t, options)));
  await Promise.all(nodes.map((node) => node.ready()));
  return nodes;
}

function membersOf(node: RunningNode): string[] {
  return [...(node.status().members as string[])].sort();
}

/** Waits until the reason why the node is not ready matches `like`, and returns it. */
async function obstacle(node: RunningNode, like: RegExp): Promise<string> {
  const text = (): string => String(node.status().obstacle);
  await until(() => like.test(text()), { goal: `it says ${like}`, timeoutMs: 40_000 });
  return text();
}

test('a new node joins a cluster through a DNS A or SRV record', async (t) => {
  const secret = 'a secret of some length';
  const peers = [1, 2, 3].map((host) => `127.0.0.${host}:26930`);
  await startedAll(
    t,
    peers.map((listen) => ({ peers, listen, secret, new: true })),
  );
  const server = await DnsServer.start(t, {
    'kv.test': { A: ['127.0.0.9', '127.0.0.2'] },
    '_kv._tcp.test': { SRV: ['localhost:26930'] },
  });
  const options = { secret, dnsServers: [server.address] };
  const [one, other] = await startedAll(t, [
    { ...options, join: ['DNS:kv.test:26930'], listen: '127.0.0.4:26930' },
    { ...options, join: ['srv:_kv._tcp.test'], listen: '127.0.0.5:26930' },
  ]);
  const all = [...peers, '127.0.0.4:26930', '127.0.0.5:26930'];
  t.deepEqual(
    [one, other].map((node) => membersOf(node as RunningNode)),
    [all, all],
  );
  const client = await (one as RunningNode).client();
  await client.put('key', 'value');
  t.is(await client.get('key'), 'value');
  await client.close();
});

test('members that all restart with new addresses find each other through DNS', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const server = await DnsServer.start(t, { 'kv.test': { A: ['127.0.0.11', '127.0.0.12', '127.0.0.13'] } });
  const peers = [1, 2, 3].map((host) => `127.0.0.${host}:26931`);
  const data = (place: number): string => join(folder, String(place));
  const before = await startedAll(
    t,
    peers.map((listen, place) => ({ data: data(place), peers, listen, new: true })),
  );
  await Promise.all(before.map((node) => node.close()));

  const addresses = [11, 12, 13].map((host) => `127.0.0.${host}:26931`);
  const options = { join: ['dns:kv.test:26931'], dnsServers: [server.address] };
  const after = await Promise.all(
    addresses.map((listen, place) => started(t, { ...options, data: data(place), listen })),
  );
  // The nodes admit each other. Their data is lost, because it was only in memory.
  for (const node of after)
    await until(() => isDeepStrictEqual(membersOf(node), addresses), {
      goal: 'it knows the new addresses',
      timeoutMs: 40_000,
    });
  t.pass();
});

test('nodes with only a DNS name and --expect bootstrap one cluster', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const hosts = ['127.0.0.31', '127.0.0.32', '127.0.0.33'];
  const server = await DnsServer.start(t, { 'kv.test': { A: hosts } });
  const options = { join: ['dns:kv.test:26933'], dnsServers: [server.address], expect: 3, new: true };
  const nodes = await startedAll(
    t,
    hosts.map((host) => ({ ...options, data: join(folder, host), listen: `${host}:26933` })),
  );
  const all = hosts.map((host) => `${host}:26933`);
  t.deepEqual(nodes.map(membersOf), [all, all, all]);
});

test('a joining node reports an unknown DNS name, unreachable nodes, or two clusters', async (t) => {
  const server = await DnsServer.start(t, { 'kv.test': { A: ['127.0.0.21', '127.0.0.22'] } });
  const options = { dnsServers: [server.address] };
  const lost = await started(t, { ...options, join: ['dns:typo.test:26932'], listen: '127.0.0.23:26932' });
  const early = await started(t, { ...options, join: ['dns:kv.test:26932'], listen: '127.0.0.24:26932' });
  t.regex(
    await obstacle(lost, /;/),
    /waiting for a member of an existing cluster; dns:typo\.test:26932: this name does not exist, or has no address \(ENOTFOUND\)$/,
  );
  t.regex(
    await obstacle(early, /;/),
    /waiting for a member of an existing cluster; 127\.0\.0\.21:26932: .*ECONNREFUSED/,
  );

  // A node that is already searching would rightly join whichever cluster is ready first.
  await early.close();
  const [one] = await startedAll(t, [
    { listen: '127.0.0.21:26932', new: true },
    { listen: '127.0.0.22:26932', new: true },
  ]);
  const late = await started(t, { ...options, join: ['dns:kv.test:26932'], listen: '127.0.0.24:26932' });
  t.regex(
    await obstacle(late, /two/),
    /two clusters were found, and this node joins neither: 127\.0\.0\.21:26932 belongs to \w+, 127\.0\.0\.22:26932 belongs to \w+; check --join$/,
  );
  await one?.close();
  await late.ready();
  t.deepEqual(membersOf(late), ['127.0.0.22:26932', '127.0.0.24:26932']);
});
