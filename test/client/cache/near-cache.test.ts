// Tests the near cache against a simulated cluster.
import test from 'ava';
import type { Client } from '../../../src/client/client.ts';
import { clientSettings } from '../../../src/client/input/options.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { hotKeysAt, nearClient, readsAt } from '../../node/support/readers.ts';
import { LOCAL_THROUGH, scenario } from '../../node/support/stored-cluster.ts';

scenario(
  'P4, P6: the client-side cache stores a key only on its third read, and when full evicts the least recently read key',
  {},
  async (t, c) => {
    const { client } = c.sim.addClient({ nearCache: { keys: 2 } });
    let sent = '';
    for (const key of 'aaaa bbbb xyz a cccc a b'.replaceAll(' ', '')) {
      const before = readsAt(c.seats);
      await client.get(key);
      if (readsAt(c.seats) > before) sent += key;
    }
    t.is(sent, 'aaabbbxyzcccb');
  },
);

scenario('P2: the primary pushes new values, TTLs and deletions to the client-side cache', {}, async (t, c) => {
  const { client } = await nearClient(c);
  const after = (write: Promise<unknown>) => write.then(() => c.sleep(20)).then(() => client.getEntry('a'));
  t.like(await after(c.client.put('a', '1')), { value: '1', ttlMs: null });
  t.like(await after(c.client.incr('a')), { value: '2' });
  const ttlMs = (await after(c.client.expire('a', 9000)))?.ttlMs as number;
  t.true(ttlMs > 8900 && ttlMs < 8990);
  t.is(await after(c.client.delete('a')), null);
  t.is(readsAt(c.seats), 3);
});

for (const [nearCache, limitMs] of [
  [{ maxAgeMs: 60_000 }, 1000],
  [{ maxAgeMs: 200 }, 200],
] as const) {
  scenario(`P1, P2: a disconnected client serves a cached value for less than ${limitMs} ms`, {}, async (t, c) => {
    await c.client.put('a', 'old');
    const { client, process } = await nearClient(c, ['a'], { nearCache });
    c.sim.network.cut(c.primary.host, process.host);
    t.false(await c.waits(c.client.put('a', 'new')));
    await c.sleep(limitMs / 2);
    const entry = await client.getEntry('a');
    t.is(entry?.value, 'old');
    t.true((entry?.staleMs as number) >= limitMs / 2);
    const reads = [client.get('a', { reads: 'lease' }), client.get('a', { reads: 'strict' }), client.getFresh('a')];
    await c.sleep(limitMs * 0.4);
    reads.push(client.get('a'));
    c.sim.network.heal(c.primary.host, process.host);
    t.deepEqual(await Promise.all(reads), Array(4).fill('new'));
  });
}

scenario('P2: a cached value is not served after the TTL of its key', {}, async (t, c) => {
  await c.client.put('a', 'brief', { ttlMs: 300 });
  const { client, process } = await nearClient(c);
  c.sim.network.cut(c.primary.host, process.host);
  await c.sleep(300);
  t.true(await c.waits(client.get('a')));
});

scenario(
  'P3: a primary that has lost contact with its backup replicas stops letting clients cache its values',
  {},
  async (t, c) => {
    const { client } = await nearClient(c);
    const { lender } = hotKeysAt(c.primary);
    for (const { process } of c.backups) process?.pause();
    await c.sleep(1000);
    t.true(await c.waits(client.get('a')));
    t.is(lender.lent.client, 1);
  },
);

scenario(
  'P3: a value larger than 64 KiB is always read from the primary instead of the client-side cache',
  {},
  async (t, c) => {
    const { client } = await nearClient(c);
    for (const [bytes, reads] of [
      [65_536, 3],
      [65_537, 5],
    ] as const) {
      await c.client.put('a', 'x'.repeat(bytes));
      await c.sleep(30);
      for (let read = 0; read < 2; read += 1) t.is((await client.get('a'))?.length, bytes);
      t.is(readsAt(c.seats), reads);
    }
  },
);

scenario(
  'P3, S11: a new value is not cached by any client until the backing store has persisted it',
  { store: LOCAL_THROUGH, hot: { hotCopyMs: 9000 } },
  async (t, c) => {
    const { client } = await nearClient(c);
    const mend = c.suffer('stalled');
    const write = c.client.put('a', 'new');
    await c.sleep(50);
    const other = c.sim.addClient({ nearCache: true }).client;
    t.true(await c.waits(Promise.race([1, 2, 3].map(() => other.get('a')))));
    t.is(await client.get('a'), null);
    mend();
    await write;
    await c.sleep(30);
    t.is(await client.get('a'), 'new');
  },
);

