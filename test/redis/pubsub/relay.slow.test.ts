/** The messages from numbered databases, on a simulated cluster. */
import { RELAY_PREFIX } from '../../../src/base/redis-databases.ts';
import { decodeMap, encodeMap } from '../../../src/cluster/cluster-map-codec.ts';
import { partitionOf } from '../../../src/gateway/local-reads.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { type Setup, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { pipelined } from '../support/clients.ts';
import { codesOf, keyAt, SimGateway } from '../support/simulated.ts';

const UNREPLICATED: Setup = { partitions: 8, replicas: 1 };

/** Restarts the killed node and its lost partitions, and gives the subscriptions time to notice. */
async function restartEmpty(c: StoredCluster): Promise<void> {
  await c.sleep(3000);
  for (const { node } of c.seats) node?.propose({ kind: 'settings', min: null, onLoss: 'empty', primaries: null });
  await c.start();
  await c.sleep(5000);
}

/** Returns the relay's node, and a gateway and a channel on another node. */
function apartFromRelay(c: StoredCluster) {
  const partition = partitionOf(nodeOf(c.primary), Buffer.from(RELAY_PREFIX));
  const relay = c.seats.find((seat) => nodeOf(seat).context.primaries[partition]) as Seat;
  const other = c.seats.find((seat) => seat !== relay) as Seat;
  const revision = () => nodeOf(relay).context.primaries[partition]?.state.appliedOperation as number;
  return { relay, revision, gateway: new SimGateway(c, other), channel: keyAt(other, 'news') };
}

for (const order of ['before', 'after']) {
  scenario(
    `a subscription from ${order} the loss of the relay works until a numbered database publishes`,
    UNREPLICATED,
    async (t, c) => {
      const { relay, gateway, channel } = apartFromRelay(c);
      const [subscriber, publisher, later] = [
        await gateway.connect(),
        await gateway.connect(),
        await gateway.connect(),
      ];
      if (order === 'after') c.kill([relay]);
      t.deepEqual(await subscriber.call('SUBSCRIBE', channel), ['subscribe', channel, 1]);
      if (order === 'before') c.kill([relay]);
      await restartEmpty(c);
      t.is(await publisher.call('PUBLISH', channel, 'plain'), 1);
      t.deepEqual(await subscriber.next(), ['message', channel, 'plain']);
      await pipelined(publisher, 'SELECT 1', `PUBLISH ${channel} missed`);
      t.false(await c.waits(subscriber.closed));
      await later.call('SUBSCRIBE', channel);
      await publisher.call('PUBLISH', channel, 'relayed');
      t.deepEqual(await later.next(), ['message', channel, 'relayed']);
    },
  );
}

scenario('the loss of an unused relay disconnects a subscriber in a numbered database', UNREPLICATED, async (t, c) => {
  const { relay, gateway, channel } = apartFromRelay(c);
  const subscriber = await gateway.connect();
  await pipelined(subscriber, 'SELECT 1', `SUBSCRIBE ${channel}`);
  c.kill([relay]);
  await restartEmpty(c);
  t.false(await c.waits(subscriber.closed));
});

scenario('the loss of a relay that has carried a message disconnects the subscribers', UNREPLICATED, async (t, c) => {
  const { relay, gateway, channel } = apartFromRelay(c);
  const [subscriber, publisher] = [await gateway.connect(), await gateway.connect()];
  await subscriber.call('SUBSCRIBE', channel);
  await pipelined(publisher, 'SELECT 1', `PUBLISH ${channel} first`);
  t.deepEqual(await subscriber.next(), ['message', channel, 'first']);
  t.true(decodeMap(encodeMap(c.map))?.settings.usesRelay);
  c.kill([relay]);
  await restartEmpty(c);
  t.false(await c.waits(subscriber.closed));
});

scenario(
  'pipelined messages share commits across SELECTs of their database, and report an outage',
  UNREPLICATED,
  async (t, c) => {
    const { revision, gateway } = apartFromRelay(c);
    const [subscriber, publisher] = [await gateway.connect(), await gateway.connect()];
    await subscriber.call('PSUBSCRIBE', '*');
    const channels = Array.from({ length: 100 }, (_, at) => `c${at}`);
    const before = revision();
    await pipelined(publisher, ...channels.flatMap((channel) => ['SELECT 1', `PUBLISH ${channel} text`]));
    t.true(revision() - before < 10);
    for (const channel of channels) t.deepEqual(await subscriber.next(), ['pmessage', '*', channel, 'text']);
    gateway.cutOff();
    const replies = await pipelined(publisher, 'MULTI', 'PUBLISH a 1', 'PUBLISH b 2', 'EXEC', 'SET a 1');
    t.deepEqual(codesOf(replies.slice(-2)), ['-AMBIGUOUS', '-CLUSTERDOWN']);
  },
);
