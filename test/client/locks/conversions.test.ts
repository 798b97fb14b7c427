/** L7: tests which mode a client reports while a conversion of its lock is in flight. */
import test from 'ava';
import type { Lock } from '../../../src/client/locks/lock.ts';
import { codes, type KeyvalError } from '../../../src/errors.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { number } from '../../../tools/fuzz/world/frames.ts';
import { A, type Asked, ATTACHMENT, ClientWorld, NOTHING_THERE, TIMEOUT_MS, writeIn } from '../support/world.ts';

const TOKEN: bigint = ATTACHMENT + 5n;

/** A client that holds a lock in partition 0, whose primary is A. */
async function holder(options = {}): Promise<{ world: ClientWorld; lock: Lock }> {
  const world = await ClientWorld.connected({ version: 1, primaries: [0] }, options);
  await world.attach(A, 'job');
  const taking = world.client.lock('job');
  await world.rest();
  await granted(world, TOKEN);
  return { world, lock: await taking };
}

/** Returns the only request that node A received since the last call, ignoring WANT queries. */
function only(world: ClientWorld): Asked {
  const asked = world
    .end(A)
    .asked()
    .filter(({ opcode }) => opcode !== 'WANT');
  if (asked.length !== 1) throw new Error(`expected one request, got ${asked.length}`);
  return asked[0] as Asked;
}

/** Makes node A grant the latest request. */
async function granted(world: ClientWorld, token: bigint, content = NOTHING_THERE): Promise<void> {
  await world.end(A).say(op.LKDK, only(world).messageId, number(8, token), content);
}

/** The LKDK content flag that means that the client must fetch the value separately. */
const APART = new Uint8Array([8]);

/** Advances time while node A renews the session, and returns the other requests. */
async function pass(world: ClientWorld, ms: number): Promise<Asked[]> {
  const asked: Asked[] = [];
  for (let passed = 0; passed < ms; passed += 100) {
    await world.pass(100);
    for (const one of world.end(A).asked())
      if (one.opcode === 'KEEP') await world.end(A).kept(one, [0], []);
      else if (one.opcode !== 'WANT') asked.push(one);
  }
  return asked;
}

/** Starts a downgrade that times out without a reply from node A, and returns its request. */
async function inDoubt(world: ClientWorld, lock: Lock): Promise<Asked> {
  const converting = codeOf(lock.convert('read'));
  await world.rest();
  const asked = only(world);
  await pass(world, TIMEOUT_MS + 100);
  if ((await converting) !== 'KV_AMBIGUOUS') throw new Error('expected the downgrade to fail with KV_AMBIGUOUS');
  return asked;
}

async function codeOf(converting: Promise<void>): Promise<string> {
  try {
    await converting;
    return 'done';
  } catch (error) {
    return (error as KeyvalError).code;
  }
}

/** Returns a client whose downgrade to read mode node A has acknowledged. */
async function reader(options = {}): Promise<{ world: ClientWorld; lock: Lock }> {
  const { world, lock } = await holder(options);
  await Promise.all([lock.convert('read'), world.rest().then(() => granted(world, TOKEN))]);
  return { world, lock };
}

/** Breaks and restores the connection to node A, and returns the requests that follow. */
async function comesBack(world: ClientWorld): Promise<Asked[]> {
  await world.end(A).break();
  await world.pass(2000);
  await world.end(A).welcome({ version: 1, primaries: [0] });
  const asked = world.end(A).asked();
  for (const one of asked) if (one.opcode === 'KEEP') await world.end(A).kept(one, [0], []);
  return asked.filter(({ opcode }) => opcode !== 'WANT' && opcode !== 'KEEP');
}

/** Returns the sequence number of the grant that a release refers to. */
function releasedGrant({ body }: Asked): number {
  return body.readInt32BE(body.length - 4);
}

test('a lock downgrade takes effect on the client immediately, before the node replies', async (t) => {
  const { world, lock } = await holder();
  const converting = lock.convert('read');
  t.is(lock.mode, 'protected-read');
  await world.rest();
  await t.throwsAsync(lock.put('x'), { code: 'KV_USAGE' });
  await granted(world, TOKEN);
  await converting;
  t.is(lock.mode, 'protected-read');
  t.is(lock.token, TOKEN);
});