scenario('P1: a client with a local cache reads its own writes of every kind', {}, async (t, c) => {
  const key = 'gr\u00fcn';
  const { client } = await nearClient(c, [key]);
  const release = async (value: string, leaseMs: number) => {
    const lock = await client.lock(key, { leaseMs });
    await client.get(key);
    await lock.release({ value });
  };
  const writes: [string | null, () => Promise<unknown>][] = [
    ['1', () => client.put(Buffer.from(key), '1')],
    ['2', () => client.incr(key)],
    [null, () => client.delete(key)],
    ['3', () => client.cas(key, 0n, '3')],
    ['4', () => release('4', 10_000)],
    ['5', () => release('5', 2000)],
    ['6', () => client.load(`${JSON.stringify({ key, value: '6' })}\n`)],
    [null, () => client.getAndDelete(key)],
  ];
  hotKeysAt(c.primary).lender.newValues.add = (): void => undefined;
  for (const [value, write] of writes) {
    await write();
    t.is(await client.get(key), value);
  }
});

scenario(
  'P1: the client does not cache the result of a read that started before its own write completed',
  {},
  async (t, c) => {
    const { client } = await nearClient(c);
    hotKeysAt(c.primary).lender.newValues.add = (): void => undefined;
    await client.put('a', '1');
    const aborted = new AbortController();
    const write = client.put('a', '2', { signal: aborted.signal });
    // The first read is logged behind the write. The second waits in the client, and overtakes the aborted write.
    const [logged, read] = [client.get('a'), client.get('a')];
    aborted.abort();
    await t.throwsAsync(write, { code: 'KV_AMBIGUOUS' });
    t.is(await read, '1');
    t.is(await logged, '2');
    await c.sleep(20);
    t.is(await client.get('a'), '2');
  },
);

scenario('P1: read-modify-write under a lock loses no update when the client-side cache is on', {}, async (t, c) => {
  const clients = [(await nearClient(c)).client, (await nearClient(c)).client];
  const count = async (client: Client, index: number): Promise<void> => {
    for (let round = 0; round < 20; round += 1) {
      await client.get('a');
      await client.lock('guard', { leaseMs: 10_000 - index }, async () => {
        await client.put('a', `${Number(await client.get('a')) + 1}`);
      });
    }
  };
  await Promise.all(clients.map(count));
  t.is(await c.client.get('a'), '40');
});

scenario(
  'P1: the client does not cache the result of a read that started before it acquired a lock',
  { partitions: 8, replicas: 1 },
  async (t, c) => {
    const { client, process } = await nearClient(c);
    const lender = c.seats.find((seat) => hotKeysAt(seat).lender.lent.client > 0) as Seat;
    hotKeysAt(lender).lender.newValues.add = (): void => undefined;
    await client.put('a', 'old');
    c.sim.network.cut(lender.host, process.host);
    const late = client.get('a');
    await c.sleep(10);
    await c.client.put('a', 'new');
    await client.lock('b', { timeoutMs: 100 }); // This lock is on another node.
    c.sim.network.heal(lender.host, process.host);
    t.is(await late, 'old');
    t.is(await client.get('a'), 'new');
  },
);

scenario('mutating a returned value does not change the cached value', {}, async (t, c) => {
  await c.client.put('a', '[1]');
  for (const codec of ['json', 'buffer'] as const) {
    const client = (await nearClient(c, ['a'], { codec })).client as unknown as Client<number[]>;
    (await client.get('a'))?.fill(0);
    t.regex(`${await client.get('a')}`, /1/);
  }
  t.is(readsAt(c.seats), 6);
});

scenario('a loop of cache hits does not starve timers', {}, async (t, c) => {
  const { client, process } = await nearClient(c);
  let hasRun = false;
  process.timers.after(1, () => {
    hasRun = true;
  });
  for (let read = 0; read < 100_000 && !hasRun; read += 1) await client.get('a');
  t.true(hasRun);
});

scenario('a cached get fails with the same errors as an uncached get', {}, async (t, c) => {
  const { client } = await nearClient(c, ['a', '\ufffd'], { codec: 'json' });
  await t.throwsAsync(client.get('a', { signal: AbortSignal.abort() }), { code: 'KV_ABORTED' });
  for (const key of ['', '\ud800']) await t.throwsAsync(client.get(key), { code: 'KV_BAD_KEY' });
  await t.throwsAsync(client.get(7 as never), { code: 'KV_USAGE' });
  await c.client.put('a', 'no JSON');
  await c.sleep(20);
  await t.throwsAsync(client.get('a'), { code: 'KV_USAGE', message: /cannot decode the stored value/ });
  await client.close();
  await t.throwsAsync(client.get('\ufffd'), { code: 'KV_CLOSED' });
});

test('invalid nearCache options are rejected with KV_USAGE', (t) => {
  for (const nearCache of [null, 100, { keys: 0 }, { keys: 1.5 }, { maxAgeMs: Number.NaN }, { maxAge: 5 }])
    t.throws(() => clientSettings('host', { nearCache } as never, ''), { code: 'KV_USAGE', message: /nearCache/ });
});
