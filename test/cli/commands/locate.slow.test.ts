/** Tests `keyval locate` and the key counts of `keyval status`, as processes. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { NO_MEMBER } from '../../../src/cluster/cluster-map.ts';
import { Certificates } from '../../../tools/certificates.ts';
import { until } from '../../../tools/until.ts';
import { hello } from '../../helpers/bodies.ts';
import { mapOf, withPartition } from '../../helpers/cluster-maps.ts';
import { connect } from '../../helpers/connect.ts';
import { LocalCluster } from '../../helpers/local-cluster.ts';
import { MapNode } from '../../helpers/map-node.ts';
import { readyNode } from '../../helpers/node.ts';
import { keyval } from '../../helpers/processes.ts';
import { RawClient } from '../../helpers/raw-client.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';

const SECRET = 'a6f1c09be27d4c58b3e19d70f4a2c8e5';

test.serial('locate prints the nodes that hold the replicas of a key', async (t) => {
  const cluster = await LocalCluster.on(21_340, { partitions: 8 });
  t.teardown(() => cluster.close());
  const endpoints = cluster.addresses.join();
  await using kv = await connect(endpoints);
  await kv.put('123456789', 'v');
  await until(async () => (await kv.status()).nodes.every((node) => node.state === 'up' && node.heldKeys === 1));
  await until(async () =>
    (await kv.admin().views()).every((view) => 'answer' in view && view.answer.cluster?.partitions.ok === 8),
  );
  const { primary, replicas } = await kv.locate('123456789');
  const keyBase64 = Buffer.from('\xff{123456789}', 'latin1').toString('base64');
  const [text, json, status] = await Promise.all([
    keyval(t, endpoints, ['locate', '123456789']),
    keyval(t, endpoints, ['locate', keyBase64, '--base64-key', '--output', 'json']),
    keyval(t, endpoints, ['status']),
  ]);
  t.like(text, {
    code: 0,
    stdout: `partition  6\nstate      ok\nprimary    ${primary}\nreplicas   ${replicas.join(' ')}\n`,
  });
  t.deepEqual(JSON.parse(json.stdout), { keyBase64, partition: 6, state: 'ok', primary, replicas, outOfSync: [] });
  for (const address of cluster.addresses)
    t.regex(status.stdout, new RegExp(`\n${address} +up +1 +${address === primary ? 1 : 0} `));
});

test.serial('locate exits with 5 if the partition has no primary', async (t) => {
  const address = '127.0.0.1:21341';
  await MapNode.on(
    t,
    address,
    withPartition(mapOf({ addresses: [address], partitions: 8 }), 6, { primary: NO_MEMBER }),
  );
  const { code, stdout } = await keyval(t, address, ['locate', '123456789', '--output', 'json']);
  t.is(code, 5);
  t.like(JSON.parse(stdout), { partition: 6, state: 'no-primary', primary: null });
});

test.serial('a user can look up which nodes hold a key even without permission to read that key', async (t) => {
  using certificates = new Certificates();
  const users = join(certificates.folder, 'users.json');
  writeFileSync(users, usersText([{ name: 'anna', read: ['own/'], write: ['own/'] }]), { mode: 0o600 });
  const { address } = await readyNode(t, { ...certificates.options, secret: SECRET, users, partitions: 8 });
  const tls = { caFile: certificates.authority.cert };
  const [host, port] = address.split(':');
  await using kv = await connect({ host, port, tls, user: 'anna', password: PASSWORD });
  t.like(await kv.locate('123456789'), { partition: 6, primary: address, replicas: [address] });
  t.is(kv.dispatcher.links[0]?.commanderAtLogin, address);
  await kv.set('own/a', 'v');
  await t.throwsAsync(kv.deleteMany(['other', 'own/a']), { code: 'KV_FORBIDDEN' });
  t.is(await kv.get('own/a'), null);
});

// The raw client speaks only plain text.
const inPlainText = process.env.TEST_TRANSPORT === 'tls' ? test.serial.skip : test.serial;

inPlainText("a node does not reveal the Raft leader's address to an unauthenticated client", async (t) => {
  const { address } = await readyNode(t, { secret: SECRET });
  const raw = await RawClient.connect(address);
  t.teardown(() => raw.destroy());
  const challenge = await raw.request('HELO', 0, hello());
  t.deepEqual([challenge.opcode, challenge.body.length], ['CHAL', 16]);
  const rejection = await raw.request('PROV', 0, new Uint8Array(32));
  t.is(rejection.opcode, 'FAIL');
  t.false(rejection.body.includes(address));
});
