/** `distribute` on a simulated cluster without faults. */
import { once } from 'node:events';
import type { Ownership } from '../../../src/client.ts';
import { scenario } from '../../node/support/stored-cluster.ts';
import { Fleet, LEASE_MS, range } from './support/fleet.ts';

for (const [count, size] of [
  [4, 3],
  [8, 8],
  [1, 2],
  [0, 2],
] as const)
  scenario(
    `${size} processes that start together share ${count} items evenly, and start each once`,
    {},
    async (t, c) => {
      const fleet = new Fleet(t, c);
      for (const index of range(0, size)) fleet.add(index % 2 ? range(0, count) : new Set(range(0, count).reverse()));
      t.is(await fleet.startsWithin(), count);
      fleet.assertEven(count);
    },
  );

scenario('with different lists, each item gets one owner that lists it, and stays there', {}, async (t, c) => {
  const fleet = new Fleet(t, c);
  for (const list of [range(0, 20), range(10, 30), range(0, 20), [99], []]) fleet.add(list);
  t.is(await fleet.startsWithin(10_000), 31);
  t.deepEqual(fleet.shares, [0, 1, 10, 10, 10]);
});

scenario('a new list starts and stops only the items that differ, and an invalid one is ignored', {}, async (t, c) => {
  const fleet = new Fleet(t, c);
  const lists = new TransformStream<number[], number[]>();
  const writer = lists.writable.getWriter();
  const [worker] = lists.readable.tee().map((source) => fleet.add(source));
  for (const [list, starts, count] of [
    [range(0, 20), 20, 20],
    [range(2, 24), 4, 22],
    [[1, 1], 0, 22],
    [[], 0, 0],
  ] as const) {
    void writer.write([...list]);
    t.is(await fleet.startsWithin(), starts);
    fleet.assertEven(count);
  }
  t.regex(String(fleet.warnings), /ignores a new list: '1' is listed twice/);
  void writer.abort(new Error('no database'));
  t.is((await worker?.ended)?.message, 'no database');
});

scenario(
  'a callback that returns keeps its item, and one that throws is reported and restarted slowly',
  {},
  async (t, c) => {
    const fleet = new Fleet(t, c);
    const { owned } = fleet.add(['good', 'bad'], (item) => item === 'bad' && Promise.reject(new Error('broken')));
    const starts = await fleet.startsWithin(20_000);
    t.true(starts > 3 && starts < 30, `${starts} starts`);
    t.is(fleet.starts.filter(({ item }) => item === 'good').length, 1);
    t.true(owned.get('good')?.held);
    t.is(fleet.warnings.length, 1);
    t.regex(String(fleet.warnings), /\{app\}\/work.*bad.* failed: Error: broken/);
    t.like(fleet.warnings[0], { code: 'KV_CALLBACK', cause: { message: 'broken' } });
    const onError = (error: unknown, item: number) => Promise.reject(new Error(`${item}: ${error}`));
    void c.client.distribute('other', [7], { onError }, () => Promise.reject(null));
    t.regex(String(await once(c.client, 'warning')), /'7' failed: null; onError threw Error: 7: null/);
  },
);

for (const code of ['KV_ABORTED', 'KV_CLOSED'])
  scenario(`a call that ends with ${code} waits for a slow callback, whose item alone moves late`, {}, async (t, c) => {
    const fleet = new Fleet(t, c);
    const finish = Promise.withResolvers<void>();
    const first = fleet.add(range(0, 30), async (item, ownership) => {
      await once(ownership.signal, 'abort');
      if (item === slow) await finish.promise.then(() => first.client.put('{app}/last', 'saved', { fence: ownership }));
      ownership.signal.throwIfAborted();
    });
    const second = fleet.add(range(0, 30));
    await c.sleep(1000);
    const slow: unknown = [...first.owned.keys()][0];
    const closed = code === 'KV_CLOSED' ? first.client.close() : first.stop.abort();
    t.true(await c.waits(Promise.race([first.ended, closed ?? first.ended])));
    t.is(second.owned.size, 29);
    finish.resolve();
    t.is((await first.ended).code as string, code);
    await c.sleep(100);
    t.deepEqual([second.owned.size, await c.client.get('{app}/last'), fleet.warnings], [30, 'saved', []]);
  });

