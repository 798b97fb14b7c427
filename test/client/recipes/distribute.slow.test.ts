/** `distribute` under faults. The tests with 1,000 items omit the replication observer, which is slow with many locks. */
import test from 'ava';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { testCluster } from '../../../src/testing/index.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { LOCAL_THROUGH, scenario } from '../../node/support/stored-cluster.ts';
import { Fleet, LEASE_MS, NETWORK, range, type Worker } from './support/fleet.ts';

const TENANTS = range(0, 1000).map((index) => `tenant-${index}`);

scenario(
  "1,000 items spread evenly over three to ten processes, and a join moves only the newcomer's share",
  { network: NETWORK, isObserved: false },
  async (t, c) => {
    const fleet = new Fleet(t, c);
    const oldest = range(0, 3).map(() => fleet.add(TENANTS));
    t.is(await fleet.startsWithin(), 1000);
    fleet.assertEven(1000);
    for (const size of range(4, 11)) {
      const { owned } = fleet.add(TENANTS);
      const moves = await fleet.startsWithin();
      t.log(`${size} processes: shares of ${fleet.shares[0]} to ${fleet.shares.at(-1)}, ${moves} moves`);
      t.is(moves, owned.size);
      fleet.assertEven(1000);
    }
    for (const { client } of oldest) {
      void client.close();
      fleet.add(TENANTS);
      t.is(await fleet.startsWithin(), 100);
      fleet.assertEven(1000);
    }
    c.kill([c.primary]);
    t.is(await fleet.startsWithin(2 * LEASE_MS), 0);
    fleet.assertEven(1000);
    t.deepEqual(fleet.warnings, []);
  },
);

for (const [count, faultCount] of [
  [1000, 3],
  [20, 5],
] as const)
  scenario(
    `after each fault, all ${count} items have an owner again, and no previous owner's write succeeds`,
    { network: NETWORK, store: LOCAL_THROUGH, isObserved: count < 1000 },
    async (t, c) => {
      const fleet = new Fleet(t, c);
      const [crashed, paused] = range(0, 5).map(() => fleet.add(TENANTS.slice(0, count))) as [Worker, Worker];
      await c.sleep(1500);
      const faults: Record<string, () => unknown> = {
        'a crashed process': () => {
          crashed.process.crash(true);
          fleet.workers.delete(crashed);
        },
        'a paused process': () => {
          paused.process.pause();
          return c.sleep(2 * LEASE_MS).then(() => paused.process.resume());
        },
        'a frozen node': () => {
          const { process } = c.primary;
          process?.pause();
          return c.sleep(3000).then(() => process?.resume());
        },
        'a lost majority': () => {
          const heals = c.backups.map((seat) => c.cutOff(seat));
          return c.sleep(15_000).then(() => heals.map((heal) => heal()));
        },
        'a restart of all nodes': () => c.killAndStart(),
      };
      let unchecked = [...fleet.starts];
      for (const [fault, inject] of Object.entries(faults).slice(0, faultCount)) {
        const before = fleet.starts.length;
        await inject();
        await c.sleep(15_000);
        fleet.assertEven(count);
        const all = [...unchecked, ...fleet.starts.slice(before)];
        const latest = new Map(all.map((start) => [start.item, start]));
        const wrote = await Promise.all(
          all.map(({ item, ownership: fence }) =>
            c.client.put(`{app}/${item}`, '', { fence }).then(
              () => 'done',
              ({ code }) => code,
            ),
          ),
        );
        t.deepEqual(
          wrote,
          all.map((start) => (latest.get(start.item) === start ? 'done' : 'KV_FENCED')),
        );
        t.log(`${fault}: ${all.length - count} starts, and as many writes of previous owners rejected`);
        unchecked = [...latest.values()];
      }
    },
  );

scenario(
  'processes that start and end at any moment leave no key or lock behind, and the others take over',
  { network: NETWORK },
  async (t, c) => {
    const fleet = new Fleet(t, c);
    for (const _ of range(0, 2)) fleet.add(range(0, 12));
    for (const step of range(0, 50)) {
      const { client, stop, ended } = fleet.add(range(0, 14));
      await c.sleep(step * 12);
      void (step % 2 ? client.close() : stop.abort());
      t.is((await ended).code, step % 2 ? 'KV_CLOSED' : 'KV_ABORTED');
    }
    await c.sleep(1500);
    fleet.assertEven(12);
    t.is(Object.keys(await c.content()).length, 4);
    t.is((await c.client.admin().locks()).matching, 12 + 4);
    t.deepEqual(fleet.warnings, []);
  },
);

scenario('a call can start and end during a long outage', { store: LOCAL_THROUGH }, async (t, c) => {
  const fleet = new Fleet(t, c);
  const [leaving] = range(0, 2).map(() => fleet.add(range(0, 6))) as [Worker];
  await c.sleep(1000);
  c.kill();
  fleet.add(range(0, 6));
  leaving.stop.abort();
  t.is((await leaving.ended).code, 'KV_ABORTED');
  await c.sleep(90_000);
  await c.start();
  await c.sleep(20_000);
  t.deepEqual(fleet.shares, [3, 3]);
});

