/** Which requests a client sends, holds back or repeats to preserve the order of its calls, seen from scripted nodes. */
import test from 'ava';
import { codes } from '../../../src/errors.ts';
import { Clients } from '../../../src/gateway/clients.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import { DoneOutcome } from '../../../src/protocol/client-codec.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { operations } from '../../../src/protocol/operations.ts';
import { WRITE_FLAGS, WRITE_LOWEST_UNANSWERED, WriteFlag } from '../../../src/protocol/write.ts';
import { number } from '../../../tools/fuzz/world/frames.ts';
import { A, type Asked, ClientWorld, NOTHING_THERE, TIMEOUT_MS } from '../support/world.ts';

async function attached(): Promise<ClientWorld> {
  const world = await ClientWorld.connected({ version: 1, primaries: [0] });
  await world.attach(A, 'key');
  return world;
}

/** Returns the requests that the client has sent since the last call, without session renewals. */
async function sent(world: ClientWorld, afterMs = 0): Promise<Asked[]> {
  await world.pass(afterMs);
  await world.rest();
  return world
    .end(A)
    .asked()
    .filter(({ opcode }) => opcode !== 'KEEP');
}

const opcodesOf = (requests: readonly Asked[]): string[] => requests.map(({ opcode }) => opcode);
const ignore = (request: Promise<unknown>): void => void request.catch(() => undefined);

/** Returns the distance to a write's predecessor, or 0 if it names none. */
const distanceOf = ({ body }: Asked): number =>
  ((body[WRITE_FLAGS] as number) & WriteFlag.follows) === 0 ? 0 : body.readUInt16BE(WRITE_LOWEST_UNANSWERED);

const reply = (world: ClientWorld, read: Asked | undefined, value: string): Promise<void> =>
  world.end(A).say(op.GOTK, (read as Asked).messageId, 1, number(8, 1n), number(6, 0), value);

test('each pipelined write tells the node which earlier write to the same key it must follow', async (t) => {
  const world = await attached();
  for (const key of ['key', 'other', 'key', Buffer.from('key')]) ignore(world.client.put(key, 'value'));
  t.deepEqual((await sent(world)).map(distanceOf), [0, 0, 2, 1]);
});

test('a read waits for an earlier conditional write to the same key unless it allows stale data', async (t) => {
  const world = await attached();
  ignore(world.client.put('{tag}a', 'value', { ifAbsent: true }));
  ignore(world.client.get('{tag}a'));
  ignore(world.client.get('{tag}b'));
  const requests = await sent(world);
  t.deepEqual(opcodesOf(requests), ['PUTK', 'GETK']);
  t.true(requests[1]?.body.includes('{tag}b'));
  const { order } = world.client.dispatcher;
  await world.end(A).done(requests[0] as Asked, 1n);
  t.true((await sent(world))[0]?.body.includes('{tag}a'));
  ignore(world.client.put('{tag}c', 'value', { ifAbsent: true }));
  ignore(world.client.get('{tag}c', { reads: 'stale' }));
  t.is(order.allUnblocked(), null);
});

test('two writes to one key are resent in order if the first is rejected as overloaded', async (t) => {
  const world = await attached();
  const commit = (): Promise<bigint> =>
    world.client.atomic([{ put: 'key', value: '2' }]).then(({ revision }) => revision);
  const puts = [world.client.put('key', '1'), commit()];
  const [first, second] = (await sent(world)) as [Asked, Asked];
  await world.end(A).fail(first, codes.KV_OVERLOADED.wire);
  await world.end(A).say(op.DONE, second.messageId, DoneOutcome.early, number(8, 0n));
  t.deepEqual(await sent(world), []);
  const again = await sent(world, 200);
  t.deepEqual(again.map(distanceOf), [0, 1]);
  for (const [index, { messageId }] of again.entries())
    await world.end(A).say(op.DONE, messageId, DoneOutcome.applied, number(8, BigInt(index + 1)), number(8, 0n));
  t.deepEqual(await Promise.all(puts), [1n, 2n]);
});

for (const isRetriedFirst of [false, true])
  test(`when the first of two reads of a key is retried, the second never returns older data, even if its reply arrives ${isRetriedFirst ? 'after' : 'before'} the retry's reply`, async (t) => {
    const world = await attached();
    const reads = [world.client.get('key'), world.client.get('key')];
    const [first, second] = await sent(world);
    await world.end(A).fail(first as Asked, codes.KV_OVERLOADED.wire);
    if (!isRetriedFirst) await reply(world, second, 'old');
    const again = await sent(world, 200);
    await reply(world, again[0], 'new');
    if (isRetriedFirst) await reply(world, second, 'old');
    await reply(world, again[1] ?? (await sent(world))[0], 'new');
    t.deepEqual(await Promise.all(reads), ['new', 'new']);
  });

test('a queued request that is aborted or times out has no effect and does not block the next one', async (t) => {
  const world = await attached();
  const aborter = new AbortController();
  ignore(world.client.get('key'));
  const aborted = world.client.put('key', 'aborted', { signal: aborter.signal });
  const late = t.throwsAsync(world.client.put('key', 'late', { timeoutMs: TIMEOUT_MS / 4 }), {
    code: 'KV_DEADLINE',
    message: /earlier operations on the key/,
  });
  ignore(world.client.put('key', 'last'));
  aborter.abort();
  await t.throwsAsync(aborted, { code: 'KV_ABORTED' });
  const [read] = await sent(world, TIMEOUT_MS / 2);
  await late;
  await world.end(A).say(op.GOTK, (read as Asked).messageId, NOTHING_THERE);
  const writes = (await sent(world)).filter(({ opcode }) => opcode === 'PUTK');
  t.deepEqual(
    writes.map(({ body }) => body.includes('last')),
    [true],
  );
});

