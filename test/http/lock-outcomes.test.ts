/** The responses to a lock request over HTTP, in virtual time. The test sends the primaries' replies itself. */
import test from 'ava';
import { CLOCK_DRIFT } from '../../src/base/clock-drift.ts';
import { KeyvalError } from '../../src/errors.ts';
import type { Call } from '../../src/http/call.ts';
import { acquireLock } from '../../src/http/locks.ts';
import { Parameters } from '../../src/http/parameters.ts';
import { statusOf } from '../../src/http/responses.ts';
import { SUPERUSER } from '../../src/node/access/access.ts';
import { LKDK, WAIT } from '../../src/protocol/opcode.ts';
import { WRITE_SPAN } from '../../src/protocol/write.ts';
import { number } from '../../tools/fuzz/world/frames.ts';
import { A, ATTACHMENT, B, ClientWorld } from '../client/support/world.ts';

const WAIT_MS = 13_000;

/** Starts a lock request and returns once it is queued at node A. */
async function inLine() {
  const world = await ClientWorld.connected({ version: 1, primaries: [0] });
  const { dispatcher } = world.client;
  const { ports } = dispatcher;
  const stopping = new AbortController();
  const told = { status: 0, waitedMs: -1 };
  const call = {
    caller: SUPERUSER,
    key: Buffer.from('job'),
    query: new Parameters(`lease=1m&wait=${WAIT_MS}`, ['lease', 'wait']),
    node: { context: { ports, random: ports.random } },
    clients: { withLockClient: (_: number, work: (through: unknown) => unknown) => work(dispatcher) },
    exchange: {
      connection: { signal: stopping.signal },
      responseHeaders: [],
      body: async () => undefined,
      reserve: () => undefined,
      respond: (status: number, body: Buffer) => Object.assign(told, { status }, JSON.parse(`${body}`)),
    },
  };
  acquireLock(call as unknown as Call).catch((error) => Object.assign(told, { status: statusOf(error) }));
  const node = world.end(A);
  await world.rest();
  await node.done(node.only(), ATTACHMENT);
  const request = node.only();
  await node.say(WAIT, request.messageId);
  const grant = () => node.say(LKDK, request.messageId, number(8, 9n));
  const stop = () => {
    stopping.abort(new KeyvalError('KV_STOPPING', 'the node is stopping'));
    return world.rest();
  };
  return { world, node, request, told, grant, stop };
}

test('L4: the wait time that a lock response reports (waitedMs) is reduced by the maximum clock drift, so that it is never too high', async (t) => {
  const { world, node, told, grant } = await inLine();
  await world.pass(12_000);
  await grant();
  await world.pass(2000);
  await node.kept(node.only(), [0], []);
  await node.done(node.only(), 0n);
  t.like(told, { status: 200, waitedMs: Math.floor(12_000 / (1 + CLOCK_DRIFT)) });
});

test('L21: a handle is returned only after a renewal that follows the grant, so its lease is fresh after any wait', async (t) => {
  const { world, node, told, grant } = await inLine();
  await world.pass(12_000);
  await grant();
  const renewal = node.only();
  t.deepEqual([renewal.opcode, told.status], ['KEEP', 0]);
  await node.kept(renewal, [0], []);
  await node.done(node.only(), 0n);
  t.is(told.status, 200);
});

for (const [fate, status] of [
  ['confirmed', 503],
  ['unanswered', 504],
] as const) {
  for (const what of ['a granted lock that cannot be renewed', 'a lock request on a stopping node']) {
    test(`R24: ${what} results in HTTP ${status} if the node's attempt to release the lock or cancel the wait is ${fate}`, async (t) => {
      const { world, node, told, grant, stop } = await inLine();
      await world.pass(100);
      if (what.includes('grant')) {
        await grant();
        t.is(node.only().opcode, 'KEEP');
        await world.pass(6000);
      } else await stop();
      const leave = node.only();
      t.is(leave.opcode, 'CLOS');
      await (fate === 'confirmed' ? node.kept(leave, [0], []) : world.pass(6000));
      t.is(told.status, status);
    });
  }
}

for (const [passedMs, leftMs] of [
  [9000, 4000],
  [WAIT_MS + 500, 1],
] as const) {
  test(`L5: after a failover, a queued lock request is resent with its remaining timeout of ${leftMs} ms`, async (t) => {
    const { world, request } = await inLine();
    t.is(request.body.readUIntBE(WRITE_SPAN, 6), WAIT_MS);
    await world.pass(passedMs);
    await world.end(B).push({ version: 2, primaries: [1], self: 1 });
    t.is(world.end(B).only().body.readUIntBE(WRITE_SPAN, 6), leftMs);
  });
}
