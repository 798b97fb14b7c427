/**
 * The building blocks of simulated membership scenarios ("drills"): adding and removing machines, sending operator
 * commands, and waiting for their results.
 */
import type { RemovalOptions } from '../../../src/client/admin/cluster-admin.ts';
import type { Client } from '../../../src/client/client.ts';
import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import { KeyvalError } from '../../../src/errors.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { RunPart } from './run-part.ts';
import { commanderOf, healthProblemOf, writeProblemOf } from './wholeness.ts';
import type { Workload } from './workload.ts';

const POLL_MS = 100;
/**
 * The time that a membership change, such as adding or removing a node, may take after the faults end. It covers the
 * timeout of an unresponsive connection (15 s) and the replacement of a failed zone. The latter takes ten times the
 * `replace-after` setting, which is the downtime after which the cluster replaces a single node.
 */
const STEP_MS_MAX = 90_000;
/**
 * The time allowed for a failover. It covers a Raft election, the failure detection timeout and one lease duration,
 * with a margin for split votes.
 */
const FAILOVER_MS_MAX = 8000;

export class DrillSteps extends RunPart {
  /** The measurements of this membership scenario, as lines for the report. */
  readonly figures: string[] = [];
  readonly #faultsEndMs: number;
  /** The operator's client, which knows only the addresses of the initial members. */
  readonly #operator: Client;

  constructor(load: Workload, faultsEndMs: number) {
    super(load);
    this.#faultsEndMs = faultsEndMs;
    this.#operator = this.cluster.addClient({ connectTimeoutMs: 2000 }).client;
  }

  /** The Raft leader's map of members and partitions, or null if there is no leader. */
  get clusterMap(): ClusterMap | null {
    return commanderOf(this.cluster)?.node?.clusterMap ?? null;
  }

  /**
   * Runs the simulation until `problem` returns null, and returns the elapsed time. If that takes more than `withinMs`
   * after the faults have ended, fails the run and reports `rule` as the violated invariant.
   */
  async until(rule: string, problem: () => string | null, withinMs: number = STEP_MS_MAX): Promise<number> {
    const startMs = this.world.nowMs;
    await this.runUntil(rule, Math.max(0, this.#faultsEndMs - startMs) + withinMs, problem, POLL_MS);
    return this.world.nowMs - startMs;
  }

  untilHealthy(): Promise<number> {
    return this.until('H1: not fully replicated again', () => healthProblemOf(this.cluster));
  }

  /** Waits until all partitions accept writes. Fails the run if that takes longer than a failover may take. */
  untilServed(): Promise<number> {
    return this.until('writes are blocked', () => writeProblemOf(this.cluster), FAILOVER_MS_MAX);
  }

  replaceAfter(replaceAfterMs: number): Promise<void> {
    return this.#repeatCommand(
      `replace-after is not ${replaceAfterMs} ms`,
      ({ settings }) => settings.replaceAfterMs === replaceAfterMs,
      () => this.#operator.admin().changeSettings({ replaceAfterMs }),
    );
  }

  /** Adds a machine with a new address. */
  join(zone = ''): Seat {
    this.counters.count('machinesAdded');
    return this.cluster.addSeat(zone);
  }

  lose(seat: Seat): void {
    this.counters.count('machinesLost');
    this.cluster.removeSeat(seat);
  }

  /** Removes a member like `keyval cluster remove`, and then switches its machine off. */
  async remove(seat: Seat, options: RemovalOptions = {}): Promise<void> {
    seat.isRetired = true;
    await this.#repeatCommand(
      `${seat.address} is still a member`,
      ({ members }) => members.every((member) => member?.address !== seat.address),
      () => this.#operator.admin().removeMember(seat.address, options),
    );
    this.cluster.removeSeat(seat);
  }

  /**
   * Repeats an admin command until `shows` finds its effect in the Raft leader's map of members and partitions, because
   * faults can make the command fail or time out.
   */
  async #repeatCommand(what: string, shows: (map: ClusterMap) => boolean, command: () => Promise<void>): Promise<void> {
    let isPending = false;
    let reply = 'none';
    const send = async (): Promise<void> => {
      isPending = true;
      try {
        await command();
        reply = 'done';
      } catch (error) {
        reply = String(error);
        if (!(error instanceof KeyvalError)) this.cluster.world.fail('client crash', reply);
      }
      isPending = false;
    };
    await this.until('a command has no result', () => {
      const { clusterMap } = this;
      if (clusterMap !== null && shows(clusterMap)) return null;
      if (!isPending) void send();
      return `${what}; last reply: ${reply}`;
    });
  }
}
