/** BLPOP on a simulated cluster (Y12). */
import type { RespClient, Value } from '../../tools/resp-client.ts';
import { type Setup, type StoredCluster, scenario } from '../node/support/stored-cluster.ts';
import { pipelined } from './support/clients.ts';
import { codesOf, SimGateway } from './support/simulated.ts';

/** Every round trip takes 10 to 20 ms. */
const DISTANT: Setup = {
  network: { quality: { delayMs: 5, jitterMs: 0, bytesPerMs: 100_000, tears: 0 }, roomBytes: 2 ** 20, giveUpMs: 2000 },
};

/** Connects a waiter and a pusher at different backups. */
async function setUp(c: StoredCluster) {
  const near = new SimGateway(c, c.backups[0]);
  const [client, pusher] = [await near.connect(), await new SimGateway(c, c.backups[1]).connect()];
  for (const one of [client, pusher]) await one.call('SET', 'text', '1');
  return { near, client, pusher };
}

/** Counts a gateway's batches, and the units in them. */
function countRuns({ gateway: { transactions } }: SimGateway): { batches: number; units: number } {
  const counts = { batches: 0, units: 0 };
  const run = transactions.run.bind(transactions);
  transactions.run = (units, ...rest) => {
    counts.batches += 1;
    counts.units += units.length;
    return run(units, ...rest);
  };
  return counts;
}

scenario(
  'BLPOP takes the first list with elements, and never waits in a block or script',
  { partitions: 4 },
  async (t, c) => {
    const { client } = await setUp(c);
    t.deepEqual(codesOf(await pipelined(client, 'BLPOP a b 0', 'BLPOP text 0')), ['-CROSSSLOT', '-WRONGTYPE']);
    await pipelined(client, 'SELECT 1', 'RPUSH b 1 2', 'RPUSH c 3');
    t.deepEqual(await pipelined(client, 'BLPOP a b c 0', 'BLPOP c b 0.0001', 'BLPOP a a .25'), [
      ['b', '1'],
      ['c', '3'],
      null,
    ]);
    t.deepEqual((await pipelined(client, 'MULTI', 'BLPOP b 0', 'BLPOP b 0', 'EXEC'))[3], [['b', '2'], null]);
    t.is(await client.call('EVAL', "return redis.call('blpop', KEYS[1], 0) == false", 1, 'b'), 1);
    for (const [problem, ...timeouts] of [
      ['negative', '-1', '-inf'],
      ['out of range', '1e30', 'inf'],
      ['not a float or out of range', '', ' 1', 'nan', '1s'],
    ])
      for (const timeout of timeouts) t.is(await client.call('BLPOP', 'a', timeout), `-ERR timeout is ${problem}`);
    t.regex(`${await client.call('BLPOP', ...Array(65).fill('a'), 0)}`, /^-TOOLARGE .*at most 64 keys/);
  },
);

scenario('later commands wait behind BLPOP, which ignores other types and pops one element', {}, async (t, c) => {
  const { client, pusher } = await setUp(c);
  const replies = pipelined(client, 'BLPOP a b c 0', 'INCR text');
  t.true(await c.waits(replies));
  await pusher.call('SET', 'a', 'no list');
  t.true(await c.waits(replies));
  t.is(await pusher.call('GET', 'text'), '1');
  await pipelined(pusher, 'MULTI', 'RPUSH c 1', 'RPUSH b 2', 'EXEC');
  t.deepEqual(await replies, [['b', '2'], 2]);
  t.is(await pusher.call('LLEN', 'c'), 1);
});

scenario('a client that pushes and pops in one pipeline does not overtake a waiter', {}, async (t, c) => {
  const { near, client } = await setUp(c);
  const reply = client.call('BLPOP', 'a', 0);
  t.true(await c.waits(reply));
  t.deepEqual(await pipelined(await near.connect(), 'RPUSH a 1', 'BLPOP a 1'), [1, null]);
  t.deepEqual(await reply, ['a', '1']);
});

