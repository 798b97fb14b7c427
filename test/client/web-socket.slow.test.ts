/** A client with WebSocket endpoints, against real nodes. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { clientSettings } from '../../src/client/input/options.ts';
import { Certificates } from '../../tools/certificates.ts';
import { connect } from '../helpers/connect.ts';
import { LocalCluster } from '../helpers/local-cluster.ts';
import { readyNode } from '../helpers/node.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

test('a client with WebSocket endpoints does not connect directly to other nodes by default', (t) => {
  t.false(clientSettings('wss://a', {}, '').directRouting);
  t.true(clientSettings('ws://a', { directRouting: true }, '').directRouting);
});

test('a client reaches all partitions through one WebSocket endpoint, even after another node stops', async (t) => {
  const cluster = await LocalCluster.on(20_431, { partitions: 8 });
  t.teardown(() => cluster.close());
  await using kv = await connect(`ws://${cluster.addresses[0]}/kv`, { codec: 'buffer' });
  const keys = Array.from({ length: 24 }, (_, index) => `key/${index}`);
  const value = randomBytes(300_000);
  await Promise.all(keys.map((key) => kv.put(key, value)));
  const locks = await Promise.all(keys.map((key) => kv.lock(key)));
  await cluster.nodes[2]?.close();
  for (const found of await kv.getMany(keys)) t.true(found !== null && value.equals(found));
  for (const lock of locks) await kv.put(lock.key, Uint8Array.of(1), { fence: lock });
});

test('users log in over wss:// with a password or a certificate, and keep their permissions', async (t) => {
  using certificates = new Certificates();
  const users = join(certificates.folder, 'users.json');
  writeFileSync(users, usersText([{ name: 'anna', certificate: 'anna', read: ['a/'], write: ['a/'] }]), {
    mode: 0o600,
  });
  const { address } = await readyNode(t, { ...certificates.options, users, secret: randomBytes(32).toString('hex') });
  const tls = { caFile: certificates.options.tlsCa };
  await using byPassword = await connect(`wss://anna:${encodeURIComponent(PASSWORD)}@${address}`, { tls });
  await byPassword.put('a/1', 'v');
  await t.throwsAsync(byPassword.put('b/1', 'v'), { code: 'KV_FORBIDDEN' });
  const { cert, key } = certificates.authority.client('anna', 1);
  await using byCertificate = await connect(`wss://${address}`, { tls: { ...tls, certFile: cert, keyFile: key } });
  t.is(await byCertificate.get('a/1'), 'v');

  await t.throwsAsync(connect(`wss://anna:wrong@${address}`, { tls }), { code: 'KV_UNAUTHORIZED' });
  await t.throwsAsync(connect(`wss://${address}`), { code: 'KV_TLS', message: /certificate/ });
  await t.throwsAsync(connect(`ws://${address}`), { code: 'KV_TLS', message: /connect with wss:\/\// });
});
