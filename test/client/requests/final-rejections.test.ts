/** R24: the client reports "not done" only when no earlier attempt can still take effect. */
import test from 'ava';
import type { Client } from '../../../src/client/client.ts';
import { leavesWriteInDoubt } from '../../../src/client/requests/error-classification.ts';
import { Operation } from '../../../src/client/requests/operation.ts';
import { type Code, codes, KeyvalError } from '../../../src/errors.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { WRITE_FLAGS, WriteFlag } from '../../../src/protocol/write.ts';
import { A, type Asked, ClientWorld } from '../support/world.ts';

const table = { version: 1, primaries: [0], members: [A] };

async function attachedWorld(): Promise<ClientWorld> {
  const world = new ClientWorld([A]);
  await world.rest();
  await world.end(A).welcome(table);
  await world.attach(A, 'key');
  return world;
}

/** Returns the write that the node has received since the last call. */
async function nextWrite(world: ClientWorld): Promise<Asked> {
  await world.pass(200);
  const writes = world
    .end(A)
    .asked()
    .filter(({ opcode }) => opcode !== 'KEEP');
  if (writes.length !== 1) throw new Error(`expected one write, got ${writes.map(({ opcode }) => opcode)}`);
  return writes[0] as Asked;
}

async function reconnect(world: ClientWorld): Promise<void> {
  await world.end(A).break();
  await world.pass(500);
  await world.end(A).welcome(table);
}

function isOnlyAttempt({ body }: Asked): boolean {
  return ((body[WRITE_FLAGS] as number) & WriteFlag.onlyAttempt) !== 0;
}

const conditionalCalls: Record<string, (client: Client) => Promise<unknown>> = {
  'put with ifAbsent': (client) => client.put('key', 'value', { ifAbsent: true }),
  'delete with ifRevision': (client) => client.delete('key', { ifRevision: 5n }),
  tryLock: (client) => client.tryLock('key'),
};

for (const [name, call] of Object.entries(conditionalCalls)) {
  test(`the client flags a ${name} request as having no duplicate in flight only if all earlier attempts to send it got a reply`, async (t) => {
    const world = await attachedWorld();
    call(world.client).catch(() => undefined);
    const first = await nextWrite(world);
    t.true(isOnlyAttempt(first));
    await world.end(A).fail(first, codes.KV_OVERLOADED.wire);
    t.true(isOnlyAttempt(await nextWrite(world)), 'the first attempt was answered');
    await reconnect(world);
    const third = await nextWrite(world);
    t.false(isOnlyAttempt(third), 'the second attempt may still arrive');
    await world.end(A).fail(third, codes.KV_OVERLOADED.wire);
    t.false(isOnlyAttempt(await nextWrite(world)), 'the second attempt may still arrive');
  });
}

for (const code of ['KV_OUT_OF_MEMORY', 'KV_FORBIDDEN', 'KV_DEADLINE', 'KV_VERSION', 'KV_NO_SESSION'] as const) {
  test(`a write fails with KV_AMBIGUOUS if its first attempt gets no reply and its retry gets ${code}`, async (t) => {
    const world = await attachedWorld();
    const failure = t.throwsAsync(world.client.put('key', 'value'), { code: 'KV_AMBIGUOUS' });
    await nextWrite(world);
    await reconnect(world);
    await world.end(A).fail(await nextWrite(world), codes[code].wire);
    await failure;
  });
}

test("when a write is retried after getting no reply, only errors about the key's state, such as KV_CONFLICT, prove that it was never applied", (t) => {
  const ignore = (): void => undefined;
  const write = new Operation(op.PUTK, 'key', null, 0, ignore, ignore);
  const notDone = (Object.keys(codes) as Code[]).filter((code) => codes[code].outcome === 'not-done');
  const inDoubt = (code: Code): boolean => leavesWriteInDoubt(write, new KeyvalError(code, 'failed'));
  t.deepEqual(notDone.filter(inDoubt), []);
  write.unknown = true;
  t.deepEqual(notDone.filter((code) => !inDoubt(code)).sort(), [
    'KV_CONFLICT',
    'KV_DEADLOCK',
    'KV_FENCED',
    'KV_LOCK_BUSY',
    'KV_NOT_HELD',
    'KV_NOT_INTEGER',
  ]);
});

test("a request fails with KV_VERSION, and is not sent, if its operation's minVersion is above the node's", async (t) => {
  const world = await attachedWorld();
  const request = new Promise((resolve, reject) => {
    const put = new Operation(op.PUTK, 'key', Uint8Array.of(1), Number.POSITIVE_INFINITY, resolve, reject);
    world.client.dispatcher.submit(Object.assign(put, { row: { ...put.row, minVersion: PROTOCOL_VERSION + 1 } }));
  });
  const message = /^put requires protocol version \d+, but 127.0.0.1:6234 has version \d+; upgrade every node first/;
  await t.throwsAsync(request, { code: 'KV_VERSION', message });
  await world.rest();
  t.deepEqual(world.end(A).asked(), []);
});
