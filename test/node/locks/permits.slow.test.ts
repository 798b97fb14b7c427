/** C24: semaphores on a simulated cluster, with failing clients and nodes, a store, a full node, users and an old member. */
import test from 'ava';
import type { Client, Permit, Semaphore } from '../../../src/client.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import * as b from '../../helpers/bodies.ts';
import { decodeOne } from '../../helpers/decode.ts';
import { ScriptedNode } from '../../helpers/scripted-node.ts';
import { handOver, nodeOf, rebuild, replicaVerdicts, stateOf } from '../support/coordination.ts';
import { LOCAL_BEHIND, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const LIMIT = 3;

function gpus({ client }: { readonly client: Client }): Semaphore {
  return client.semaphore('gpu', LIMIT);
}

function indexesOf({ slots }: Permit): number[] {
  return slots.map(({ index }) => index);
}

/** Queues requests for one permit each, in this order, and resolves when all of them wait. */
async function queue(c: StoredCluster, count: number): Promise<Promise<Permit>[]> {
  const waits: Promise<Permit>[] = [];
  for (let index = 1; index <= count; index += 1) {
    waits.push(gpus(c.sim.addClient({ timeoutMs: 20_000 })).acquire());
    await c.until(() => stateOf(c.primary).locks.waiting === index);
  }
  return waits;
}

scenario(
  "waiters get a crashed holder's semaphore permits only after its lease and its `delayMs` have passed",
  {},
  async (t, c) => {
    const holder = c.sim.addClient({ leaseMs: 2000 });
    const dead = await gpus(holder).acquire({ permits: LIMIT, delayMs: 10_000 });
    const all = Promise.all(await queue(c, LIMIT));
    holder.process.crash(true);
    await c.sleep(9000);
    t.true(await c.waits(all));
    const permits = await all;
    t.deepEqual(permits.map(indexesOf), [[0], [1], [2]]);
    t.is(new Set(permits.map(({ token }) => token).filter((token) => token > dead.token)).size, LIMIT);
  },
);

scenario('a paused semaphore holder loses its permit, and its fencing token is rejected', {}, async (t, c) => {
  const first = await gpus(c).acquire({ permits: LIMIT });
  const holder = c.sim.addClient({ leaseMs: 2000 });
  const wanted = gpus(holder).acquire();
  await c.until(() => stateOf(c.primary).locks.waiting === 1);
  const others = Promise.all([gpus(c).acquire(), gpus(c).acquire()]);
  await c.until(() => stateOf(c.primary).locks.waiting === 3);
  await first.release();
  const [paused, [other]] = await Promise.all([wanted, others]);
  holder.process.pause();
  t.deepEqual(indexesOf(await gpus(c).acquire()), [0]);
  await t.throwsAsync(c.client.put('a', '1', { fence: { key: 'gpu', token: paused.token } }), { code: 'KV_FENCED' });
  await c.client.put('a', '2', { fence: other });
  holder.process.resume();
  await c.until(() => paused.signal.aborted);
  t.throws(() => paused.assertHeld(), { code: 'KV_LOCK_LOST' });
});

scenario('a new primary gives waiters the permits that were released just before the failover', {}, async (t, c) => {
  const held = await gpus(c).acquire({ permits: LIMIT });
  const waits = await queue(c, LIMIT);
  const { primary, backups } = c;
  const grants = nodeOf(primary).context.primaries[0]?.locks.permits;
  Object.assign(grants as object, { appendDue: () => 0 });
  await held.release({ confirm: true });
  await c.sleep(1000);
  t.true(backups.every((seat) => stateOf(seat).locks.waiting === LIMIT - 1));
  c.kill([primary]);
  t.deepEqual((await Promise.all(waits)).map(indexesOf), [[0], [1], [2]]);
});

for (const isQueued of [false, true]) {
  for (const failsOver of [false, true]) {
    const title = `a retry after a lost reply returns the same slots (queued: ${isQueued}, failover: ${failsOver})`;
    scenario(title, {}, async (t, c) => {
      const caller = c.sim.addClient({ timeoutMs: 20_000 });
      await caller.client.lock('attached', () => undefined);
      const [lowest, middle] = [await gpus(c).acquire(), await gpus(c).acquire()];
      if (!isQueued) await lowest.release({ confirm: true });
      const { primary } = c;
      const loseReplies = (): void => c.sim.network.cut(primary.host, caller.process.host);
      if (!isQueued) loseReplies();
      const wanted = gpus(caller).acquire({ permits: 2 });
      await c.sleep(50);
      loseReplies();
      if (isQueued) await lowest.release({ confirm: true });
      const granted = (await c.client.admin().lock('gpu')).lock?.holders[1];
      t.true(await c.waits(wanted));
      // A second grant would now receive the slots 0 and 1.
      await middle.release({ confirm: true });
      if (failsOver) c.kill([primary]);
      c.sim.network.reset(primary.host, caller.process.host);
      c.sim.network.heal(primary.host, caller.process.host);
      const permit = await wanted;
      t.deepEqual([permit.token, indexesOf(permit)], [granted?.token, [0, 2]]);
      t.is((await c.client.admin().lock('gpu')).lock?.holderCount, 1);
    });
  }
}

scenario('aborting a semaphore acquire at any moment leaks no permit', {}, async (t, c) => {
  const caller = c.sim.addClient();
  const outcomes = new Set<string>();
  for (let afterMs = 0; afterMs < 4; afterMs += 0.1) {
    const held = await gpus(c).acquire({ permits: LIMIT, waitMs: 1000 });
    const controller = new AbortController();
    const outcome = gpus(caller)
      .withPermit({ signal: controller.signal }, () => 'granted')
      .catch(({ code }) => code);
    await c.until(() => stateOf(c.primary).locks.waiting === 1);
    c.sim.world.schedule(caller.process, afterMs, () => controller.abort());
    await held.release();
    outcomes.add(await outcome);
  }
  t.deepEqual([...outcomes], ['KV_ABORTED', 'granted']);
  await c.until(() => stateOf(c.primary).locks.size === 0);
});

scenario(
  'semaphore holders and waiters survive when a replica that was rebuilt from a snapshot becomes primary',
  {},
  async (t, c) => {
    const [lowest, rest] = [await gpus(c).acquire(), await gpus(c).acquire({ permits: 2 })];
    const waits = await queue(c, 2);
    const [backup] = c.backups;
    await rebuild(c, backup);
    await handOver(c, backup);
    await rest.release();
    t.deepEqual([lowest, ...(await Promise.all(waits))].map(indexesOf), [[0], [1], [2]]);
    t.deepEqual(await replicaVerdicts(c), ['same']);
  },
);

scenario(
  'semaphore requests with different permit limits keep their limits and order after a failover',
  {},
  async (t, c) => {
    const acquire = (limit: number): Promise<Permit> =>
      c.sim
        .addClient({ timeoutMs: 20_000 })
        .client.on('warning', () => undefined)
        .semaphore('gpu', limit)
        .acquire();
    const holders = [await acquire(2), await acquire(2), await acquire(5)];
    const waits: Promise<Permit>[] = [];
    for (const limit of [2, 5, 3, 3]) {
      waits.push(acquire(limit));
      await c.until(() => stateOf(c.primary).locks.waiting === waits.length);
    }
    for (const backup of c.backups) await rebuild(c, backup);
    t.deepEqual(await replicaVerdicts(c), ['same']);
    c.kill([c.primary]);
    await holders[0]?.release({ confirm: true });
    t.true(await c.waits(Promise.race(waits)));
    await holders[1]?.release();
    t.deepEqual((await Promise.all(waits.slice(0, 2))).map(indexesOf), [[0], [1]]);
    t.true(await c.waits(Promise.race(waits.slice(2))));
    await holders[2]?.release();
    t.deepEqual(indexesOf(await (waits[2] as Promise<Permit>)), [2]);
    t.true(await c.waits(waits[3] as Promise<Permit>));
  },
);

scenario(
  'a client warns once a minute while it and another holder give the same semaphore different limits',
  {},
  async (t, c) => {
    let warnings = 0;
    c.client.on('warning', () => {
      warnings += 1;
    });
    const held = await gpus(c.sim.addClient()).acquire();
    const counts: number[] = [];
    for (let round = 0; round < 5; round += 1) {
      if (round === 3) await held.release({ confirm: true });
      await c.client.semaphore('gpu', LIMIT + 1).withPermit(() => undefined);
      counts.push(warnings);
      await c.sleep(40_000);
    }
    t.deepEqual(counts, [1, 1, 2, 2, 2]);
  },
);

for (const mixesLimits of [false, true]) {
  test(`requests for one semaphore may give different permit limits (request flag mixesLimits=${mixesLimits})`, (t) => {
    const node = new ScriptedNode({ partitions: 1 });
    const connection = node.connect();
    connection.send(b.frame('HELO', 0, b.hello()));
    const attach = b.attach({ partition: 0, session: Buffer.alloc(16, 7) });
    const attachment = Buffer.from(decodeOne(connection.send(b.frame('ATCH', 1, attach))).body).readBigUInt64BE(1);
    const [first, second] = [2, 3].map((limit) => {
      const payload = b.permitsOf(1, limit, { mixesLimits });
      const body = b.write({ attachment, sequence: limit, lowestUnanswered: 1, key: 'gpu', payload });
      const immediate = connection.send(b.frame('LCKK', limit, body));
      node.advance(200); // The first grant waits until the cluster map records a bound on leases.
      return Buffer.concat([immediate, connection.received()]).toString('latin1', 4);
    });
    t.regex(first as string, /^LKDK/);
    t.regex(second as string, /^LKDK/);
  });
}

scenario(
  'after a cluster restart, no semaphore permit is granted until the leases of all old permits have expired',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    const before = await gpus(c.sim.addClient({ leaseMs: 10_000 })).acquire({ permits: LIMIT });
    await c.killAndStart();
    await t.throwsAsync(gpus(c).tryAcquire(), { message: /^no lock is granted for another/ });
    const after = await gpus(c).acquire();
    t.false(before.held);
    t.true(after.token > before.token);
  },
);

