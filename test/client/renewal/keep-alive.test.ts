/** L3: a session follows a change of primary, and the client renews its lease at the current primary. */
import test from 'ava';
import * as op from '../../../src/protocol/opcode.ts';
import { number } from '../../../tools/fuzz/world/frames.ts';
import { A, type Asked, ATTACHMENT, B, C, ClientWorld, NONE, NOTHING_THERE } from '../support/world.ts';

const primaryA = { version: 1, primaries: [0] };
const primaryB = { version: 2, primaries: [1] };
const LEASE_MS = 3000;

/** A client that holds the lock of `key` in partition 0, whose primary is A. */
async function holder(): Promise<{ world: ClientWorld; lost: () => boolean }> {
  const world = await ClientWorld.connected(primaryA, { leaseMs: LEASE_MS });
  await world.attach(A, 'key');
  const lock = world.client.lock('key');
  await world.rest();
  await world.end(A).say(op.LKDK, world.end(A).only().messageId, number(8, ATTACHMENT + 5n), NOTHING_THERE);
  const { signal } = await lock;
  return { world, lost: () => signal.aborted };
}

/** Returns the only KEEP since the last call. It ignores the WANT that a new primary receives for each lock. */
function keepAt(world: ClientWorld, endpoint: string): Asked {
  const keeps = world
    .end(endpoint)
    .asked()
    .filter(({ opcode }) => opcode !== 'WANT');
  if (keeps.length !== 1 || keeps[0]?.opcode !== 'KEEP') throw new Error(`${keeps.length} requests, not one KEEP`);
  return keeps[0];
}

test('the client renews its session immediately when a new primary takes over', async (t) => {
  const { world, lost } = await holder();
  await world.pass(900);
  await world.end(C).push(primaryB);
  const keep = keepAt(world, B);
  t.is(keep.opcode, 'KEEP');
  await world.end(B).kept(keep, [0], []);
  await world.pass(LEASE_MS - 1);
  t.false(lost());
  await world.pass(2);
  t.true(lost(), 'no later renewal was acknowledged');
});

test('L4: a renewed lease counts from when the request was sent, not from the reply', async (t) => {
  const { world, lost } = await holder();
  await world.end(C).push(primaryB);
  const keep = keepAt(world, B);
  await world.pass(400);
  await world.end(B).kept(keep, [0], []);
  await world.pass(LEASE_MS - 401);
  t.false(lost());
  await world.pass(2);
  t.true(lost());
});

test('L3: a renewal that gets no reply is retried after one twelfth of the lease duration', async (t) => {
  const { world, lost } = await holder();
  const asked: Asked[] = [];
  for (const ms of [LEASE_MS / 3, LEASE_MS / 12, LEASE_MS / 12]) {
    await world.pass(ms);
    asked.push(keepAt(world, A));
  }
  const [first, second] = asked as [Asked, Asked];
  await world.end(A).kept(second, [0], []);
  await world.end(A).kept(first, [0], []);
  await world.pass(LEASE_MS / 6);
  t.deepEqual(world.end(A).asked(), [], 'the next renewal is due a third of the lease after the acknowledged one');
  await world.pass(LEASE_MS - LEASE_MS / 4 - 1);
  t.false(lost());
  await world.pass(2);
  t.true(lost(), 'the third renewal was never acknowledged');
});

test('the client retries a lease renewal and retains its locks if the new primary is not ready yet', async (t) => {
  const { world, lost } = await holder();
  await world.end(C).push(primaryB);
  await world.end(B).kept(keepAt(world, B), [], [0]);
  await world.pass(100);
  const again = keepAt(world, B);
  t.is(again.opcode, 'KEEP');
  t.false(lost());
  await world.pass(300);
  t.deepEqual(world.end(B).asked(), [], 'no retry is sent while a reply is pending');
  await world.end(B).kept(again, [0], []);
  await world.pass(300);
  t.deepEqual(world.end(B).asked(), [], 'no retry is sent after the renewal succeeded');
});

test('a client loses its locks if the primary replies to a lease renewal that the session is unknown', async (t) => {
  const { world, lost } = await holder();
  await world.pass(LEASE_MS / 3);
  await world.end(A).kept(keepAt(world, A), [], []);
  t.true(lost());
});

test('a client loses its locks if an old-version node omits their partition from its lease renewal reply', async (t) => {
  const { world, lost } = await holder();
  await world.pass(LEASE_MS / 3);
  await world.end(A).say(op.KEPT, keepAt(world, A).messageId, number(2, 0));
  t.true(lost());
});

test('a client retains its locks if a lease renewal is rejected by a node that is no longer the primary', async (t) => {
  const { world, lost } = await holder();
  await world.pass(LEASE_MS / 3);
  const asked = keepAt(world, A);
  await world.end(C).push(primaryB);
  await world.end(A).kept(asked, [], []);
  t.false(lost());
});

test('the client renews its session as soon as it reconnects to the primary', async (t) => {
  const { world } = await holder();
  await world.end(A).break();
  await world.pass(500);
  await world.end(A).welcome(primaryA);
  t.is(keepAt(world, A).opcode, 'KEEP');
});

test('a lock stays held until its lease ends even if its partition has no primary', async (t) => {
  const { world, lost } = await holder();
  await world.end(C).push({ version: 2, primaries: [NONE] });
  await world.pass(LEASE_MS - 1);
  t.false(lost());
  await world.end(C).push({ version: 3, primaries: [1] });
  await world.end(B).kept(keepAt(world, B), [0], []);
  await world.pass(100);
  t.false(lost());
});

test('a closing client sends no requests to a primary that takes over afterwards', async (t) => {
  const { world } = await holder();
  await world.end(C).push(primaryB);
  const closed = world.client.close();
  await world.rest();
  await world.end(C).push({ version: 3, primaries: [2] });
  await world.pass(2000);
  await closed;
  t.deepEqual(
    world
      .end(B)
      .asked()
      .map(({ opcode }) => opcode)
      .filter((opcode) => opcode !== 'WANT'),
    ['KEEP', 'CLOS'],
  );
  t.false(
    world
      .end(C)
      .asked()
      .some(({ opcode }) => opcode === 'KEEP' || opcode === 'CLOS'),
  );
});
