/** Contended transactions on a simulated cluster (C39 to C43). All times are virtual. */
import type { Client } from '../../../src/client/client.ts';
import type { WriteOptions } from '../../../src/client/input/request-options.ts';
import type { Transaction } from '../../../src/client/transactions/transaction.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { TURN_MS } from '../../../src/protocol/turn-codec.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { beforeSending, handOver, nodeOf } from '../../node/support/coordination.ts';
import { type StoredCluster, scenario, THROUGH } from '../../node/support/stored-cluster.ts';

const PAIR = ['{t}/a', '{t}/b'];
const PATIENT = { timeoutMs: 60_000 };

type Body = (tx: Transaction, index: number) => Promise<unknown>;

async function clientsOf(c: StoredCluster, count: number): Promise<Client[]> {
  const clients = Array.from({ length: count }, () => c.sim.addClient().client);
  await Promise.all(clients.map((client) => client.put('{t}/connected', '')));
  return clients;
}

async function increment(tx: Transaction, keys: readonly string[] = PAIR): Promise<void> {
  const values = await tx.getMany(keys);
  for (const [index, key] of keys.entries()) tx.put(key, `${Number(values[index]) + 1}`);
}

/** Starts `count` transactions together, spread over the clients. Returns the runs per commit once all have committed. */
async function burst(clients: Client[], count: number, body: Body, options: WriteOptions = {}): Promise<number> {
  let runs = 0;
  const start = (_: unknown, index: number): Promise<unknown> =>
    (clients[index % clients.length] as Client).transaction((tx) => {
      runs += 1;
      return body(tx, index);
    }, options);
  await Promise.all(Array.from({ length: count }, start));
  return runs / count;
}

/** Repeats `step` in several loops. The returned function stops them, and returns the number of steps. */
function repeat(loops: number, step: (loop: number) => Promise<unknown>): () => Promise<number> {
  let isStopped = false;
  let steps = 0;
  const running = Array.from({ length: loops }, async (_, loop) => {
    for (; !isStopped; steps += 1) await step(loop);
  });
  return async () => {
    isStopped = true;
    await Promise.all(running);
    return steps;
  };
}

/** Returns a callback whose first `conflicts` runs conflict on the first key of the pair. Later runs call `body`. */
function afterConflicts(c: StoredCluster, conflicts: number, body: (tx: Transaction) => Promise<unknown>) {
  let runs = 0;
  return async (tx: Transaction): Promise<void> => {
    runs += 1;
    if (runs > conflicts) return void (await body(tx));
    await increment(tx);
    await c.client.incr('{t}/a');
  };
}

/** Starts a transaction that gets a turn on the pair and hangs. After two conflicts, that turn is a guard. */
function hangInTurn(c: StoredCluster, client: Client, conflicts: number): Promise<void> {
  return new Promise((resolve) => {
    const hang = (tx: Transaction) => tx.getMany(PAIR).then(() => new Promise(() => resolve()));
    void client.transaction(afterConflicts(c, conflicts, hang));
  });
}

/** Runs a transaction that queues for a key of the pair. It conflicts on another key, so that it ends no turn on the pair. */
function queueForPair(c: StoredCluster, client: Client, options: WriteOptions = {}): Promise<void> {
  let runs = 0;
  return client.transaction(async (tx) => {
    await increment(tx, ['{t}/a', '{t}/c']);
    if (++runs === 1) await c.client.incr('{t}/c');
  }, options);
}

async function msOf(c: StoredCluster, call: () => Promise<unknown>): Promise<number> {
  const startMs = c.sim.world.nowMs;
  await call();
  return c.sim.world.nowMs - startMs;
}

function turnBytes(c: StoredCluster): number {
  return c.seats.reduce((sum, { node }) => sum + (node?.dataPlane.turns.bytes ?? 0), 0);
}

for (const count of [1, 8]) {
  scenario(
    `2,000 transactions on the same keys from ${count} client(s) need about 2 attempts each`,
    {},
    async (t, c) => {
      const runs = await burst(await clientsOf(c, count), 2000, (tx) => increment(tx));
      t.deepEqual(await c.client.getMany(PAIR), ['2000', '2000']);
      t.true(runs < 2.05, `${runs} runs per commit`);
      await c.sleep(10);
      t.is(turnBytes(c), 0);
    },
  );
}

