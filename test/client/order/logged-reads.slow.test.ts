/** Reads that are pipelined with the writes of their key, on a simulated cluster (R30). All times are simulated. */
import { hash } from 'node:crypto';
import type { ExecutionContext } from 'ava';
import type { Client } from '../../../src/client/client.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { hostPairsOf, impair } from '../../../src/testing/cluster/lasting-faults.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { percentile } from '../../../tools/figures.ts';
import { handOver, nodeOf } from '../../node/support/coordination.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

const ROUND_TRIP_MS = 10;

function lengthenLinks(c: StoredCluster): void {
  impair(c.sim.network, hostPairsOf(c.sim), { roundTripMs: ROUND_TRIP_MS });
}

/** Increments and reads a new key `pairs` times, checks every result, and returns the duration of each call. */
async function alternate(
  t: ExecutionContext,
  c: StoredCluster,
  kv: Client,
  pairs: number,
  gapMs: number,
): Promise<number[]> {
  const { world } = c.sim;
  const key = `counter at ${world.nowMs}`;
  await kv.put(key, '0');
  const calls: Promise<[string, number]>[] = [];
  for (let count = 0; count < 2 * pairs; count += 1) {
    const startMs = world.nowMs;
    const call: Promise<unknown> = count % 2 === 0 ? kv.incr(key) : kv.get(key);
    calls.push(call.then(String, String).then((result) => [result, world.nowMs - startMs]));
    if (gapMs > 0) await c.sleep(gapMs);
  }
  const results = await Promise.all(calls);
  t.is(
    results.find(([result], count) => result !== `${(count >> 1) + 1}`),
    undefined,
  );
  return results.map(([, tookMs]) => tookMs);
}

/** Writes and reads values of the given sizes without waiting, and returns whether each read returned its own value. */
async function readsOwnValues(kv: Client, sizes: readonly number[]): Promise<boolean> {
  const calls = sizes.map(async (size, index) => {
    const value = `${index}`.padEnd(size, '.');
    return (await Promise.all([kv.put('key', value), kv.get('key')]))[1] === value;
  });
  return (await Promise.all(calls)).every(Boolean);
}

function retainedBytes(seat: Seat): number {
  const replica = nodeOf(seat).context.replicas[0];
  const attachments = replica?.state.attachments;
  return [...(attachments ?? [])].reduce((sum, { slot }) => sum + (attachments?.outcomes.replyBytesOf(slot) ?? 0), 0);
}

for (const reads of ['lease', 'strict', 'cached'] as const)
  scenario(
    `5,000 alternating writes and ${reads} reads a second take at most three round trips each`,
    {},
    async (t, c) => {
      const { client } = c.sim.addClient({ reads });
      lengthenLinks(c);
      const p99 = percentile(await alternate(t, c, client, 1500, 0.2), 99);
      t.true(p99 <= 3 * ROUND_TRIP_MS, `${p99} ms`);
    },
  );

scenario('a burst that exceeds the window of sequence numbers stays pipelined', {}, async (t, c) => {
  const { client } = c.sim.addClient();
  lengthenLinks(c);
  t.true(Math.max(...(await alternate(t, c, client, 5000, 0))) < 100 * ROUND_TRIP_MS);
});

const FAULTS: Record<string, (c: StoredCluster) => unknown> = {
  'is killed': (c) => c.kill([c.primary]),
  'is cut off': (c) => c.cutOff(c.primary),
  'hands over': (c) => handOver(c, c.backups[0]),
  'is 500 ms late': (c) => impair(c.sim.network, hostPairsOf(c.sim, c.primary.host), { roundTripMs: 500 }),
};

for (const [name, start] of Object.entries(FAULTS))
  scenario(`no read sees a later write if the primary ${name}`, { stores: [LOCAL_THROUGH] }, async (t, c) => {
    const { client } = c.sim.addClient();
    lengthenLinks(c);
    await Promise.all([alternate(t, c, client, 400, 4), c.sleep(300).then(() => start(c))]);
  });

const KEYS = ['{t}a', '{t}b', '{t}c', '{t}d', '{t}e'] as const;
const [A, B] = KEYS;