scenario('an item whose callback ignores the loss of its lock moves to another process', {}, async (t, c) => {
  const fleet = new Fleet(t, c);
  const deaf = fleet.add(['a'], () => new Promise(() => undefined));
  await c.sleep(1000);
  const other = fleet.add(['a']);
  await c.client.admin().breakLock(`{app}/${deaf.owned.get('a')?.key}`);
  t.is(await fleet.startsWithin(2 * LEASE_MS), 1);
  t.true(other.owned.has('a'));
  t.regex(String(fleet.warnings), /ignored ownership.signal/);
});

scenario(
  'any string is an item, and its ownership fences the keys with the documented tag',
  { partitions: 8 },
  async (t, c) => {
    const items = ['', 'a/b', 'a%2Fb', '{', '}', '{}', '\ud800', '\ud801', '.keep', 'x{t}', 'y{t}', 7];
    const schema = {
      '~standard': { version: 1, vendor: 'test', validate: () => ({ issues: [{ message: 'no' }] }) },
    } as const;
    const [plain, tagged] = [new Map<unknown, Ownership>(), new Map<unknown, Ownership>()];
    void c.client.distribute('work', items, (item, ownership) => plain.set(item, ownership));
    void c.client
      .namespace('{app}/', { codec: 'json', schema })
      .distribute('work', items, (item, ownership) => tagged.set(item, ownership));
    await c.sleep(1000);
    t.deepEqual([plain.size, tagged.size], [items.length, items.length]);
    for (const { key, token } of tagged.values())
      await c.client.namespace('{app}/').put('a', '', { fence: { key, token } });
    for (const [item, key] of [
      ['a/b', '{a/b}/k'],
      ['x{t}', '{t}/k'],
      [7, 'shard/{7}'],
    ] as const)
      await c.client.put(key, '', { fence: plain.get(item) as Ownership });
  },
);

scenario(
  'foreign values and copies among the keys of the members receive no items, and clear() moves none',
  {},
  async (t, c) => {
    const fleet = new Fleet(t, c);
    fleet.add(range(0, 9));
    await c.sleep(1000);
    const keys = c.client.namespace('{app}/work/distribute/items/', { codec: 'buffer' });
    const [member] = await Array.fromAsync(keys.scan());
    await keys.put('copy', member?.value as Buffer);
    for (const size of [0, 5, 12, 70_000]) await keys.put(`junk-${size}`, Buffer.alloc(size, 1));
    t.is(await fleet.startsWithin(), 0);
    t.is(await c.client.namespace('{app}/').clear(), 5);
    t.is(await fleet.startsWithin(), 0);
    fleet.assertEven(9);
  },
);

scenario('distribute rejects invalid arguments and names the cause', {}, async (t, c) => {
  const body = (): void => t.fail();
  for (const [message, ...rest] of [
    [/'a'.* is listed twice/, ['a', 'b', 'a'], body],
    [/listed twice/, [1, '1'], body],
    [/must be an array/, 'abc', body],
    [/must be an array/, null, body],
    [/must be an array/, ReadableStream.from(['abc']), body],
    [/integers or strings/, [1.5], body],
    [/integers or strings/, [{}], body],
    [/1024 bytes/, ['x'.repeat(1025)], body],
    [/limit is 10000/, range(0, 10_001), body],
    [/leaseMs/, [], { leaseMs: 1 }, body],
    [/onError/, [], { onError: 1 }, body],
    [/stopTimeoutMs must be an integer/, [], { stopTimeoutMs: -1 }, body],
    [/refreshMs must be an integer/, () => [], { refreshMs: Number.NaN }, body],
    [/refreshMs needs a function/, [], { refreshMs: 1000 }, body],
    [/must be an array/, () => undefined, body],
    [/waitMs/, [], { waitMs: 1 }, body],
    [/options/, [], null, body],
    [/requires a function/, [], body, {}],
  ] as const)
    await t.throwsAsync(Reflect.apply(c.client.distribute, c.client, ['work', ...rest]), { code: 'KV_USAGE', message });
});

scenario('distribute explains an iterable that yields no list', {}, async (t, { client: kv }) => {
  const start = (lists: unknown[]) => kv.distribute('d', ReadableStream.from(lists) as never, () => undefined);
  await t.throwsAsync(start([]), { code: 'KV_USAGE', message: /ended without a list/ });
  await t.throwsAsync(start(['acme']), { code: 'KV_USAGE', message: /async iterable that yields arrays/ });
});
