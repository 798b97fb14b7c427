/** The routes under /locks, against three real nodes with users. */

import test, { type ExecutionContext } from 'ava';
import type { LockDocument, LockListDocument, WaitGraphDocument } from '../../src/documents/lock-json.ts';
import type { Client } from '../../src/index.ts';
import { until } from '../../tools/until.ts';
import { type Ask, httpOf, jsonWhen } from '../helpers/http.ts';
import { PASSWORD } from '../helpers/users.ts';
import { dashboardCluster } from '../ui/support/cluster.ts';
import { queueFor } from '../ui/support/locks.ts';

const PORT = 24_660;
const HTML = '<img src=x onerror=alert(1)>\u001b[2J';
const FORBIDDEN = { status: 403, json: { code: 'KV_FORBIDDEN' } };

async function start(t: ExecutionContext, port: number) {
  const { nodes, connect } = await dashboardCluster(t, port, '--partitions', '8');
  const as = (user: string): Ask => httpOf(nodes.endpoints[0] as string, { auth: `${user}:${PASSWORD}` });
  const named = (name: string): Promise<Client> => connect({ name });
  return { nodes, named, ops: as('ops'), shop: as('shop') };
}

const read = jsonWhen<LockListDocument>;

function keysOf({ locks }: LockListDocument): string[] {
  return locks.map((lock) => (lock.key ?? lock.key64) as string).sort();
}

test.serial('a user can list, search, inspect and forcibly release locks only as its permissions allow', async (t) => {
  const { named, ops, shop } = await start(t, PORT);
  const [alice, bob, hostile] = await Promise.all([named('Alice'), named('Bob'), named(HTML)]);
  await Promise.all(Array.from({ length: 1100 }, (_, index) => alice.lock(`bulk/${index}`)));
  const order = await alice.lock('shop/order', { label: 'Checkout' });
  const { granted } = await queueFor(bob, 'shop/order');
  await hostile.lock(Uint8Array.of(0xff, 0x6b), { label: HTML });
  await hostile.lock(HTML);
  await hostile.lock('x'.repeat(2000));
  await Promise.all(Array.from({ length: 6 }, () => alice.semaphore('kind/gpu', 20).acquire({ permits: 2 })));
  await alice.register('kind/service', 'address');
  await new Promise((resolve) => {
    const lead = ({ signal }: { signal: AbortSignal }) =>
      new Promise((end) => resolve(signal.addEventListener('abort', end)));
    alice.lead('kind/boss', { value: 'alice', label: 'custom' }, lead).catch(() => undefined);
  });

  const all = await read(ops, '/locks');
  t.like(all, { matching: 1107, truncated: true, unsearched: 0, locks: { length: 100 } });
  t.like(all.locks[0], { key: 'shop/order', kind: 'lock', waiterCount: 1, holders: [{ token: `${order.token}` }] });
  for (const search of ['P/ORD', 'checkOUT', 'bob'])
    t.deepEqual(keysOf(await read(ops, `/locks?search=${search}`)), ['shop/order']);
  t.deepEqual(keysOf(await read(ops, '/locks?search=bulk/1099&limit=1')), ['bulk/1099']);
  t.deepEqual(keysOf(await read(ops, '/locks?search=%5Cxffk')), ['/2s=']);
  const found = await read(ops, '/locks?search=%3Cimg');
  t.deepEqual(keysOf(found), ['/2s=', HTML, 'x'.repeat(1024)]);
  t.deepEqual(
    found.locks.flatMap((lock) => (lock.isKeyTruncated ? lock.keyBytes : [])),
    [2000],
  );
  t.like(await read(ops, '/locks?key=%FFk'), { key64: '/2s=', lock: { holders: [{ name: HTML, label: HTML }] } });
  const { locks } = await read(ops, '/locks?prefix=kind/');
  const kinds = Object.fromEntries(locks.map((lock): [string, LockDocument] => [lock.kind, lock]));
  t.like(kinds, {
    leader: { key: 'kind/boss' },
    registration: { key: 'kind/service' },
    semaphore: { key: 'kind/gpu', limit: 20, permitsHeld: 12, holderCount: 6 },
  });
  for (const query of ['?limit=0', '?limit=1001', `?search=${'a'.repeat(257)}`, '?key=', '?key=a&limit=1', '/graph?x'])
    t.is((await ops(`GET /locks${query}`)).status, 400, query);

  // The result that `ops` has just read is not shared with a caller that lacks the permission.
  for (const query of ['', '?prefix=shop', '?prefix=prices/', '?search=shop/', '?key=bulk/1', '?key=none', '/graph']) {
    await ops(`GET /locks${query}`);
    t.like(await shop(`GET /locks${query}`), FORBIDDEN, query);
  }
  t.like(await read(shop, '/locks?prefix=shop/&search=alice'), { matching: 1, truncated: false });
  await queueFor(bob, 'bulk/1');
  t.like(await read(shop, '/locks/graph?prefix=shop/'), { waitCount: 1, waits: [{ key: 'shop/order' }] });
  t.like(await read(shop, '/locks?key=shop/order'), { lock: { waiters: [{ name: 'Bob' }] } });

  const breaking = `DELETE /locks?key=shop/order&token=${order.token}`;
  t.like(await shop(breaking), FORBIDDEN);
  for (const token of ['', '&token=', '&token=x'])
    t.is((await ops(`DELETE /locks?key=shop/order${token}`)).status, 400);
  t.like(await ops('DELETE /locks?key=shop/order&token=1'), { status: 409, json: { code: 'KV_NOT_HELD' } });
  t.true(order.held);
  const { json } = await ops(breaking);
  t.like(json, { broken: [{ name: 'Alice', cause: 'broken' }], lock: { holders: [{ name: 'Bob' }] } });
  t.regex(json.broken[0].by, /^ops@.* \(HTTP\)$/);
  await until(() => !order.held);
  // A repeated request gets the same reply, and leaves the next holder alone.
  t.like(await ops(breaking), { status: 200, json: { lock: { holders: [{ token: `${(await granted).token}` }] } } });
  t.like(await read(ops, '/locks?key=shop/order'), { losses: { length: 1 } });
});

