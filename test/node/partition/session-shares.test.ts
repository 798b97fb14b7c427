/** The users' shares of a partition's sessions and lock waits, at the real limits. */

import test from 'ava';
import { LockMode } from '../../../src/base/lock-mode.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import { WAITS_MAX } from '../../../src/node/partition/admission.ts';
import type { PartitionReplica } from '../../../src/node/partition/partition-replica.ts';
import { ATTACHMENTS_MAX } from '../../../src/replication/attachments.ts';
import { PartitionState } from '../../../src/state/partition-state.ts';
import { contextOf } from '../support/context.ts';

const KEY = Buffer.from('key');

function setUp(names: readonly string[]): { context: NodeContext; state: PartitionState } {
  const context = contextOf();
  context.access.replace({ users: names.map((name) => ({ name, certificate: name })) });
  return { context, state: new PartitionState(context.arena, () => KEY, context.feedBudget) };
}

function attach({ attachments }: PartitionState, user: number): number {
  const operation = attachments.size + 1;
  const session = Buffer.alloc(16);
  session.writeUInt32BE(operation);
  const slot = attachments.add({ epoch: 1, operation, session, leaseMs: 1000, name: KEY });
  attachments.setUser(slot, user);
  return slot;
}

for (const [names, share] of [
  [['anna', 'ben'], 7 / 8],
  [['anna'], 1],
] as const) {
  test(`in a cluster with ${names.length} user accounts, one user can fill ${share} of a partition's quota of queued lock requests`, (t) => {
    const { context, state } = setUp(names);
    attach(state, 1);
    // Millions of real waits would take too long, so the session only claims to have them.
    let waiting = WAITS_MAX * share - 100;
    state.locks.waitCount = (): number => waiting;
    while (waiting < WAITS_MAX && context.shares.admitWait(1, state, waiting)) waiting += 1;
    t.is(waiting, WAITS_MAX * share);
    t.true(context.shares.admitWait(2, state, waiting));
  });

  test(`in a cluster with ${names.length} user accounts, one user can fill ${share} of a partition's quota of sessions`, (t) => {
    const { context, state } = setUp(names);
    while (state.attachments.size < ATTACHMENTS_MAX && context.shares.admitSession(1, state, 0)) attach(state, 1);
    t.is(state.attachments.size, ATTACHMENTS_MAX * share);
    t.true(context.shares.admitSession(2, state, 0));
  });
}

test('when expired locks that are waiting out their lock-delay (`delayMs`) use too much memory, only new locks with a lock-delay are rejected', (t) => {
  const context = contextOf({ settings: { memoryBytesMax: 2 ** 20 } });
  context.access.replace({ users: ['anna', 'ben'].map((name) => ({ name, certificate: name })) });
  const state = new PartitionState(context.arena, () => KEY, context.feedBudget);
  context.replicas.push({ state } as PartitionReplica);
  const { locks } = state;
  for (let sequence = 1; sequence <= 1000; sequence += 1) {
    const key = Buffer.from(`key ${sequence}`);
    const request = locks.requests.take(0, sequence, LockMode.exclusive, 0);
    locks.acquire(key, 0, key.length, request, 1, sequence, 0, true);
    locks.requests.abandon(request, 1000);
  }
  t.false(context.shares.admitLockBytes(1, 200, true));
  t.true(context.shares.admitLockBytes(2, 200, false));
});