test('a queued write delays a lock request with the same hash tag by less than half a second', async (t) => {
  const world = await attached();
  ignore(world.client.get('{tag}a'));
  ignore(world.client.put('{tag}a', 'value'));
  ignore(world.client.lock('{tag}'));
  ignore(world.client.lock('other'));
  t.deepEqual(opcodesOf(await sent(world)), ['GETK', 'LCKK']);
  t.true(opcodesOf(await sent(world, 450)).includes('LCKK'));
});

test('a lock release waits for earlier writes with the same hash tag as long as those keep completing', async (t) => {
  const world = await attached();
  const locking = world.client.lock('{tag}', { fetch: false });
  await world.end(A).say(op.LKDK, ((await sent(world))[0] as Asked).messageId, number(8, 9n), NOTHING_THERE);
  const lock = await locking;
  for (let write = 0; write < 10; write += 1) ignore(world.client.put(`{tag}${write}`, 'value', { fence: lock }));
  ignore(lock.release());
  const writes = await sent(world);
  t.deepEqual(opcodesOf(writes), Array(10).fill('PUTK'));
  for (const write of writes.slice(0, -1)) {
    await world.pass(50);
    t.deepEqual(await sent(world, 50), []);
    await world.end(A).done(write, 1n);
  }
  await world.end(A).done(writes.at(-1) as Asked, 1n);
  t.deepEqual(opcodesOf(await sent(world)), ['ULKK']);
});

test('a queued write times out with KV_DEADLINE, not with the error of an earlier write', async (t) => {
  const world = await attached();
  for (const value of ['1', '2']) ignore(world.client.put('key', value));
  const large = 'x'.repeat(100_000); // A large value is not pipelined.
  const last = t.throwsAsync(world.client.put('key', large, { timeoutMs: 1000 }), { code: 'KV_DEADLINE' });
  await world.end(A).fail((await sent(world))[0] as Asked, codes.KV_OVERLOADED.wire);
  await world.end(A).done((await sent(world, 200))[0] as Asked, 1n);
  for (let step = 0; step < 20; step += 1) await world.pass(50);
  await last;
});

test('on process exit, all queued writes are sent in order', async (t) => {
  const world = await attached();
  ignore(world.client.getAndDelete('key'));
  ignore(world.client.put('key', 'first'));
  ignore(world.client.get('key'));
  ignore(world.client.put('key', 'second'));
  ignore(world.client.delete('key'));
  world.client.dispatcher.order.flushWrites();
  const requests = await sent(world);
  t.deepEqual(opcodesOf(requests), ['GETK', 'PUTK', 'PUTK', 'DELK']);
  t.true(requests[1]?.body.includes('first'));
});

test('the client that a node uses to serve HTTP API requests sends concurrent calls for one key immediately instead of queueing them', async (t) => {
  const world = await attached();
  const context = { settings: { address: A }, clusterMap: {}, ports: { timers: world.time } } as unknown as NodeContext;
  const { keys } = new Clients(context, () => world.client as never);
  ignore(keys.getAndDelete('key'));
  ignore(keys.incr('key'));
  ignore(keys.get('key'));
  ignore(keys.atomic([{ get: 'key' }, { delete: 'key' }]));
  ignore(keys.delete('key'));
  const requests = await sent(world);
  t.deepEqual(opcodesOf(requests), ['GETK', 'INCR', 'GETK', 'MGET', 'DELK']);
  t.is(distanceOf(requests[4] as Asked), 0);
});

test('in the wire protocol, write operations accept the `follows` flag, which tells the node to apply a write only after the previous one', (t) => {
  const writes = operations.filter(
    ({ writesKey, payload, name }) => writesKey !== 'never' && payload !== null && name !== 'PUTS',
  );
  t.true(writes.length > 5);
  for (const { name, flags } of writes) t.not(flags & WriteFlag.follows, 0, name);
});

test('a release names its fenced write, and is repeated behind it if the node must evict keys first', async (t) => {
  const world = await attached();
  const locking = world.client.lock('{tag}', { fetch: false });
  await world.end(A).say(op.LKDK, ((await sent(world))[0] as Asked).messageId, number(8, 9n), NOTHING_THERE);
  const lock = await locking;
  ignore(world.client.put('{tag}a', 'value', { fence: lock }));
  ignore(lock.release());
  const [write, release] = (await sent(world)) as [Asked, Asked];
  t.is(distanceOf(release), 1);
  await world.end(A).fail(write, codes.KV_OVERLOADED.wire);
  await world.end(A).say(op.DONE, release.messageId, DoneOutcome.early, number(8, 0n));
  t.deepEqual(await sent(world), []);
  const again = await sent(world, 200);
  t.deepEqual(opcodesOf(again), ['PUTK', 'ULKK']);
  t.deepEqual(again.map(distanceOf), [0, 1]);
});

test('a digest is pipelined as a read only behind a write that certainly stores a small value', async (t) => {
  const world = await attached();
  ignore(world.client.put('small', 'value'));
  ignore(world.client.cas('unknown', 1n, 'value'));
  for (const key of ['small', 'unknown']) ignore(world.client.digest(key));
  t.deepEqual(opcodesOf(await sent(world)), ['PUTK', 'CASK', 'GETL']);
  t.false(world.client.dispatcher.order.hasSmallWrite('unknown'));
});
