import { setTimeout as delay } from 'node:timers/promises';
import test from 'ava';
import type { Client } from '../../../src/index.ts';
import { until } from '../../../tools/until.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode, readyNode } from '../../helpers/node.ts';

const file = new FileNode();
let kv: Client;
test.before(async () => {
  kv = await file.client();
});

test.serial('atomic() applies all its writes under one revision', async (t) => {
  await kv.put('{all}/cart', 'full');
  await kv.put('{all}/second', '40');
  const { revision, sum, values } = await kv.atomic([
    { check: '{all}/state', revision: 0n },
    { check: '{all}/cart', value: 'full' },
    { check: '{all}/cart', exists: true },
    { put: '{all}/state', value: 'paid', ttlMs: 600_000 },
    { delete: '{all}/cart' },
    { delete: '{all}/never-written' },
    { incr: '{all}/first', by: -3, ttlMs: 600_000 },
    { incr: '{all}/second', by: 2n, max: 42, ttlMs: 600_000 },
  ]);
  t.deepEqual([sum, values], [-3n, []]);
  t.like(await kv.getEntry('{all}/state'), { value: 'paid', revision });
  t.like(await kv.getEntry('{all}/second'), { value: '42', revision, ttlMs: null });
  t.true(((await kv.getEntry('{all}/first'))?.ttlMs ?? 0) > 500_000);
  t.is(await kv.get('{all}/cart'), null);
});

test.serial('a failing atomic call writes nothing and reports the index of the failed operation', async (t) => {
  const revision = await kv.put('{none}/text', 'abc');
  await kv.put('{none}/count', '5');
  const failures = [
    [{ check: '{none}/text', revision: revision + 1n }, 'KV_CONFLICT', /because it has revision/],
    [{ check: '{none}/text', exists: false }, 'KV_CONFLICT', /because it has revision/],
    [{ check: '{none}/text', value: 'abd' }, 'KV_CONFLICT', /another value/],
    [{ check: '{none}/missing', value: '' }, 'KV_CONFLICT', /does not exist/],
    [{ check: '{none}/missing', exists: true }, 'KV_CONFLICT', /does not exist/],
    [{ incr: '{none}/text' }, 'KV_NOT_INTEGER', /integer/],
    [{ incr: '{none}/count', max: 5 }, 'KV_CONFLICT', /range/],
    [{ incr: '{none}/missing', by: -1, min: 0 }, 'KV_CONFLICT', /range/],
    [{ put: '{none}/missing', value: '', ephemeral: true }, 'KV_FENCED', /exclusive lock/],
  ] as const;
  for (const [operation, code, message] of failures) {
    const error = await t.throwsAsync(kv.atomic([{ put: '{none}/before', value: '1' }, operation]), { code, message });
    t.like(error, { index: 1, outcome: 'not-done' });
  }
  t.deepEqual(await kv.getMany(['{none}/before', '{none}/count', '{none}/missing']), [null, '5', null]);
});

test.serial("a get inside atomic() returns the value from before that call's writes", async (t) => {
  const revision = await kv.put('{get}/a', 'old');
  const gets = [{ get: '{get}/a' }, { get: '{get}/b' }, { get: '{get}/a' }];
  const read = await kv.atomic([...gets, { check: '{get}/a', revision }]);
  t.deepEqual(read.values, ['old', null, 'old']);
  t.true(read.revision >= revision);
  t.like(await t.throwsAsync(kv.atomic([...gets, { check: '{get}/b', exists: true }])), { index: 3 });
  t.like(await t.throwsAsync(kv.atomic([...gets, { incr: '{get}/a' }])), { index: 3 });
  t.deepEqual((await kv.atomic([{ put: '{get}/a', value: 'new' }, ...gets])).values, ['old', null, 'old']);
  t.is(await kv.get('{get}/a'), 'new');
});

test.serial('atomic() treats an expired key as missing', async (t) => {
  const keys = ['{ttl}/a', '{ttl}/b', '{ttl}/c'];
  await kv.atomic(keys.map((put) => ({ put, value: '7', ttlMs: 1 })));
  await delay(3);
  t.deepEqual((await kv.atomic([{ get: '{ttl}/a' }])).values, [null]);
  t.is((await kv.atomic([{ check: '{ttl}/b', exists: false }, { incr: '{ttl}/c' }])).sum, 1n);
});