scenario('BLPOP finds a push that commits between its attempt and its watch', {}, async (t, c) => {
  const { near, client, pusher } = await setUp(c);
  near.beforeSending('POLL', () => {
    void pusher.call('RPUSH', 'a', '1').finally(near.cutOff());
    return 0;
  });
  t.deepEqual(await client.call('BLPOP', 'a', 0), ['a', '1']);
});

for (const isTaken of [false, true]) {
  scenario(`a timeout waits for a pop in flight that ${isTaken ? 'loses' : 'gets'} the element`, {}, async (t, c) => {
    const { near, client, pusher } = await setUp(c);
    const reply = client.call('BLPOP', 'a', 0.75);
    t.true(await c.waits(reply));
    const delayed = near.duringCommit(async () => {
      if (isTaken) t.is(await pusher.call('LPOP', 'a'), '1');
      return c.waits(reply);
    });
    await pusher.call('RPUSH', 'a', '1');
    t.true(await delayed);
    t.deepEqual([await reply, await pusher.call('LLEN', 'a')], [isTaken ? null : ['a', '1'], 0]);
  });
}

for (const moment of ['wait', 'read']) {
  scenario(
    `a client that disconnects during its ${moment} pops nothing, and its later commands do not run`,
    {},
    async (t, c) => {
      const { near, client, pusher } = await setUp(c);
      t.true(await c.waits(client.call('BLPOP', 'a', 0)));
      client.send(['INCR', 'text']);
      const reply = (await near.connect()).call('BLPOP', 'a', 0);
      t.true(await c.waits(reply));
      if (moment === 'wait') client[Symbol.dispose]();
      else
        near.beforeSending('MGET', () => {
          client[Symbol.dispose]();
          void c.sleep(100).then(near.cutOff());
          return 0;
        });
      await pusher.call('RPUSH', 'a', '1');
      t.deepEqual(await reply, ['a', '1']);
      t.is(await pusher.call('GET', 'text'), '1');
      t.is(near.gateway.connections.size, 1);
    },
  );
}

scenario('waiters at two nodes receive each element once through a failover', DISTANT, async (t, c) => {
  const gateways = c.backups.map((seat) => new SimGateway(c, seat));
  const popped: number[] = [];
  const consume = async (gateway: SimGateway): Promise<void> => {
    const client = await gateway.connect();
    for (let left = 10; left > 0; left -= 1)
      popped.push(Number(((await client.call('BLPOP', 'a', 'b', 0)) as Value[])[1]));
  };
  const consumed = Promise.all([...gateways, ...gateways].map(consume));
  const pusher = await (gateways[0] as SimGateway).connect();
  const elements = [...Array(40).keys()];
  for (const element of elements) {
    await pusher.call('RPUSH', element % 3 === 0 ? 'a' : 'b', element);
    if (element === 20) c.kill([c.primary]);
  }
  await consumed;
  t.deepEqual(
    popped.sort((one, other) => one - other),
    elements,
  );
});

scenario('a long outage fails BLPOP and the commands behind it, and the connection recovers', {}, async (t, c) => {
  const { near, client, pusher } = await setUp(c);
  const replies = pipelined(client, 'BLPOP a 0', 'INCR text');
  t.true(await c.waits(replies));
  const [counts, repair] = [countRuns(near), near.cutOff()];
  t.deepEqual(codesOf(await replies), ['-CLUSTERDOWN', '-CLUSTERDOWN']);
  t.is(counts.units, 0);
  repair();
  await c.sleep(5000);
  const again = pipelined(client, 'BLPOP a 0', 'GET text');
  t.true(await c.waits(again));
  await pusher.call('RPUSH', 'a', '1');
  t.deepEqual(await again, [['a', '1'], '1']);
});