scenario(
  'a transaction that is queued behind conflicting transactions does not time out while they keep committing, unless timeoutMs was set explicitly',
  {},
  async (t, c) => {
    const body: Body = (tx) => increment(tx).then(() => c.sleep(100));
    await burst(await clientsOf(c, 2), 120, body);
    t.deepEqual(await c.client.getMany(PAIR), ['120', '120']);
    await t.throwsAsync(burst([c.sim.addClient({ timeoutMs: 5000 }).client], 120, body), { code: 'KV_CONFLICT' });
  },
);

scenario('queued transactions end soon after all nodes have failed', {}, async (t, c) => {
  const [client] = (await clientsOf(c, 1)) as [Client];
  const calls = Array.from({ length: 500 }, () => client.transaction((tx) => increment(tx)));
  await c.sleep(50);
  c.kill();
  t.true((await msOf(c, () => Promise.allSettled(calls))) < 12_000);
});

scenario('transfer transactions on overlapping pairs of keys need at most 3 attempts each', {}, async (t, c) => {
  const keys = Array.from({ length: 7 }, (_, index) => `{t}/${index}`);
  const runs = await burst(await clientsOf(c, 8), 600, async (tx, index) => {
    const from = index % 7;
    for (const at of [from, (from + 1 + (index % 5)) % 7]) await increment(tx, [keys[at] as string]);
  });
  t.is(
    (await c.client.getMany(keys)).reduce((sum, value) => sum + Number(value), 0),
    1200,
  );
  t.true(runs <= 3, `${runs} runs per commit`);
});

scenario('transactions do not wait for each other if their only common key never changes', {}, async (t, c) => {
  const clients = await clientsOf(c, 2);
  const body: Body = async (tx, index) => {
    await tx.get('{t}/settings');
    await increment(tx, [`{t}/${index >> 1}`]);
    await c.sleep(50);
  };
  t.true((await msOf(c, () => burst(clients, 40, body))) < 200);
});

for (const workMs of [0, 5, 1.2 * TURN_MS]) {
  scenario(
    `32 conflicting transaction loops reach 90 % of the throughput of one loop (callback takes ${workMs} ms)`,
    {},
    async (t, c) => {
      const clients = await clientsOf(c, 4);
      const commitsOf = async (loops: number): Promise<number> => {
        const key = `{t}/${loops}`;
        const body = (tx: Transaction) => increment(tx, [key]).then(() => (workMs > 0 ? c.sleep(workMs) : undefined));
        const stop = repeat(loops, (loop) => (clients[loop % 4] as Client).transaction(body, PATIENT));
        await c.sleep(40 * (workMs + 4));
        const commits = Number(await c.client.get(key));
        await stop();
        return commits;
      };
      const [alone, together] = [await commitsOf(1), await commitsOf(32)];
      t.true(together >= 0.9 * alone, `${together} commits of 32 callers, ${alone} of one`);
    },
  );
}

scenario('an uncontended transaction sends one read and one commit', {}, async (t, c) => {
  const sender = c.sim.addClient();
  await sender.client.put('{t}/connected', '');
  for (const opcode of ['MGET', 'ATOM']) beforeSending(c, sender, opcode, 2, () => t.fail(`a second ${opcode}`));
  await sender.client.transaction(async (tx) => {
    await increment(tx);
    t.is(turnBytes(c), 0);
  });
  await c.sleep(2 * TURN_MS);
});

scenario('a slow transaction that reads many keys finishes despite continuous writes to them', {}, async (t, c) => {
  const [reader, writer] = (await clientsOf(c, 2)) as [Client, Client];
  const keys = Array.from({ length: 10 }, (_, index) => `{t}/${index}`);
  const stop = repeat(10, (loop) => {
    const key = keys[loop] as string;
    return loop % 2 === 0 ? writer.incr(key) : reader.transaction((tx) => increment(tx, [key]));
  });
  let runs = 0;
  await reader.transaction(async (tx) => {
    runs += 1;
    for (const key of keys) await tx.get(key).then(() => c.sleep(5));
  });
  await stop();
  t.true(runs <= 4, `${runs} runs`);
});