/** Each way to read returns the values that it has seen. All keys have the value `expected`, and must retain it. */
const READS: Record<string, (kv: Client, expected: string) => Promise<unknown[]>> = {
  getEntry: async (kv) => [(await kv.getEntry(A))?.value],
  digest: async (kv, value) => [(await kv.digest(A))?.sha256 === hash('sha256', value) ? value : 'another value'],
  getMany: (kv) => kv.getMany(KEYS),
  'an atomic get': async (kv) => (await kv.atomic([{ get: A }])).values,
  'atomic gets of busy keys': async (kv) => (await kv.atomic(KEYS.map((get) => ({ get })))).values,
  'atomic gets of a busy and an idle key': async (kv) =>
    (await kv.atomic([{ get: '{t}idle' }, { get: A }])).values.slice(1),
  'an atomic get with a check': async (kv, value) => (await kv.atomic([{ check: A, value }, { get: B }])).values,
  'an atomic check': (kv, value) => kv.atomic([{ check: A, value }]).then(() => [value]),
  'an atomic write with a check': (kv, value) =>
    kv
      .atomic([
        { check: A, value },
        { put: B, value },
      ])
      .then(() => [value]),
  'a transaction': (kv) => kv.transaction(async (tx) => [await tx.get(A)]),
};

/** Increments all keys before each of `reads`, checks the values, and returns the longest duration. */
async function alternateKeys(t: ExecutionContext, c: StoredCluster, reads: (typeof READS)[string][]): Promise<number> {
  const { world } = c.sim;
  const { client } = c.sim.addClient();
  await client.put(A, '0');
  lengthenLinks(c);
  const rounds = reads.map(async (read, index) => {
    await c.sleep(2 * index);
    const [startMs, expected] = [world.nowMs, `${index + 1}`];
    const [, values] = await Promise.all([Promise.all(KEYS.map((key) => client.incr(key))), read(client, expected)]);
    t.deepEqual([...new Set(values)], [expected]);
    return world.nowMs - startMs;
  });
  return Math.max(...(await Promise.all(rounds)));
}

for (const [name, read] of Object.entries(READS))
  scenario(`writes that alternate with ${name} take at most three round trips`, {}, async (t, c) => {
    t.true((await alternateKeys(t, c, new Array(30).fill(read))) <= 3 * ROUND_TRIP_MS);
  });

for (const [name, start] of Object.entries(FAULTS))
  scenario(`reads of several keys stay in order if the primary ${name}`, { stores: [LOCAL_THROUGH] }, async (t, c) => {
    const reads = new Array(15).fill(Object.values(READS)).flat();
    await Promise.all([alternateKeys(t, c, reads), c.sleep(150).then(() => start(c))]);
  });

scenario('a transaction stays behind a declined read of any of its keys', {}, async (t, c) => {
  const kv = c.client;
  const large = 'x'.repeat(40_000);
  const keys = [...'abcdefg'].map((name) => `{t}${name}`);
  await kv.put(A, '');
  for (const written of [keys.slice(0, 6), keys])
    for (const key of written) {
      const puts = written.map((one) => kv.put(one, one === key ? large : ''));
      const [read] = await Promise.all([
        kv.atomic([{ get: key }]),
        kv.atomic(written.map((one) => ({ delete: one }))),
        ...puts,
      ]);
      t.true(read.values[0] === large, key);
    }
});

scenario('an atomic read of several pages does not see later writes', {}, async (t, c) => {
  const kv = c.client;
  const large = 'x'.repeat(65_536);
  await kv.put(A, '');
  for (const length of [4, 5, 10]) {
    const keys = Array.from({ length }, (_, index) => `{t}${index}`);
    await Promise.all(keys.map((key) => kv.put(key, large)));
    const [, read] = await Promise.all([
      kv.touch('{t}0'),
      kv.atomic(keys.map((get) => ({ get }))),
      length === 10 ? kv.deletePrefix('{t}') : kv.deleteMany(keys),
    ]);
    t.true(read.values.every((value) => value === large));
  }
});

