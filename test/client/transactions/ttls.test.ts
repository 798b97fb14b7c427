/** Transactions that read, retain and change TTLs (C44), on a simulated cluster. All times are virtual. */
import type { Client } from '../../../src/client/client.ts';
import type { Transaction } from '../../../src/client/transactions/transaction.ts';
import { nodeOf, stateOf } from '../../node/support/coordination.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

const HOUR = 3_600_000;
const ONE_NODE = { nodes: 1 };

type State = { readonly value: string; readonly hours: number | null } | null;

function rounded(entry: { readonly value: string; readonly ttlMs: number | null } | null): State {
  return entry && { value: entry.value, hours: entry.ttlMs && Math.round(entry.ttlMs / HOUR) };
}

function deadlineOf(c: StoredCluster, key: string): number {
  const { keys } = stateOf(c.primary);
  return keys.deadlineMs(keys.find(Buffer.from(key), 0, key.length));
}

/** Each write, and its effect on a key. */
const WRITES: Record<string, [(tx: Transaction, key: string) => void, (state: State) => State]> = {
  put: [(tx, key) => tx.put(key, 'a'), () => ({ value: 'a', hours: null })],
  putTtl: [(tx, key) => tx.put(key, 'b', { ttlMs: 2 * HOUR }), () => ({ value: 'b', hours: 2 })],
  keep: [(tx, key) => tx.put(key, 'c', { keepTtl: true }), (state) => ({ value: 'c', hours: state?.hours ?? null })],
  expire: [(tx, key) => tx.expire(key, 3 * HOUR), (state) => state && { ...state, hours: 3 }],
  persist: [(tx, key) => tx.expire(key, Number.POSITIVE_INFINITY), (state) => state && { ...state, hours: null }],
  delete: [(tx, key) => tx.delete(key), () => null],
};

async function checkSequence(kv: Client, names: string[], initial: State, reads: boolean): Promise<[State[], State[]]> {
  const key = `${names}/${initial?.hours}/${reads}`;
  if (initial !== null) await kv.put(key, initial.value, initial.hours ? { ttlMs: HOUR } : {});
  const [actual, expected]: [State[], State[]] = [[], []];
  let state = initial;
  await kv.transaction(async (tx) => {
    for (const [write, effect] of names.map((name) => WRITES[name] as (typeof WRITES)[string])) {
      write(tx, key);
      state = effect(state);
      if (!reads) continue;
      const value = await tx.get(key);
      actual.push(value === null ? null : { value, hours: null }, rounded(await tx.getEntry(key)));
      expected.push(state && { ...state, hours: null }, state);
    }
  });
  return [
    [...actual, rounded(await kv.getEntry(key))],
    [...expected, state],
  ];
}

scenario('any sequence of writes to one key reads and commits as if each had run in turn', ONE_NODE, async (t, c) => {
  const names = Object.keys(WRITES);
  const pairs = names.flatMap((first) => names.map((second) => [first, second]));
  const sequences = [...pairs, ...names.map((last) => ['expire', 'keep', last])];
  for (const initial of [null, { value: 'old', hours: null }, { value: 'old', hours: 1 }])
    for (const reads of [false, true]) {
      const results = await Promise.all(sequences.map((sequence) => checkSequence(c.client, sequence, initial, reads)));
      for (const [at, [actual, expected]] of results.entries()) t.deepEqual(actual, expected, `${sequences[at]}`);
    }
});

scenario('keepTtl retains the exact deadline, and expire the revision, also in a namespace', ONE_NODE, async (t, c) => {
  const numbers = c.client.namespace<number>('n/', { codec: 'json' });
  await numbers.put('a', 1, { ttlMs: HOUR });
  const deadlineMs = deadlineOf(c, 'n/a');
  await c.sleep(1000);
  const { revision } = await numbers.atomic([{ put: 'a', value: 2, keepTtl: true }]);
  t.is(deadlineOf(c, 'n/a'), deadlineMs);
  await numbers.atomic([
    { expire: 'a', ttlMs: 2 * HOUR },
    { expire: 'missing', ttlMs: HOUR },
  ]);
  t.true(deadlineOf(c, 'n/a') > deadlineMs + HOUR);
  await numbers.transaction(async (tx) => {
    t.like(await tx.getEntry('a'), { value: 2, revision });
    t.is(await tx.getEntry('missing'), null);
    tx.expire('a', Number.POSITIVE_INFINITY);
    tx.put('b', 3);
    t.deepEqual(await tx.getEntry('b'), { value: 3, revision: null, ttlMs: null });
  });
  t.like(await numbers.getEntry('a'), { value: 2, revision, ttlMs: null });
});