test('a lock upgrade takes effect only when the node grants it with a new fencing token', async (t) => {
  const { world, lock } = await holder();
  const down = lock.convert('read');
  await world.rest();
  await granted(world, TOKEN);
  await down;
  const converting = lock.convert('exclusive', { waitMs: 1000 });
  await world.rest();
  t.is(lock.mode, 'protected-read');
  t.is(lock.token, TOKEN);
  await granted(world, TOKEN + 1n);
  await converting;
  t.is(lock.mode, 'exclusive');
  t.is(lock.token, TOKEN + 1n);
});

test('a lock returns to its previous mode if the node rejects the downgrade', async (t) => {
  const { world, lock } = await holder();
  const converting = t.throwsAsync(lock.convert('read'), { code: 'KV_LOCK_BUSY' });
  await world.rest();
  await world.end(A).fail(only(world), codes.KV_LOCK_BUSY.wire);
  await converting;
  t.is(lock.mode, 'exclusive');
});

test('a lock downgrade that timed out is resent until the node replies', async (t) => {
  const { world, lock } = await holder({ leaseMs: 20_000 });
  const asked = await inDoubt(world, lock);
  t.is(lock.mode, 'protected-read');
  const [again, ...others] = await comesBack(world);
  t.deepEqual(others, []);
  t.is(again?.opcode, 'LCKK');
  t.is(writeIn(again as Asked).sequence, writeIn(asked).sequence, 'the retry has the same sequence number');
  t.is(writeIn(again as Asked).lowestUnanswered, writeIn(asked).sequence, 'the client still awaits its reply');
  await world.end(A).say(op.LKDK, (again as Asked).messageId, number(8, TOKEN), NOTHING_THERE);
  t.is(lock.mode, 'protected-read');
  t.deepEqual(await comesBack(world), []);
});

test('an aborted lock downgrade is still resent after a reconnect', async (t) => {
  const { world, lock } = await holder({ leaseMs: 20_000 });
  const stop = new AbortController();
  const converting = codeOf(lock.convert('null', { signal: stop.signal }));
  await world.rest();
  stop.abort();
  t.is(await converting, 'KV_ABORTED');
  t.is(lock.mode, 'null');
  world.end(A).asked();
  t.deepEqual(
    (await comesBack(world)).map(({ opcode }) => opcode),
    ['LCKK'],
  );
});

test('a lock returns to its previous mode if a downgrade times out and the node then rejects it', async (t) => {
  const { world, lock } = await holder();
  await world.end(A).fail(await inDoubt(world, lock), codes.KV_LOCK_BUSY.wire);
  t.is(lock.mode, 'exclusive');
  t.true(lock.held);
});

test('a change of lock mode is not sent until the node has replied to an earlier one that timed out', async (t) => {
  const { world, lock } = await holder();
  const asked = await inDoubt(world, lock);
  const stop = new AbortController();
  const aborted = codeOf(lock.convert('null', { signal: stop.signal }));
  stop.abort();
  t.is(await aborted, 'KV_ABORTED');
  const late = codeOf(lock.convert('protected-write'));
  t.deepEqual(await pass(world, TIMEOUT_MS), []);
  t.is(await late, 'KV_DEADLINE');
  t.is(lock.mode, 'protected-read', 'the mode is unchanged');
  const same = codeOf(lock.convert('read'));
  await world.rest();
  t.deepEqual(await pass(world, 100), [], 'the node has not confirmed this mode yet');
  await world.end(A).say(op.LKDK, asked.messageId, number(8, TOKEN), NOTHING_THERE);
  t.is(await same, 'done');
  const next = codeOf(lock.convert('null'));
  await world.rest();
  await granted(world, TOKEN);
  t.is(await next, 'done');
  t.is(lock.mode, 'null');
});

test('release() cancels a change of lock mode that is queued behind a timed-out one', async (t) => {
  const { world, lock } = await holder();
  const asked = await inDoubt(world, lock);
  const waiting = codeOf(lock.convert('protected-write'));
  await lock.release();
  await world.rest();
  t.is(only(world).opcode, 'ULKK', 'the release does not wait');
  await world.end(A).fail(asked, codes.KV_NOT_HELD.wire);
  t.is(await waiting, 'KV_ABORTED');
  t.deepEqual(world.end(A).asked(), []);
});

test('a lock downgrade fails with KV_LOCK_LOST when the lease expires', async (t) => {
  const { world, lock } = await holder({ leaseMs: 2000 });
  const converting = codeOf(lock.convert('read'));
  await world.pass(2000);
  t.is(await converting, 'KV_LOCK_LOST');
  t.false(lock.held);
  t.false((await comesBack(world)).some(({ opcode }) => opcode === 'LCKK'));
});

