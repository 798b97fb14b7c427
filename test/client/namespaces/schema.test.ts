/** Tests the validation of a namespace's values with synchronous and asynchronous schemas. */
import * as v from 'valibot';
import { z } from 'zod';
import type { KeyvalError, Schema } from '../../../src/index.ts';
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
  scenario(`no method writes a value that the schema rejects (${name})`, {}, async (t, cluster) => {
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
  });

  scenario(`no method returns or consumes a stored value that the schema rejects (${name})`, {}, async (t, cluster) => {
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
        () => items.withLock('a', (lock) => lock.get()),
        () => items.withLock('a', (lock) => lock.value),
      ];
      for (const read of reads) await t.throwsAsync(read, rejected);
      const entries = await Array.fromAsync(items.range(), (entry) => entry.error?.code ?? entry.value);
      t.deepEqual(entries, ['KV_USAGE', { n: 1 }]);
      await using mirror = await items.mirror();
      t.deepEqual([[...mirror], [...mirror.invalid.keys()]], [[['b', { n: 1 }]], ['a']]);
    }
    await items.withLock('a', (lock) => lock.release({ value: { n: 2 } }));
    t.deepEqual(await items.getAndDelete('a'), { n: 2 });
  });

  scenario(`operations on a key keep their order across views (${name})`, {}, async (t, cluster) => {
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
  });
}

scenario('the timeout and the signal end the wait for a validator', {}, async (t, cluster) => {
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
});

scenario('a validator that never returns does not stall the holder of a lock', {}, async (t, cluster) => {
  const { client } = cluster.sim.addClient({ timeoutMs: 2000 });
  const schema = v.pipeAsync(
    v.string(),
    v.checkAsync(() => new Promise<boolean>(() => undefined)),
  );
  await client.put('p/a', 'value');
  await client.namespace('p/', { schema }).withLock('a', async (lock) => {
    t.throws(() => lock.value, { code: 'KV_DEADLINE' });
    await t.throwsAsync(lock.get({ timeoutMs: 100 }), { code: 'KV_DEADLINE', message: /100 ms/ });
  });
  t.not(await client.tryLock('p/a'), null);
});

scenario('a transformation applies once, and a value must survive its codec', {}, async (t, cluster) => {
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

scenario('an exception from a validator counts as a rejection of the value', {}, async (t, cluster) => {
  const schema = z.string().transform((text) => new URL(text));
  const links = cluster.client.namespace('p/', { schema });
  await t.throwsAsync(links.put('a', 'nonsense'), {
    code: 'KV_USAGE',
    message: /'p\/a'.*validator threw.*Invalid URL/,
  });
  t.throws(() => cluster.client.namespace('p/', schema as never), { message: /pass the schema as an option/ });
});