for (const isSameClient of [false, true]) {
  const whose = isSameClient ? 'its own' : 'another';
  scenario(
    `when a transaction follows a pointer from one key to another, it finishes even if ${whose} client keeps changing the pointer`,
    {},
    async (t, c) => {
      const [reader, other] = (await clientsOf(c, 2)) as [Client, Client];
      const writer = isSameClient ? reader : other;
      let item = 0;
      const stop = repeat(4, () => {
        item += 1;
        return writer.atomic([
          { put: '{t}/head', value: `${item}` },
          { put: `{t}/item/${item}`, value: `${item}` },
        ]);
      });
      await c.sleep(5);
      let runs = 0;
      const [head, value] = await reader.transaction(async (tx) => {
        runs += 1;
        const pointer = await tx.get('{t}/head');
        await c.sleep(5);
        return [pointer, await tx.get(`{t}/item/${pointer}`)];
      });
      await stop();
      t.deepEqual([value, runs], [head, 3]);
    },
  );

  scenario(
    `read-modify-write transactions on a key commit although ${whose} client keeps incrementing that key`,
    {},
    async (t, c) => {
      const [client, other] = (await clientsOf(c, 2)) as [Client, Client];
      const stop = repeat(4, () => (isSameClient ? client : other).incr('{t}/a'));
      const calls = Array.from({ length: 20 }, () => client.atomic([{ get: '{t}/a' }, { incr: '{t}/a' }]));
      await burst([client], 20, (tx) => increment(tx));
      for (const { values, sum } of await Promise.all(calls)) t.is(Number(values[0]) + 1, Number(sum));
      t.is((await stop()) + 40, Number(await client.get('{t}/a')));
    },
  );
}

scenario(
  'a read-only transaction does not time out behind the queued write transactions of its client',
  {},
  async (t, c) => {
    const writing = burst([c.client], 100, (tx) => increment(tx).then(() => c.sleep(20)), PATIENT);
    await c.sleep(100);
    const read = async (tx: Transaction) => [await tx.get('{t}/a'), await c.sleep(50).then(() => tx.get('{t}/b'))];
    const [a, b] = await c.client.transaction(read, { timeoutMs: 500 });
    t.is(a, b);
    await writing;
  },
);

scenario('a retried transaction never sees a mix of old and new values', {}, async (t, c) => {
  let runs = 0;
  const [c1, b] = await c.client.transaction(async (tx) => {
    runs += 1;
    await (runs === 1 ? tx.getMany(PAIR) : tx.get('{t}/a'));
    if (runs === 1) await c.client.incr('{t}/a').then(() => tx.get('{t}/unrelated'));
    await c.client.atomic([{ incr: '{t}/b' }, { incr: '{t}/c' }]);
    return [await tx.get('{t}/c'), await tx.get('{t}/b')];
  });
  t.deepEqual([runs, c1, b], [2, '1', '1']);
});

scenario(
  'a retried transaction ignores changes to a key that only its earlier attempt read',
  { partitions: 4 },
  async (t, c) => {
    const grow = async (tx: Transaction): Promise<void> => {
      await c.client.put('{t}/b', 'x'.repeat(100_000));
      await increment(tx, ['{t}/a']);
    };
    await c.client.transaction(afterConflicts(c, 1, grow));
    await c.client.delete('{t}/b');
    await c.client.transaction(afterConflicts(c, 1, (tx) => increment(tx, ['{other}/a'])));
    t.deepEqual(await c.client.getMany(['{t}/a', '{other}/a']), ['3', '1']);
  },
);

for (const isSameClient of [false, true]) {
  scenario(
    `a queued transaction waits only about 250 ms for a hung transaction of ${isSameClient ? 'the same' : 'another'} client`,
    {},
    async (t, c) => {
      const [client, other] = (await clientsOf(c, 2)) as [Client, Client];
      await hangInTurn(c, isSameClient ? client : other, 1);
      const waitedMs = await msOf(c, () => queueForPair(c, client));
      t.true(waitedMs > TURN_MS / 2 && waitedMs < 1.2 * TURN_MS, `${waitedMs} ms`);
    },
  );
}

scenario(
  'a transaction that hangs in its first retry delays neither plain calls nor new transactions',
  {},
  async (t, c) => {
    const [client, other] = (await clientsOf(c, 2)) as [Client, Client];
    await hangInTurn(c, other, 1);
    const calls = async (): Promise<void> => {
      await client.lock('{t}/a', () => client.get('{t}/a'));
      await client.atomic([{ get: '{t}/a' }]);
      await client.transaction((tx) => increment(tx));
      await client.put('{t}/a', '0');
    };
    t.true((await msOf(c, calls)) < TURN_MS / 5);
  },
);

scenario('a transaction that hangs after two conflicts delays writes to its keys by about 250 ms', {}, async (t, c) => {
  const [client, other, third] = (await clientsOf(c, 3)) as [Client, Client, Client];
  await hangInTurn(c, other, 2);
  const startMs = c.sim.world.nowMs;
  const writes = Promise.all(['{t}/a', '{t}/free', '{t}/b'].map((key) => client.atomic([{ put: key, value: 'new' }])));
  await third.put('{t}/unrelated', '');
  t.true(c.sim.world.nowMs - startMs < TURN_MS / 5);
  const [first, second, last] = (await writes).map(({ revision }) => revision) as [bigint, bigint, bigint];
  const waitedMs = c.sim.world.nowMs - startMs;
  t.true(first < second && second < last);
  t.true(waitedMs > TURN_MS / 2 && waitedMs < 1.2 * TURN_MS, `${waitedMs} ms`);
});

