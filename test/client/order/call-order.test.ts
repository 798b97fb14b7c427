/** A client's operations on one key take effect in the order of the calls, on a simulated cluster (R29). */
import type { Client } from '../../../src/client/client.ts';
import type { KeyvalError } from '../../../src/errors.ts';
import { LOCAL_THROUGH, scenario } from '../../node/support/stored-cluster.ts';

/** Calls every kind of operation without awaiting any, and returns what the reads have seen. */
async function callEverything(kv: Client): Promise<unknown[]> {
  const seen: Promise<unknown>[] = [];
  const writes: Promise<unknown>[] = [kv.put('{t}a', '1')];
  seen.push(kv.get('{t}a'));
  writes.push(kv.incr('{t}a'), kv.cas('{t}a', 0n, 'conflict'), kv.incr(Buffer.from('{t}a')));
  seen.push(kv.getMany(['{t}a', '{t}b']));
  seen.push(kv.atomic([{ get: '{t}a' }, { put: '{t}b', value: 'x' }]).then(({ values }) => values));
  seen.push(kv.get('{t}b', { reads: 'cached' }));
  writes.push(kv.put('{t}b', 'y'.repeat(100_000)));
  seen.push(kv.digest('{t}b').then((digest) => digest?.length));
  writes.push(kv.put('{t}b', 'z'));
  seen.push(kv.getAndDelete('{t}b'));
  seen.push(
    kv
      .batch([{ get: '{t}b' }, { put: '{t}b', value: 'w' }, { get: '{t}b' }])
      .then((all) => all.map((one) => one.ok && one.value)),
  );
  seen.push(kv.transaction((tx) => tx.getMany(['{t}a', '{t}b'])));
  writes.push(kv.delete('{t}a'), kv.delete('{t}b'));
  await Promise.all(writes);
  return Promise.all(seen);
}

const SEEN = ['1', ['3', null], ['3'], 'x', 100_000, 'z', [null, undefined, 'w'], ['3', 'w']];

scenario('calls that are not awaited take effect in order', {}, async (t, c) => {
  for (let round = 0; round < 2; round += 1) t.deepEqual(await callEverything(c.client), SEEN);
});

scenario('calls take effect in order no matter when the primary fails', { stores: [LOCAL_THROUGH] }, async (t, c) => {
  for (const afterMs of [0, 1, 3, 6, 10]) {
    await c.client.put('{t}c', '');
    const seen = callEverything(c.client);
    await c.sleep(afterMs);
    const { primary } = c;
    c.kill([primary]);
    t.deepEqual(await seen, SEEN);
    c.boot([primary]);
    await c.served();
    await c.sleep(5000);
  }
});

scenario(
  'pipelined increments return 1, 2, 3, ... in call order even if the primary is isolated meanwhile',
  {},
  async (t, c) => {
    await c.client.put('n', '0');
    const heal = c.cutOff(c.primary);
    const sums: Promise<bigint>[] = [];
    for (let call = 0; call < 300; call += 1) {
      sums.push(
        call % 2 === 0 ? c.client.incr('n') : c.client.atomic([{ incr: 'n' }]).then(({ sum }) => sum as bigint),
      );
      await c.sleep(10);
    }
    heal();
    t.deepEqual(
      await Promise.all(sums),
      sums.map((_, index) => BigInt(index + 1)),
    );
  },
);

scenario('5,000 writes to one key need only a few round trips', {}, async (t, c) => {
  await c.client.put('n', '0');
  const startMs = c.sim.world.nowMs;
  const sums = await Promise.all(Array.from({ length: 5000 }, () => c.client.incr('n')));
  t.true(sums.every((sum, index) => sum === BigInt(index + 1)));
  t.true(c.sim.world.nowMs - startMs < 100, 'one round trip for each write would take 4 simulated seconds');
});

