/** C29: Web Locks on a simulated cluster with failovers, outages, restarts and a restricted user. */
import type { Client } from '../../../src/client/client.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { beforeSending, handOver, nodeOf } from '../../node/support/coordination.ts';
import { LOCAL_BEHIND, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { ABORT_ERROR, held, hold, isAvailable, modesOf, numbers } from './support.ts';

const FORBIDDEN = { code: 'KV_FORBIDDEN' };
const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16, 1)));

/** Makes 40 requests for one name together, and returns the order in which their callbacks were called. */
async function orderOfGrants({ locks }: Client): Promise<number[]> {
  const order: number[] = [];
  const modeOf = (n: number): 'shared' | 'exclusive' => (n % 4 > 1 ? 'shared' : 'exclusive');
  await Promise.all(numbers(40).map((n) => locks.request('a', { mode: modeOf(n) }, () => order.push(n))));
  return order;
}

scenario(
  'Web Lock requests made before the client has connected are granted in order',
  { partitions: 8 },
  async (t, c) => {
    t.deepEqual(await orderOfGrants(c.sim.addClient().client), numbers(40));
    for (const scope of ['a', 'b', 'c', 'd']) {
      await held(c.client.lockManager(scope), scope);
      t.like(await c.sim.addClient().client.lockManager(scope).query(), { held: [{ name: scope }] });
    }
  },
);

const FAULTS: Readonly<Record<string, (c: StoredCluster) => void>> = {
  'is killed': (c) => c.sim.world.schedule(null, 0, () => c.kill([c.primary])),
  'is cut off': (c) => c.cutOff(c.primary),
  'hands over': (c) => void handOver(c, c.backups[0]),
};

for (const [fault, inject] of Object.entries(FAULTS)) {
  scenario(`requests keep their order if the primary ${fault} while they are sent`, {}, async (t, c) => {
    const sender = c.sim.addClient({ timeoutMs: 20_000 });
    await sender.client.put('attach', '');
    const { primary } = c;
    beforeSending(c, sender, 'LCKK', 1, () => inject(c));
    t.deepEqual(await orderOfGrants(sender.client), numbers(40));
    await c.until(() => c.primary !== primary);
  });
}

scenario(
  'held Web Locks, waiting requests, aborts and query() all work correctly across a failover',
  {},
  async (t, c) => {
    const { locks } = c.client;
    const other = c.sim.addClient({ timeoutMs: 20_000 }).client.locks;
    const holder = await held(other, 'a');
    const controller = new AbortController();
    const [aborted, writer] = [hold(locks, 'a', { signal: controller.signal }), hold(locks, 'a')];
    await locks.query();
    c.kill([c.primary]);
    controller.abort();
    const reader = hold(locks, 'a', { mode: 'shared' });
    await t.throwsAsync(aborted.result, ABORT_ERROR);
    const [own, others] = await Promise.all([modesOf(locks, 'a'), modesOf(other, 'a')]);
    t.deepEqual([own, others.held], [{ held: ['exclusive'], pending: ['exclusive', 'shared'] }, ['exclusive']]);
    await Promise.all([holder.release(), writer.release(), reader.release()]);
    t.true(await isAvailable(other, 'a'));
  },
);

scenario('during a failover, request() settles only after the new primary has released the lock', {}, async (t, c) => {
  const holder = await held(c.client.locks, 'a');
  const { primary } = c;
  c.kill([primary]);
  await holder.release();
  t.not(c.primary, primary);
  t.true(await isAvailable(c.sim.addClient().client.locks, 'a'));
});

scenario('aborting a request just before or after it is granted never leaves the lock held', {}, async (t, c) => {
  const { locks } = c.client;
  const outcomes = new Set<string>();
  for (const step of numbers(60)) {
    const holder = step % 2 === 0 ? await held(locks, 'a') : null;
    const controller = new AbortController();
    const request = locks.request('a', { signal: controller.signal }, () => 'granted').catch(({ name }) => name);
    void holder?.release();
    await c.sleep(step * 0.1);
    controller.abort();
    outcomes.add(await request);
    await holder?.result;
    t.true(await isAvailable(locks, 'a'));
  }
  t.deepEqual([...outcomes].sort(), ['AbortError', 'granted']);
});

scenario(
  'when the cluster is down, 100 queued Web Locks calls all fail within four request timeouts, instead of timing out one after another',
  {},
  async (t, c) => {
    const { locks } = c.sim.addClient({ timeoutMs: 1000, leaseMs: 2000 }).client;
    const holder = await held(locks, 'a');
    c.kill();
    let failures = 0;
    for (const n of numbers(100)) (n % 10 === 9 ? locks.query() : hold(locks, 'b').result).catch(() => ++failures);
    await c.sleep(4000); // The simulated time of four timeouts.
    t.is(failures, 100);
    await t.throwsAsync(holder.result, ABORT_ERROR);
    t.true((await holder.granted).signal.aborted);
  },
);

scenario(
  'after a cluster restart, lock requests wait in order until earlier leases have expired',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    const holder = await held(c.client.locks, 'a');
    await c.killAndStart();
    const { locks } = c.client;
    t.false(await isAvailable(locks, 'a'));
    const controller = new AbortController();
    const aborted = hold(locks, 'a', { signal: controller.signal });
    t.true(await c.waits(aborted.result));
    controller.abort();
    t.deepEqual(await locks.query(), { held: [], pending: [] });
    const order = orderOfGrants(c.client);
    t.true(await c.waits(order));
    t.deepEqual(await order, numbers(40));
    await t.throwsAsync(holder.result, ABORT_ERROR);
  },
);

scenario(
  'the `lock` permission allows every Web Locks feature except a forced takeover with `steal`',
  { secret: Buffer.from('secret') },
  async (t, c) => {
    const users = [
      { name: 'anna', passwordHash, lock: ['shop/'] },
      { name: 'bert', passwordHash, lock: ['shop/'], admin: ['shop/'] },
    ];
    for (const seat of c.seats) nodeOf(seat).context.access.replace({ users });
    const logIn = (user: string): Client => c.sim.addClient({ user, password: 'password' }).client;
    const anna = logIn('anna');
    const locks = anna.lockManager('shop');
    const controller = new AbortController();
    const readers = numbers(101).map(() => hold(locks, 'a', { mode: 'shared' }));
    hold(locks, 'a', { signal: controller.signal });
    t.false(await isAvailable(locks, 'a'));
    t.deepEqual((await modesOf(locks, 'a')).pending, ['exclusive']);
    controller.abort();
    await readers.pop()?.release();
    for (const name of ['a', 'free'])
      await t.throwsAsync(
        locks.request(name, { steal: true }, () => t.fail()),
        { ...FORBIDDEN, message: /'admin'/ },
      );
    t.deepEqual(await modesOf(locks, 'a'), { held: readers.map(() => 'shared'), pending: [] });
    await t.throwsAsync(isAvailable(anna.locks, 'a'), FORBIDDEN);
    await t.throwsAsync(anna.locks.query(), FORBIDDEN);
    await held(logIn('bert').lockManager('shop'), 'a', { steal: true });
    for (const { result } of readers) await t.throwsAsync(result, ABORT_ERROR);
  },
);
