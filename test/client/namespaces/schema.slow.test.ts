/** Tests the validation of a namespace's values with synchronous and asynchronous schemas. */
import { runInNewContext } from 'node:vm';
import * as v from 'valibot';
import { z } from 'zod';
import type { AtomicResult, Client, KeyvalError, Namespace, Schema } from '../../../src/index.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

type Item = { n: number };
const MESSAGE = 'must be positive';
const BAD: Item = { n: -1 };

/** Returns a schema that takes `n` milliseconds of simulated time, so that a later value can be accepted first. */
function slowSchema(cluster: StoredCluster): Schema<Item> {
  const isPositive = (n: number): Promise<boolean> => cluster.sleep(Math.abs(n)).then(() => n > 0);
  return v.objectAsync({ n: v.pipeAsync(v.number(), v.checkAsync(isPositive, MESSAGE)) });
}

const schemas: Readonly<Record<string, (cluster: StoredCluster) => Schema<Item>>> = {
  zod: () => z.object({ n: z.number().positive(MESSAGE) }),
  'asynchronous valibot': slowSchema,
};

for (const [name, schemaOf] of Object.entries(schemas)) {
  scenario(
    `a namespace with a validation schema rejects an invalid value in every method that writes (${name})`,
    {},
    async (t, cluster) => {
      const items = cluster.client.namespace('p/', { codec: 'json', schema: schemaOf(cluster) });
      const rejected = {
        code: 'KV_USAGE',
        message: /the value for 'p\/a' does not match the schema: n: must be positive$/,
      };
      const good = { put: 'b', value: { n: 1 } };
      await using lock = await items.lock('a');
      const writes: (() => Promise<unknown>)[] = [
        () => items.put('a', BAD),
        () => items.cas('a', 0n, BAD),
        () => items.publish('a', BAD),
        () => items.namespace('a').put('', BAD),
        () => lock.put(BAD),
        () => lock.put(BAD, { ephemeral: true }),
        () => lock.release({ value: BAD }),
        () => items.batch([{ put: 'a', value: BAD }]).then(([result]) => result?.ok || Promise.reject(result?.error)),
        () =>
          items.transaction(async (tx) => {
            tx.put('b', { n: 1 });
            tx.put('a', BAD);
            await cluster.sleep(20);
          }),
      ];
      for (const write of writes) await t.throwsAsync(write, rejected);
      const error = await t.throwsAsync<KeyvalError>(items.atomic([good, { put: 'a', value: BAD }]), rejected);
      t.like(error, { index: 1, outcome: 'not-done', cause: { issues: [{ message: MESSAGE }] } });
      await t.throwsAsync(items.atomic([{ put: 'a', value: BAD }, { incr: 'n' }]), { code: 'KV_USAGE' });
      await t.throwsAsync(items.incr('a'), { message: /^incr cannot check/ });
      t.true(lock.held);
      t.deepEqual(await cluster.content(), {});
    },
  );

  scenario(
    `when a stored value does not match a namespace's validation schema, no read method returns it, and getAndDelete() does not delete it (${name})`,
    {},
    async (t, cluster) => {
      const items = cluster.client.namespace('p/', { codec: 'json', schema: schemaOf(cluster) });
      const rejected = { code: 'KV_USAGE', message: /'p\/a'/ };
      cluster.client.on('warning', () => undefined);
      await items.put('b', { n: 1 });
      for (const text of ['{"n":-1}', 'null', 'not JSON']) {
        await cluster.client.put('p/a', text);
        const reads: (() => Promise<unknown>)[] = [
          () => items.get('a'),
          () => items.getEntry('a'),
          () => items.getMany(['b', 'a']),
          () => items.getAndDelete('a'),
          () => items.atomic([{ get: 'a' }, { delete: 'b' }]),
          () => items.transaction((tx) => tx.get('a')),
          () => items.lock('a', (lock) => lock.get()),
          () => items.lock('a', (lock) => lock.value),
        ];
        for (const read of reads) await t.throwsAsync(read, rejected);
        const entries = await Array.fromAsync(items.range(), (entry) => entry.error?.code ?? entry.value);
        t.deepEqual(entries, ['KV_USAGE', { n: 1 }]);
        await using mirror = await items.mirror();
        t.deepEqual([[...mirror], [...mirror.invalid.keys()]], [[['b', { n: 1 }]], ['a']]);
      }
      await items.lock('a', (lock) => lock.release({ value: { n: 2 } }));
      t.deepEqual(await items.getAndDelete('a'), { n: 2 });
    },
  );

  scenario(
    `operations on a key stay in order when only some go through a namespace with a schema (${name})`,
    {},
    async (t, cluster) => {
      const kv = cluster.client;
      const items = kv.namespace('p/', { codec: 'json', schema: schemaOf(cluster) });
      const value = { n: 50 };
      const first = items.put('a', value);
      value.n = -1;
      const [, one, , two, , , three] = await Promise.all([
        first,
        kv.get('p/a'),
        items.atomic([{ put: 'a', value: { n: 20 } }]),
        items.get('a'),
        t.throwsAsync(items.put('a', { n: -30 })),
        kv.put('p/a', '{"n":3}'),
        items.get('a'),
      ]);
      t.deepEqual([one, two, three], ['{"n":50}', { n: 20 }, { n: 3 }]);

      await using subscription = await items.subscribe({ channel: 'news' });
      const publishing = [items.publish('news', { n: 30 }), items.atomic([{ publish: 'news', value: { n: 20 } }])];
      await Promise.all([...publishing, t.throwsAsync(items.publish('news', BAD)), items.publish('news', { n: 1 })]);
      const received: number[] = [];
      for await (const update of subscription)
        if (update.type === 'message' && received.push(update.value.n) === 3) break;
      t.deepEqual(received, [30, 20, 1]);
    },
  );
}