scenario('a replica that was filled from a snapshot replies to a retry with the retained value', {}, async (t, c) => {
  const { client, process } = c.sim.addClient({ timeoutMs: 20_000 });
  const [restarted] = c.backups;
  await c.stop([restarted]);
  await client.put('key', '');
  const isCorrect = readsOwnValues(client, [1, 16_384, 300, 1]);
  const atomicRead = Promise.all([client.put('other', '1'), client.atomic([{ get: 'other' }]), client.delete('other')]);
  await c.sleep(0.1);
  for (const { host } of c.seats) c.sim.network.cut(host, process.host);
  await c.sleep(20);
  for (const { host } of c.seats) c.sim.network.reset(host, process.host);
  await c.start([restarted]);
  await handOver(c, restarted);
  t.true(retainedBytes(restarted) > 16_384);
  for (const { host } of c.seats) c.sim.network.heal(host, process.host);
  t.true(await isCorrect);
  const [written, { values, revision }] = await atomicRead;
  t.deepEqual(values, ['1']);
  t.true(revision >= written);
});

for (const nodes of [1, 3])
  scenario(
    `reads of values that are too large to retain stay in order when connections to ${nodes} nodes break`,
    { nodes },
    async (t, c) => {
      const { client, process } = c.sim.addClient();
      for (let afterMs = 0; afterMs < 8; afterMs += 0.25) {
        void c.sleep(afterMs).then(() => c.sim.network.reset(process.host, c.primary.host));
        t.true(await readsOwnValues(client, [1, 16_385, 1, 1, 70_000, 30_000, 30_000, 16_384, 1]));
        await c.sleep(1000);
      }
    },
  );

scenario('the calls behind declined reads are not sent again for each of them', {}, async (t, c) => {
  const { client } = c.sim.addClient();
  await client.put('key', '');
  const { order } = client.dispatcher;
  const { onSent } = order;
  let attempts = 0;
  order.onSent = (operation) => {
    attempts += 1;
    onSent.call(order, operation);
  };
  t.true(await readsOwnValues(client, new Array(100).fill(20_000)));
  t.true(attempts <= 500, `${attempts} attempts`);
  attempts = 0;
  t.true(
    await readsOwnValues(
      client,
      Array.from({ length: 200 }, (_, index) => (index % 3 === 0 ? 17_000 : 10)),
    ),
  );
  t.true(attempts <= 1200, `${attempts} attempts with mixed sizes`);
});

scenario(
  'a read whose session ends before the reply fails if a later write was sent, and is repeated otherwise',
  { stores: [LOCAL_THROUGH] },
  async (t, c) => {
    const { client, process } = c.sim.addClient({ timeoutMs: 60_000 });
    await client.put('key', '0');
    c.sim.network.cut(c.primary.host, process.host);
    const calls: Promise<unknown>[] = [
      client.put('key', '1'),
      client.get('key'),
      client.put('key', '2'),
      client.get('key'),
    ];
    // A large value is not sent until the read before it has ended.
    calls.push(client.put('key', 'x'.repeat(70_000)).then(() => 'written'));
    const results = Promise.all(calls.map((call) => call.catch((error) => error.code)));
    await c.sleep(200);
    c.kill();
    for (const { host } of c.seats) c.sim.network.reset(host, process.host);
    for (const { host } of c.seats) c.sim.network.heal(host, process.host);
    await c.start();
    t.deepEqual(await results, ['KV_AMBIGUOUS', 'KV_UNREACHABLE', 'KV_AMBIGUOUS', '2', 'written']);
    await alternate(t, c, client, 20, 0);
  },
);

scenario(
  'a read behind a write does not return its value before the store has it',
  { stores: [LOCAL_THROUGH] },
  async (t, c) => {
    await c.client.put('key', '0');
    const resume = c.suffer('stalled');
    const [write, read] = [c.client.put('key', '1'), c.client.get('key')];
    t.true(await c.waits(read));
    resume();
    t.is((await Promise.all([write, read]))[1], '1');
  },
);