test.serial(
  '/locks/graph reports a deadlock while the cluster is healthy, and marks its result as incomplete once most nodes are down',
  async (t) => {
    const { nodes, named, ops } = await start(t, PORT + 1);
    const [alice, bob] = await Promise.all([named('Alice'), named('Bob')]);
    const carol = await named('Carol');
    await Promise.all(Array.from({ length: 40 }, (_, index) => carol.lock(`bulk/${index}`)));
    await queueFor(alice, 'bulk/0');
    await Promise.all([alice.lock('a'), bob.lock('b')]);
    await Promise.all([queueFor(alice, 'b'), queueFor(bob, 'a')]);
    const graph = await jsonWhen<WaitGraphDocument>(ops, '/locks/graph?limit=2');
    t.like(graph, { waitCount: 3, cycleCount: 1, cycles: [{ length: 2, isCertain: false }], isComplete: true });
    t.deepEqual(graph.waits.map(({ from, to, cycle }) => `${from.name} ${to?.name} ${cycle}`).sort(), [
      'Alice Bob 1',
      'Bob Alice 1',
    ]);

    void nodes.node(2).signal('SIGSTOP');
    const frozen = await ops('GET /locks');
    t.true(frozen.json.matching === 42 || (frozen.json.truncated && frozen.json.silentPartitions > 0));
    await nodes.node(2).kill();
    t.like(await read(ops, '/locks', ({ matching }) => matching === 42), { truncated: false });

    // Without a majority, no primary can confirm that its locks are current.
    await nodes.node(1).kill();
    await until(async () => (await ops('GET /locks')).json.silentPartitions === 8);
    t.like((await ops('GET /locks?limit=5')).json, { locks: { length: 0 }, truncated: true });
    t.like((await ops('GET /locks/graph?limit=5')).json, { isComplete: false });
    t.is((await ops('GET /locks?key=a')).status, 503);
  },
);
