import { once } from 'node:events';
import test from 'ava';
import type { Client, Lock } from '../../../src/index.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode } from '../../helpers/node.ts';
import { lineOf, WatchReader } from '../watch/reader.ts';

const file = new FileNode();
let kv: Client;
let other: Client;
test.before(async () => {
  [kv, other] = await Promise.all([file.client(), file.client()]);
});
const ephemeral = { ephemeral: true } as const;

test.serial('an ephemeral key is deleted as soon as its owner no longer holds the exclusive lock on it', async (t) => {
  await using reader = new WatchReader(other.watch({ key: 'end' }));
  await reader.untilSynced();
  const leaving = await connect((await file.node()).address);
  const ends: [Client, (lock: Lock) => Promise<unknown>][] = [
    [kv, (lock) => lock.release()],
    [kv, (lock) => lock.convert('protected-write').then(() => lock.release())],
    [kv, (lock) => other.admin().breakLock('end', { token: lock.token })],
    [leaving, () => leaving.close()],
  ];
  for (const [client, end] of ends) {
    const lock = await client.lock('end');
    t.is(lock.value, null);
    await lock.put('here', ephemeral);
    t.like(await other.getEntry('end'), { value: 'here', ttlMs: null });
    await end(lock);
    t.deepEqual((await reader.events(2)).map(lineOf), ['write end=here', 'release end']);
  }
});

test.serial('an ephemeral key can be changed only by the client that holds its lock', async (t) => {
  await using lock = await kv.lock('{own}/key');
  await using unrelated = await other.lock('{own}/other');
  const revision = await lock.put('1', { ...ephemeral, ifAbsent: true });
  const key = '{own}/key';
  for (const write of [
    () => other.put(key, '2'),
    () => other.put(key, 'x'.repeat(70_000)),
    () => other.cas(key, revision, '2'),
    () => other.incr(key),
    () => other.delete(key, { fence: unrelated }),
    () => other.expire(key, 1),
    () => other.atomic([{ put: '{own}/side', value: '' }, { delete: key }]),
    () => other.atomic([{ put: key, value: '2', ephemeral: true }], { fence: unrelated }),
  ])
    await t.throwsAsync(write, { code: 'KV_FENCED', message: /ephemeral/ });
  // The fence keeps the primary from rejecting the write without a log entry.
  for (const options of [{}, { fence: unrelated }])
    t.deepEqual(await other.cas(key, 0n, '2', options), { ok: false, revision });
  const { failures } = await other.load(`{"key":"${key}","value":"2"}\n{"key":"{own}/row","value":"2"}\n`);
  t.true(failures.some(({ line }) => line === 1));
  for (const write of [
    () => lock.put('2'),
    () => kv.expire(key, 1, { fence: lock }),
    () => kv.atomic([{ incr: key }], { fence: lock }),
  ])
    await t.throwsAsync(write, { code: 'KV_CONFLICT', message: /ephemeral/ });
  await t.throwsAsync(lock.put('2', { ...ephemeral, ifRevision: 1n }), { code: 'KV_CONFLICT', message: /^the key/ });
  await t.throwsAsync(lock.put('2', { ...ephemeral, ttlMs: 5 }), { code: 'KV_USAGE' });
  t.deepEqual([await other.touch(key), await other.getMany([key, '{own}/side'])], [true, ['1', null]]);
  t.true(await lock.delete());
  await lock.put('persistent');
  await t.throwsAsync(lock.put('3', ephemeral), { code: 'KV_CONFLICT', message: /is persistent/ });
});

test.serial('release({ value }) replaces an ephemeral key with a persistent one', async (t) => {
  const lock = await kv.lock('result');
  await lock.put('running', ephemeral);
  await lock.release({ value: 'done' });
  t.is(await other.get('result'), 'done');
  t.true(await other.delete('result'));
});

