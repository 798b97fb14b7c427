/** Leases in real time, against real nodes (L3, L4). */

import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { reservePort } from '../../../tools/reserve-port.ts';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { clusterFor } from '../../helpers/process-cluster.ts';

/** Long enough that a busy machine does not miss a renewal. */
const LEASE_MS = 3000;

test('L3: a lock stays held beyond its first lease while its client renews it', async (t) => {
  const { address } = await readyNode(t);
  await using holder = await connect(address, { leaseMs: LEASE_MS });
  await using other = await connect(address);
  const lock = await holder.lock('renewed');
  // Without renewal, the node would release the lock after 1.2 leases.
  await sleep(1.5 * LEASE_MS);
  t.true(lock.held);
  lock.assertHeld();
  t.is(await other.tryLock('renewed'), null);
  await lock.release();
});

test('L4: a client treats its lock as lost when the node is frozen, and the key does not stay locked', async (t) => {
  const cluster = clusterFor(t, { addresses: [`127.0.0.1:${await reservePort()}`] });
  await cluster.node(0).start();
  const holder = await cluster.connect({ leaseMs: LEASE_MS });
  t.teardown(() => holder.close());
  const lock = await holder.lock('frozen');
  lock.assertHeld();
  void cluster.node(0).signal('SIGSTOP');
  await once(lock.signal, 'abort');
  t.false(lock.held);
  t.is(lock.signal.reason.code, 'KV_LOCK_LOST');
  void cluster.node(0).signal('SIGCONT');
  await using other = await cluster.connect();
  const next = await other.lock('frozen', { waitMs: 20_000 });
  t.true(next.token > lock.token);
  await next.release();
});
