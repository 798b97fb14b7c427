/** C52 and C53 in the simulator: EXEC notices a key that came and went, and DEL counts what its commit has removed. */
import { mock } from 'node:test';
import { Attempt } from '../../../src/client/transactions/attempt.ts';
import { TRACKED_KEYS_MIN } from '../../../src/node/partition/absences.ts';
import { KeyChange } from '../../../src/state/operations/key-listeners.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import type { Argument, RespClient, Value } from '../../../tools/resp-client.ts';
import { handOver, nodeOf } from '../../node/support/coordination.ts';
import { LOCAL_THROUGH, type Setup, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { SimGateway } from '../support/simulated.ts';

const QUALITY = { delayMs: 10 / 3, jitterMs: 0.05, bytesPerMs: 100_000, tears: 0 };
const ROUND_TRIP_10_MS: Setup = { network: { quality: QUALITY, roomBytes: 2 ** 20, giveUpMs: 2000 } };
const VERSION_9: Setup = { isUpgraded: true };
const WRITE: Argument[][] = [['SET', 'out', 1]];
const CREATE_AND_DELETE = "redis.call('set', KEYS[1], 1) return redis.call('del', KEYS[1])";

const names = (prefix: string, length: number): string[] => Array.from({ length }, (_, index) => `${prefix}:${index}`);

async function block(redis: RespClient, commands: readonly Argument[][]): Promise<Value> {
  return (await redis.pipeline(['MULTI'], ...commands, ['EXEC'])).at(-1) as Value;
}

/** Connects to the gateways of both backups. */
function connectBoth(c: StoredCluster): Promise<[RespClient, RespClient]> {
  return Promise.all([new SimGateway(c, c.backups[0]).connect(), new SimGateway(c, c.backups[1]).connect()]);
}

async function comeAndGo({ client }: StoredCluster, key: string): Promise<void> {
  await client.put(key, '1');
  await client.delete(key);
}

/** Returns a list to which a replica adds the keys of each change of these kinds. */
function record(seat: Seat, ...changes: number[]): string[] {
  const keys: string[] = [];
  nodeOf(seat).context.replicas[0]?.state.keyListeners.add((change, bytes, start, end) => {
    if (changes.includes(change)) keys.push(Buffer.from(bytes.subarray(start, end)).toString());
  });
  return keys;
}

scenario('EXEC aborts any block after any write of a watched key that is absent again', {}, async (t, c) => {
  const [redis, other] = await connectBoth(c);
  const writes: Record<string, () => Promise<unknown>> = {
    'another node': () => other.call('SET', 'k', 1).then(() => other.call('DEL', 'k')),
    'a native client': () => comeAndGo(c, 'k'),
    'an expiry': () => other.call('SET', 'k', 1, 'PX', 20).then(() => c.sleep(500)),
    'one pipeline': () => other.pipeline(['RPUSH', 'k', 1], ['LPOP', 'k']),
    'one script': () => other.call('EVAL', CREATE_AND_DELETE, 1, 'k'),
    'the same connection': () => redis.pipeline(['INCR', 'k'], ['DEL', 'k']),
    'one native transaction': () =>
      c.client.transaction((tx) => {
        tx.put('k', '1');
        tx.delete('k');
      }),
    'a write before a second WATCH': () => comeAndGo(c, 'k').then(() => other.call('WATCH', 'k')),
  };
  // The script becomes predictable, so that it would commit without a transaction (X19).
  for (let run = 0; run < 5; run += 1) await other.call('EVAL', CREATE_AND_DELETE, 1, 'k');
  for (const [name, write] of Object.entries(writes))
    for (const commands of [WRITE, [['GET', 'out']], []]) {
      await redis.call('WATCH', 'k');
      await write();
      t.is(await block(redis, commands), null, `${name}, ${commands}`);
    }
  t.is(await redis.call('GET', 'out'), null);
});

scenario('EXEC commits after commands that have left a watched absent key alone', {}, async (t, c) => {
  const [redis, other] = await connectBoth(c);
  await comeAndGo(c, 'k');
  await redis.call('WATCH', 'k');
  for (const command of ['DEL k', 'DEL k other', 'SET k 1 XX', 'PEXPIRE k 5', 'LPOP k', 'GET k', 'WATCH k'])
    await other.call(...command.split(' '));
  await redis.pipeline(['GET', 'k'], ['DEL', 'k']);
  await c.sleep(120_000);
  t.deepEqual(await block(redis, WRITE), ['+OK']);
  t.deepEqual(await block(other, []), []);
});

scenario('contended deletes of a watched key that stays absent abort no block', ROUND_TRIP_10_MS, async (t, c) => {
  const [redis, other] = await connectBoth(c);
  const commits = mock.method(Attempt.prototype, 'commit');
  t.teardown(() => commits.mock.restore());
  await redis.call('WATCH', 'k');
  let isRunning = true;
  const churn = async (): Promise<void> => {
    for (; isRunning; await c.sleep(7)) void c.client.put('hot', '1');
  };
  const churning = churn();
  for (let round = 0; round < 10; round += 1) t.true(((await other.call('DEL', 'k', 'hot', 'hot')) as number) <= 1);
  isRunning = false;
  await churning;
  t.true(commits.mock.callCount() > 10);
  t.deepEqual(await block(redis, WRITE), ['+OK']);
});

scenario('WATCH appends no log entry', {}, async (t, c) => {
  const [redis] = await connectBoth(c);
  await redis.call('SET', 'out', 1);
  const { log } = nodeOf(c.primary).context.replicas[0] ?? {};
  const before = log?.next as number;
  t.is(await redis.call('WATCH', ...names('k', 100)), '+OK');
  t.is(log?.next, before);
});

scenario('EXEC commits only if it precedes the writes that race with it', ROUND_TRIP_10_MS, async (t, c) => {
  const [redis] = await connectBoth(c);
  await Promise.all([redis.call('SET', 'out', 1), comeAndGo(c, 'k')]);
  const written = record(c.primary, KeyChange.written);
  const outcomes = new Set<boolean>();
  for (let afterMs = 0; afterMs < 40; afterMs += 1) {
    await redis.call('WATCH', 'k');
    written.length = 0;
    const race = c.sleep(afterMs).then(() => Promise.all([c.client.put('k', '1'), c.client.delete('k')]));
    const [reply] = await Promise.all([block(redis, WRITE), race]);
    t.deepEqual(written, reply === null ? ['k'] : ['out', 'k'], `after ${afterMs} ms`);
    outcomes.add(reply === null);
  }
  t.is(outcomes.size, 2);
});

scenario('EXEC commits although failing writes of its watched key are in flight', ROUND_TRIP_10_MS, async (t, c) => {
  const [redis] = await connectBoth(c);
  for (let afterMs = 0; afterMs < 30; afterMs += 2) {
    await redis.call('WATCH', 'k');
    const race = c.sleep(afterMs).then(() => c.client.delete('k'));
    t.deepEqual((await Promise.all([block(redis, WRITE), race]))[0], ['+OK']);
  }
});

scenario('a tracking get that is pipelined behind writes of its key gets a token', ROUND_TRIP_10_MS, async (t, c) => {
  await comeAndGo(c, 'k');
  const attempt = new Attempt(
    { ...c.client.transactionParts(), valueLimitOf: () => 0, tracksAbsence: () => true },
    null,
  );
  await Promise.all([c.client.put('k', '1'), c.client.delete('k'), attempt.readEntries(['k'])]);
  attempt.checkTtl('k');
  await t.notThrowsAsync(attempt.commit([], []));
  await comeAndGo(c, 'k');
  await t.throwsAsync(attempt.commit([], []), { code: 'KV_CONFLICT' });
});

scenario('changes of other keys abort no block that watches many absent keys', ROUND_TRIP_10_MS, async (t, c) => {
  const [redis] = await connectBoth(c);
  let [isRunning, rounds] = [true, 0];
  const churn = async (): Promise<void> => {
    for (; isRunning; rounds += 1) await Promise.all(names(`other${rounds}`, 20).map((key) => comeAndGo(c, key)));
  };
  const churning = churn();
  for (let round = 0; round < 20; round += 1) {
    await redis.call('WATCH', ...names(`k${round}`, 500));
    t.deepEqual(await block(redis, WRITE), ['+OK']);
  }
  isRunning = false;
  await churning;
  t.true(rounds > 20);
});

scenario('a node forgets the oldest tracked keys, and aborts only their blocks', {}, async (t, c) => {
  const [redis, other] = await connectBoth(c);
  const watchOthers = async (prefix: string, count: number): Promise<void> => {
    for (let done = 0; done < count; done += 8192)
      await other.pipeline(['WATCH', ...names(prefix + done, Math.min(8192, count - done))], ['UNWATCH']);
  };
  await redis.call('WATCH', 'k');
  await watchOthers('first', TRACKED_KEYS_MIN - 1);
  await other.call('WATCH', 'recent');
  const late = await new SimGateway(c, c.primary).connect();
  await late.call('WATCH', 'recent');
  await watchOthers('second', TRACKED_KEYS_MIN - 1);
  t.is(await block(redis, WRITE), null);
  t.deepEqual(await block(late, WRITE), ['+OK']);
});

scenario('EXEC aborts after a key came and went under another primary', {}, async (t, c) => {
  const [first, [second]] = [c.primary, c.backups];
  const redis = await new SimGateway(c, c.backups[1]).connect();
  await redis.call('WATCH', 'k');
  await handOver(c, second);
  await comeAndGo(c, 'k');
  await handOver(c, first);
  t.is(await block(redis, WRITE), null);
  await redis.call('WATCH', 'k');
  await comeAndGo(c, 'k');
  c.kill([first]);
  t.is(await block(redis, WRITE), null);
  await redis.call('WATCH', 'k');
  t.deepEqual(await block(redis, WRITE), ['+OK']);
});

const KEYS = names('seat', 1000);

/** Writes `KEYS`, of which one expires every millisecond. */
async function fill(redis: RespClient): Promise<void> {
  await redis.pipeline(...KEYS.map((key, index) => ['SET', key, 1, 'PX', 1 + index]));
}

const unlinkEach = async (redis: RespClient): Promise<string[]> => {
  const replies = (await block(
    redis,
    KEYS.map((key) => ['UNLINK', key]),
  )) as Value[];
  return KEYS.filter((_, index) => replies[index] === 1);
};

scenario('deletes count what they remove while keys expire, are renewed and return', ROUND_TRIP_10_MS, async (t, c) => {
  const [redis] = await connectBoth(c);
  const removed = record(c.primary, KeyChange.removed);
  const commits = mock.method(Attempt.prototype, 'commit');
  t.teardown(() => commits.mock.restore());
  const existsAndDel = [
    ['EXISTS', ...KEYS],
    ['DEL', ...KEYS],
  ];
  const checks = [
    async () => t.is(await redis.call('DEL', ...KEYS), removed.length),
    async () => t.deepEqual(await unlinkEach(redis), removed),
    async () => t.deepEqual(await block(redis, existsAndDel), [removed.length, removed.length]),
  ];
  for (const check of checks) {
    await fill(redis);
    removed.length = 0;
    commits.mock.resetCalls();
    let isRunning = true;
    const renew = async (): Promise<void> => {
      for (let at = 0; isRunning; at += 1, await c.sleep(1)) {
        void c.client.expire(KEYS[999 - at] as string, 2000);
        // EXISTS depends on the keys that it has not found.
        if (check !== checks[2]) void c.client.put(KEYS[(37 * at) % 1000] as string, '2', { ttlMs: 2000 });
      }
    };
    const renewing = renew();
    await check();
    isRunning = false;
    await renewing;
    t.true(removed.length > 0 && removed.length < KEYS.length);
    // After the first conflict, only the first two keys that return can cause another one.
    t.true(commits.mock.callCount() >= 2 && commits.mock.callCount() <= (check === checks[2] ? 2 : 4));
    await c.sleep(3000);
  }
});

scenario(
  'a new primary repeats the counts of a delete whose reply was lost',
  { ...ROUND_TRIP_10_MS, stores: [LOCAL_THROUGH] },
  async (t, c) => {
    const gateway = new SimGateway(c);
    const redis = await gateway.connect();
    const { primary } = c;
    await fill(redis);
    const removed = record(c.backups[0], KeyChange.removed);
    void gateway
      .duringCommit(async () => undefined)
      .then(() => gateway.duringCommit(async () => void gateway.cutOff([primary], 'replies')))
      .then(() => c.until(() => removed.length > 0))
      .then(() => c.kill([primary]));
    t.deepEqual(await unlinkEach(redis), removed);
    t.true(removed.length > 0 && removed.length < KEYS.length && primary.node === null);
  },
);

scenario(
  'at version 9, WATCH and DEL use only the requests of that version',
  { ...ROUND_TRIP_10_MS, ...VERSION_9 },
  async (t, c) => {
    t.is(c.map.settings.clusterVersion, 9);
    const [redis] = await connectBoth(c);
    await redis.call('WATCH', 'k');
    await comeAndGo(c, 'k');
    t.deepEqual(await block(redis, WRITE), ['+OK']);
    await redis.pipeline(['WATCH', 'k'], ['SET', 'k', 1]);
    await redis.call('DEL', 'k');
    t.is(await block(redis, WRITE), null);
    await fill(redis);
    const removed = record(c.primary, KeyChange.removed);
    t.true(((await redis.call('DEL', ...KEYS)) as number) >= removed.length);
    t.deepEqual(await redis.call('KEYS', 'seat:*'), []);
  },
);