scenario(
  'a call stops waiting for an async schema validator when it times out or is aborted',
  {},
  async (t, cluster) => {
    const items = cluster.client.namespace('p/', { codec: 'json', schema: slowSchema(cluster) });
    await t.throwsAsync(items.put('a', { n: 500 }, { timeoutMs: 100 }), { code: 'KV_DEADLINE', message: /'p\/a'/ });
    const aborter = new AbortController();
    const writing = items.put('a', { n: 500 }, { signal: aborter.signal });
    aborter.abort();
    await t.throwsAsync(writing, { code: 'KV_ABORTED' });
    await cluster.sleep(1000);
    t.is(await items.get('a'), null);
    await items.put('a', { n: 500 });
    await t.throwsAsync(items.getAndDelete('a', { timeoutMs: 100 }), { code: 'KV_DEADLINE' });
    await cluster.sleep(1000);
    t.deepEqual(await items.get('a'), { n: 500 });
  },
);

scenario('a schema validator that never returns does not block lock()', {}, async (t, cluster) => {
  const { client } = cluster.sim.addClient({ timeoutMs: 2000 });
  const schema = v.pipeAsync(
    v.string(),
    v.checkAsync(() => new Promise<boolean>(() => undefined)),
  );
  await client.put('p/a', 'value');
  await client.namespace('p/', { schema }).lock('a', async (lock) => {
    t.throws(() => lock.value, { code: 'KV_DEADLINE' });
    await t.throwsAsync(lock.get({ timeoutMs: 100 }), { code: 'KV_DEADLINE', message: /100 ms/ });
  });
  t.not(await client.tryLock('p/a'), null);
});

scenario("a schema's transform is applied only once when a value is written and read back", {}, async (t, cluster) => {
  const kv = cluster.client;
  const doubled = kv.namespace('p/', { codec: 'json', schema: z.number().transform((n) => 2 * n) });
  await doubled.put('a', 2);
  t.deepEqual([await doubled.get('a'), await kv.get('p/a')], [4, '2']);
  await t.throwsAsync(doubled.put('a', undefined as never), { message: /does not match the schema: .*number/ });

  const date = new Date(0);
  const strict = kv.namespace('p/', { codec: 'json', schema: z.date() });
  await t.throwsAsync(strict.put('b', date), { message: /'p\/b' is changed by the codec/ });
  const coerced = kv.namespace('p/', { codec: 'json', schema: z.coerce.date() });
  await coerced.put('b', date);
  t.deepEqual(await coerced.get('b'), date);
});

scenario('a write fails with KV_USAGE if the schema validator throws an exception', {}, async (t, cluster) => {
  const schema = z.string().transform((text) => new URL(text));
  const links = cluster.client.namespace('p/', { schema });
  await t.throwsAsync(links.put('a', 'nonsense'), {
    code: 'KV_USAGE',
    message: /'p\/a'.*validator threw.*Invalid URL/,
  });
  t.throws(() => cluster.client.namespace('p/', schema as never), { message: /pass the schema as an option/ });
});

