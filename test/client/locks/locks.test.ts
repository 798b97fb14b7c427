// Locks as a program sees them (L2, L5, L6), against real nodes.
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { type Client, type RunningNode, startNode } from '../../../src/index.ts';
import { connect } from '../../helpers/connect.ts';

let node: RunningNode;

async function client(t: { teardown(run: () => Promise<void>): void }): Promise<Client> {
  const kv = await connect(node.address);
  t.teardown(() => kv.close());
  return kv;
}

/** Waits until the node has `count` lock waiters. */
async function waiters(count: number): Promise<void> {
  while ((node.status() as { waiters: number }).waiters !== count) await sleep(2);
}

test.before(async () => {
  node = await startNode({ port: 0, logLevel: 'silent' });
  await node.ready();
});

test.after.always(() => node.close());

test.serial('L2: an exclusive lock has one holder at a time, and its fencing tokens increase', async (t) => {
  const [one, two] = [await client(t), await client(t)];
  let last = 0n;
  for (let round = 0; round < 20; round += 1) {
    const lock = await (round % 2 === 0 ? one : two).lock('tokens');
    t.true(lock.token > last);
    t.is(await one.tryLock('tokens'), null);
    t.is(await two.tryLock('tokens'), null);
    last = lock.token;
    await lock.release();
  }
});

test.serial('L5: waiters are granted a lock in FIFO order, across clients and within one', async (t) => {
  const [one, two] = [await client(t), await client(t)];
  const held = await one.lock('line');
  const order: number[] = [];
  const waits: Promise<void>[] = [];
  for (let number = 0; number < 6; number += 1) {
    const wait = (number % 2 === 0 ? one : two).lock('line').then(async (lock) => {
      order.push(number);
      await lock.release();
    });
    waits.push(wait);
    await waiters(number + 1);
  }
  await held.release();
  await Promise.all(waits);
  t.deepEqual(order, [0, 1, 2, 3, 4, 5]);
});

test.serial('L5: a timed-out or aborted lock request is removed from the queue', async (t) => {
  const [one, two] = [await client(t), await client(t)];
  const held = await one.lock('ends');
  await t.throwsAsync(two.lock('ends', { waitMs: 30 }), { code: 'KV_LOCK_BUSY' });
  await waiters(0);
  const stop = new AbortController();
  const wait = two.lock('ends', { signal: stop.signal });
  await waiters(1);
  stop.abort();
  await t.throwsAsync(wait, { code: 'KV_ABORTED' });
  await waiters(0);
  await held.release({ confirm: true });
  const next = await one.lock('ends', { waitMs: 0 });
  await next.release();
});

test.serial('L6: releasing a lock twice fails with KV_NOT_HELD', async (t) => {
  const kv = await client(t);
  const lock = await kv.lock('twice');
  await lock.release();
  await t.throwsAsync(lock.release(), { code: 'KV_NOT_HELD' });
  t.throws(() => lock.assertHeld(), { code: 'KV_NOT_HELD' });
  t.false(lock.held);
});

test.serial('closing a client frees its locks and cancels its waiting requests', async (t) => {
  const gone = await connect(node.address);
  const kv = await client(t);
  await gone.lock('session');
  const other = await kv.lock('other');
  const wait = gone.lock('other').catch((error) => error.code);
  await waiters(1);
  await gone.close();
  const lock = await kv.lock('session', { waitMs: 5000 });
  await waiters(0);
  t.true(['KV_CLOSED', 'KV_LOCK_BUSY', 'KV_AMBIGUOUS'].includes(await wait));
  await Promise.all([lock.release(), other.release()]);
});

test.serial('lock() releases the lock whether the callback returns or throws', async (t) => {
  const kv = await client(t);
  t.is(await kv.lock('body', async (lock) => (lock.held ? 'done' : 'not held')), 'done');
  await t.throwsAsync(
    kv.lock('body', { waitMs: 20_000 }, () => {
      throw new RangeError('of the body');
    }),
    { instanceOf: RangeError },
  );
  {
    await using lock = await kv.lock('body', { waitMs: 20_000 });
    t.true(lock.held);
  }
  await (await kv.lock('body', { waitMs: 20_000 })).release();
});

test.serial('invalid wait times, timeouts, leases and lock keys are rejected', async (t) => {
  const kv = await client(t);
  await t.throwsAsync(kv.lock('k', { waitMs: -1 }), { code: 'KV_USAGE' });
  await t.throwsAsync(kv.lock('k', { timeoutMs: 0 }), { code: 'KV_USAGE' });
  await t.throwsAsync(kv.lock('', { waitMs: 0 }), { code: 'KV_BAD_KEY' });
  await t.throwsAsync(connect(node.address, { leaseMs: 5 }), { code: 'KV_USAGE' });
});
