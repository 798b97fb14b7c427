/** L4: a grant that ends an outage can arrive before the first renewal of the session. */
import test from 'ava';
import type { LockOptions } from '../../../src/client/input/lock-options.ts';
import { OUTAGE_MS } from '../../../src/client/requests/availability.ts';
import { codes } from '../../../src/errors.ts';
import { LostCause } from '../../../src/protocol/client-codec.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { number } from '../../../tools/fuzz/world/frames.ts';
import { A, type Asked, ATTACHMENT, ClientWorld, NOTHING_THERE } from '../support/world.ts';

const LEASE_MS = 1200;

/** Requests a lock from a node that renews nothing for `outageMs` and then grants it. */
async function grantAfter(outageMs: number, options: LockOptions = {}) {
  const world = await ClientWorld.connected({ version: 1, primaries: [0] }, { leaseMs: LEASE_MS });
  await world.attach(A, 'job');
  const node = world.end(A);
  const pass = async (ms: number) => {
    for (let passed = 0; passed < ms; passed += 10) await world.pass(10);
    return node.asked().map(({ opcode }) => opcode);
  };
  const call = world.client.lock('job', options);
  call.catch(() => undefined);
  await world.rest();
  const request = node.only();
  await pass(outageMs);
  await node.say(op.LKDK, request.messageId, number(8, ATTACHMENT + 5n), NOTHING_THERE);
  const [renewal] = node.asked() as [Asked];
  return { world, node, call, renewal, pass };
}

for (const outageMs of [LEASE_MS - 10, 2 * LEASE_MS]) {
  test(`a lock that is granted after an outage of ${outageMs} ms starts with a renewed lease`, async (t) => {
    const { node, call, renewal, pass } = await grantAfter(outageMs);
    await pass(50);
    await node.kept(renewal, [0], []);
    t.false((await pass(LEASE_MS / 2)).includes('ULKK'));
    t.true((await call).held);
  });
}

test('a grant does not wait for a renewal if half of the lease is left', async (t) => {
  const { call, renewal } = await grantAfter(LEASE_MS / 2);
  t.falsy(renewal);
  t.true((await call).held);
});

test('a late grant fails with KV_LOCK_LOST if the renewal shows that the session has ended', async (t) => {
  const { node, call, renewal, pass } = await grantAfter(LEASE_MS);
  await node.kept(renewal, [], []);
  await pass(10);
  await t.throwsAsync(call, { code: 'KV_LOCK_LOST', message: /the session had ended/ });
});

test('a late grant fails with KV_LOCK_LOST if no renewal succeeds within one lease', async (t) => {
  const { call, pass } = await grantAfter(LEASE_MS);
  await pass(LEASE_MS);
  await t.throwsAsync(call, { code: 'KV_LOCK_LOST', message: /granted after its lease/ });
});

for (const awaited of ['a renewal', 'the check for a break'])
  test(`a late grant with failFast waits for ${awaited} only as long as a failover takes`, async (t) => {
    const leaseMs = 2 * OUTAGE_MS;
    const world = await ClientWorld.connected({ version: 1, primaries: [0] }, { leaseMs });
    await world.attach(A, 'job');
    const node = world.end(A);
    const pass = async (ms: number) => {
      for (let passed = 0; passed < ms; passed += 10) await world.pass(10);
    };
    await pass(leaseMs - 1500);
    const call = world.client.lock('job', { failFast: true }).catch((error) => error.code);
    await pass(1400);
    const request = node.asked().find(({ opcode }) => opcode === 'LCKK') as Asked;
    await node.say(op.LKDK, request.messageId, number(8, ATTACHMENT + 5n), NOTHING_THERE);
    if (awaited !== 'a renewal') await node.say(op.LOST, 0, number(2, 0), number(8, ATTACHMENT + 5n), LostCause.broken);
    await pass(OUTAGE_MS + 10);
    t.is(await Promise.race([call, 'pending']), 'KV_UNREACHABLE');
  });

test('a late grant is released if the call is aborted before the renewal', async (t) => {
  const aborter = new AbortController();
  const { node, call, renewal, pass } = await grantAfter(LEASE_MS, { signal: aborter.signal });
  aborter.abort();
  await t.throwsAsync(call, { code: 'KV_ABORTED' });
  await node.kept(renewal, [0], []);
  t.true((await pass(10)).includes('ULKK'));
});

test('a late grant fails with KV_LOCK_LOST if it is broken before the renewal', async (t) => {
  const { world, node, call, renewal } = await grantAfter(LEASE_MS);
  await node.say(op.LOST, 0, number(2, 0), number(8, ATTACHMENT + 5n), LostCause.broken);
  await node.kept(renewal, [0], []);
  await world.pass(10);
  await node.fail(node.only(), codes.KV_NOT_HELD.wire);
  await t.throwsAsync(call, { code: 'KV_LOCK_LOST', message: /an operator broke it/ });
});

test('a late grant is released while close() waits for other calls', async (t) => {
  const { world, node, call, renewal, pass } = await grantAfter(LEASE_MS);
  void world.client.get('other').catch(() => undefined);
  void world.client.close();
  await node.kept(renewal, [0], []);
  t.true((await pass(20)).includes('ULKK'));
  await t.throwsAsync(call, { code: 'KV_CLOSED' });
});
