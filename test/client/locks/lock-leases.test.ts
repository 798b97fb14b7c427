// L3: tests locks with their own lease and locks without renewal. Scripted clients use a manual clock.

import test from 'ava';
import { startNode } from '../../../src/index.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { number } from '../../../tools/fuzz/world/frames.ts';
import { until } from '../../../tools/until.ts';
import { connect } from '../../helpers/connect.ts';
import { httpOf } from '../../helpers/http.ts';
import { A, ATTACHMENT, ClientWorld, NOTHING_THERE } from '../support/world.ts';

const LEASE_MS = 3000;

test('L3: locks with the same lease duration share one session until the client closes', async (t) => {
  await using node = await startNode({ port: 0, logLevel: 'silent' });
  await node.ready();
  await using other = await connect(node.address);
  const client = await connect(node.address);
  const sessions = async (): Promise<number> => {
    const { nodes } = await other.status();
    return nodes.reduce((sum, one) => sum + (one.state === 'up' ? one.sessions : 0), 0);
  };
  const first = await client.lock('{lease}1', { leaseMs: 2000 });
  const second = await client.lock('{lease}2', { leaseMs: 2000 });
  const third = await client.lock('{lease}3', { leaseMs: 3000 });
  t.is(await sessions(), 2, 'all locks are in one partition');
  t.is(await client.tryLock('{lease}1'), null);
  await Promise.all([first, second, third].map((lock) => lock.put('guarded')));
  const closing = client.close();
  for (const leaseMs of [2000, 4000]) {
    await t.throwsAsync(client.lock('late', { leaseMs }), { code: 'KV_CLOSED' });
    await closing;
  }
  t.false(first.held);
  const next = await other.lock('{lease}1');
  t.is(next.value, 'guarded');
});

test('a lock with renew: false expires after its lease unless it is extended', async (t) => {
  const world = await ClientWorld.connected({ version: 1, primaries: [0] }, { leaseMs: LEASE_MS });
  const node = world.end(A);
  await world.attach(A, 'k');
  const taking = world.client.lock('k', { renew: false });
  await world.rest();
  await node.say(op.LKDK, node.only().messageId, number(8, ATTACHMENT + 5n), NOTHING_THERE);
  const lock = await taking;
  const losses: string[] = [];
  lock.on('lost', ({ cause, error }) => losses.push(`${cause}: ${error.message}`));
  const renew = async (): Promise<void> => {
    await world.pass(LEASE_MS / 2);
    for (const asked of node.asked()) if (asked.opcode === 'KEEP') await node.kept(asked, [0], []);
  };
  for (let times = 0; times < 4; times += 1) {
    await renew();
    lock.extend();
  }
  t.true(lock.held, 'the extended lock outlives its original lease');
  t.throws(() => lock.extend(0), { code: 'KV_USAGE' });
  t.throws(() => lock.extend(60_001), { code: 'KV_USAGE' });
  lock.extend(LEASE_MS / 2 + 100);
  await renew();
  t.true(lock.held);
  await world.pass(100);
  t.deepEqual(losses, ["lease: the lock on 'k' is lost: its lease expired, and it was acquired with renew: false"]);
  t.false(lock.held);
  t.throws(() => lock.extend(), { code: 'KV_LOCK_LOST' });
  t.true(
    node.asked().some(({ opcode }) => opcode === 'ULKK'),
    'the client releases the expired lock',
  );
});

test('the lease of a lock with renew: false starts at the grant, not at the request', async (t) => {
  const world = await ClientWorld.connected({ version: 1, primaries: [0] }, { leaseMs: LEASE_MS });
  const node = world.end(A);
  await world.attach(A, 'k');
  const taking = world.client.lock('k', { renew: false });
  await world.rest();
  const asked = node.only();
  await node.say(op.WAIT, asked.messageId);
  const pass = async (ms: number): Promise<void> => {
    for (let passed = 0; passed < ms; passed += 500) {
      await world.pass(500);
      for (const one of node.asked()) if (one.opcode === 'KEEP') await node.kept(one, [0], []);
    }
  };
  await pass(2 * LEASE_MS);
  await node.say(op.LKDK, asked.messageId, number(8, ATTACHMENT + 5n), NOTHING_THERE);
  const lock = await taking;
  await pass(LEASE_MS - 500);
  t.true(lock.held);
  await pass(500);
  t.false(lock.held);
});

test('L18: locks with 50 different lease lengths need only a few connections', async (t) => {
  await using node = await startNode({ port: 0, logLevel: 'silent' });
  await node.ready();
  await using client = await connect(node.address);
  const count = async (what: 'connections' | 'sessions'): Promise<number> => {
    const [status] = (await client.status()).nodes;
    return status?.state === 'up' ? status[what] : Number.NaN;
  };
  const leases = Array.from({ length: 50 }, (_, index) => 20_000 + index);
  await Promise.all(leases.map((leaseMs) => client.lock(`{lease}${leaseMs}`, { leaseMs })));
  t.is(await count('sessions'), 7, 'six exact leases and one rounded lease');
  await until(async () => (await count('connections')) >= 15);
  t.is(await count('connections'), 15, "two for each session, and the client's own");
  const ask = httpOf(node.address);
  for (const leaseMs of leases) {
    const { session } = (await ask(`POST /lock/job?lease=${leaseMs}`)).json;
    await ask(`DELETE /lock/job?session=${session}`);
  }
  t.is(await count('sessions'), 7);
  t.true((await count('connections')) <= 17, 'HTTP adds at most its socket and one internal client');
});