scenario('a lock release waits for a fenced write that is queued behind a read', {}, async (t, c) => {
  const lock = await c.client.lock('{t}');
  const calls = [c.client.get('{t}a'), c.client.put('{t}a', 'value', { fence: lock })];
  await lock.release();
  await using again = await c.client.tryLock('{t}');
  await t.notThrowsAsync(Promise.all(calls));
  t.not(again, null);
});

scenario('a lock release waits for a queued write, even if the process pauses', {}, async (t, c) => {
  const { client, process } = c.sim.addClient();
  const lock = await client.lock('{t}');
  const readAndWrite = (): Promise<unknown>[] => [client.get('{t}a'), client.put('{t}a', 'value', { fence: lock })];
  const calls = [...readAndWrite(), ...readAndWrite(), lock.release()];
  process.pause();
  await c.sleep(400);
  process.resume(true);
  await t.notThrowsAsync(Promise.all(calls));
});

scenario('release() and close() wait for a write that is queued behind a failed cas()', {}, async (t, c) => {
  const { client } = c.sim.addClient();
  const lock = await client.lock('{t}');
  await client.put('{t}a', '1');
  await c.sleep(100);
  const fenced = [client.cas('{t}a', 0n, '0'), client.incr('{t}a', 1, { fence: lock }), lock.release()];
  await t.notThrowsAsync(Promise.all(fenced));
  await c.sleep(100);
  const last = Promise.allSettled([client.cas('{t}a', 0n, '0'), client.incr('{t}a')]);
  await client.close();
  await last;
  t.is(await c.client.get('{t}a'), '3');
});

scenario('a published message does not overtake a queued write or message with the same hash tag', {}, async (t, c) => {
  const { client } = c;
  await client.put('{t}state', 'new');
  const read = client.get('{t}state');
  const revisions = await Promise.all([
    client.put('{t}state', 'placed'),
    client.publish('{t}events', 'placed'),
    client
      .atomic([
        { put: '{t}state', value: 'paid' },
        { publish: '{t}events', value: 'paid' },
      ])
      .then(({ revision }) => revision),
    client.publish('{t}events', 'sent'),
  ]);
  t.is(await read, 'new');
  t.deepEqual(
    revisions,
    revisions.toSorted((one, other) => Number(one - other)),
  );
});

scenario('a queued request is not affected when the caller reuses its key and value buffers', {}, async (t, c) => {
  const client = c.sim.addClient({ codec: 'buffer' as never }).client as unknown as Client<Uint8Array>;
  const [key, value] = [Buffer.from('a'), Buffer.from('1')];
  await client.put('other', value);
  const calls = [client.get(key), client.put(key, value), client.get(key)];
  key.write('b');
  value.write('2');
  t.is(String((await Promise.all(calls))[2]), '1');
  t.deepEqual(await c.client.getMany(['a', 'b']), ['1', null]);
});

scenario(
  'a get sees the value of an unawaited release({ value }), even if the lock has a custom leaseMs',
  {},
  async (t, c) => {
    const lock = await c.client.lock('key', { leaseMs: 2000 });
    const released = lock.release({ value: 'stored' });
    t.is(await c.client.get('key'), 'stored');
    await released;
  },
);

scenario('the client-side cache does not serve a key that the client is writing', {}, async (t, c) => {
  const { client } = c.sim.addClient({ nearCache: {}, reads: 'cached' });
  await client.put('key', 'old');
  for (let read = 0; read < 50; read += 1) await client.get('key');
  const written = client.put('key', 'new');
  t.is(await client.get('key'), 'new');
  await written;
});

scenario('close() first sends the requests that are still queued in the client', {}, async (t, c) => {
  const { client } = c.sim.addClient();
  await client.put('key', '1');
  const calls = Promise.allSettled([client.get('key'), client.incr('key'), client.get('key'), client.incr('key')]);
  await client.close();
  await calls;
  await c.sleep(10);
  t.is(await c.client.get('key'), '3');
});

