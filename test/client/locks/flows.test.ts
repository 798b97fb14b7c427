// Tests lock re-entry and flows against a real node.
import test from 'ava';
import type { Client, RunningNode } from '../../../src/index.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode } from '../../helpers/node.ts';

const file = new FileNode();
let node: RunningNode;
let kv: Client;
let other: Client;

test.before(async () => {
  node = await file.node();
  kv = await file.client();
  other = await file.client();
});

test('a re-entered lock stays held until the last handle is released', async (t) => {
  await kv.lock('again', async (outer) => {
    await kv.lock('again', { within: outer }, async (inner) => {
      t.is(inner.token, outer.token);
      await inner.put('from within');
    });
    t.true(outer.held);
    const third = await kv.lock(Buffer.from('again'), { within: outer });
    t.is(third.value, 'from within', 'a binary key re-enters the lock and sees the latest value');
    await outer.release();
    t.false(outer.held);
    t.true(third.held);
    t.is(await other.tryLock('again'), null);
    await third.release({ value: 'stored', ttlMs: 60_000 });
  });
  await using next = await other.lock('again');
  t.is(next.value, 'stored');
});

test('another async context of the same client must wait for a held lock', async (t) => {
  await kv.lock('flows', async () => {
    t.is(await kv.flow(() => kv.tryLock('flows')), null);
    t.is(await other.tryLock('flows'), null, 'another client cannot acquire the lock');
  });
  const order: string[] = [];
  const section = async (name: string): Promise<void> =>
    kv.lock('flows', async () => {
      order.push(`${name} in`);
      await kv.get('flows');
      order.push(`${name} out`);
    });
  await Promise.all([section('a'), section('b'), section('c')]);
  t.deepEqual(order, ['a in', 'a out', 'b in', 'b out', 'c in', 'c out']);
});

test('concurrent tasks inside one lock callback cannot hold a second lock at the same time', async (t) => {
  let inside = 0;
  let most = 0;
  const branch = (): Promise<void> =>
    kv.lock('account', async () => {
      inside += 1;
      most = Math.max(most, inside);
      for (let step = 0; step < 5; step += 1) await kv.get('account');
      inside -= 1;
    });
  await kv.lock('leader', async (within) => {
    const first = branch();
    await kv.get('account');
    await Promise.all([first, branch(), kv.get('account').then(branch), branch()]);
    await kv.lock('leader', { within }, branch);
  });
  t.is(most, 1);
});

test('a lock acquired with lock() is not reentrant', async (t) => {
  const first = await kv.lock('plain');
  t.is(await kv.tryLock('plain'), null);
  await kv.flow(async () => {
    t.is(await kv.tryLock('plain'), null);
    await using second = await kv.lock('plain 2');
    t.is(await kv.tryLock('plain 2'), null, 'concurrent code could be running in this flow');
    t.true(second.held);
  });
  await first.release();
});

test('re-entering a held lock in a stronger mode fails with KV_DEADLOCK, but a weaker mode succeeds', async (t) => {
  await kv.lock('modes', async (exclusive) => {
    await using read = await kv.lock('modes', { within: exclusive, mode: 'read' });
    t.is(read.token, exclusive.token);
    await t.throwsAsync(exclusive.convert('read'), { code: 'KV_USAGE', message: /2 times/ });
  });
  await kv.lock('modes 2', { mode: 'read' }, async (reader) => {
    const error = await t.throwsAsync(kv.lock('modes 2', { within: reader }), { code: 'KV_DEADLOCK' });
    t.regex(error?.message ?? '', /'modes 2'.*protected-read.*exclusive.*convert/);
    await reader.convert('exclusive');
    t.is(reader.mode, 'exclusive');
  });
});

test('re-entering a held lock with a different leaseMs reuses the existing lock', async (t) => {
  await kv.lock('leases', { leaseMs: 3000 }, async (outer) => {
    const inner = await kv.lock('leases', { within: outer });
    t.is(inner.token, outer.token);
    await kv.lock('leases', { within: outer, leaseMs: 4000 }, async ({ token }) => t.is(token, outer.token));
    await outer.release();
    t.true(inner.held);
    await inner.release({ confirm: true });
    t.false(inner.held);
  });
  t.truthy(await other.tryLock('leases'));
});