scenario('a logged read returns the revision and TTL, and reads an ephemeral key', {}, async (t, c) => {
  const kv = c.client;
  await kv.register('worker', 'here');
  const [revision, entry] = await Promise.all([kv.put('key', '1', { ttlMs: 5000 }), kv.getEntry('key')]);
  t.deepEqual(entry, { value: '1', revision, ttlMs: 5000, staleMs: null });
  t.deepEqual(await Promise.all([kv.touch('worker'), kv.get('worker')]), [true, 'here']);
});

scenario('replicas retain at most a few MiB of replies, and discard them when the client is idle', {}, async (t, c) => {
  await c.client.put('key', '');
  const calls: Promise<unknown>[] = [c.client.put('key', 'x'.repeat(16_000))];
  for (let count = 0; count < 2000; count += 1) calls.push(c.client.get('key'));
  await Promise.all([...calls, c.client.touch('key')]);
  await Promise.all([c.client.touch('key'), c.client.get('key')]);
  t.true(retainedBytes(c.primary) > 16_000);
  t.true((nodeOf(c.primary).context.primaries[0]?.log.next ?? 0) < 300);
  await c.sleep(2000);
  t.is(retainedBytes(c.primary), 0);
});

scenario(
  'replicas discard the retained replies of a user who may only read',
  { secret: Buffer.from('secret') },
  async (t, c) => {
    const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16, 1)));
    for (const seat of c.seats)
      nodeOf(seat).context.access.replace({ users: [{ name: 'reader', passwordHash, read: ['key'] }] });
    const { client } = c.sim.addClient({ user: 'reader', password: 'password' });
    await c.client.put('key', 'x'.repeat(16_000));
    // A first write is rejected before its session is attached, so a read after it would not be logged (R31).
    await t.throwsAsync(client.touch('key'), { code: 'KV_FORBIDDEN' });
    await c.sleep(100);
    await Promise.all([t.throwsAsync(client.touch('key'), { code: 'KV_FORBIDDEN' }), client.get('key')]);
    t.true(retainedBytes(c.primary) > 16_000);
    await c.sleep(2000);
    t.is(retainedBytes(c.primary), 0);
  },
);

scenario(
  'a full node still pipelines reads between writes that need no memory',
  { memoryBytesMax: 16 * 2 ** 20 },
  async (t, c) => {
    const kv = c.client;
    await kv.put('key', 'value');
    const fill = async (): Promise<void> => {
      for (let count = 0; ; count += 1) await kv.put(`filler${count}`, 'x'.repeat(30_000));
    };
    await t.throwsAsync(fill, { code: 'KV_OUT_OF_MEMORY' });
    lengthenLinks(c);
    const startMs = c.sim.world.nowMs;
    const pairs = await Promise.all(Array.from({ length: 100 }, () => Promise.all([kv.touch('key'), kv.get('key')])));
    t.deepEqual(pairs, new Array(100).fill([true, 'value']));
    t.true(c.sim.world.nowMs - startMs < 5 * ROUND_TRIP_MS);
  },
);

scenario('calls stay in order at each step of a rolling restart, and are pipelined after it', {}, async (t, c) => {
  const { client } = c.sim.addClient();
  for (const seat of c.seats) {
    await alternate(t, c, client, 30, 0);
    await c.roll(null, [seat]);
    await handOver(c, seat);
  }
  await c.sleep(5000);
  lengthenLinks(c);
  t.true(Math.max(...(await alternate(t, c, client, 30, 0))) < 3 * ROUND_TRIP_MS);
});

scenario('a guarded transaction sees an earlier write that is repeated behind a declined read', {}, async (t, c) => {
  const [kv, other] = [c.client, c.sim.addClient().client];
  await kv.put('{t}b', 'x'.repeat(20_000));
  let runs = 0;
  const seen = await kv.transaction(async (tx) => {
    runs += 1;
    tx.put('{t}a', (await tx.get('{t}a')) ?? '0');
    if (runs < 3) return other.incr('{t}a');
    if (runs === 3) void Promise.all([kv.touch('{t}b'), kv.get('{t}b'), kv.put('{t}b', 'new')]);
    return (await tx.get('{t}b'))?.slice(0, 3);
  });
  t.is(seen, 'new');
});
