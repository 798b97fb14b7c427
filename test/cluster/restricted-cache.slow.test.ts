/** A semaphore, the adapters and eviction together, on three nodes with TLS, for a user who has only one prefix. */

import test from 'ava';
import { Certificates } from '../../tools/certificates.ts';
import { until } from '../../tools/until.ts';
import { adapters, keysUnder } from '../adapters/support/adapters.ts';
import { connect } from '../helpers/connect.ts';
import { LocalCluster } from '../helpers/local-cluster.ts';
import { secretFile } from '../helpers/secret-file.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

const PORT = 23_470;
const SECRET = 'the secret of this test, 32 bytes';
const MEMORY_BYTES = 8 * 2 ** 20;
const VALUE = 'v'.repeat(16_384);
const WRITES = (2 * MEMORY_BYTES) / VALUE.length;
/** Shorter than the TTL of a session, so that these keys are evicted first, but longer than the test. */
const CACHE_TTL_MS = 3_600_000;

test('when a user limited to one key prefix fills the memory, eviction removes its cache keys but not, for example, its semaphore permits', async (t) => {
  t.timeout(120_000);
  using certificates = new Certificates();
  const cluster = await LocalCluster.on(PORT, {
    ...certificates.options,
    secret: SECRET,
    users: secretFile(t, usersText([{ name: 'app', read: ['app/'], write: ['app/'], lock: ['app/'] }])),
    partitions: 4,
    maxMemoryBytes: MEMORY_BYTES,
    eviction: 'ttl',
  });
  t.teardown(() => cluster.close());
  const tls = { caFile: certificates.options.tlsCa };
  const options = { tls, connectTimeoutMs: 60_000, timeoutMs: 60_000, leaseMs: 60_000 };
  await using operator = await connect(cluster.addresses, { ...options, secret: SECRET });
  await using kv = await connect(cluster.addresses, { ...options, user: 'app', password: PASSWORD });
  // A node rejects writes at its limit until it has applied the setting.
  await until(async () =>
    (await operator.status()).nodes.every((node) => node.state === 'up' && node.memory?.eviction === 'ttl'),
  );

  const stores = Object.entries(adapters).map(([name, create]) => create(kv, { prefix: `app/${name}` }));
  await Promise.all(stores.map((store) => store.write('a')));
  const semaphore = kv.semaphore('app/gpu', 2);
  const permit = await semaphore.acquire({ permits: 2 });
  const waiter = semaphore.acquire();

  for (let first = 0; first < WRITES; first += 16) {
    const keys = Array.from({ length: 16 }, (_, index) => `app/cache/${first + index}`);
    await Promise.all(keys.map((key) => kv.put(key, VALUE, { ttlMs: CACHE_TTL_MS })));
  }
  const cached = await keysUnder(kv, 'app/cache/');
  t.true(cached.length > 0 && cached.length <= WRITES / 2, `${cached.length} of ${WRITES} keys remain`);

  t.deepEqual(await Promise.all(stores.map((store) => store.has('a'))), [true, true, true, true]);
  await Promise.all(stores.map((store) => store.clear()));
  t.deepEqual(await Promise.all(stores.map((store) => store.has('a'))), [false, false, false, false]);
  await t.throwsAsync(semaphore.acquire({ waitMs: 0 }), { code: 'KV_LOCK_BUSY' });
  await permit.release({ confirm: true });
  await using next = await waiter;
  t.true(next.token > permit.token);

  await t.throwsAsync(kv.semaphore('other/gpu', 2).acquire(), { code: 'KV_FORBIDDEN' });
  for (const create of Object.values(adapters))
    await t.throwsAsync(create(kv, { prefix: 'other' }).write('a'), { code: 'KV_FORBIDDEN' });
});