scenario('a write with a short timeout does not wait for a hung transaction on the same key', {}, async (t, c) => {
  const [client, other] = (await clientsOf(c, 2)) as [Client, Client];
  await hangInTurn(c, other, 2);
  const writes = () => Promise.all([client.put('{t}/a', 'first'), client.put('{t}/a', 'last', { timeoutMs: 100 })]);
  t.true((await msOf(c, writes)) < TURN_MS / 5);
  t.is(await client.get('{t}/a'), 'last');
});

scenario(
  'the next queued transaction starts immediately if the current one throws or writes nothing',
  {},
  async (t, c) => {
    const [client, other] = (await clientsOf(c, 2)) as [Client, Client];
    const fail = (tx: Transaction) => tx.getMany(PAIR).then(() => Promise.reject(new Error('sold out')));
    const calls = async (): Promise<void> => {
      await t.throwsAsync(other.transaction(afterConflicts(c, 2, fail)), { message: 'sold out' });
      await other.transaction(afterConflicts(c, 2, (tx) => tx.getMany(PAIR)));
      await queueForPair(c, client);
    };
    t.true((await msOf(c, calls)) < TURN_MS / 2);
  },
);

for (const isSameClient of [false, true]) {
  scenario(
    `when a transaction is queued ${isSameClient ? 'in the client' : 'at the primary'} behind a hung transaction on the same keys, an abort or a timeout ends its wait`,
    {},
    async (t, c) => {
      const [client, other] = (await clientsOf(c, 2)) as [Client, Client];
      await hangInTurn(c, isSameClient ? client : other, 1);
      const waiter = (options: WriteOptions): Promise<void> => queueForPair(c, client, options);
      const aborter = new AbortController();
      const aborted = t.throwsAsync(waiter({ signal: aborter.signal }), { code: 'KV_ABORTED' });
      await c.sleep(20);
      aborter.abort();
      t.true((await msOf(c, () => aborted)) < 1);
      const late = (): Promise<unknown> =>
        isSameClient
          ? t.throwsAsync(waiter({ timeoutMs: 60 }), { code: 'KV_CONFLICT', message: /wait for a turn/ })
          : waiter({ timeoutMs: 60 });
      t.true((await msOf(c, late)) < 80);
      await c.sleep(2 * TURN_MS);
      t.is(turnBytes(c), 0);
    },
  );
}

scenario('nested transactions that access contended keys in opposite orders do not deadlock', {}, async (t, c) => {
  const clients = await clientsOf(c, 2);
  const body: Body = async (tx, index) => {
    await increment(tx, [`{t}/outer/${index % 2}`]);
    await burst(clients, 2, async (inner) => {
      await inner.get(`{t}/outer/${1 - (index % 2)}`);
      await increment(inner, ['{t}/inner']);
    });
  };
  await burst(clients, 8, body);
  t.deepEqual(await c.client.getMany(['{t}/outer/0', '{t}/outer/1']), ['4', '4']);
});

for (const fault of ['killed', 'replaced by a hand-over']) {
  scenario(`contended transactions each commit exactly once if the primary is ${fault}`, {}, async (t, c) => {
    const bursting = burst(await clientsOf(c, 8), 400, (tx) => increment(tx));
    await c.sleep(100);
    if (fault === 'killed') c.kill([c.primary]);
    else await handOver(c, c.backups[0]);
    t.true((await bursting) <= 3);
    t.deepEqual(await c.client.getMany(PAIR), ['400', '400']);
  });
}

for (const [where, setup] of Object.entries({
  'with a write-through store': { stores: THROUGH },
  'through a load balancer': { viaBalancer: true },
})) {
  scenario(`contended transactions need at most 3 attempts per commit ${where}`, setup, async (t, c) => {
    t.true((await burst(await clientsOf(c, 8), 100, (tx) => increment(tx), PATIENT)) <= 3);
    t.deepEqual(await c.client.getMany(PAIR), ['100', '100']);
  });
}

scenario('contended transactions with strict reads need at most 3 attempts per commit', {}, async (t, c) => {
  const clients = Array.from({ length: 8 }, () => c.sim.addClient({ reads: 'strict' }).client);
  t.true((await burst(clients, 200, (tx) => increment(tx))) <= 3);
});

