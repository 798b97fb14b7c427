/** Races between the gateway's transactions and other clients, on a simulated cluster. */
import { runLoops, startLoops } from '../../../tools/load.ts';
import { scenario } from '../../node/support/stored-cluster.ts';
import { inTurn, pipelined } from '../support/clients.ts';
import { codesOf, SimGateway } from '../support/simulated.ts';

const INCREMENT = "return redis.call('incr', KEYS[1])";
const RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0";

scenario(
  'a script runs again if a TTL that it has read changes, or its key expires, before its commit',
  {},
  async (t, c) => {
    const gateway = new SimGateway(c);
    const redis = await gateway.connect();
    await redis.call('SET', 'k', 'v');
    const addTtl = "if redis.call('pttl', KEYS[1]) == -1 then return redis.call('pexpire', KEYS[1], 1000) end return 0";
    const extended = gateway.duringCommit(() => c.client.expire('k', 60_000));
    t.is(await redis.call('EVAL', addTtl, 1, 'k'), 0);
    await extended;
    t.true(Number(await redis.call('PTTL', 'k')) > 50_000);

    await redis.call('SET', 'n', 41, 'PX', 100);
    const expired = gateway.duringCommit(() => c.sleep(150));
    t.is(await redis.call('EVAL', INCREMENT, 1, 'n'), 1);
    await expired;
    t.is(await redis.call('PTTL', 'n'), -1);

    const added = gateway.duringCommit(() => c.client.expire('n', 60_000));
    t.is(await redis.call('EVAL', INCREMENT, 1, 'n'), 2);
    await added;
    t.true(Number(await redis.call('PTTL', 'n')) > 50_000, 'a script that ignores the TTL retains the new one');
  },
);

scenario(
  'scripts on all nodes and native increments share a hot key exactly, and it expires on time',
  {},
  async (t, c) => {
    const TTL_MS = 150;
    const connections = await Promise.all(c.seats.map((seat) => new SimGateway(c, seat).connect()));
    await Promise.all(connections.map((redis) => redis.call('EVAL', INCREMENT, 1, 'warm')));
    const sources = [
      ...connections.map((redis) => () => redis.call('EVAL', INCREMENT, 1, 'n')),
      () => c.client.incr('n'),
    ];
    await c.client.put('n', '1000000', { ttlMs: TTL_MS });
    const startMs = c.sim.world.nowMs;
    const sums = sources.map((): number[] => []);
    let expiredAfterMs = 0;
    await runLoops({ loops: 2 * sources.length, until: () => expiredAfterMs > 0 }, async (_, loop) => {
      const sum = Number(await sources[loop % sources.length]?.());
      if (sum > 1_000_000) sums[loop % sources.length]?.push(sum - 1_000_000);
      else expiredAfterMs ||= c.sim.world.nowMs - startMs;
    });
    const all = sums.flat().sort((a, b) => a - b);
    t.deepEqual(
      all,
      Array.from(all, (_, index) => index + 1),
    );
    const shares = sums.map(({ length }) => length);
    t.true(Math.min(...shares) >= 10, `${shares}`);
    t.true(Math.abs(expiredAfterMs - TTL_MS) < 0.2 * TTL_MS, `expired after ${expiredAfterMs} ms of virtual time`);
  },
);

scenario('no command of a batch gets a result before the commit, or if its outcome is unknown', {}, async (t, c) => {
  const gateway = new SimGateway(c);
  const [one, other] = [await gateway.connect(), await gateway.connect()];
  await one.call('SET', 'n', 0);
  let heal = (): void => undefined;
  gateway.beforeSending('ATOM', () => {
    heal = gateway.cutOff(c.seats, 'replies');
    return 0;
  });
  one.send(['EVAL', INCREMENT, 1, 'n'], ['GET', 'n'], ['INCR', 'n']);
  await c.sleep(1000);
  t.deepEqual(one.unread, []);
  const replies = codesOf([await one.next(), await one.next(), await one.next()]);
  t.deepEqual(replies, ['-AMBIGUOUS', '-AMBIGUOUS', '-AMBIGUOUS']);
  heal();
  t.is(await other.call('GET', 'n'), '2', 'the commit took effect, and was not repeated');
});

for (const [how, late] of [
  ['alone', ['SET k first']],
  ['in a batch', ['SET k 0 KEEPTTL', 'SET k first']],
] as const)
  scenario(`an ambiguous SET that was sent ${how} and arrives late does not replace a later SET`, {}, async (t, c) => {
    const gateway = new SimGateway(c);
    const redis = await gateway.connect();
    await redis.call('SET', 'k', 'initial');
    const { reconnect, arrived } = gateway.deliverLate('first', 9000);
    t.is(codesOf(await pipelined(redis, ...late)).at(-1), '-AMBIGUOUS');
    reconnect();
    t.deepEqual(await inTurn(redis, 'GET k', 'SET k second'), ['initial', '+OK']);
    t.true(await c.waits(arrived), 'the first write is still in the network');
    await arrived;
    await c.sleep(100);
    t.is(await redis.call('GET', 'k'), 'second');
    t.is(await c.client.get('k'), 'second');
  });

