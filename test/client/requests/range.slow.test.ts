/** Tests `range` against a simulated cluster of three nodes. */
import type { Client } from '../../../src/client/client.ts';
import type { RangeOptions } from '../../../src/client/requests/scan.ts';
import { keysOf } from '../../helpers/listing.ts';
import { LOCAL_BEHIND, LOCAL_THROUGH, scenario } from '../../node/support/stored-cluster.ts';

const KEYS = Array.from({ length: 60 }, (_, number) => `k${String(number).padStart(2, '0')}`);
const PARTITIONS = { partitions: 8 };

async function fill(client: Client): Promise<void> {
  await Promise.all(['a', ...KEYS, 'z'].map((key) => client.put(key, `value of ${key}`)));
}

/** Lists a range in small pages, and runs `midway` after the tenth key. */
async function listAround(client: Client, options: RangeOptions, midway: () => unknown): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of client.range({ ...options, pageSize: 4 })) if (keys.push(key) === 10) await midway();
  return keys;
}

const CASES: readonly (readonly [RangeOptions, string[]])[] = [
  [{}, ['a', ...KEYS, 'z']],
  [{ prefix: 'k1' }, KEYS.slice(10, 20)],
  [{ from: 'k10', to: 'k13' }, ['k10', 'k11', 'k12']],
  [{ from: 'k10', to: 'k13', reverse: true }, ['k12', 'k11', 'k10']],
  [{ prefix: 'k', reverse: true, limit: 2 }, ['k59', 'k58']],
  [{ prefix: 'k', from: 'a', limit: 25, pageSize: 7 }, KEYS.slice(0, 25)],
  [{ prefix: 'k', reads: 'strict', pageSize: 9 }, KEYS],
  [{ from: Buffer.from('k59\0') }, ['z']],
  [{ prefix: 'k', from: 'z' }, []],
  [{ from: 'k10', to: 'k10' }, []],
  [{ to: '' }, []],
];

scenario('range() honours its bounds, direction and limit', PARTITIONS, async (t, c) => {
  await fill(c.client);
  for (const [options, keys] of CASES)
    t.deepEqual(await keysOf(c.client.range(options)), keys, JSON.stringify(options));
  t.deepEqual((await keysOf(c.client.scan({ prefix: 'k', pageSize: 3 }))).sort(), KEYS);
});

scenario('a range returns the same entries as a scan, including large values', PARTITIONS, async (t, c) => {
  const large = 'x'.repeat(100_000);
  const revision = await c.client.put('a', '1', { ttlMs: 60_000 });
  for (const key of ['b', 'c', 'd']) await c.client.put(key, large);
  const entries = [];
  for await (const entry of c.client.range({ limit: 3 })) {
    if (entries.push(entry) === 1) await c.client.delete('b');
  }
  t.like(entries, [
    { key: 'a', value: '1', revision },
    { key: 'c', value: large, ttlMs: null },
    { key: 'd', value: large },
  ]);
  t.true(Number(entries[0]?.ttlMs) > 50_000);
  for await (const { value } of c.client.range({ values: false })) t.is(value, null);
});

scenario('a scan ends even if new keys are added as fast as it reads them', PARTITIONS, async (t, c) => {
  await fill(c.client);
  const keys: string[] = [];
  for await (const { key } of c.client.scan({ pageSize: 4 })) {
    if (keys.push(key) > 2 * KEYS.length) break;
    await c.client.put(`z${key}`, '');
  }
  t.deepEqual(keys.sort(), ['a', ...KEYS, 'z']);
});