test.serial('atomic() rejects keys with different hash tags, even if they are in the same partition', async (t) => {
  const message = /but 'a' and 'b' do not; use a tagged namespace .*, or keys such as '\{app\}\/a' and '\{app\}\/b'$/;
  await t.throwsAsync(kv.atomic([{ delete: 'a' }, { delete: 'b' }]), { code: 'KV_CROSS_PARTITION', message });
  await t.throwsAsync(kv.atomic([{ get: '{u}/a' }, { delete: 'x/{v}' }]), {
    message: /'\{u\}\/a' and 'x\/\{u\}\/v'$/,
  });
  const { partition } = await kv.locate('k0');
  let other = 1;
  while ((await kv.locate(`k${other}`)).partition !== partition) other += 1;
  await t.throwsAsync(kv.atomic([{ delete: 'k0' }, { delete: `k${other}` }]), { code: 'KV_CROSS_PARTITION' });
  await t.notThrowsAsync(kv.atomic([{ delete: 'grüße' }, { delete: Buffer.from('x{grüße}') }]));
});

test.serial('atomic() needs no hash tags in a cluster with one partition', async (t) => {
  await using single = await (await readyNode(t, { partitions: 1 })).client();
  await single.atomic([
    { put: 'a', value: '1' },
    { put: 'b', value: '2' },
  ]);
  t.deepEqual(await single.getMany(['a', 'b']), ['1', '2']);
});

test.serial('invalid and oversized transactions are rejected before anything is sent', async (t) => {
  const puts = (count: number, value = '') => Array.from({ length: count }, (_, i) => ({ put: `{bad}/${i}`, value }));
  const cases = [
    [[], 'KV_USAGE', /at least one operation, got an empty list/],
    [{ put: 'a' }, 'KV_USAGE', /got an object/],
    [[null], 'KV_USAGE', /^operation 0: .*got null/],
    [[{ put: '{bad}', value: '' }, { delete: Buffer.from('{bad}') }], 'KV_USAGE', /^operation 1: .*written twice/],
    [[{ put: '{bad}', value: '', ttl: 5 }], 'KV_USAGE', /unknown option 'ttl'/],
    [[{ check: '{bad}' }], 'KV_USAGE', /exactly one of/],
    [[{ check: '{bad}', revision: -1n }], 'KV_USAGE', /unsigned/],
    [[{ incr: '{bad}', min: 2, max: 1 }], 'KV_USAGE', /min must not/],
    [[{ incr: '{bad}', by: 0.5 }], 'KV_USAGE', /by must be/],
    [[{ delete: '' }], 'KV_BAD_KEY', /empty/],
    [puts(4097), 'KV_TOO_LARGE', /4097 writes/],
    [puts(4097).map(({ put }) => ({ get: put })), 'KV_TOO_LARGE', /4097 reads and checks/],
    [puts(100_000), 'KV_TOO_LARGE', /100000 operations/],
    [puts(1, 'x'.repeat(2 ** 20 + 1)), 'KV_TOO_LARGE', /1048577 bytes/],
    [puts(28, 'x'.repeat(65_536)), 'KV_TOO_LARGE', /\d{7} bytes, but/],
  ] as const;
  for (const [operations, code, message] of cases)
    await t.throwsAsync(kv.atomic(operations as never), { code, message });
  t.deepEqual(await Array.fromAsync(kv.scan({ prefix: '{bad}' })), []);
});

test.serial('a transaction with 4096 checks and 4096 writes commits and can be read back in one call', async (t) => {
  const keys = Array.from({ length: 4096 }, (_, index) => `{big}/${index}`);
  const values = keys.map((_, index) => `${index}`.padEnd(index < 15 ? 65_536 : 10, '.'));
  const checks = keys.map((check) => ({ check, exists: false }));
  await kv.atomic([...checks, ...keys.map((put, index) => ({ put, value: values[index] as string }))]);
  t.true((await kv.atomic(keys.map((get) => ({ get })))).values.every((value, index) => value === values[index]));
  await kv.put('{big}/large', 'x'.repeat(2 ** 20 + 1));
  await t.throwsAsync(kv.atomic([{ get: '{big}/large' }]), { code: 'KV_TOO_LARGE', message: /'\{big\}\/large'/ });
});

