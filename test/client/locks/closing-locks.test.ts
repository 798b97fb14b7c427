/** A closing client gives up its locks before other clients can acquire them, and acquires no new ones. */
import { getEventListeners } from 'node:events';
import test from 'ava';
import type { Lock } from '../../../src/client/locks/lock.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { number } from '../../../tools/fuzz/world/frames.ts';
import { A, ATTACHMENT, ClientWorld, NOTHING_THERE } from '../support/world.ts';

async function connected(): Promise<ClientWorld> {
  const world = await ClientWorld.connected({ version: 1, primaries: [0] });
  await world.attach(A, 'key');
  return world;
}

function opcodes(world: ClientWorld): string[] {
  return world
    .end(A)
    .asked()
    .map(({ opcode }) => opcode);
}

async function closed(world: ClientWorld, closing: Promise<void>): Promise<void> {
  for (let passed = 0; passed < 3000; passed += 50) await world.pass(50);
  await closing;
}

test('L4: a lock counts as not held as soon as the client sends its close request', async (t) => {
  const world = await connected();
  const taking = world.client.lock('key');
  await world.rest();
  await world.end(A).say(op.LKDK, world.end(A).only().messageId, number(8, ATTACHMENT + 5n), NOTHING_THERE);
  const lock: Lock = await taking;
  const closing = world.client.close();
  await world.rest();
  t.deepEqual(opcodes(world), ['CLOS']);
  t.false(lock.held, 'the node may already have granted it to the next waiter');
  t.true(lock.signal.aborted);
  t.throws(() => lock.assertHeld(), { code: 'KV_LOCK_LOST', message: /the client was closed/ });
  await closed(world, closing);
});

test('L3: closing the client cancels waiting lock requests and rejects new ones with KV_CLOSED', async (t) => {
  const world = await connected();
  const waiting = t.throwsAsync(world.client.lock('key'), { code: 'KV_CLOSED' });
  await world.rest();
  t.deepEqual(opcodes(world), ['LCKK']);
  const closing = world.client.close();
  const late = t.throwsAsync(
    waiting.then(() => world.client.lock('key')),
    { code: 'KV_CLOSED' },
  );
  await world.rest();
  t.deepEqual(opcodes(world), ['CNCL', 'CLOS']);
  await late;
  await closed(world, closing);
});

test('L3: lock() fails with KV_CLOSED if the lock is granted while the client is closing', async (t) => {
  const world = await connected();
  const taking = t.throwsAsync(world.client.lock('key'), { code: 'KV_CLOSED' });
  await world.rest();
  const { messageId } = world.end(A).only();
  const granting = world.end(A).say(op.LKDK, messageId, number(8, ATTACHMENT + 5n), NOTHING_THERE);
  const closing = world.client.close();
  await granting;
  await taking;
  t.deepEqual(opcodes(world), ['CLOS']);
  await closed(world, closing);
});

test('calls rejected by a closed client leave no listener on their AbortSignal', async (t) => {
  const world = await connected();
  await closed(world, world.client.close());
  const { signal } = new AbortController();
  const { client } = world;
  for (const ask of [client.get('key', { signal }), client.put('key', 'v', { signal }), client.lock('key', { signal })])
    await t.throwsAsync(ask, { code: 'KV_CLOSED' });
  t.is(getEventListeners(signal, 'abort').length, 0);
});