test("after a lock downgrade has failed, the client's release request still refers to the original acquisition of the lock", async (t) => {
  const { world, lock } = await holder();
  const failed = codeOf(lock.convert('read'));
  await world.rest();
  await world.end(A).fail(only(world), codes.KV_INTERNAL.wire);
  t.is(await failed, 'KV_INTERNAL');
  t.is(lock.mode, 'protected-read');
  const converting = lock.convert('protected-write');
  await world.rest();
  const asked = only(world);
  await world.end(A).say(op.LKDK, asked.messageId, number(8, TOKEN), NOTHING_THERE);
  await converting;
  t.is(lock.mode, 'protected-write');
  await lock.release();
  await world.rest();
  const released = only(world);
  t.is(released.opcode, 'ULKK');
  t.is(releasedGrant(released), writeIn(asked).sequence - 2, 'the request before the failed downgrade');
});

test('an aborted lock upgrade fails immediately and leaves the lock in its old mode', async (t) => {
  const { world, lock } = await reader({ leaseMs: 20_000 });
  const stop = new AbortController();
  const converting = codeOf(lock.convert('exclusive', { signal: stop.signal }));
  await world.rest();
  const { messageId } = only(world);
  stop.abort();
  t.is(await converting, 'KV_ABORTED');
  await world.end(A).say(op.LKDK, messageId, number(8, TOKEN + 1n), NOTHING_THERE);
  t.deepEqual([lock.mode, lock.token, lock.held], ['protected-read', TOKEN, true]);
  t.is(only(world).opcode, 'CNCL');
  const [cancel, ...others] = await comesBack(world);
  t.deepEqual(others, []);
  t.is(cancel?.opcode, 'CNCL');
  const next = codeOf(lock.convert('protected-write'));
  t.deepEqual(await pass(world, 500), [], 'the next conversion waits until the token is known');
  await world.end(A).done(cancel as Asked, TOKEN);
  const asked = world.end(A).asked();
  t.deepEqual(
    asked.map(({ opcode }) => opcode),
    ['WANT', 'LCKK'],
    'the client also verifies that the lock is still held',
  );
  t.is(asked[1]?.body.readBigUInt64BE(27), TOKEN);
  await world.end(A).say(op.LKDK, (asked[1] as Asked).messageId, number(8, TOKEN + 3n), NOTHING_THERE);
  t.is(await next, 'done');
  t.deepEqual([lock.mode, lock.token], ['protected-write', TOKEN + 3n]);
});

test('a lock upgrade that gets no reply fails with KV_AMBIGUOUS and leaves the lock in its old mode', async (t) => {
  const { world, lock } = await reader();
  const converting = codeOf(lock.convert('exclusive', { waitMs: 0 }));
  await world.rest();
  only(world);
  const asked = await pass(world, TIMEOUT_MS + 100);
  t.is(await converting, 'KV_AMBIGUOUS');
  t.deepEqual(
    asked.map(({ opcode }) => opcode),
    ['CNCL'],
  );
  t.deepEqual([lock.mode, lock.token, lock.held], ['protected-read', TOKEN, true]);
});

test('a waiting upgrade fails with KV_LOCK_LOST when the lease expires', async (t) => {
  const { world, lock } = await reader({ leaseMs: 2000 });
  const converting = codeOf(lock.convert('exclusive'));
  await world.rest();
  await world.end(A).say(op.WAIT, only(world).messageId);
  await world.pass(2000);
  t.is(await converting, 'KV_LOCK_LOST');
});

test('after a lock holder cancels an upgrade of its lock, it asks the node again to notify it when other clients wait for the lock', async (t) => {
  const { world, lock } = await reader();
  lock.on('wanted', () => undefined);
  const stop = new AbortController();
  const converting = codeOf(lock.convert('exclusive', { signal: stop.signal }));
  await world.rest();
  stop.abort();
  await converting;
  await world.rest();
  const cancel = world.end(A).asked().at(-1) as Asked;
  t.is(cancel.opcode, 'CNCL');
  await world.end(A).done(cancel, TOKEN);
  t.deepEqual(
    world
      .end(A)
      .asked()
      .map(({ opcode, body }) => [opcode, body.readUIntBE(21, 6)]),
    [
      ['WANT', 0],
      ['WANT', 1],
    ],
  );
});