scenario('a stopping node ends a wait with an error', {}, async (t, c) => {
  const { near, client } = await setUp(c);
  const reply = client.call('BLPOP', 'a', 0);
  t.true(await c.waits(reply));
  t.false(await c.waits(near.gateway.close(5000)));
  t.regex(`${await reply}`, /^-CLUSTERDOWN this node is stopping/);
});

scenario(
  'of 1,000 waiters, one push wakes three, and a long list serves all in order in few batches',
  DISTANT,
  async (t, c) => {
    const { near, pusher } = await setUp(c);
    const clients = await Promise.all(Array.from({ length: 1000 }, () => near.connect()));
    const replies: Promise<Value>[] = [];
    for (const client of clients) {
      replies.push(client.call('BLPOP', 'a', 0));
      await c.sleep(6);
    }
    await c.sleep(500);
    const counts = countRuns(near);
    await pusher.call('RPUSH', 'a', 0);
    await c.sleep(500);
    t.deepEqual(counts, { batches: 2, units: 3 });
    await pusher.call('RPUSH', 'a', ...clients.keys().drop(1));
    t.deepEqual(
      await Promise.all(replies),
      clients.map((_, at) => ['a', `${at}`]),
    );
    t.true(counts.batches <= 20, `${counts.batches} batches`);
  },
);

scenario('a node limits the awaited keys, and frees them when their waits end', {}, async (t, c) => {
  const { near, client } = await setUp(c);
  Object.defineProperty(near.gateway.node.context.memory, 'bufferBytesMax', { value: 10 * 2 ** 20 });
  const wait = (one: RespClient, id: number) =>
    one.call('BLPOP', ...Array.from({ length: 64 }, (_, at) => `${id}:${at}`), 1);
  const replies = Promise.all(Array.from({ length: 16 }, async (_, id) => wait(await near.connect(), id)));
  t.true(await c.waits(replies));
  t.regex(`${await wait(client, 16)}`, /^-TOOLARGE .* may wait for 1024 keys/);
  t.deepEqual([await wait(client, 0), await wait(client, 16), ...(await replies)], Array(18).fill(null));
});

scenario(
  "with one partition, a pipeline's first command shares the batch of the others",
  { ...DISTANT, partitions: 1 },
  async (t, c) => {
    const { near, client } = await setUp(c);
    const counts = countRuns(near);
    t.deepEqual(await pipelined(client, 'RPUSH a 1', 'RPUSH b 2', 'BLPOP b 0'), [1, 1, ['b', '2']]);
    t.deepEqual(counts, { batches: 1, units: 3 });
  },
);

scenario('a waiter that disconnects behind a long pipeline is removed and pops nothing', DISTANT, async (t, c) => {
  const { near, client, pusher } = await setUp(c);
  client.send(['BLPOP', 'a', 0], ['SET', 'text', 'x'.repeat(4 * 2 ** 20)]);
  await c.sleep(1000);
  client[Symbol.dispose]();
  await c.sleep(1000);
  t.is(near.gateway.connections.size, 0);
  await pusher.call('RPUSH', 'a', '1');
  await c.sleep(1000);
  t.deepEqual(await pipelined(pusher, 'LLEN a', 'STRLEN text'), [1, 1]);
});

scenario('a long pipeline waits behind BLPOP, but more than 16 MiB end the connection', DISTANT, async (t, c) => {
  const { near, client, pusher } = await setUp(c);
  const send = (mebibytes: number) =>
    client.pipeline(['BLPOP', 'a', 0], ['SET', 'text', 'x'.repeat(mebibytes * 2 ** 20)]);
  const replies = send(2);
  t.true(await c.waits(replies));
  await pusher.call('RPUSH', 'a', '1');
  t.deepEqual(await replies, [['a', '1'], '+OK']);
  t.regex(`${await send(17)}`, /^-CLUSTERDOWN .*nothing was popped.*,-TOOLARGE at most 16777216 bytes may follow/);
  await client.closed;
  await c.sleep(1000);
  t.is(near.gateway.connections.size, 0);
});