scenario('items are distributed on a node at its memory limit', { memoryBytesMax: 2 ** 22 }, async (t, c) => {
  let count = 0;
  for (const size of [60_000, 2000, 50, 0])
    while (
      await c.client.put(`fill/${count++}`, 'x'.repeat(size)).then(
        () => true,
        () => false,
      )
    );
  const fleet = new Fleet(t, c);
  for (const _ of range(0, 2)) fleet.add(range(0, 20));
  await c.sleep(1500);
  t.deepEqual(fleet.shares, [10, 10]);
  fleet.add(range(0, 20), () => Promise.reject(new Error('broken')));
  await c.sleep(6000);
  const [broken, first = 0, second = 0] = fleet.shares;
  t.deepEqual([broken, first + second], [0, 20]);
});

const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16, 1)));

scenario(
  "distribute needs permissions only for its name's prefix, and leaves if it may not lock its items",
  { secret: Buffer.from('secret'), partitions: 4 },
  async (t, c) => {
    const prefixes = ['own/', 'half/distribute'];
    const users = [{ name: 'anna', passwordHash, read: prefixes, write: prefixes, lock: prefixes }];
    for (const seat of c.seats) nodeOf(seat).context.access.replace({ users });
    const { client } = c.sim.addClient({ user: 'anna', password: 'password' });
    const caller = async (name: string): Promise<never> => await client.distribute(name, ['a'], () => t.fail());
    for (const name of ['other', 'half'])
      t.regex(`${(await t.throwsAsync(caller(name), { code: 'KV_FORBIDDEN' })).stack}`, /async caller/);
    t.deepEqual(await c.content(), {});
    t.is(await new Promise((resolve) => void client.distribute('own', ['a'], resolve)), 'a');
  },
);

scenario(
  "callbacks that contend for a lock do not share their caller's flow, so no deadlock is reported",
  {},
  async (t, c) => {
    const { client } = c;
    const [done, errors]: [number[], unknown[]] = [[], []];
    client.on('warning', (warning) => errors.push(warning));
    void client.flow(() =>
      client.distribute('work', range(0, 3), async (item) => {
        await c.sleep(100 * item);
        await using _ = await client.lock('shared');
        await c.sleep(5000);
        done.push(item);
      }),
    );
    await c.sleep(16_000);
    t.deepEqual([done, errors], [[0, 1, 2], []]);
  },
);

scenario('an item that is removed from the list stops although the new list cannot be announced', {}, async (t, c) => {
  async function* lists(): AsyncGenerator<string[]> {
    yield ['a', 'b'];
    await c.sleep(1000);
    c.kill();
    yield ['a'];
  }
  const { owned } = new Fleet(t, c).add(lists());
  await c.sleep(1500);
  t.deepEqual([...owned.keys()], ['a']);
});

scenario('a member whose watch is reset after it has missed a join agrees with the others again', {}, async (t, c) => {
  for (const seat of c.seats) nodeOf(seat).context.feedBudget.bytesMax = 200_000;
  const fleet = new Fleet(t, c);
  const [{ process }] = range(0, 2).map(() => fleet.add(range(0, 30))) as [Worker];
  await c.sleep(1000);
  process.pause();
  for (const index of range(0, 30)) {
    if (index === 10) fleet.add(range(0, 30));
    await c.client.put('{app}/work/distribute/filler', 'x'.repeat(60_000));
    await c.sleep(20);
  }
  process.resume();
  await c.sleep(3000);
  fleet.assertEven(30);
});

for (const [processes, items, failsAfterMs] of [
  [3, 40, 0],
  [24, 5, 0],
  [3, 12, 30_000],
  [3, 12, 45_000],
] as const)
  test.serial(
    `${items} items in ${processes} processes even out within two minutes after runs have failed everywhere in ${failsAfterMs} ms`,
    async (t) => {
      await using c = await testCluster();
      const owned = range(0, processes).map(() => new Set<(error: Error) => void>());
      let isDown = false;
      for (const own of owned) {
        const kv = await c.client();
        const work = async (_: number, { signal }: { signal: AbortSignal }): Promise<void> => {
          const { promise, resolve, reject } = Promise.withResolvers<unknown>();
          signal.addEventListener('abort', resolve);
          if (isDown) kv.dispatcher.ports.timers.after(failsAfterMs, () => reject(new Error('the query has failed')));
          else own.add(reject);
          await promise.finally(() => own.delete(reject));
        };
        kv.distribute('sync', range(0, items), { onError() {} }, work).catch(() => {});
      }
      await c.advance(5000);
      const shares = (): number[] => owned.map(({ size }) => size).sort();
      const even = shares();
      for (const outageMs of [600_000, 613_000, 627_000, 641_000]) {
        isDown = true;
        for (const own of owned) for (const fail of own) fail(new Error('the database is down'));
        await c.advance(outageMs);
        isDown = false;
        await c.advance(120_000);
        t.deepEqual(shares(), even, `after an outage of ${outageMs} ms`);
        await c.advance(300_000);
      }
    },
  );
