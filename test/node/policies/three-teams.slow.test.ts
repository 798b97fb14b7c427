/** Three teams with quotas share node processes with TLS, users, a store and eviction. Uses port 27560. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'node:tls';
import test from 'ava';
import type { Client, KeyvalError } from '../../../src/index.ts';
import { bytesOfText } from '../../../src/redis/reply.ts';
import { Certificates } from '../../../tools/certificates.ts';
import { buildEntry } from '../../../tools/cluster/checkout.ts';
import type { ClusterNode } from '../../../tools/cluster/cluster-node.ts';
import { RespClient } from '../../../tools/resp-client.ts';
import { until } from '../../../tools/until.ts';
import { servingCluster } from '../../helpers/process-cluster.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';

const PORT = 27_560;
const SECRET = 'a6f1c09be27d4c58b3e19d70f4a2c8e5';
const PREFIXES = { cache: 'redis/{db1}/', archive: 'archive/', shop: 'shop/' } as const;
const QUOTA_BYTES = 12 * 2 ** 20;
const FLOOD_VALUE = 'c'.repeat(5000);
const FLOOD_BATCH = 100;

/** Counts the outcomes of a team's writes by their code. */
type Tally = Record<string, number>;

function count(tally: Tally, outcome: string): void {
  tally[outcome] = (tally[outcome] ?? 0) + 1;
}

/** Puts a value, and counts the outcome. Returns true if the write was acknowledged. */
async function tryPut(kv: Client, tally: Tally, key: string, value: string, options = {}): Promise<boolean> {
  const error = await kv.put(key, value, options).then(
    () => null,
    (thrown: KeyvalError) => thrown,
  );
  count(tally, error?.code ?? 'ok');
  return error === null;
}

/** Writes new keys with a TTL through a node until `bytes` more have been acknowledged. */
async function flood({ host }: ClusterNode, caFile: string, tally: Tally, bytes: number): Promise<void> {
  using redis = new RespClient(connect({ host, port: PORT, ca: readFileSync(caFile) }));
  const login = await redis.pipeline(['AUTH', 'cache', bytesOfText(PASSWORD)], ['SELECT', 1]);
  if (login.join() !== '+OK,+OK') throw new Error(`the login failed: ${login}`);
  const goal = (tally['+OK'] ?? 0) + bytes / FLOOD_VALUE.length;
  while ((tally['+OK'] ?? 0) < goal && !tally['-OOM']) {
    const first = tally['+OK'] ?? 0;
    const sets = Array.from({ length: FLOOD_BATCH }, (_, at) => ['SET', `page/${first + at}`, FLOOD_VALUE, 'EX', 3600]);
    for (const reply of await redis.pipeline(...sets)) count(tally, `${reply}`.split(' ')[0] as string);
  }
}