scenario(
  'an ambiguous SET that arrives late does not undo a later DEL that was sent while an older write was pending',
  { memoryBytesMax: 2 ** 21 },
  async (t, c) => {
    const gateway = new SimGateway(c);
    const [redis, other] = [await gateway.connect(), await gateway.connect()];
    const large = 'x'.repeat(30_000);
    await redis.call('SET', 'k', 'initial');
    for (let index = 0; (await redis.call('SET', `${index}`, large + large)) === '+OK';) index += 1;
    for (let index = 0; (await redis.call('SET', `small:${index}`, large)) === '+OK';) index += 1;
    for (const { host } of c.backups) c.sim.network.cut(host, c.primary.host);
    const older = other.call('DEL', '0', '1', '2', '3');
    await c.sleep(5);
    // The retry is rejected for lack of memory, so the SET ends long before the older write would time out.
    const { reconnect, arrived } = gateway.deliverLate('first', 3000);
    const first = redis.call('SET', 'k', `first${large}`);
    await c.sleep(5);
    reconnect();
    t.deepEqual(codesOf([await first]), ['-AMBIGUOUS']);
    const later = redis.call('DEL', 'k');
    await c.sleep(5);
    for (const { host } of c.backups) c.sim.network.heal(host, c.primary.host);
    t.deepEqual([await older, await later], [4, 1]);
    t.true(await c.waits(arrived), 'the first write is still in the network');
    await arrived;
    await c.sleep(100);
    t.is(await redis.call('EXISTS', 'k'), 0);
  },
);

scenario('a wrong prediction of a watched key does not make EXEC fail', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const swap =
    "local old = redis.call('get', KEYS[1]) if ARGV[1] then redis.call('set', KEYS[1], ARGV[1]) end return old";
  for (let round = 0; round < 5; round += 1) await redis.call('EVAL', swap, 1, 'k', 'v');
  await c.client.delete('k');
  await redis.call('WATCH', 'k');
  t.is(await redis.call('EVAL', swap, 1, 'k'), null);
  t.deepEqual((await pipelined(redis, 'MULTI', 'SET k 1', 'EXEC')).at(-1), ['+OK']);
});

scenario('a script does not run on its prediction after the key has expired or was deleted', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const script = `if not ARGV[1] then redis.call('set', KEYS[1], 'v', 'px', 500) return 'set' end
    if redis.call('get', KEYS[1]) then redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2)) return 'found' end return 'absent'`;
  for (const remove of [() => c.sleep(600), () => c.client.delete('k')])
    for (const write of [['del'], ['pexpire', 9000], ['set', 'w']]) {
      await c.sleep(1100);
      for (let round = 0; round < 5; round += 1) await redis.call('EVAL', script, 1, 'k');
      await remove();
      t.deepEqual([await redis.call('EVAL', script, 1, 'k', ...write), await c.client.get('k')], ['absent', null]);
    }
});

scenario('a block with KV.FENCE has no effect if the lease ends just before its commit', {}, async (t, c) => {
  const gateway = new SimGateway(c);
  const redis = await gateway.connect();
  const [token] = (await redis.call('KV.LOCK', 'lock', 'LEASE', 1000, 'WAIT', 60_000)) as string[];
  const write = async (value: string) =>
    codesOf(await pipelined(redis, 'MULTI', `KV.FENCE lock ${token}`, `SET data ${value}`, 'EXEC', 'GET data')).slice(
      3,
    );
  t.deepEqual(await write('early'), [['+OK', '+OK'], 'early']);
  const taken = gateway.duringCommit(() => c.client.lock('lock', { waitMs: 4000 }));
  t.deepEqual(await write('late'), ['-FENCED', 'early']);
  await taken;
  t.is(await c.client.get('data'), 'early');
});

scenario(
  'a release script succeeds when memory is full, even in a batch with a rejected write',
  { memoryBytesMax: 2 ** 21 },
  async (t, c) => {
    const redis = await new SimGateway(c).connect();
    await inTurn(redis, 'SET one me PX 600000', 'SET two me PX 600000');
    for (const bytes of [60_000, 2000, 50])
      for (let index = 0; (await redis.call('SET', `${bytes}:${index}`, 'x'.repeat(bytes))) === '+OK';) index += 1;
    const large = ['SET', 'large', 'x'.repeat(60_000)];
    t.is(await redis.call('EVAL', RELEASE, 1, 'one', 'me'), 1);
    const replies = await redis.pipeline(large, ['EVAL', RELEASE, 1, 'two', 'me'], large, [
      'EXISTS',
      'one',
      'two',
      'large',
    ]);
    t.deepEqual(codesOf(replies), ['-OOM', 1, '-OOM', 0]);
  },
);

scenario('EXEC fails if the connection has seen a watched key that was absent before and after', {}, async (t, c) => {
  const redis = await new SimGateway(c, c.primary).connect();
  const exec = async () => (await pipelined(redis, 'MULTI', 'SET other 1', 'EXEC')).at(-1);
  for (const read of ['GET k', 'MGET k other', 'STRLEN k']) {
    await redis.call('WATCH', 'k');
    await c.client.put('k', 'v');
    await inTurn(redis, read);
    await c.client.delete('k');
    t.is(await exec(), null, read);
  }
  await pipelined(redis, 'WATCH k', 'SET k v', 'DEL k');
  t.is(await exec(), null);
  await pipelined(redis, 'WATCH k', 'GET k');
  t.deepEqual(await exec(), ['+OK']);
});

scenario(
  'pipelined commands on one key take effect once and in order while the primary is killed',
  {},
  async (t, c) => {
    const redis = await new SimGateway(c).connect();
    const sums: unknown[] = [];
    const loops = startLoops(1, async () => {
      sums.push(...(await redis.pipeline(['INCR', 'n'], ['EVAL', INCREMENT, 1, 'n'])), await redis.call('INCR', 'n'));
    });
    await c.until(() => sums.length > 0);
    c.kill([c.primary]);
    const before = sums.length;
    await c.until(() => sums.length > before + 6);
    await loops.stop();
    t.deepEqual(
      sums,
      Array.from(sums, (_, index) => index + 1),
    );
  },
);