for (const isAsync of [false, true]) {
  const kind = isAsync ? 'an asynchronous' : 'a synchronous';
  scenario(
    `when an atomic() transaction checks a key's value, it compares the expected value with the result of ${kind} schema's transform`,
    {},
    async (t, cluster) => {
      const plain = z.object({ n: z.number().transform((n) => 2 * n), at: z.coerce.date().default(new Date(0)) });
      const schema = isAsync ? plain.refine(() => cluster.sleep(5).then(() => true)) : plain;
      const items = cluster.client.namespace('p/', { codec: 'json', schema });
      await items.put('a', { n: 1 });
      await items.put('b', { n: 5 });
      const value = (await items.get('a')) as z.output<typeof plain>;
      const swap = (key: string): Promise<AtomicResult<unknown>> =>
        items.atomic([{ delete: 'c' }, { check: key, value }, { get: 'b' }, { put: key, value: { n: 2 } }]);
      const { values, revision } = await swap('a');
      t.deepEqual(values, [{ n: 10, at: new Date(0) }]);
      // The stored value now looks like the expected one, but a read returns n: 4.
      const message = /^operation 1: the key 'p\/a' failed its check because it has another value/;
      t.like(await t.throwsAsync(swap('a'), { code: 'KV_CONFLICT', message }), { index: 1, revision });
      await t.throwsAsync(swap('absent'), { code: 'KV_CONFLICT', message: /does not exist/ });
      await t.throwsAsync(items.atomic([{ check: 'a', value, exists: true } as never]), { message: /exactly one of/ });
      t.deepEqual(await cluster.content(), { 'p/a': '{"n":2}', 'p/b': '{"n":5}' });
    },
  );
}

scenario(
  'concurrent compare-and-set loops lose no update when the schema fills in default values',
  {},
  async (t, cluster) => {
    const schema = z.object({ n: z.number(), label: z.string().default('none') });
    await cluster.client.put('p/a', '{"n":0}');
    const increment = async (): Promise<void> => {
      const items = cluster.sim.addClient().client.namespace('p/', { codec: 'json', schema });
      for (let attempt = 0; attempt < 20; attempt += 1) {
        const value = (await items.get('a')) as z.output<typeof schema>;
        const swapping = items.atomic([
          { check: 'a', value },
          { put: 'a', value: { n: value.n + 1 } },
        ]);
        if (await swapping.catch((error) => void t.is(error.code, 'KV_CONFLICT'))) return;
      }
    };
    await Promise.all(Array.from({ length: 8 }, increment));
    t.is(await cluster.client.get('p/a'), '{"n":8}');
  },
);

scenario(
  'a value check in an atomic() transaction fails with KV_USAGE if the schema yields objects with private fields or a different value on each read',
  {},
  async (t, cluster) => {
    class Secret {
      readonly #text: string;
      constructor(text: string) {
        this.#text = text;
      }
      toString(): string {
        return this.#text;
      }
    }
    let reads = 0;
    const outputs: [(text: string) => unknown, RegExp][] = [
      [
        (text) => ({ list: new Set([new Secret(text)]) }),
        /^operation 0: .*'p\/a'.*instance of Secret; check the revision/,
      ],
      [(text) => `${text} ${reads++}`, /^operation 0: .*'p\/a'.*another value on each read; check the revision/],
    ];
    await cluster.client.put('p/a', 'text');
    for (const [transform, message] of outputs) {
      const items = cluster.client.namespace('p/', { schema: z.string().transform(transform) });
      const operations = [{ check: 'a', value: await items.get('a') }, { delete: 'a' }];
      await t.throwsAsync(items.atomic(operations), { code: 'KV_USAGE', message });
    }
    t.is(await cluster.client.get('p/a'), 'text');
  },
);

scenario(
  "the error suggests codec 'json' when stored JSON is read as a string and fails the schema",
  {},
  async (t, cluster) => {
    const kv = cluster.client;
    await Promise.all([kv.put('p/object', '{"n":-1}'), kv.put('p/text', 'text')]);
    for (const schema of Object.values(schemas).map((schemaOf) => schemaOf(cluster))) {
      await t.throwsAsync(kv.namespace('p/', { schema }).get('object'), { message: /'p\/object'.*use codec 'json'/ });
      const reads = [
        kv.namespace('p/', { schema }).get('text'),
        kv.namespace('p/', { schema, codec: 'json' }).get('object'),
      ];
      for (const error of await Promise.all(reads.map((read) => t.throwsAsync(read))))
        t.notRegex(error.message, /codec/);
    }
  },
);