scenario('a change of only the TTL repeats a transaction after getEntry, but not after get', ONE_NODE, async (t, c) => {
  await c.client.put('a', '1');
  const runsOf = async (read: (tx: Transaction) => Promise<unknown>, next: (tx: Transaction) => unknown) => {
    let runs = 0;
    await c.client.transaction(async (tx) => {
      await read(tx);
      if (++runs === 1) await c.client.expire('a', HOUR);
      await next(tx);
    });
    await c.sleep(10);
    return runs;
  };
  for (const next of [(tx: Transaction) => tx.put('b', ''), (tx: Transaction) => tx.get('b')]) {
    t.is(await runsOf((tx) => tx.get('a'), next), 1);
    t.is(await runsOf((tx) => tx.getEntry('a'), next), 2);
    t.is(await runsOf((tx) => Promise.all([tx.get('a'), tx.getEntry('a'), tx.get('a')]), next), 2);
  }
});

scenario('a repeated transaction does not return an outdated TTL that it has read ahead', ONE_NODE, async (t, c) => {
  await c.client.put('b', '1');
  let runs = 0;
  const entry = await c.client.transaction(async (tx) => {
    await tx.getEntry('a');
    await tx.get('b');
    await (++runs === 1 ? c.client.put('a', '') : c.client.expire('b', HOUR));
    await tx.get(`other${runs}`);
    return tx.getEntry('b');
  });
  t.deepEqual(rounded(entry), { value: '1', hours: 1 });
});

scenario('a transaction commits although another client changes a TTL during each run', ONE_NODE, async (t, c) => {
  const other = c.sim.addClient().client;
  await other.put('busy', '1');
  const changes: Promise<unknown>[] = [];
  await c.client.transaction(async (tx) => {
    await tx.getEntry('quiet');
    await tx.getEntry('busy');
    changes.push(other.expire('busy', HOUR));
    await c.sleep(20);
    tx.put('quiet', 'done');
  });
  await Promise.all(changes);
  t.true(changes.length <= 4, `${changes.length} runs`);
});

scenario('a full node extends and removes TTLs and deletes keys, but adds no TTL', ONE_NODE, async (t, c) => {
  const kv = c.client;
  await kv.atomic([
    { put: 'plain', value: '' },
    { put: 'timed', value: '', ttlMs: HOUR },
    { put: 'spare', value: '' },
  ]);
  const { limits } = nodeOf(c.primary).context.memory;
  Object.assign(limits, { writes: 0 });
  await t.throwsAsync(kv.atomic([{ put: 'timed', value: 'more', keepTtl: true }]), { code: 'KV_OUT_OF_MEMORY' });
  await kv.atomic([{ expire: 'spare', ttlMs: HOUR }]);
  Object.assign(limits, { deadlines: 0 });
  await t.throwsAsync(kv.atomic([{ expire: 'plain', ttlMs: HOUR }]), { code: 'KV_OUT_OF_MEMORY' });
  await kv.atomic([
    { expire: 'timed', ttlMs: 2 * HOUR },
    { expire: 'plain', ttlMs: Number.POSITIVE_INFINITY },
    { expire: 'missing', ttlMs: HOUR },
    { delete: 'spare' },
  ]);
  t.deepEqual(rounded(await kv.getEntry('timed')), { value: '', hours: 2 });
});

scenario('invalid TTL operations, large values and ephemeral keys are rejected', ONE_NODE, async (t, c) => {
  const kv = c.client;
  const invalid = [
    [{ expire: 'a' }, /requires ttlMs/],
    [{ expire: 'a', ttlMs: 0 }, /above 0/],
    [{ put: 'a', value: '', keepTtl: true, ttlMs: 1 }, /omit ttlMs or keepTtl/],
    [{ put: 'a', value: '', keepTtl: true, ephemeral: true }, /omit keepTtl/],
    [{ delete: 'b', expire: 'b', ttlMs: 1 }, /delete/],
  ] as const;
  for (const [operation, message] of invalid)
    await t.throwsAsync(kv.atomic([operation as never]), { code: 'KV_USAGE', message });
  await kv.put('large', 'x'.repeat(2 ** 20 + 1));
  await kv.transaction(async (tx) => {
    await t.throwsAsync(tx.getEntry('large'), { code: 'KV_TOO_LARGE' });
    await t.throwsAsync(tx.get('large'), { code: 'KV_TOO_LARGE' });
    tx.expire('large', HOUR);
  });
  t.is(rounded(await kv.getEntry('large'))?.hours, 1);
  const lock = await kv.lock('held');
  await lock.put('here', { ephemeral: true });
  for (const operation of [
    { expire: 'held', ttlMs: HOUR },
    { put: 'held', value: '', keepTtl: true },
  ]) {
    await t.throwsAsync(kv.atomic([operation]), { code: 'KV_FENCED' });
    await t.throwsAsync(kv.atomic([operation], { fence: lock }), { code: 'KV_CONFLICT', message: /is ephemeral/ });
  }
});