scenario('semaphores keep working on a node at its memory limit', { memoryBytesMax: 2 ** 20 }, async (t, c) => {
  const fill = async (): Promise<void> => {
    for (let index = 0; ; index += 1) await c.client.put(`filler ${index}`, 'x'.repeat(10_000));
  };
  await t.throwsAsync(fill, { code: 'KV_OUT_OF_MEMORY' });
  const held = await gpus(c).acquire({ permits: LIMIT });
  const waits = await queue(c, LIMIT);
  await held.release();
  t.deepEqual((await Promise.all(waits)).map(indexesOf), [[0], [1], [2]]);
});

scenario(
  "a user needs lock permission on a semaphore's name to acquire it, but no read or write permission",
  { secret: Buffer.from('secret') },
  async (t, c) => {
    const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16, 1)));
    const users = [{ name: 'anna', passwordHash, read: ['data/'], write: ['data/'], lock: ['own/'] }];
    for (const seat of c.seats) nodeOf(seat).context.access.replace({ users });
    const { client } = c.sim.addClient({ user: 'anna', password: 'password' });
    t.deepEqual(await client.semaphore('own/gpu', 2).withPermit(indexesOf), [0]);
    for (const name of ['gpu', 'data/gpu', '{own/}gpu'])
      await t.throwsAsync(client.semaphore(name, 2).acquire(), { code: 'KV_FORBIDDEN' });
  },
);

scenario(
  'waiting for a permit is not reported as a deadlock while another holder could still release one',
  {},
  async (t, c) => {
    const bystander = await gpus(c).acquire({ permits: 2 });
    const [one, other] = [c.sim.addClient(), c.sim.addClient()];
    const holdsLock = one.client.lock('a', async () => {
      await c.sleep(200);
      return gpus(one).withPermit(indexesOf);
    });
    const holdsPermit = other.client.lock('b', () =>
      gpus(other).withPermit(async () => {
        await c.sleep(200);
        return other.client.lock('a', () => 'locked');
      }),
    );
    await c.sleep(20_000);
    t.is(stateOf(c.primary).locks.waiting, 2);
    await bystander.release();
    t.deepEqual(await Promise.all([holdsLock, holdsPermit]), [[0], 'locked']);
  },
);