test.serial('an ephemeral key requires an exclusive lock and is omitted from exports', async (t) => {
  await using lock = await kv.lock('export/a', { mode: 'protected-write' });
  await t.throwsAsync(lock.put('1', ephemeral), { code: 'KV_USAGE', message: /exclusive lock/ });
  await t.throwsAsync(kv.atomic([{ put: 'export/a', value: '1', ephemeral: true }], { fence: lock }), {
    code: 'KV_FENCED',
  });
  await lock.convert('exclusive');
  await lock.put('1', ephemeral);
  await kv.put('export/b', '2');
  const pages = await Array.fromAsync(kv.export({ prefix: 'export/' }));
  t.is(Buffer.concat(pages.map(({ text }) => text)).toString(), '{"key":"export/b","value":"2"}\n');
  t.is((await Array.fromAsync(kv.scan({ prefix: 'export/' }))).length, 2);
});

test.serial(
  'register() recreates its ephemeral key with the latest value after a forced release of its lock',
  async (t) => {
    const me = await kv.register('svc/a', 'starting');
    await Promise.all([me.update('warm'), me.update('ready')]);
    t.deepEqual([me.registered, await other.get('svc/a')], [true, 'ready']);
    await t.throwsAsync(other.register('svc/a', 'rival', { waitMs: 0 }), { code: 'KV_LOCK_BUSY' });
    const restored = once(me, 'restored');
    const update = new Promise((resolve) =>
      me.once('lost', () => me.update('again').catch(({ code }) => resolve(code))),
    );
    await other.admin().breakLock('svc/a');
    t.is(await update, 'KV_LOCK_LOST');
    await restored;
    t.is(await other.get('svc/a'), 'again');
    await me.close();
    t.deepEqual([me.registered, await other.get('svc/a')], [false, null]);
    await t.throwsAsync(me.update('late'), { code: 'KV_CLOSED' });
  },
);

test.serial('register() waits while another client has registered the key', async (t) => {
  const first = await other.register('svc/b', 'first');
  const second = kv.register('svc/b', 'second', { leaseMs: 30_000 });
  await first.close();
  await using _ = await second;
  t.is(await other.get('svc/b'), 'second');
  await kv.lock('svc/c', () => t.throwsAsync(kv.register('svc/c', '', { waitMs: 0 }), { code: 'KV_LOCK_BUSY' }));
});

test.serial('a failed register() call leaves no lock behind', async (t) => {
  await kv.put('svc/d', 'persistent');
  await t.throwsAsync(kv.register('svc/d', 'mine'), { code: 'KV_CONFLICT', message: /is persistent/ });
  await t.throwsAsync(kv.register('svc/d', 'x'.repeat(65_537)), { code: 'KV_TOO_LARGE', message: /ephemeral value/ });
  await t.throwsAsync(kv.register('', 'mine'), { code: 'KV_BAD_KEY' });
  await using lock = await kv.lock('svc/d', { waitMs: 60_000 });
  t.is(lock.value, 'persistent');
});

test.serial(
  'closing the client deletes the ephemeral keys created by register() without emitting `lost`',
  async (t) => {
    const own = await connect((await file.node()).address);
    const me = await own.register('svc/e', '1');
    me.on('lost', () => t.fail());
    await own.close();
    await me.close();
    t.deepEqual([me.registered, await other.get('svc/e')], [false, null]);
  },
);

test.serial('a client cannot register() the same key twice', async (t) => {
  const opening = kv.register('svc/f', '1');
  const twice = { code: 'KV_USAGE', message: /call update\(\)/ };
  await t.throwsAsync(kv.register(Buffer.from('svc/f'), '2'), twice);
  const first = await opening;
  await t.throwsAsync(kv.register('svc/f', '2', { leaseMs: 30_000 }), twice);
  await t.throwsAsync(other.register('svc/f', '2', { waitMs: 0 }), { message: /registered or locked by another/ });
  void first.close();
  await using _ = await other.register('svc/f', '3');
  t.is(await kv.get('svc/f'), '3');
});

test.serial(
  'when register() recreates an ephemeral key after losing its lock, it writes the value of the last update() that succeeded',
  async (t) => {
    await using me = await kv.register('svc/g', 'old');
    const rejected = (): Promise<unknown> =>
      t.throwsAsync(me.update('rejected', { signal: AbortSignal.abort() }), { code: 'KV_ABORTED' });
    await Promise.all([rejected(), me.update('accepted'), rejected()]);
    t.is(await other.get('svc/g'), 'accepted');
    await Promise.all([once(me, 'restored'), other.admin().breakLock('svc/g')]);
    t.is(await other.get('svc/g'), 'accepted');
  },
);
