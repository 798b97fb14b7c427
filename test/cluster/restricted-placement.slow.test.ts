/** Temporary replicas and the return to a balanced placement, with TLS and for a user who has only one prefix. */

import test from 'ava';
import { startNode } from '../../src/index.ts';
import { Certificates } from '../../tools/certificates.ts';
import { until } from '../../tools/until.ts';
import { connect } from '../helpers/connect.ts';
import { LocalCluster } from '../helpers/local-cluster.ts';
import { secretFile } from '../helpers/secret-file.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

const SECRET = 'the secret of this test, 32 bytes';
const KEYS = Array.from({ length: 64 }, (_, index) => `app/${index}`);

test('H33: with TLS and two replicas, a restricted user loses no key or lock while a node stops and returns', async (t) => {
  t.timeout(240_000);
  using certificates = new Certificates();
  const users = secretFile(t, usersText([{ name: 'app', read: ['app/'], write: ['app/'], lock: ['app/'] }]));
  // Only a temporary replica can replace the stopped node within the time of this test.
  const settings = { partitions: 8, replicas: 2, replaceAfterMs: 3_600_000 };
  const nodeOptions = { ...certificates.options, secret: SECRET, users, ...settings };
  const cluster = await LocalCluster.start(nodeOptions);
  t.teardown(() => cluster.close());
  const options = { tls: { caFile: certificates.options.tlsCa }, timeoutMs: 60_000, leaseMs: 60_000 };
  await using operator = await connect(cluster.addresses, { ...options, secret: SECRET });
  await using kv = await connect(cluster.addresses, { ...options, user: 'app', password: PASSWORD });
  const [first, , listen] = cluster.addresses as [string, string, string];
  const partitions = () => operator.admin().at(first).partitions();
  const assignments = async () => (await partitions()).map(({ target }) => target.toSorted().join());
  const before = await assignments();
  await Promise.all(KEYS.map((key) => kv.put(key, key)));
  const locks = await Promise.all(KEYS.map((key) => kv.lock(`${key}/lock`)));

  await cluster.nodes[2]?.close();
  const isReplaced = ({ inSync }: { inSync: readonly string[] }) => inSync.length === 2 && !inSync.includes(listen);
  await until(async () => (await partitions()).every(isReplaced), { timeoutMs: 100_000, intervalMs: 100 });
  await Promise.all(KEYS.map((key) => kv.put(key, `new ${key}`)));

  const returned = await startNode({
    ...nodeOptions,
    logLevel: 'silent',
    data: 'none',
    peers: cluster.addresses,
    listen,
  });
  t.teardown(() => returned.close());
  const isRestored = async () =>
    (await partitions()).every(({ inSync }, id) => inSync.toSorted().join() === before[id]);
  await until(isRestored, { timeoutMs: 100_000, intervalMs: 100 });
  t.deepEqual(await assignments(), before);
  t.deepEqual(
    await Promise.all(KEYS.map((key) => kv.get(key))),
    KEYS.map((key) => `new ${key}`),
  );
  t.true(locks.every(({ held }) => held));
  await t.throwsAsync(kv.put('other/key', 'x'), { code: 'KV_FORBIDDEN' });
});
