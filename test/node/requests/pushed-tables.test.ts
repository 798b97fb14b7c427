/** Idle clients receive the new routing table when a node leaves. The tests use three nodes and real sockets. */
import test from 'ava';
import { LocalCluster } from '../../helpers/local-cluster.ts';
import { RawClient } from '../../helpers/raw-client.ts';

const PARTITIONS = 16;
const ROUTES = 1;
const CLIENTS = 150;

test('when a node leaves, every idle client receives the new routing table in a bounded number of messages', async (t) => {
  const cluster = await LocalCluster.start({ partitions: PARTITIONS });
  const [near = ''] = cluster.addresses;
  const clients = await Promise.all(Array.from({ length: CLIENTS }, () => RawClient.login(near, { flags: ROUTES })));
  const told = clients.map(async (client) => {
    for (let tables = 1; ; tables += 1) {
      const { opcode, messageId, body } = await client.next();
      t.deepEqual([opcode, messageId], ['TABL', 0]);
      const primaries = Array.from({ length: PARTITIONS }, (_, at) => body.readUInt16BE(body.length - 2 * (at + 1)));
      if (primaries.every((member) => member < 2)) return tables;
    }
  });
  await cluster.nodes[2]?.close();
  for (const tables of await Promise.all(told)) t.true(tables <= 2 * PARTITIONS);
  for (const client of clients) client.destroy();
  await cluster.close();
});