test('a flood and a full quota cost a third team no key and no memory error, through a failover and a restart', async (t) => {
  t.timeout(180_000);
  using certificates = new Certificates();
  const [users, secretFile] = [join(certificates.folder, 'users.json'), join(certificates.folder, 'secret')];
  const entries = Object.entries(PREFIXES).map(([name, prefix]) => ({ name, read: [prefix], write: [prefix] }));
  writeFileSync(users, usersText(entries), { mode: 0o600 });
  writeFileSync(secretFile, SECRET, { mode: 0o600 });
  const security = [...certificates.args, '--users', users, '--secret-file', secretFile];
  const cluster = await servingCluster(t, PORT, {
    // Stripping types at startup takes so much memory that a node of this size would evict keys to stay within it (H9).
    entry: await buildEntry(),
    hasState: true,
    args: [...security, '--max-memory', '64M', '--eviction', 'lru', '--store-mode', 'through'],
    ownArgs: (directory) => ['--store', `sqlite:${join(directory, 'keys.db')}`],
  });
  const tls = { caFile: certificates.options.tlsCa };
  await using operator = await cluster.connect({ tls, secret: SECRET });
  await using archive = await cluster.connect({ tls, user: 'archive', password: PASSWORD });
  await using shop = await cluster.connect({ tls, user: 'shop', password: PASSWORD });
  for (const kv of [operator, archive, shop]) kv.on('warning', () => undefined);
  for (const prefix of Object.values(PREFIXES)) await operator.admin().setPolicy(prefix, { quotaBytes: QUOTA_BYTES });

  const tallies: Record<keyof typeof PREFIXES, Tally> = { cache: {}, archive: {}, shop: {} };
  const orders = new Map<string, string>();
  let sequence = 0;
  const placeOrder = async (): Promise<void> => {
    const [key, options] = [`shop/${++sequence}`, sequence % 2 === 0 ? { ttlMs: 3_600_000 } : {}];
    const value = key.padEnd(200, '.');
    if (await tryPut(shop, tallies.shop, key, value, options)) orders.set(key, value);
  };
  const store = (): Promise<boolean> => tryPut(archive, tallies.archive, `archive/${++sequence}`, 'a'.repeat(16_000));
  // These are the oldest keys of the cluster, which eviction would take first.
  for (let round = 0; round < 10; round += 1) await Promise.all(Array.from({ length: 1000 }, placeOrder));
  let isRunning = true;
  const repeat = async (write: () => Promise<unknown>): Promise<void> => {
    while (isRunning) await Promise.all([write(), sleep(20)]);
  };
  const writers = Promise.all([placeOrder, store, store, store, store].map(repeat));
  t.teardown(() => {
    isRunning = false;
  });
  const { primary } = await operator.locate(`${PREFIXES.cache}page/0`);
  const victim = cluster.nodes.find(({ address }) => address === primary) as ClusterNode;
  const gateway = cluster.nodes.find((node) => node !== victim) as ClusterNode;
  const floodBy = (bytes: number): Promise<void> => flood(gateway, tls.caFile, tallies.cache, bytes);
  const untilArchiveIsRejected = (): Promise<unknown> => {
    const before = tallies.archive.KV_OUT_OF_MEMORY;
    return until(() => tallies.archive.KV_OUT_OF_MEMORY !== before, { timeoutMs: 60_000 });
  };

  await Promise.all([floodBy(70e6), untilArchiveIsRejected()]);
  const archivePolicy = (await operator.admin().policies()).find(({ prefix }) => prefix === PREFIXES.archive);
  t.true(Number(archivePolicy?.use?.usedBytes) <= 1.01 * QUOTA_BYTES);
  await Promise.all([floodBy(30e6), sleep(100).then(() => victim.kill())]);
  await Promise.all([floodBy(20e6), victim.start()]);
  await cluster.kill();
  await cluster.start();
  await Promise.all([floodBy(30e6), untilArchiveIsRejected()]);
  isRunning = false;
  await writers;

  const placed = orders.size;
  for await (const { key, value } of shop.range({ prefix: PREFIXES.shop }))
    if (orders.get(key) === value) orders.delete(key);
  const policies = await operator.admin().policies();
  const shares = Object.fromEntries(policies.map(({ prefix, use }) => [prefix, (use?.usedBytes ?? 0) / QUOTA_BYTES]));
  t.log(JSON.stringify({ placed, lost: orders.size, tallies, shares, peakMiB: cluster.peakBytes >> 20 }));
  t.is(orders.size, 0);
  t.deepEqual([tallies.shop.KV_OUT_OF_MEMORY, tallies.shop.KV_OVERLOADED], [undefined, undefined]);
  t.is(tallies.cache['-OOM'], undefined);
  // A restarted node counts too little until it has all its replicas, so a quota can be exceeded somewhat.
  for (const prefix of [PREFIXES.cache, PREFIXES.archive])
    t.true(Number(shares[prefix]) > 0.7 && Number(shares[prefix]) < 1.2, prefix);
  t.deepEqual(cluster.complaints, []);
});