scenario(
  'while the backing store is down, the writes before a read fail and the read returns the stored value',
  { stores: [LOCAL_THROUGH] },
  async (t, c) => {
    const { client } = c.sim.addClient({ timeoutMs: 5000 });
    await client.put('key', '1');
    c.suffer('down');
    await client.put('other', '').catch(() => undefined);
    const calls = [client.put('key', '2'), client.put('key', '3'), client.get('key', { timeoutMs: 300 })];
    const results = Promise.all(calls.map((call) => call.catch((error) => error.code)));
    const lock = await client.lock('key', { fetch: false, timeoutMs: 1000 });
    t.deepEqual(await results, ['KV_NO_QUORUM', 'KV_NO_QUORUM', '1']);
    t.true(lock.held);
  },
);

scenario(
  'the client warns once if a key and the lock that fences it share a partition but no hash tag',
  { partitions: 2 },
  async (t, c) => {
    const warnings: KeyvalError[] = [];
    c.client.on('warning', (warning) => warnings.push(warning));
    await using lock = await c.client.lock('{job}');
    await c.client.put('{job}.state', 'tagged', { fence: lock });
    t.deepEqual(warnings, []);
    const writes = Array.from({ length: 20 }, (_, id) => c.client.put(`state:${id}`, '', { fence: lock }));
    t.true((await Promise.allSettled(writes)).filter(({ status }) => status === 'fulfilled').length > 1);
    t.is(warnings.length, 1);
    t.regex(warnings[0]?.message as string, /happen to share a partition.*'\{job\}state:\d+'/);
  },
);

scenario('close() waits for schema validation of a pending write and then sends it', {}, async (t, c) => {
  const { client } = c.sim.addClient();
  await client.put('app/key', 'old');
  const validate = (value: unknown): Promise<{ value: string }> => c.sleep(50).then(() => ({ value: String(value) }));
  const app = client.namespace('app/', { schema: { '~standard': { version: 1, vendor: 'test', validate } } });
  const put = app.put('key', 'new').catch(() => undefined);
  await client.close();
  await put;
  await c.sleep(10);
  t.is(await c.client.get('app/key'), 'new');
});

scenario('a transaction commits although its own client keeps writing the key', {}, async (t, c) => {
  let isWriting = true;
  const write = async (): Promise<void> => {
    while (isWriting) await Promise.all([c.client.incr('{t}read'), c.client.incr('{t}written')]);
  };
  const writers = Array.from({ length: 4 }, write);
  let runs = 0;
  await c.client.transaction(async (tx) => {
    runs += 1;
    await tx.get('{t}read');
    await c.sleep(20);
    await tx.get('{t}other');
    tx.put('{t}written', '0');
  });
  isWriting = false;
  await Promise.all(writers);
  t.true(runs > 1 && runs < 6, `${runs} runs`);
});

scenario(
  'with one partition, releases and messages follow queued writes to any key, but lock requests do not',
  {},
  async (t, c) => {
    const { client } = c;
    const lock = await client.lock('held');
    const ended: string[] = [];
    // Each large value waits until the previous one has been written.
    const writes = Array.from({ length: 5 }, () => client.put('busy', 'x'.repeat(70_000)));
    const calls = {
      write: client.put('busy', 'last'),
      message: client.publish('events', 'written'),
      release: lock.release({ confirm: true }),
      again: client.tryLock('held'),
      other: client.lock('other'),
    };
    await Promise.all([...writes, ...Object.entries(calls).map(([name, call]) => call.then(() => ended.push(name)))]);
    t.deepEqual(ended.slice(0, 2), ['other', 'write']);
    t.true((await calls.message) > (await calls.write));
    t.not(await calls.again, null);
  },
);

scenario(
  'with one partition, a release does not wait for stalled writes to another key',
  { stores: [LOCAL_THROUGH] },
  async (t, c) => {
    const lock = await c.client.lock('held');
    const resume = c.suffer('stalled');
    const writes = Promise.all([c.client.put('busy', 'x'.repeat(70_000)), c.client.put('busy', 'last')]);
    await lock.release({ confirm: true });
    t.true(await c.waits(writes));
    resume();
    await writes;
  },
);
