/** Tests the admin commands against real nodes, including a primary transfer under writes. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { statusText } from '../../../src/cli/cluster/status.ts';
import { handOver, handOversText } from '../../../src/cli/cluster/transfer.ts';
import { connect } from '../../helpers/connect.ts';
import { LocalCluster } from '../../helpers/local-cluster.ts';
import { readyNode } from '../../helpers/node.ts';
import { keyval } from '../../helpers/processes.ts';
import { untilThreeInSync } from '../../helpers/replicas.ts';

test('a single-node cluster reports that it tolerates no node failure', async (t) => {
  const { address } = await readyNode(t, { partitions: 4 });
  await using client = await connect(address);
  const text = statusText(await client.admin().views());
  t.true(
    text.includes(
      `\ncommander ${address}\nvoters ${address}\n1 member: 1 up\n4 partitions: 4 ok (3 replicas, min 1)\n`,
    ),
  );
  t.regex(text, /\ncan lose 0 nodes and stay available, 0 without losing a key\n/);
  await t.throwsAsync(client.admin().transfer(0), { code: 'KV_NO_QUORUM', message: /no other in-sync replica is up/ });
  await t.throwsAsync(client.admin().recover(address, true), { code: 'KV_USAGE' });
});

test('R17: no write fails while the primary role of a partition moves to another node', async (t) => {
  const cluster = await LocalCluster.on(21_910, { partitions: 4 });
  t.teardown(() => cluster.close());
  await using client = await connect(cluster.addresses);
  const admin = client.admin();
  await untilThreeInSync(admin);
  const { members } = await admin.members();
  t.deepEqual(
    members.map(({ health, role, replicas }) => [health, role, replicas]),
    Array(3).fill(['up', 'data', 4]),
  );
  const writing = { stopped: false };
  const writes = (async (): Promise<number> => {
    let count = 0;
    for (; !writing.stopped; count += 1) await client.put(`key:${count % 50}`, `${count}`);
    return count;
  })();
  const [first] = await admin.partitions();
  const to = first?.inSync.find((one) => one !== first.primary);
  const outcomes = await handOver(admin, { what: { partition: 0 }, to }, 30_000);
  writing.stopped = true;
  t.is(handOversText(outcomes), `partition 0 moved from ${first?.primary} to ${to}`);
  t.true((await writes) > 0);
});

test('`cluster settings on-loss=empty` warns that it can delete persisted keys only if the cluster has a database', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-on-loss-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const stored = await readyNode(t, { store: `sqlite:${join(folder, 'keys.db')}`, data: join(folder, 'state') });
  for (const node of [stored, await readyNode(t)]) {
    await using client = await connect(node.address);
    await client.admin().changeSettings({ onLoss: 'stop' });
    const { stdout } = await keyval(t, node.address, ['cluster', 'settings', 'on-loss=empty']);
    t.regex(stdout, /restarts empty/);
    t.is(stdout.includes('DELETES its keys'), node === stored);
  }
});
