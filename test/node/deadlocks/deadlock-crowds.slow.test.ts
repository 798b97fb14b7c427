// L10, L16, L17: deadlock detection next to and through very many waits, in the simulator, where periods can be counted.
import type { ExecutionContext } from 'ava';
import type { Client } from '../../../src/client/client.ts';
import type { Deadlocks } from '../../../src/node/deadlocks/deadlocks.ts';
import type { Node } from '../../../src/node/node.ts';
import { defaultSettings } from '../../../src/node/settings.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { type Crowd, type CrowdShape, crowdKey, deadlockPair, formCrowd } from '../../../tools/bench/wait-crowds.ts';
import { type Setup, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const PERIOD_MS = defaultSettings.deadlockPeriodMs;
/** Long enough for the commander to need a majority's confirmation again, but too short for an election. */
const SHORT_PAUSE_MS = 350;
/** The simulator's own deadlock check takes quadratic time, so these tests check the victims themselves. */
const SETUP: Setup = { partitions: 8, isObserved: false };

function clientOf(cluster: StoredCluster, name: string): Client {
  return cluster.sim.addClient({ name, timeoutMs: 60_000, leaseMs: 10_000 }).client;
}

function waitsIn({ seats }: StoredCluster): number {
  const primaries = seats.flatMap(({ node }) => node?.context.primaries ?? []);
  return primaries.reduce((sum, partition) => sum + (partition?.serving ? partition.state.locks.waiting : 0), 0);
}

function crowdIn(cluster: StoredCluster, shape: CrowdShape, waits: number): Promise<Crowd> {
  const untilWaiting = (count: number): Promise<void> => cluster.until(() => waitsIn(cluster) >= count);
  return formCrowd({ connect: (name) => clientOf(cluster, name), untilWaiting }, shape, waits);
}

function commanderOf({ seats }: StoredCluster): Seat {
  return seats.find(({ node }) => node?.context.control.isCommander) as Seat;
}

function primaryOfCrowd({ seats }: StoredCluster): Seat {
  return seats.find(({ node }) => node?.context.primaries.some((one) => (one?.state.locks.waiting ?? 0) > 100)) as Seat;
}

function deadlocksOf({ node }: Seat): Deadlocks {
  return node?.dataPlane.deadlocks as Deadlocks;
}

async function withinPeriods<T>(
  t: ExecutionContext,
  { sim }: StoredCluster,
  most: number,
  work: Promise<T>,
): Promise<T> {
  const startMs = sim.world.nowMs;
  const result = await work;
  const periods = (sim.world.nowMs - startMs) / PERIOD_MS;
  t.log(`${periods.toFixed(2)} periods`);
  t.true(periods <= most, `${periods} periods`);
  return result;
}

for (const [shape, waits] of [
  ['queue', 100_000],
  ['locks', 20_000],
  ['readers', 20_000],
  ['chain', 20_000],
] as const) {
  scenario(
    `deadlocks are resolved within two detection intervals despite ${waits} other waiting requests (${shape})`,
    SETUP,
    async (t, cluster) => {
      const crowd = await crowdIn(cluster, shape, waits);
      await cluster.sleep(2 * PERIOD_MS);
      const gaps = deadlocksOf(commanderOf(cluster)).gaps.total;
      const client = clientOf(cluster, 'pair');
      const pairs = [
        [crowdKey('a'), crowdKey('b')],
        [crowdKey('c'), 'elsewhere'],
        ['x', 'y'],
      ] as const;
      const errors = await withinPeriods(t, cluster, 2, Promise.all(pairs.map((keys) => deadlockPair(client, keys))));
      t.deepEqual(
        errors.map((pair) => pair.map(({ code, cycle }) => [code, cycle?.map(({ key }) => key).sort()])),
        pairs.map((keys) => [['KV_DEADLOCK', [...keys].sort()]]),
      );
      t.is(waitsIn(cluster), waits);
      const through = await withinPeriods(t, cluster, 2, crowd.blocker.waitFor(crowd.lastKey));
      t.is(through?.code, 'KV_DEADLOCK');
      t.is(through?.cycle?.[0]?.key, crowd.lastKey);
      t.is(through?.cycle?.length, shape === 'chain' ? 16 : 2);
      t.deepEqual(crowd.errors, []);
      t.is(deadlocksOf(commanderOf(cluster)).gaps.total, gaps, 'every search was complete');
    },
  );
}

for (const [role, seatOf] of [
  ['commander', commanderOf],
  ['primary', primaryOfCrowd],
] as const) {
  scenario(
    `only the lock request that completed a deadlock is aborted, even if the ${role} crashes during detection`,
    SETUP,
    async (t, cluster) => {
      const crowd = await crowdIn(cluster, 'chain', 10_000);
      await cluster.sleep(PERIOD_MS);
      const seat = seatOf(cluster);
      const crashed = new Promise<void>((resolve) => {
        deadlocksOf(commanderOf(cluster)).rounds.onConfirming = (): void =>
          void cluster.sim.world.schedule(null, 1, () => resolve(cluster.kill([seat])));
      });
      const ended = crowd.blocker.waitFor(crowd.lastKey);
      await crashed;
      t.is((await withinPeriods(t, cluster, 6, ended))?.code, 'KV_DEADLOCK');
      t.deepEqual(crowd.errors, []);
    },
  );
}

scenario(
  'no lock request is aborted if a suspected deadlock ends before it is confirmed',
  SETUP,
  async (t, cluster) => {
    const crowd = await crowdIn(cluster, 'chain', 10_000);
    const client = clientOf(cluster, 'bridge');
    const { rounds } = deadlocksOf(commanderOf(cluster));
    const abort = new AbortController();
    const bridge = client.flow(async () => {
      await using _held = await client.lock('bridge');
      await using _wanted = await client.lock(crowd.lastKey, { signal: abort.signal });
    });
    await cluster.until(() => waitsIn(cluster) > 10_000);
    const onPage = rounds.onPage.bind(rounds);
    const { searches } = rounds;
    await cluster.until(() => rounds.searches > searches);
    await cluster.sleep(200);
    const blocked = crowd.blocker.waitFor('bridge');
    // The next search sees the cycle. The bridge's wait ends after the primary has read it, and before the confirmation.
    let lastPages = 0;
    await cluster.until(() => waitsIn(cluster) > 10_001);
    rounds.onPage = (slot, round, page): void => {
      if (page.isLast && page.holders === null && ++lastPages === 2) {
        abort.abort();
        void cluster.sleep(300).then(() => onPage(slot, round, page));
      } else onPage(slot, round, page);
    };
    await t.throwsAsync(bridge, { code: 'KV_ABORTED' });
    t.is(await blocked, null);
    await cluster.sleep(2 * PERIOD_MS);
    t.deepEqual([rounds.found, rounds.dropped, crowd.errors], [0, 1, []]);
  },
);

scenario(
  'deadlocks in available partitions are resolved while other partitions have no primary',
  { ...SETUP, replicas: 1 },
  async (t, cluster) => {
    const commander = commanderOf(cluster);
    const lost = cluster.seats.find((seat) => seat !== commander) as Seat;
    const keys = await keysAt(cluster, commander);
    const before = deadlocksOf(commander).gaps.total;
    cluster.cutOff(lost);
    t.is((await cluster.untilLogged('deadlock detection is incomplete')).reason, 'unavailable');
    t.true(deadlocksOf(commander).gaps.total >= before + 3);
    t.like(await withinPeriods(t, cluster, 2, deadlockPair(cluster.client, keys)), [{ code: 'KV_DEADLOCK' }]);
  },
);

scenario(
  'a deadlock is resolved even if its analysis takes longer than several detection intervals',
  SETUP,
  async (t, cluster) => {
    const crowd = await crowdIn(cluster, 'chain', 4000);
    const primary = primaryOfCrowd(cluster);
    const commander = commanderOf(cluster);
    t.not(primary, commander);
    const { timers } = (commander.node as Node).context.ports;
    const after = timers.after.bind(timers);
    const { rounds } = deadlocksOf(commander);
    await cluster.sleep(PERIOD_MS);
    // Each slice of the confirmation's analysis starts late, as on an overloaded machine.
    rounds.onConfirming = (): void => {
      timers.after = (ms, run) => after(ms === 0 ? PERIOD_MS : ms, run);
    };
    const startMs = cluster.sim.world.nowMs;
    const ended = crowd.blocker.waitFor(crowd.lastKey);
    await cluster.until(() => rounds.found > 0);
    t.true(cluster.sim.world.nowMs - startMs > 4 * PERIOD_MS);
    await cluster.sleep(100);
    t.is(deadlocksOf(primary).ended, 1);
    t.is((await ended)?.code, 'KV_DEADLOCK');
  },
);

scenario(
  'a deadlock is resolved even if the Raft leader pauses briefly during each search for deadlocks',
  SETUP,
  async (t, cluster) => {
    const crowd = await crowdIn(cluster, 'chain', 5000);
    const commander = commanderOf(cluster);
    let pauses = 0;
    // A long search causes such pauses itself, because it makes the commander collect garbage.
    deadlocksOf(commander).rounds.onConfirming = (): void => {
      pauses += 1;
      commander.process?.pause();
      void cluster.sleep(SHORT_PAUSE_MS).then(() => commander.process?.resume());
    };
    const error = await Promise.race([crowd.blocker.waitFor(crowd.lastKey), cluster.sleep(10 * PERIOD_MS)]);
    t.like(error, { code: 'KV_DEADLOCK' });
    t.deepEqual([pauses, crowd.errors], [1, []]);
    t.is(commanderOf(cluster), commander);
  },
);

/** Returns two keys whose primary is `seat`. */
async function keysAt({ client }: StoredCluster, { node }: Seat): Promise<[string, string]> {
  for (let tag = 0; ; tag += 1) {
    const { partition } = await client.admin().lock(`{${tag}}`);
    if (node?.context.primaries[partition]) return [`{${tag}}a`, `{${tag}}b`];
  }
}

scenario('deadlocks are resolved throughout a rolling restart', SETUP, async (t, cluster) => {
  await crowdIn(cluster, 'queue', 9000);
  const client = clientOf(cluster, 'pair');
  for (const seat of [...cluster.seats, null]) {
    await cluster.sleep(4 * PERIOD_MS);
    const errors = await withinPeriods(t, cluster, 2, deadlockPair(client, [crowdKey('a'), 'elsewhere']));
    t.like(errors, [{ code: 'KV_DEADLOCK' }]);
    if (seat === null) break;
    await cluster.stop([seat]);
    await cluster.start([seat]);
  }
  const { gaps } = deadlocksOf(commanderOf(cluster));
  const { total } = gaps;
  await cluster.sleep(3 * PERIOD_MS);
  t.is(gaps.total, total, 'searches are complete after the restart');
});

scenario(
  'L19: a deadlock between two tasks is resolved even while the search for deadlocks among thousands of other lock requests is stuck',
  SETUP,
  async (t, cluster) => {
    const crowd = await crowdIn(cluster, 'chain', 6000);
    const commander = commanderOf(cluster);
    const { rounds } = deadlocksOf(commander);
    await cluster.until(() => rounds.isLarge);
    rounds.tick = (): void => undefined;
    const client = clientOf(cluster, 'pair');
    const pairs = [
      [crowdKey('a'), crowdKey('b')],
      ['x', 'y'],
    ] as const;
    await cluster.sleep(PERIOD_MS);
    const errors = await withinPeriods(t, cluster, 2, Promise.all(pairs.map((keys) => deadlockPair(client, keys))));
    t.deepEqual(
      errors.flat().map(({ code }) => code),
      ['KV_DEADLOCK', 'KV_DEADLOCK'],
    );
    t.deepEqual(crowd.errors, []);
  },
);