scenario('an invalid range is rejected with an explanation', {}, async (t, c) => {
  const invalid: readonly (readonly [unknown, string, RegExp])[] = [
    [{ from: 'b', to: 'a' }, 'KV_USAGE', /from must not be greater than to/],
    [{ from: 'b', to: 'a', reverse: true }, 'KV_USAGE', /also with reverse/],
    ...[0, -1, 1.5].map((limit) => [{ limit }, 'KV_USAGE', /limit must be an integer of at least 1/] as const),
    [{ limit: Number.NaN }, 'KV_USAGE', /limit/],
    [{ from: 5 }, 'KV_USAGE', /from/],
    [{ start: 'a' }, 'KV_USAGE', /start/],
    [{ to: '\ud800' }, 'KV_BAD_KEY', /'to' contains an unpaired surrogate/],
    [{ from: 'k'.repeat(65_537) }, 'KV_BAD_KEY', /at most 65536 bytes, got 65537/],
    [{ prefix: 'k'.repeat(65_536) }, 'KV_BAD_KEY', /at most 65535 bytes, got 65536/],
    [{ signal: AbortSignal.abort() }, 'KV_ABORTED', /aborted/],
  ];
  for (const [options, code, message] of invalid)
    await t.throwsAsync(keysOf(c.client.range(options as RangeOptions)), { code, message });
  await t.throwsAsync(keysOf(c.client.scan({ reverse: true } as RangeOptions)), { code: 'KV_USAGE' });
});

for (const reverse of [false, true]) {
  scenario(`a range resumes after a failover (reverse: ${reverse})`, PARTITIONS, async (t, c) => {
    await fill(c.client);
    const keys = await listAround(c.client, { prefix: 'k', reverse }, () => c.kill([c.primary]));
    t.deepEqual(keys, reverse ? KEYS.toReversed() : KEYS);
  });
}

scenario(
  'range() resumes after all nodes restart from the backing store',
  { ...PARTITIONS, store: LOCAL_BEHIND },
  async (t, c) => {
    await fill(c.client);
    await c.stored();
    t.deepEqual(await listAround(c.client, { prefix: 'k' }, () => c.killAndStart()), KEYS);
  },
);

scenario('range() continues through a rolling restart of the nodes', PARTITIONS, async (t, c) => {
  for (const key of KEYS) await c.client.put(key, 'x'.repeat(50_000));
  t.deepEqual(await keysOf(c.client.range({ reverse: true })), KEYS.toReversed());
  t.deepEqual(await listAround(c.client, {}, () => c.roll(null)), KEYS);
});

scenario('R23: a range returns no expired key from any partition', PARTITIONS, async (t, c) => {
  const isSecondHalf = async (key: string): Promise<boolean> => (await c.client.locate(key)).partition >= 4;
  const expiring: string[] = [];
  for (const key of KEYS) if (await isSecondHalf(key)) expiring.push(key);
  // The TTLs differ, so that some of them end between two of the primary's periodic checks.
  for (const ttlMs of [100, 113, 127]) {
    await Promise.all(expiring.map((key) => c.client.put(key, '', { ttlMs })));
    // The simulated clocks drift, so the last milliseconds are measured on the primary's clock.
    await c.sleep(ttlMs - 15);
    let remainingMs = 0;
    for await (const entry of c.client.range()) remainingMs = Math.max(remainingMs, Number(entry.ttlMs));
    await c.sleep(1.1 * remainingMs + 2);
    t.deepEqual(await keysOf(c.client.range()), []);
  }
});

scenario(
  'S11: with a write-through backing store, range() waits until a pending write is persisted, even if its key is not in the first partition',
  { ...PARTITIONS, store: LOCAL_THROUGH },
  async (t, c) => {
    t.not((await c.client.locate('a')).partition, 0);
    const mend = c.suffer('stalled');
    const write = c.client.put('a', '1');
    await c.sleep(100);
    const listed = keysOf(c.client.range());
    t.true(await c.waits(listed));
    mend();
    await write;
    t.deepEqual(await listed, ['a']);
  },
);

scenario(
  "R10: range() with reads: 'strict' makes the primary of each partition confirm its leadership",
  PARTITIONS,
  async (t, c) => {
    const rounds = (): number => c.seats.reduce((sum, { node }) => sum + (node?.dataPlane.strictReads.rounds ?? 0), 0);
    await fill(c.client);
    const before = rounds();
    await keysOf(c.client.range({ reads: 'strict' }));
    t.is(rounds() - before, PARTITIONS.partitions);
  },
);