type Items = Namespace<Item>;
const SLOW: Item = { n: 600 };
/** Each program starts a fenced write of `{t}a`, gives up the lock without awaiting it, and then returns its promise. */
const unawaited: Readonly<Record<string, (items: Items, kv: Client) => Promise<Promise<unknown>[]>>> = {
  'lock.put': (items) => items.lock('{t}a', (lock) => [lock.put(SLOW)]),
  'a lock with its own lease': (items) => items.lock('{t}a', { leaseMs: 3000 }, (lock) => [lock.put(SLOW)]),
  'a lock of the client': (items, kv) => kv.lock('{t}', (fence) => [items.put('{t}a', SLOW, { fence })]),
  'a key and token': (items) =>
    items.lock('{t}', ({ key, token }) => [items.cas('{t}a', 0n, SLOW, { fence: { key, token } })]),
  'a permit': (items, kv) => kv.semaphore('{t}', 2).withPermit((fence) => [items.put('{t}a', SLOW, { fence })]),
  'a leadership': (items, kv) => kv.lead('{t}', { value: 'me' }, (fence) => [items.put('{t}a', SLOW, { fence })]),
  'a value check': async (items) => {
    await items.put('{t}a', { n: 1 });
    const operations = [
      { check: '{t}a', value: { n: 1 } },
      { put: '{t}a', value: SLOW },
    ];
    return items.lock('{t}', (fence) => [items.atomic(operations, { fence })]);
  },
  'a release with a value': (items, kv) =>
    kv.lock('{t}', async (fence) => {
      const calls = [items.put('{t}a', SLOW, { fence }), fence.release({ value: 'done' })];
      if ((await kv.get('{t}')) !== 'done') throw new Error('the read overtook the release');
      return calls;
    }),
  'a downgrade': (items) =>
    items.lock('{t}a', async (lock) => {
      const writing = lock.put(SLOW);
      await lock.convert('read');
      return [writing];
    }),
};

for (const [name, schemaOf] of Object.entries(schemas))
  scenario(
    `releasing a lock waits for an unawaited write that uses the lock's fencing token and must first pass schema validation (${name})`,
    {},
    async (t, cluster) => {
      const kv = cluster.client;
      const items = kv.namespace('p/', { codec: 'json', schema: schemaOf(cluster) });
      for (const [title, program] of Object.entries(unawaited)) {
        await t.notThrowsAsync(Promise.all(await program(items, kv)), title);
        t.deepEqual(await items.getAndDelete('{t}a'), SLOW, title);
        await kv.delete('{t}');
        await kv.lock(['{t}', 'p/{t}', 'p/{t}a'], { waitMs: 100 }, () => undefined);
      }
      const [rejected] = await items.lock('a', (lock) => [t.throwsAsync(lock.put(BAD), { code: 'KV_USAGE' })]);
      await rejected;
      t.not(await items.tryLock('a'), null);
    },
  );

scenario(
  'a lock is reported as lost if it expires while its release waits for schema validation',
  {},
  async (t, cluster) => {
    const items = cluster.client.namespace('p/', { codec: 'json', schema: slowSchema(cluster) });
    const lock = await items.lock('a', { renew: false, leaseMs: 1000 });
    const writing = t.throwsAsync(lock.put({ n: 3000 }), { code: 'KV_FENCED' });
    await t.throwsAsync(lock.release({ confirm: true }), { code: 'KV_NOT_HELD', message: /is lost/ });
    await writing;
    t.is(await items.get('a'), null);
  },
);

scenario('a value check compares the contents of objects from another realm', {}, async (t, { client }) => {
  const items = client.namespace('{p}/', { codec: 'json', schema: z.array(z.object({ n: z.number() })) });
  await items.put('a', [{ n: 1 }]);
  await t.notThrowsAsync(items.atomic([{ check: 'a', value: runInNewContext('[{ n: 1 }]') }]));
  await t.throwsAsync(items.atomic([{ check: 'a', value: runInNewContext('[{ n: 2 }]') }]), { code: 'KV_CONFLICT' });
});
