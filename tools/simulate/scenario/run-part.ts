/** The base classes of the checks, faults and client loops that make up a simulation run. */
import type { Prng } from '../../../src/base/prng.ts';
import type { Client } from '../../../src/client/client.ts';
import type { Seat, SimClient, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { newestMapOf } from '../../../src/testing/observers/newest-state.ts';
import type { Counters } from '../../../src/testing/world/counters.ts';
import type { World } from '../../../src/testing/world/world.ts';
import type { Workload } from './workload.ts';

const POLL_MS = 250;

/**
 * The simulated cluster and the run's statistics counters, which is all that a check needs if it observes only nodes.
 */
export type RunContext = Pick<Workload, 'cluster' | 'counters'>;

/**
 * The base class of a simulation's checks, fault injectors and client loops. It gives them access to the workload, the
 * cluster, the event scheduler (`world`) and the statistics counters.
 */
export abstract class RunPart<Load extends RunContext = Workload> {
  protected readonly load: Load;
  readonly cluster: SimCluster;
  protected readonly world: World;
  readonly counters: Counters;

  constructor(load: Load) {
    this.load = load;
    this.cluster = load.cluster;
    this.world = load.cluster.world;
    this.counters = load.counters;
  }

  /** Returns true if the cluster was upgraded without this node, so the operator has to upgrade it too (H19). */
  protected isOutdated({ protocolVersion }: Seat): boolean {
    return (newestMapOf(this.cluster)?.settings.clusterVersion ?? 0) > protocolVersion;
  }

  /**
   * Upgrades the nodes without which the cluster was upgraded, as their log advises (H19). Returns true if any were.
   */
  protected upgradeSkippedNodes(): boolean {
    const skipped = this.cluster.seats.filter((seat) => seat.node !== null && this.isOutdated(seat));
    for (const seat of skipped) {
      this.cluster.crashNode(seat, false);
      this.cluster.startNode(seat);
    }
    return skipped.length > 0;
  }

  /**
   * Runs the simulation until `problem` returns null. If that takes longer than `withinMs`, fails the run and reports
   * `rule` as the violated invariant.
   */
  protected async runUntil(
    rule: string,
    withinMs: number,
    problem: () => string | null,
    pollMs: number = POLL_MS,
  ): Promise<void> {
    const { world } = this;
    const startMs = world.nowMs;
    while (world.breach === null) {
      const text = problem();
      if (text === null) return;
      if (world.nowMs > startMs + withinMs)
        world.fail(rule, `after waiting ${Math.round(world.nowMs - startMs)} ms: ${text}`);
      await world.run(pollMs);
    }
  }
}

/**
 * One request loop of a simulated client. It has its own random number generator, and its own name in the recorded
 * operation history.
 */
export abstract class ClientLoop extends RunPart {
  protected readonly sim: SimClient;
  protected readonly client: Client;
  protected readonly name: string;
  protected readonly random: Prng;

  constructor(load: Workload, sim: SimClient, name: string, random: Prng) {
    super(load);
    this.sim = sim;
    this.client = sim.client;
    this.name = name;
    this.random = random;
  }

  /** Returns a signal that aborts after `ms`, unless the result is disposed of first. */
  protected abortAfter(ms: number): Disposable & { readonly signal: AbortSignal } {
    const aborter = new AbortController();
    const timer = this.sim.process.timers.after(ms, () => aborter.abort());
    return { signal: aborter.signal, [Symbol.dispose]: () => timer.cancel() };
  }

  protected sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.sim.process.timers.after(ms, resolve));
  }
}