scenario(
  'contended transactions that only delete keys commit on a node at its memory limit',
  { memoryBytesMax: 2 ** 22 },
  async (t, c) => {
    const clients = await clientsOf(c, 8);
    const keys = Array.from({ length: 16 }, (_, index) => `{t}/job/${index}`);
    await c.client.atomic(keys.map((put) => ({ put, value: '' })));
    let filled = 0;
    for (const size of [60_000, 2000, 50, 0])
      while (await c.client.put(`fill/${filled++}`, 'x'.repeat(size)).then(Boolean, () => false));
    const takeJob: Body = async (tx) => tx.delete(keys[(await tx.getMany(keys)).indexOf('')] as string);
    await burst(clients, 16, takeJob);
    t.deepEqual(new Set(await c.client.getMany(keys)), new Set([null]));
  },
);

const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16, 1)));

function logIn(c: StoredCluster, user: 'reader' | 'writer'): Client {
  const users = [
    { name: 'reader', passwordHash, read: ['{t}/'] },
    { name: 'writer', passwordHash, read: ['{t}/'], write: ['{t}/'] },
  ];
  for (const seat of c.seats) nodeOf(seat).context.access.replace({ users });
  return c.sim.addClient({ user, password: 'password' }).client;
}

scenario(
  'contended transactions are queued even for a user without the lock permission',
  { secret: Buffer.from('secret') },
  async (t, c) => {
    const clients = Array.from({ length: 4 }, () => logIn(c, 'writer'));
    t.true((await burst(clients, 200, (tx) => increment(tx))) <= 3);
  },
);

scenario(
  'the slow transactions of a read-only user cannot delay writers for long',
  { secret: Buffer.from('secret') },
  async (t, c) => {
    const readers = Array.from({ length: 4 }, () => logIn(c, 'reader'));
    const stopWriting = repeat(1, () => c.client.incr('{t}/a').then(() => c.sleep(9)));
    let reads = 0;
    // Each run needs a new key, so only a guard lets it finish, and that guard lasts for most of a turn.
    const slowRead = async (tx: Transaction): Promise<void> => {
      const pointer = await tx.get('{t}/a');
      await c.sleep(0.8 * TURN_MS);
      await tx.get(`{t}/${pointer}/${c.sim.world.nowMs}`);
      reads += 1;
    };
    const stopReading = repeat(8, (loop) => (readers[loop % 4] as Client).transaction(slowRead).catch(() => undefined));
    await c.sleep(10_000);
    const writes = await stopWriting();
    await stopReading();
    t.true(writes > 650 && reads > 0, `${writes} of about 1,000 writes, and ${reads} reads`);
  },
);

scenario('a large write does not overtake an earlier write that is waiting for a transaction', {}, async (t, c) => {
  const [reader, disturber, writer] = (await clientsOf(c, 3)) as [Client, Client, Client];
  const large = 'x'.repeat(1_500_000);
  let runs = 0;
  let writing: Promise<unknown> = Promise.resolve();
  await reader.transaction(async (tx) => {
    runs += 1;
    if (runs <= 3) await tx.get('{t}/a');
    if (runs < 3) await disturber.put('{t}/a', `${runs}`);
    if (runs === 3) {
      writing = Promise.all([writer.put('{t}/a', 'small'), writer.put('{t}/a', large)]);
      await c.sleep(TURN_MS / 2);
    }
    tx.put('{t}/b', 'done');
  });
  await writing;
  t.is((await writer.get('{t}/a'))?.length, large.length);
});

scenario(
  'when a retried transaction no longer reads a key, it does not wait for the backing store to persist a write to that key',
  { stores: THROUGH },
  async (t, c) => {
    const [reader, writer] = (await clientsOf(c, 2)) as [Client, Client];
    await writer.put('{t}/pointer', '{t}/a');
    await writer.put('{t}/b', 'stored');
    let runs = 0;
    const result = await reader.transaction(async (tx) => {
      runs += 1;
      if (runs === 2) {
        c.suffer('down');
        await t.throwsAsync(writer.put('{t}/a', 'unstored'));
      }
      const value = await tx.get((await tx.get('{t}/pointer')) as string);
      if (runs === 1) await writer.put('{t}/pointer', '{t}/b');
      await tx.get('{t}/connected');
      return value;
    }, PATIENT);
    t.is(result, 'stored');
    t.true(c.sim.world.nowMs < 10_000, 'only the failed write waits for the store');
  },
);