test('L4: a lock acquired without automatic renewal cannot be re-entered with automatic renewal', async (t) => {
  await kv.lock('not renewed', { renew: false }, async (outer) => {
    for (const options of [{}, { renew: true }, { waitMs: 0, fetch: false }])
      await t.throwsAsync(
        kv.lock('not renewed', { within: outer, ...options }, () => t.fail()),
        {
          code: 'KV_USAGE',
          message:
            "this flow holds the lock on 'not renewed' with renew: false and cannot re-enter it with automatic renewal; pass renew: false to both calls or to neither",
        },
      );
    await t.throwsAsync(kv.lock(['not renewed', 'another'], { within: outer }), { code: 'KV_USAGE' });
    await kv.lock('not renewed', { within: outer, renew: false }, ({ token }) => t.is(token, outer.token));
    t.true(outer.held);
  });
  await using renewed = await kv.lock('not renewed');
  t.true(renewed.held, 'the rejected calls left no lock behind');
  await kv.lock('renewed', async (outer) => {
    await kv.lock('renewed', { within: outer, renew: false }, ({ token }) =>
      t.is(token, outer.token, 'a renewed lock can be re-entered with renew: false'),
    );
  });
});

test('each lock of a multi-key lock can be re-entered individually', async (t) => {
  await kv.lock(['{both}1', '{both}2'], async (within) => {
    const { locks } = within;
    await kv.lock('{both}2', { within }, async ({ token }) => t.is(token, locks[1]?.token as bigint));
    await kv.lock(['{both}2', '{both}3'], { within }, async (group) =>
      t.is(group.locks[0]?.token as bigint, locks[1]?.token as bigint),
    );
  });
  await kv.get('{both}1'); // This read completes after the releases.
  t.truthy(await other.tryLock(['{both}1', '{both}2', '{both}3']));
});

test('async work that outlives a lock callback must queue for the lock', async (t) => {
  const begin = Promise.withResolvers<void>();
  const order: string[] = [];
  const section = (name: string): Promise<void> =>
    kv.lock('left', async () => {
      order.push(`${name} in`);
      await kv.get('left');
      order.push(`${name} out`);
    });
  const left = await kv.lock('left', async () =>
    ['a', 'b', 'c'].map((name) => begin.promise.then(() => section(name))),
  );
  await using between = await other.lock('left');
  begin.resolve();
  await kv.get('left');
  t.deepEqual(order, [], 'another client holds the lock');
  await between.release();
  await Promise.all(left);
  t.deepEqual(order, ['a in', 'a out', 'b in', 'b out', 'c in', 'c out']);
});

test('an unawaited nested callback holds the lock until it finishes', async (t) => {
  const end = Promise.withResolvers<void>();
  const ask = Promise.withResolvers<void>();
  const entered = Promise.withResolvers<void>();
  let isInside = false;
  const [left, late] = await kv.lock('kept', async (outer) => {
    const inner = kv.lock('kept', { within: outer }, async (lock) => {
      isInside = true;
      entered.resolve();
      await end.promise;
      t.true(lock.held);
      t.is(lock.token, outer.token);
      await kv.lock('kept', { within: lock }, async ({ token }) =>
        t.is(token, lock.token, 'the nested callback can re-enter'),
      );
      isInside = false;
    });
    await entered.promise;
    return [inner, ask.promise.then(() => kv.tryLock('kept', { within: outer }))];
  });
  t.true(isInside, 'lock() does not wait for what its body has not awaited');
  t.is(await other.tryLock('kept'), null);
  t.is(await kv.tryLock('kept'), null);
  ask.resolve();
  await t.throwsAsync(late, { code: 'KV_NOT_HELD' }, 'work started by the finished callback cannot re-enter');
  const next = other.lock('kept', async () => t.false(isInside));
  end.resolve();
  await Promise.all([left, next]);
});

test('a callback cannot re-enter its lock after releasing it', async (t) => {
  await kv.lock('let go', async (outer) => {
    await using inner = await kv.lock('let go', { within: outer });
    await outer.release();
    t.true(inner.held);
    await t.throwsAsync(kv.tryLock('let go', { within: outer }), { code: 'KV_NOT_HELD' });
  });
});

test('a lost reentrant lock emits `lost` on each of its unreleased handles', async (t) => {
  const holder = await connect(node.address);
  const losses: string[] = [];
  const first = await holder.lock('lost in a flow');
  const second = await holder.lock('lost in a flow', { within: first });
  const third = await holder.lock('lost in a flow', { within: first });
  first.on('lost', ({ cause }) => losses.push(`first ${cause}`));
  second.on('lost', ({ cause }) => losses.push(`second ${cause}`));
  third.on('lost', () => losses.push('third'));
  await third.release();
  await holder.close();
  t.false(first.held);
  t.deepEqual(losses, ['first closed', 'second closed'], 'the released handle gets no event');
});
