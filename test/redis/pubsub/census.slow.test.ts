/** PUBSUB on a simulated cluster. */
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import type { RespClient } from '../../../tools/resp-client.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { type Setup, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { pipelined } from '../support/clients.ts';
import { codesOf, SimGateway } from '../support/simulated.ts';

/** TCP does not give up a connection, so only the gateway can notice that it is silent. */
const PATIENT: Setup = {
  network: {
    quality: { delayMs: 0.2, jitterMs: 0, bytesPerMs: 100_000, tears: 0 },
    roomBytes: 2 ** 20,
    giveUpMs: 60_000,
  },
};
const ALL = ['PUBSUB NUMSUB news', 'PUBSUB NUMPAT', 'PUBSUB CHANNELS'];

async function subscriberAt(gateway: SimGateway): Promise<RespClient> {
  const client = await gateway.connect();
  await pipelined(client, 'SUBSCRIBE news', 'PSUBSCRIBE n*');
  return client;
}

function untilOneIsDown(c: StoredCluster, observer: Seat): Promise<void> {
  return c.until(() => nodeOf(observer).clusterMap?.members.some((member) => member?.health === 'down') === true);
}

/** Subscribes at both backups. The primary has no gateway. */
async function setUp(c: StoredCluster) {
  const [near, far] = c.backups as [Seat, Seat];
  const [gateway, other] = [new SimGateway(c, near), new SimGateway(c, far)];
  await subscriberAt(gateway);
  return { gateway, near, far, remote: await subscriberAt(other), client: await gateway.connect() };
}

scenario('PUBSUB adds up the subscribers of all nodes, and counts a shared name once', {}, async (t, c) => {
  const { client, remote } = await setUp(c);
  t.deepEqual(await pipelined(client, ...ALL), [['news', 2], 1, ['news']]);
  await pipelined(remote, 'UNSUBSCRIBE news', 'PSUBSCRIBE other*');
  t.deepEqual(await pipelined(client, 'SELECT 3', ...ALL), ['+OK', ['news', 1], 2, ['news']]);
  t.deepEqual(await client.call('PUBSUB', 'NUMSUB'), []);
  for (const line of ['NUMPAT a', 'HELP a', 'CHANNELS a b', 'SHARDNUMSUB', 'OTHER'])
    t.regex(`${await pipelined(client, `PUBSUB ${line}`)}`, /^-ERR (wrong number|unknown subcommand)/);
});

scenario('PUBSUB handles more long binary names than fit into one query or page', {}, async (t, c) => {
  const { client, remote } = await setUp(c);
  const names = Array.from({ length: 520 }, (_, at) => `\xff,${at}`.padEnd(1024, '\0'));
  remote.send(['SUBSCRIBE', ...names]);
  await c.until(() => remote.unread.length === names.length);
  t.deepEqual(await client.call('PUBSUB', 'CHANNELS', '\xff?[0-9]*'), names);
  const tooLong = `${names[0]}`.repeat(50);
  t.deepEqual(await client.call('PUBSUB', 'NUMSUB', '', tooLong, ...names), [
    '',
    0,
    tooLong,
    0,
    ...names.flatMap((name) => [name, 1]),
  ]);
});

for (const fault of ['killed', 'stopped', 'cut off']) {
  scenario(`PUBSUB stops waiting for a node that is ${fault}, and counts it on its return`, PATIENT, async (t, c) => {
    const { client, gateway, near, far, remote } = await setUp(c);
    await pipelined(client, ...ALL);
    await remote.call('QUIT');
    const repairs = fault === 'cut off' ? [c.cutOff(far), gateway.cutOff([far])] : [];
    if (fault === 'killed') c.kill([far]);
    if (fault === 'stopped') await c.stop([far]);
    const replies = pipelined(client, ...ALL);
    await untilOneIsDown(c, near);
    if (fault !== 'cut off') t.false(await c.waits(replies));
    t.deepEqual(await replies, [['news', 1], 1, ['news']]);
    t.false(await c.waits(pipelined(client, ...ALL)));
    await c.sleep(20_000);
    t.false(await c.waits(pipelined(client, ...ALL)));
    for (const repair of repairs) repair();
    await c.start();
    await subscriberAt(new SimGateway(c, far));
    t.deepEqual(await client.call('PUBSUB', 'NUMSUB', 'news'), ['news', 2]);
  });
}

scenario('PUBSUB waits for a slow node, and fails if a running node stays silent', {}, async (t, c) => {
  const { client, gateway, far } = await setUp(c);
  await pipelined(client, ...ALL);
  void c.sleep(2000).then(gateway.cutOff([far]));
  t.deepEqual(await client.call('PUBSUB', 'NUMSUB', 'news'), ['news', 2]);
  gateway.cutOff();
  for (const reply of await pipelined(client, ...ALL)) t.regex(`${reply}`, /^-CLUSTERDOWN .* n\d:7001 has sent none/);
});

scenario('PUBSUB counts the subscribers of a node that a short interruption has marked as down', {}, async (t, c) => {
  const { client, gateway, near, far } = await setUp(c);
  await pipelined(client, ...ALL);
  const repairs = [c.cutOff(far), gateway.cutOff([far])];
  await untilOneIsDown(c, near);
  const reply = client.call('PUBSUB', 'NUMSUB', 'news');
  t.true(await c.waits(reply));
  for (const repair of repairs) repair();
  t.deepEqual(await reply, ['news', 2]);
});

scenario('PUBSUB fails on a node that has lost the majority', {}, async (t, c) => {
  const { client, near } = await setUp(c);
  c.cutOff(near);
  await c.until(() => nodeOf(near).context.lacksCommander);
  t.deepEqual(codesOf(await pipelined(client, ...ALL)), Array(3).fill('-CLUSTERDOWN'));
});
