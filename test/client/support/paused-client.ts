/** A client of a simulated three-node cluster that can be paused, and whose connections a NAT can drop silently. */
import type { ExecutionContext } from 'ava';
import type { Client } from '../../../src/client/client.ts';
import { defaultSettings } from '../../../src/node/settings.ts';
import { type Seat, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { clusterSettings } from '../../../src/testing/cluster/swarm.ts';
import type { SimProcess } from '../../../src/testing/world/sim-process.ts';
import { World } from '../../../src/testing/world/world.ts';

/** `frozen`: both clocks advance, as under SIGSTOP. `asleep`: the monotonic clock stops, as in a suspended laptop. */
export type PauseKind = 'frozen' | 'asleep';

/** The monotonic time that it takes to suspend and resume a machine. */
const SUSPEND_MS = 5;

export class PausedClient {
  readonly kv: Client;
  /** A client that is never paused. */
  readonly other: Client;
  readonly #world: World;
  readonly #cluster: SimCluster;
  readonly #process: SimProcess;
  #sleptMs = 0;
  /** The rest of the event-loop turn in which the pause began. */
  readonly #interrupted: (() => void)[] = [];

  private constructor(world: World, cluster: SimCluster) {
    const { client, process } = cluster.addClient({});
    this.kv = client;
    this.other = cluster.addClient({}).client;
    this.#world = world;
    this.#cluster = cluster;
    this.#process = process;
    const monotonicMs = process.clock.monotonicMs.bind(process.clock);
    process.clock.monotonicMs = (): number => monotonicMs() - this.#sleptMs;
    process.timers.soon = (run): void =>
      world.soon(process, () => (process.state === 'paused' ? this.#interrupted.push(run) : run()));
  }

  static async start(t: ExecutionContext, seed: number): Promise<PausedClient> {
    const world = new World(seed, {});
    const fixed = { nodes: 3, partitions: 4, replicas: 3, clusterMap: defaultSettings, isCareful: false, expect: 0 };
    const cluster = new SimCluster(
      world,
      { ...clusterSettings(world.random('cluster')), ...fixed },
      {
        started: () => undefined,
        ended: () => undefined,
        nodeError: (_, event, fields) => t.fail(`${event}: ${fields.message}`),
      },
    );
    cluster.startAll();
    if (!(await world.run(30_000, () => cluster.serving))) throw new Error('the cluster did not start');
    const scene = new PausedClient(world, cluster);
    await scene.pass(3000);
    return scene;
  }

  async pass(ms: number): Promise<void> {
    await this.#world.run(ms);
  }

  /** Runs the simulation until the promise settles. */
  async settle<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    void Promise.allSettled([promise]).then(() => {
      isSettled = true;
    });
    if (!(await this.#world.run(60_000, () => isSettled))) throw new Error('the call did not settle within 60 s');
    return promise;
  }

  /** Lets the client hand its requests to its sockets. No reply can arrive in that time. */
  async flush(): Promise<void> {
    const stepsBefore = this.#world.steps;
    this.#world.schedule(this.#process, 0, () => undefined);
    await this.#world.run(1, () => this.#world.steps > stepsBefore);
    await this.pass(0.25);
  }

  /** Pauses the client for `ms`. When it resumes, its timers run before its sockets are read, as in Node.js. */
  async pause(kind: PauseKind, ms: number): Promise<void> {
    const { clock } = this.#process;
    const fromMs = clock.monotonicMs();
    this.#process.pause();
    await this.pass(ms);
    if (kind === 'asleep') this.#sleptMs += clock.monotonicMs() - fromMs - SUSPEND_MS;
    for (const run of this.#interrupted.splice(0)) this.#world.schedule(this.#process, 0, run);
    this.#process.resume(true);
  }

  /** Discards everything that is sent on the client's current connections from now on, in both directions. */
  dropConnections(): void {
    for (const end of this.#cluster.network.ends) {
      if (end.process !== this.#process && end.other?.process !== this.#process) continue;
      end.deliver = (): boolean => true;
      end.deliverEnd = (): void => undefined;
      end.probe = (): void => undefined;
    }
  }

  /** Cuts the power of the node that is primary for `key`. */
  async failPrimaryOf(key: string): Promise<void> {
    const { primary } = await this.settle(this.other.locate(key));
    this.#cluster.crashNode(this.#cluster.seats[this.#cluster.addresses.indexOf(`${primary}`)] as Seat, true);
  }

  /** Freezes all nodes permanently. */
  freezeNodes(): void {
    for (const seat of this.#cluster.seats) seat.process?.pause();
  }
}