test.serial('atomic() with a stale fencing token fails with KV_FENCED and writes nothing', async (t) => {
  const lock = await kv.lock('{fence}');
  const operations = [{ incr: '{fence}/a' }, { incr: '{fence}/b' }];
  await kv.atomic(operations, { fence: lock });
  const fence = { key: lock.key, token: lock.token };
  await lock.release({ confirm: true });
  await t.throwsAsync(kv.atomic(operations, { fence }), { code: 'KV_FENCED' });
  await t.throwsAsync(kv.atomic([{ get: '{fence}/a' }], { fence }), { code: 'KV_FENCED' });
  t.deepEqual(await kv.getMany(['{fence}/a', '{fence}/b']), ['1', '1']);
});

test.serial('a client with a local cache reads the values that its own transaction wrote', async (t) => {
  await using cached = await connect((await readyNode(t)).address, { reads: 'cached', nearCache: true });
  await cached.put('{c}/b', '0');
  for (let round = 1; round <= 5; round += 1) {
    for (let read = 0; read < 50; read += 1) await cached.get('{c}/b');
    await cached.atomic([{ incr: '{c}/a' }, { incr: '{c}/b' }]);
    t.is(await cached.get('{c}/b'), `${round}`);
  }
});

test.serial(
  'a node at its memory limit accepts an atomic() call that only deletes, but not one with puts',
  async (t) => {
    await using full = await (await readyNode(t, { maxMemoryBytes: 4 * 1024 * 1024, partitions: 1 })).client();
    const value = 'x'.repeat(30_000);
    let count = 0;
    await until(async () => {
      const operations = Array.from({ length: 4 }, (_, index) => ({ put: `k${4 * count + index}`, value }));
      const error = await full.atomic(operations).then(
        () => null,
        (cause) => cause,
      );
      if (error === null) count += 1;
      else t.is(error.code, 'KV_OUT_OF_MEMORY');
      return error !== null;
    });
    t.is((await Array.fromAsync(full.scan({ values: false }))).length, 4 * count);
    await t.notThrowsAsync(full.atomic([{ check: 'k0', exists: true }, { delete: 'k0' }, { delete: 'k1' }]));
  },
);

test.serial(
  "if a transaction's keys span partitions, the error suggests hash-tagged names with the same prefix",
  async (t) => {
    for (const [first, second, hint] of [
      ['shop/a', 'shop/b', "'shop/{app}/a' and 'shop/{app}/b'"],
      ['shop:eu:a1', 'shop:eu:a2', "'shop:eu:{app}:a1' and 'shop:eu:{app}:a2'"],
      ['shop/a', 'cart/b', "'shop/{app}/a' and 'cart/{app}/b'"],
      ['shop/b', 'shop/{7}/a', "'shop/{7}/b' and 'shop/{7}/a'"],
      ['{g}a', '{h}a', "'{g}a' and '{g}/h/a'"],
    ] as const) {
      const error = await t.throwsAsync(kv.atomic([{ delete: first }, { delete: second }]));
      t.is(error.message.split('such as ')[1], hint);
    }
  },
);

test.serial('an error for an invalid atomic() operation names the unknown field or the exceeded limit', async (t) => {
  await t.throwsAsync(kv.atomic([{ set: 'a', value: '1' } as never]), { message: /got the fields 'set', 'value'$/ });
  await t.throwsAsync(kv.atomic([{ incr: 'range', by: -3, min: -2, max: 5 }]), {
    message: /range \(min -2, max 5\) after adding -3/,
  });
});

test.serial(
  'when an atomic() transaction times out because a key that it reads keeps changing, the error suggests removing the read',
  async (t) => {
    await kv.put('contended', '0');
    const decode = (): string => {
      // This is sent between the read and the commit, and its timeout is too short for a guard to delay it.
      client.incr('contended', 1, { timeoutMs: 700 }).catch(() => undefined);
      return '';
    };
    const codec = { encode: (text: string) => Buffer.from(text), decode };
    await using client: Client = await connect((await file.node()).address, { codec });
    // This lets the increments overtake the call, like those of another client.
    client.dispatcher.order.isEnabled = false;
    const run = client.atomic([{ get: 'contended' }, { incr: 'contended' }], { timeoutMs: 1000 });
    const error = await t.throwsAsync(run, { code: 'KV_CONFLICT', message: /remove the get/ });
    t.false('index' in error);
  },
);
