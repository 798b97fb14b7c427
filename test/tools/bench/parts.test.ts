/** Tests the baseline of the benchmark, its correctness checks and its report. */
import test from 'ava';
import { cases, frameBytes, KeySpace, lockKeys, type Store } from '../../../tools/bench/cases.ts';
import type { Measurement } from '../../../tools/bench/measure.ts';
import { toMarkdown } from '../../../tools/bench/report.ts';

test("the benchmark's baseline, a plain TCP echo server, uses frames of the average size of keyval's requests and replies", (t) => {
  t.is(frameBytes('get') * 2, 12 + 7 + 16 + (12 + 15 + 64));
  t.is(frameBytes('put') * 2, 12 + 37 + 16 + 64 + (12 + 9));
  t.is(frameBytes('mix') * 2, frameBytes('get') + frameBytes('put'));
  t.is(frameBytes('lock'), Math.round((2 * (12 + 37 + 16) + (12 + 8 + 15) + (12 + 9)) / 4));
});

test('each benchmark worker locks its own keys, except in the `lock-16-keys` workload, where all workers share 16 keys', (t) => {
  const keysOf = (operation: 'lock' | 'lock-16-keys'): string[] =>
    [0, 1, 2].flatMap((loop) => lockKeys(operation, loop));
  t.is(new Set(keysOf('lock')).size, 3 * 64);
  t.is(new Set(keysOf('lock-16-keys')).size, 16);
});

/** A store whose locks exclude nothing, and whose values a test can overwrite. */
function brokenStore(): Store & { readonly values: Map<string, string> } {
  const values = new Map<string, string>();
  return {
    values,
    get: async (key) => values.get(key) ?? null,
    put: async (key, value) => values.set(key, value),
    lock: async () => async () => undefined,
  };
}

function caseOf(name: string): (typeof cases)[number] {
  return cases.find((one) => one.name === name) as (typeof cases)[number];
}

test('the benchmark fails if a get returns the wrong value', async (t) => {
  const space = new KeySpace(1);
  const store = brokenStore();
  await space.fill(store);
  const [get] = space.repeated(store, caseOf('get-1'), false);
  t.notThrows(await answered(get));
  store.values.set([...store.values.keys()][0] as string, 'another');
  t.throws(await answered(get), { message: /^key key0000000000000 had the value "another"/ });
});

async function answered(repeated: ReturnType<KeySpace['repeated']>[number] | undefined): Promise<() => void> {
  const answer = await repeated?.ask();
  return () => repeated?.check(answer);
}

test('the benchmark fails if two workers hold the same lock', async (t) => {
  const loops = new KeySpace(1).repeated(brokenStore(), caseOf('lock-one-key-64'), true);
  await t.throwsAsync(Promise.all(loops.map((loop) => loop.ask())), { message: /two loops held the lock lock0/ });
});

test('the benchmark fails if two callbacks run under the same lock', async (t) => {
  const store: Store = { ...brokenStore(), lock: () => t.fail(), withLock: (_, work) => work() };
  const loops = new KeySpace(1).repeated(store, caseOf('lock-one-key-64'), true);
  await t.throwsAsync(Promise.all(loops.map((loop) => loop.ask())), { message: /two loops held the lock lock0/ });
});

test("the benchmark report shows keyval's throughput relative to each system that it is compared with", (t) => {
  const slice = (perSecond: number, micros: number): Measurement => {
    return {
      perSecond,
      clientMicros: micros,
      serverMicros: 2 * micros,
      roundTrip: null,
      othersCores: 0,
      stolenCores: 0,
    };
  };
  const machine = { cores: 2, processor: 'P', memoryBytes: 1, system: 'S', node: 'v1', load: 0 };
  const results = [
    { case: 'put-64', contender: 'keyval', slices: [slice(100, 1), slice(200, 3), slice(300, 2)] },
    { case: 'put-64', contender: 'raw echo', slices: [slice(1000, 1), slice(1000, 1), slice(1000, 1)] },
  ];
  const text = toMarkdown({ startedAt: '', machine, seconds: 1, pairs: 3, keys: 1, isProfiled: false, results });
  const rows = text.split('\n').filter((line) => /keyval +\||echo/.test(line) && line.startsWith('|'));
  t.deepEqual(
    rows.map((row) =>
      row
        .split('|')
        .map((cell) => cell.trim())
        .slice(1, -1),
    ),
    [
      ['put-64', 'keyval', '200 (100–300)', '', '2.00 + 4.00', ''],
      ['', 'raw echo', '1,000 (1,000–1,000)', '0.200 (0.100–0.300)', '1.00 + 2.00', '2.00 (1.00–3.00)'],
    ],
  );
  t.notRegex(text, /do not count/);
});