test('release({ value }) aborts a pending upgrade of the lock, even if writing the value fails and the lock stays held', async (t) => {
  const { world, lock } = await holder();
  await Promise.all([lock.convert('protected-write'), world.rest().then(() => granted(world, TOKEN))]);
  const converting = codeOf(lock.convert('exclusive'));
  await world.rest();
  await world.end(A).say(op.WAIT, only(world).messageId);
  const releasing = codeOf(lock.release({ value: 'x' }));
  await world.rest();
  await world.end(A).done(only(world), TOKEN);
  await world.end(A).fail(only(world), codes.KV_OUT_OF_MEMORY.wire);
  t.is(await releasing, 'KV_OUT_OF_MEMORY');
  t.is(await converting, 'KV_ABORTED');
  t.deepEqual([lock.mode, lock.held], ['protected-write', true]);
});

test('a lock with a pending downgrade can be released, but cannot change its mode again', async (t) => {
  const { world, lock } = await holder();
  const converting = lock.convert('read');
  await world.rest();
  for (const mode of ['read', 'exclusive', 'null'] as const)
    await t.throwsAsync(lock.convert(mode), { code: 'KV_USAGE', message: /is already being converted/ });
  await granted(world, TOKEN);
  await converting;
  const again = lock.convert('null');
  await world.rest();
  const asked = only(world);
  await lock.release();
  await world.rest();
  t.is(only(world).opcode, 'ULKK');
  await world.end(A).say(op.LKDK, asked.messageId, number(8, TOKEN), NOTHING_THERE);
  await again;
});

test('L6: if a change of lock mode needs a downgrade and then an upgrade, calling release() during the downgrade prevents the upgrade', async (t) => {
  const { world, lock } = await reader();
  const converting = codeOf(lock.convert('concurrent-write'));
  await world.rest();
  const down = only(world);
  await lock.release();
  await world.rest();
  const release = only(world);
  t.deepEqual([down.opcode, release.opcode], ['LCKK', 'ULKK']);
  await world.end(A).fail(release, codes.KV_OVERLOADED.wire); // The retry could follow a new grant.
  await world.end(A).say(op.LKDK, down.messageId, number(8, TOKEN), NOTHING_THERE);
  t.is(await converting, 'KV_ABORTED');
  t.deepEqual(
    (await pass(world, 1000)).map(({ opcode }) => opcode),
    ['ULKK'],
  );
});

test("when a lock upgrade has been granted and the client is still fetching the locked key's value, an abort does not fail the upgrade", async (t) => {
  const { world, lock } = await holder();
  await Promise.all([lock.convert('read'), world.rest().then(() => granted(world, TOKEN))]);
  const stop = new AbortController();
  const converting = lock.convert('exclusive', { signal: stop.signal });
  await world.rest();
  await granted(world, TOKEN + 1n, APART);
  t.is(only(world).opcode, 'GETK');
  stop.abort();
  await converting;
  t.is(lock.mode, 'exclusive');
  t.is(lock.token, TOKEN + 1n);
});

test("a lock upgrade fails with KV_ABORTED if the lock is released while the key's value is being read", async (t) => {
  const { world, lock } = await holder();
  await Promise.all([lock.convert('read'), world.rest().then(() => granted(world, TOKEN))]);
  const converting = t.throwsAsync(lock.convert('exclusive'), {
    code: 'KV_ABORTED',
    message: /was released during the conversion/,
  });
  await world.rest();
  await granted(world, TOKEN + 1n, APART);
  const read = only(world);
  await lock.release();
  await world.end(A).say(op.GOTK, read.messageId, 1, number(8, 9n), number(6, 0), 'of another');
  await converting;
});

test('release() waits at most one lease duration for the node to cancel a pending upgrade', async (t) => {
  const leaseMs = 2000;
  const { world, lock } = await holder({ leaseMs });
  await Promise.all([lock.convert('read'), world.rest().then(() => granted(world, TOKEN))]);
  const converting = t.throwsAsync(lock.convert('exclusive'), { code: 'KV_ABORTED' });
  await world.rest();
  await world.end(A).say(op.WAIT, only(world).messageId);
  const releasing = lock.release();
  await world.rest();
  const cancel = only(world);
  t.is(cancel.opcode, 'CNCL');
  t.deepEqual(await pass(world, leaseMs - 100), []);
  const [released] = await pass(world, 100);
  await releasing;
  t.is(released?.opcode, 'ULKK');
  await world.end(A).fail(released as Asked, codes.KV_NOT_HELD.wire); // The node granted the upgrade.
  await world.end(A).done(cancel, TOKEN);
  await converting;
  const again = only(world);
  t.is(again.opcode, 'ULKK');
  t.is(again.body.readBigUInt64BE(27), TOKEN);
});
