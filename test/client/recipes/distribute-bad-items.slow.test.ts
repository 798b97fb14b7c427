/** `distribute` with bad items, which fail in every process, alone and together with other failures. */
import test from 'ava';
import { type TestCluster, testCluster } from '../../../src/testing/index.ts';
import { delay } from '../../../src/waiting.ts';
import { range } from './support/fleet.ts';

const MINUTE_MS = 60_000;

interface Setup {
  readonly items: number;
  /** The number of items that fail in every process. */
  readonly bad: number;
  /** How long a callback takes to fail. */
  readonly failureMs: number;
}

/** The processes of one service, which count the working callbacks that are stopped. */
class Service {
  #stops = 0;
  /** For each process, the functions that fail its working callbacks. */
  readonly #runs: Set<() => void>[] = [];
  readonly #cluster: TestCluster;
  readonly #setup: Setup;
  #isDown = false;

  constructor(cluster: TestCluster, setup: Setup) {
    this.#cluster = cluster;
    this.#setup = setup;
  }

  get shares(): number[] {
    return this.#runs.map(({ size }) => size);
  }

  async add(count: number, isBroken = (): boolean => false): Promise<void> {
    const { items, bad, failureMs } = this.#setup;
    for (const _ of range(0, count)) {
      const [kv, runs] = [await this.#cluster.client(), new Set<() => void>()];
      this.#runs.push(runs);
      const call = kv.distribute('sync', range(0, items), { onError: () => undefined }, async (item, { signal }) => {
        if (item >= bad && !isBroken() && !this.#isDown) {
          const { promise, resolve } = Promise.withResolvers<void>();
          signal.addEventListener('abort', () => resolve());
          runs.add(resolve);
          await promise;
          runs.delete(resolve);
          if (signal.aborted) this.#stops += 1;
        }
        if (failureMs > 0) await delay(kv.dispatcher.ports.timers, failureMs, signal);
        if (!signal.aborted) throw new Error('the query has failed');
      });
      call.catch(() => undefined);
    }
  }

  async countStopsWithin(ms: number): Promise<number> {
    this.#stops = 0;
    await this.#cluster.advance(ms);
    return this.#stops;
  }

  async sufferOutage(ms: number): Promise<void> {
    this.#isDown = true;
    for (const runs of this.#runs) for (const fail of runs) fail();
    await this.#cluster.advance(ms);
    this.#isDown = false;
  }
}

for (const [items, bad, failureMs] of [
  [12, 1, 30_000],
  [60, 2, 0],
  [12, 4, 60_000],
] as const)
  test(`two broken newcomers rarely stop working callbacks, if ${bad} of ${items} items are bad and fail after ${failureMs} ms`, async (t) => {
    await using cluster = await testCluster({ callbackWaitMs: 0 });
    const service = new Service(cluster, { items, bad, failureMs });
    await service.add(1);
    await service.add(2, () => true);
    await cluster.advance(3 * MINUTE_MS + 8 * failureMs);
    const stops = await service.countStopsWithin(3 * MINUTE_MS + 8 * failureMs);
    t.true(stops <= 4, `${stops} callbacks were stopped, but each broken process has at most two trials`);
  });

test('broken processes rarely stop the working callbacks of a process that has no share', async (t) => {
  await using cluster = await testCluster({ callbackWaitMs: 0 });
  const service = new Service(cluster, { items: 3, bad: 0, failureMs: 0 });
  await service.add(3, () => true);
  await cluster.advance(0);
  await service.add(1);
  await cluster.advance(4 * MINUTE_MS);
  const stops = await service.countStopsWithin(4 * MINUTE_MS);
  t.true(stops <= 6, `${stops} callbacks were stopped, but each broken process has at most two trials`);
  t.deepEqual(service.shares, [0, 0, 0, 3]);
});

test('a process whose share has bad items regains the good ones after it has recovered', async (t) => {
  await using cluster = await testCluster({ callbackWaitMs: 0 });
  const service = new Service(cluster, { items: 12, bad: 7, failureMs: 30_000 });
  const untilMs = cluster.now + 3 * MINUTE_MS;
  await service.add(1);
  await service.add(1, () => cluster.now < untilMs);
  await cluster.advance(0);
  const [planned = 0] = service.shares;
  await cluster.advance(7 * MINUTE_MS);
  t.true(planned < 5);
  t.deepEqual(service.shares, [planned, 5 - planned]);
});

for (const [processes, failureMs, outageMs] of [
  [1, 0, MINUTE_MS],
  [3, 60_000, 640_000],
  [7, 30_000, 5 * MINUTE_MS],
] as const)
  test(`despite a bad item, ${processes} processes and a newcomer even out after a shared outage with failures after ${failureMs} ms`, async (t) => {
    await using cluster = await testCluster({ callbackWaitMs: 0 });
    const service = new Service(cluster, { items: 3 * (processes + 1), bad: 1, failureMs });
    await service.add(processes);
    await cluster.advance(5000);
    await service.sufferOutage(outageMs);
    await service.add(1);
    await cluster.advance(MINUTE_MS + 2 * failureMs);
    t.deepEqual(service.shares.toSorted(), [2, ...range(0, processes).map(() => 3)]);
  });
