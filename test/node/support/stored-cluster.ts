/** Tests on a simulated cluster with a store. Time is virtual and passes while the test awaits; the simulator's checks are on. */

import test, { type ExecutionContext } from 'ava';
import type { Client } from '../../../src/client/client.ts';
import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import { memberOf } from '../../../src/cluster/electorate.ts';
import type { StoreChoice } from '../../../src/cluster/map-store.ts';
import { nodeStatus } from '../../../src/node/admin/status.ts';
import { defaultSettings } from '../../../src/node/settings.ts';
import type { StoreFacts } from '../../../src/protocol/node-facts.ts';
import { type Seat, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import type { ClusterSettings } from '../../../src/testing/cluster/swarm.ts';
import { newestMapOf } from '../../../src/testing/observers/newest-state.ts';
import { Observer } from '../../../src/testing/observers/observer.ts';
import type { StoreFailureMode, StoreOptions } from '../../../src/testing/store/machine-store.ts';
import { Counters } from '../../../src/testing/world/counters.ts';
import { World } from '../../../src/testing/world/world.ts';
import { writeProblemOf } from '../../../tools/simulate/scenario/wholeness.ts';
import { CopyWatch } from '../../../tools/simulate/store/copy-watch.ts';
import { LoadWatch } from '../../../tools/simulate/store/load-watch.ts';

export const LOCAL_BEHIND: StoreChoice = { kind: 'local', mode: 'behind' };
export const LOCAL_THROUGH: StoreChoice = { kind: 'local', mode: 'through' };
export const SHARED_BEHIND: StoreChoice = { kind: 'shared', mode: 'behind' };
export const SHARED_THROUGH: StoreChoice = { kind: 'shared', mode: 'through' };
export const BEHIND: readonly StoreChoice[] = [LOCAL_BEHIND, SHARED_BEHIND];
export const THROUGH: readonly StoreChoice[] = [LOCAL_THROUGH, SHARED_THROUGH];
export const EVERY_STORE: readonly StoreChoice[] = [...BEHIND, ...THROUGH];
/** After this time, the floor in the cluster map covers everything that is stored now (S16). */
export const FLOOR_MS = 23_000;

const TEST_MS_MAX = 7_200_000;
const WAIT_MS_MAX = 200_000;
const USUAL: ClusterSettings = {
  cluster: 'keyval',
  nodes: 3,
  partitions: 1,
  replicas: 3,
  secret: null,
  memoryBytesMax: 0,
  connectionsMax: 100,
  busyTurn: 4,
  timersLateMs: 1,
  diskStepMs: 0.5,
  isUpgraded: false,
  isCareful: false,
  expect: 0,
  clusterMap: { ...defaultSettings, maxLeaseMs: 10_000 },
  network: {
    quality: { delayMs: 0.2, jitterMs: 0.05, bytesPerMs: 100_000, tears: 0 },
    roomBytes: 2 ** 20,
    giveUpMs: 2000,
  },
};

/** Nodes that are started with `--min 1`. */
export const MIN_1: Setup = {
  clusterMap: { ...USUAL.clusterMap, minInSync: 1, own: { ...defaultSettings.own, min: 1 } },
};

/** The manual's layout with a witness, in which one of the two data nodes continues alone. */
export const WITNESSED_PAIR: Setup = { ...MIN_1, witness: 2 };

export interface Setup extends Partial<ClusterSettings> {
  /** The seed of the simulation. The default is 1. */
  readonly seed?: number;
  /** The test runs once with each of these stores. */
  readonly stores?: readonly StoreChoice[];
  /** False turns off the checks of the replication rules, for tests in which an operator breaks them. */
  readonly isObserved?: boolean;
  /** Runs before the nodes start. */
  readonly prepare?: (cluster: StoredCluster) => void;
}

/** Declares a test whose `body` starts when the cluster serves. The default is three nodes and one partition. */
export function scenario(
  title: string,
  setup: Setup,
  body: (t: ExecutionContext, cluster: StoredCluster) => Promise<void>,
): void {
  for (const store of setup.stores ?? [setup.store]) {
    test.serial(store === undefined ? title : `${title} (${store.kind}, ${store.mode})`, async (t) => {
      const world = new World(setup.seed ?? 1, { trace: true });
      const cluster = new StoredCluster(world, { ...USUAL, ...setup, ...(store && { store }) });
      setup.prepare?.(cluster);
      let hasEnded = false;
      const ended = cluster
        .start()
        .then(() => cluster.stored())
        .then(() => body(t, cluster))
        .finally(() => {
          hasEnded = true;
        });
      const running = world.run(TEST_MS_MAX, () => hasEnded);
      t.teardown(() => t.passed || t.log(world.trace.lines.slice(-40).join('\n')));
      await Promise.race([ended, running]);
      t.is(world.breach, null);
      t.true(await running);
    });
  }
}

export class StoredCluster {
  readonly sim: SimCluster;
  readonly counters: Counters = new Counters();
  readonly #copies: CopyWatch;
  #client: Client | null = null;

  constructor(world: World, settings: ClusterSettings & Setup) {
    this.sim = new SimCluster(world, settings, {
      started: (seat, node) => {
        if (settings.isObserved !== false) observer.started(seat, node);
        this.#copies.started(seat, node);
      },
      ended: () => undefined,
      nodeError: () => undefined,
    });
    const observer = new Observer(this.sim, this.counters, () => undefined);
    observer.isQuotaEviction = ({ clusterMap }, key) =>
      clusterMap?.policies?.some(({ prefix, quotaBytes }) => quotaBytes !== undefined && key.startsWith(prefix)) ??
      false;
    const context = { cluster: this.sim, counters: this.counters };
    this.#copies = new CopyWatch(context, new LoadWatch(context, () => undefined));
  }

  /** Returns a second cluster with new machines and the same stores. Its nodes have not been started. */
  another(settings: Partial<ClusterSettings> = {}): StoredCluster {
    const other = new StoredCluster(this.sim.world, { ...this.sim.settings, ...settings });
    for (const seat of other.seats) {
      seat.incarnations = 100; // A process's random numbers depend on its name, which includes the incarnation.
      seat.store.shared = this.sim.database;
      seat.store.local = (this.seats[seat.index] as Seat).store.local;
    }
    return other;
  }

  // ---- state

  /** The default client. Each `start` replaces it. */
  get client(): Client {
    this.#client ??= this.sim.addClient({ timeoutMs: 20_000 }).client;
    return this.#client;
  }

  get seats(): readonly Seat[] {
    return this.sim.seats;
  }

  get map(): ClusterMap {
    return newestMapOf(this.sim) as ClusterMap;
  }

  /** The primary of the first partition. The members below also refer to that partition. */
  get primary(): Seat {
    const { members, partitions } = this.map;
    return this.seats.find(({ address }) => address === members[partitions[0]?.primary ?? -1]?.address) as Seat;
  }

  get backups(): [Seat, Seat] {
    return this.seats.filter((seat) => seat !== this.primary && seat.node?.context.replicas[0]) as [Seat, Seat];
  }

  isDurable({ address }: Seat): boolean {
    return this.map.store?.partitions[0]?.durable.some((id) => memberOf(this.map, id)?.address === address) === true;
  }

  storedKeys(seat: Seat = this.primary): string[] {
    return [...seat.store.database.copyOf(0).rows].flatMap(([key, row]) => (row.isRefused ? [] : [key])).sort();
  }

  facts(seat: Seat = this.primary): StoreFacts {
    return seat.node?.dataPlane.durability.status() as StoreFacts;
  }

  /** The blocking reasons that `keyval status` shows, one line for each node. */
  get obstacle(): string {
    return this.seats.map(({ node }) => node && nodeStatus(node).obstacle).join('\n');
  }

  /** The fields of each line that a node has logged with this text. */
  logged(event: string): Record<string, unknown>[] {
    const lines = this.sim.world.trace.lines.filter((line) => line.includes(event) && line.endsWith('}'));
    return lines.map((line) => JSON.parse(line.slice(line.indexOf('{'))));
  }

  /** Returns all keys and values, as a client's scan finds them. */
  async content(): Promise<Record<string, unknown>> {
    const content: Record<string, unknown> = {};
    for await (const { key, value } of this.client.text.scan()) content[key] = value;
    return content;
  }

  // ---- time

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.sim.world.schedule(null, ms, resolve));
  }

  async until(isSo: () => boolean): Promise<void> {
    for (let waitedMs = 0; !isSo(); waitedMs += 20) {
      if (waitedMs > WAIT_MS_MAX) throw new Error(`it never came to be: ${isSo}`);
      await this.sleep(20);
    }
  }

  async untilLogged(event: string): Promise<Record<string, unknown>> {
    await this.until(() => this.logged(event).length > 0);
    return this.logged(event).at(-1) ?? {};
  }

  /** Returns whether `request` is still pending after half a second. */
  waits(request: Promise<unknown>): Promise<boolean> {
    return Promise.race([request.then(() => false), this.sleep(500).then(() => true)]);
  }

  served(): Promise<void> {
    return this.until(
      () => writeProblemOf(this.sim) === null && this.seats.every(({ node }) => node?.isServing !== false),
    );
  }

  /** Waits until every store is up to date, and then a second for the cluster map to record that. */
  async stored(): Promise<void> {
    await this.until(() => this.#copies.unstored === null);
    await this.sleep(1000);
  }

  // ---- faults and restarts

  suffer(trouble: StoreFailureMode, seats: readonly Seat[] = this.seats): () => void {
    const ends = seats.map(({ store }) => store.injectFailure(trouble));
    return () => {
      for (const end of ends) end();
    };
  }

  /** Disconnects a node from all other nodes. Returns a function that reconnects it. */
  cutOff({ host }: Seat): () => void {
    const set = (to: 'cut' | 'heal'): void => {
      for (const other of this.seats) {
        this.sim.network[to](host, other.host);
        this.sim.network[to](other.host, host);
      }
    };
    set('cut');
    return () => set('heal');
  }

  kill(seats: readonly Seat[] = this.seats): void {
    for (const seat of seats) this.sim.crashNode(seat, false);
  }

  async stop(seats: readonly Seat[] = this.seats): Promise<void> {
    for (const seat of seats) this.sim.stopNode(seat);
    await this.until(() => seats.every(({ node }) => node === null));
  }

  /** Starts the nodes that are down, without waiting for them. */
  boot(seats: readonly Seat[] = this.seats): void {
    for (const seat of seats) if (seat.node === null) this.sim.startNode(seat);
    this.#client = null;
  }

  start(seats: readonly Seat[] = this.seats): Promise<void> {
    this.boot(seats);
    return this.served();
  }

  killAndStart(): Promise<void> {
    this.kill();
    return this.start();
  }

  /** A rolling restart with another `--store`. */
  async roll(choice: StoreOptions | null, seats: readonly Seat[] = this.seats): Promise<void> {
    for (const seat of seats) {
      await this.stop([seat]);
      seat.store.choice = choice;
      await this.start([seat]);
    }
    await this.sleep(2000);
  }
}
