/** X4: the batches that connections share without a common key, on a simulated cluster. */
import { METRIC_KINDS } from '../../../src/protocol/operation-row.ts';
import { Pacer } from '../../../src/redis/execution/pacer.ts';
import type { RespClient } from '../../../tools/resp-client.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { codesOf, SimGateway } from '../support/simulated.ts';

const PREFIX = 'redis/{db1}/';
const INCREMENT = "return redis.call('incr', KEYS[1])";

/** Opens connections, and returns a function that lets each send one command in the same event-loop turn. */
async function poolOf(c: StoredCluster, size: number, seat = c.backups[0]) {
  const gateway = new SimGateway(c, seat);
  const { accept } = gateway.gateway;
  const connections: ReturnType<typeof accept>[] = [];
  gateway.gateway.accept = (channel) =>
    connections[connections.push(accept.call(gateway.gateway, channel)) - 1] as never;
  const clients: RespClient[] = [];
  for (let at = 0; at < size; at += 1) clients.push(await gateway.connect());
  for (const redis of clients) await redis.call('SELECT', 1);
  const send = (...commands: string[][]): Promise<unknown>[] =>
    commands.map((args, at) => {
      connections[at]?.received(Buffer.from(`${args.map((arg) => JSON.stringify(arg)).join(' ')}\r\n`));
      return (clients[at] as RespClient).next();
    });
  return { gateway, send, call: async (...commands: string[][]) => codesOf(await Promise.all(send(...commands))) };
}

function writesOf(c: StoredCluster): number {
  return nodeOf(c.primary).requestStats.requests[METRIC_KINDS.indexOf('write')] as number;
}

scenario('the edits of three connections share one commit', {}, async (t, c) => {
  const { call } = await poolOf(c, 3);
  const before = writesOf(c);
  t.deepEqual(await call(['HSET', 'a', 'f', 'v'], ['SADD', 'b', '1', '2'], ['HSET', 'c', 'f', 'v']), [1, 2, 1]);
  t.is(writesOf(c) - before, 1);
});

scenario('a rejected write fails no other connection, and stops the sharing for a second', {}, async (t, c) => {
  await c.client.register(`${PREFIX}held`, '1');
  const { call } = await poolOf(c, 2);
  t.deepEqual(await call(['APPEND', 'held', 'x'], ['APPEND', 'a', 'x']), ['-FENCED', 1]);
  for (const [key, commits] of [
    ['b', 2],
    ['c', 1],
  ] as const) {
    const before = writesOf(c);
    await call(['HSET', `${key}1`, 'f', 'v'], ['SADD', `${key}2`, 'm']);
    t.is(writesOf(c) - before, commits);
    await c.sleep(1100);
  }
});

scenario('a script with undeclared keys leaves the batch, and every script takes effect once', {}, async (t, c) => {
  const { call } = await poolOf(c, 2);
  const undeclared = ['EVAL', "return redis.call('incr', 'other')", '0'];
  t.deepEqual(await call(['EVAL', INCREMENT, '1', 'a'], undeclared), [1, 1]);
  t.deepEqual(await call(['GET', 'a'], ['GET', 'other']), ['1', '1']);
});

scenario('a short edit does not pause with the large collection of another connection', {}, async (t, c) => {
  const { call, send } = await poolOf(c, 2);
  await call(['HSET', 'large', 'f', 'x'.repeat(40_000)]);
  const { pause } = Pacer.prototype;
  const paused = Promise.withResolvers<void>();
  t.teardown(() => Object.assign(Pacer.prototype, { pause }));
  Pacer.prototype.pause = () => paused.promise;
  const [large, small] = send(['HSET', 'large', 'g', 'v'], ['SADD', 'small', 'm']);
  t.is(await small, 1);
  t.true(await c.waits(large as Promise<unknown>));
  Object.assign(Pacer.prototype, { pause });
  paused.resolve();
  t.is(await large, 1);
});

scenario('no increment is lost or repeated while three gateways contend for one key', {}, async (t, c) => {
  const pools = [];
  for (const seat of c.seats) pools.push(await poolOf(c, 3, seat));
  const seen = await Promise.all(
    pools.map(async ({ call }, own) => {
      const counts = [];
      for (let round = 1; round <= 20; round += 1) {
        const [hot, ...cold] = await call(...['hot', `a${own}`, `b${own}`].map((key) => ['HINCRBY', key, 'n', '1']));
        t.deepEqual(cold, [round, round]);
        counts.push(hot);
      }
      return counts;
    }),
  );
  t.deepEqual(
    seen
      .flat()
      .map(Number)
      .sort((a, b) => a - b),
    Array.from({ length: 60 }, (_, at) => at + 1),
  );
});

scenario('reads reply while the store stalls the writes of the same turn', { store: LOCAL_THROUGH }, async (t, c) => {
  const { call, send } = await poolOf(c, 5);
  await call(['HSET', 'a', 'f', 'v']);
  const heal = c.suffer('down');
  const written = c.client.put(`${PREFIX}unsettled`, 'new');
  t.true(await c.waits(written));
  const [waiting, edit, script, read, readingScript] = send(
    ['HGET', 'unsettled', 'f'],
    ['HSET', 'b', 'f', 'v'],
    ['EVAL', INCREMENT, '1', 'c'],
    ['HGET', 'a', 'f'],
    ['EVAL', "return redis.call('hget', KEYS[1], 'f')", '1', 'a'],
  );
  t.deepEqual(await Promise.all([read, readingScript]), ['v', 'v']);
  heal();
  t.deepEqual(codesOf(await Promise.all([waiting, edit, script])), ['-WRONGTYPE', 1, 1]);
  await written;
});
