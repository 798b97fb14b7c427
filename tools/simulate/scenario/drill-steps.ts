/**
 * The building blocks of simulated membership scenarios ("drills"): adding and removing machines, sending operator
 * commands, and waiting for their results.
 */
import type { RemovalOptions } from '../../../src/client/admin/cluster-admin.ts';
import type { Client } from '../../../src/client/client.ts';
import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import { KeyvalError } from '../../../src/errors.ts';
import type { Seat, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import type { Counters } from '../../../src/testing/world/counters.ts';
import { commanderOf, flawOf, unservedOf } from './wholeness.ts';

const LOOK_EVERY_MS = 100;
/** Counted from the end of the faults. A link that went silent is given up after 15 s, a zone is waited for 10 × replace-after. */
const STEP_MS_MAX = 90_000;
/** An election, a silence that counts as death, and a lease, with room for votes that split. */
const FAILOVER_MS_MAX = 8000;

export class DrillSteps {
  readonly cluster: SimCluster;
  readonly counters: Counters;
  /** What was measured, for people. */
  readonly figures: string[] = [];
  readonly #faultsEndMs: number;
  /** Knows the addresses of the founders only. */
  readonly #operator: Client;

  constructor(cluster: SimCluster, counters: Counters, faultsEndMs: number) {
    this.cluster = cluster;
    this.counters = counters;
    this.#faultsEndMs = faultsEndMs;
    this.#operator = cluster.addClient({ connectTimeoutMs: 2000 }).client;
  }

  /** As the commander has it. */
  get clusterMap(): ClusterMap | null {
    return commanderOf(this.cluster)?.node?.clusterMap ?? null;
  }

  /** Lets time pass until `obstacle` names none; breaks `rule` when that takes too long. Gives the milliseconds that it took. */
  async until(rule: string, obstacle: () => string | null, withinMs: number = STEP_MS_MAX): Promise<number> {
    const { world } = this.cluster;
    const beganMs = world.nowMs;
    const deadlineMs = Math.max(beganMs, this.#faultsEndMs) + withinMs;
    while (world.breach === null) {
      const text = obstacle();
      if (text === null) break;
      if (world.nowMs > deadlineMs) world.fail(rule, `after ${Math.round(world.nowMs - beganMs)} ms: ${text}`);
      await world.run(LOOK_EVERY_MS);
    }
    return world.nowMs - beganMs;
  }

  untilWhole(): Promise<number> {
    return this.until('H1: not whole again', () => flawOf(this.cluster));
  }

  /** Within the time of a failover. */
  untilServed(): Promise<number> {
    return this.until('writes stand still', () => unservedOf(this.cluster), FAILOVER_MS_MAX);
  }

  replaceAfter(replaceAfterMs: number): Promise<void> {
    return this.#insist(
      `replace-after is not ${replaceAfterMs} ms`,
      ({ settings }) => settings.replaceAfterMs === replaceAfterMs,
      () => this.#operator.admin().changeSettings({ replaceAfterMs }),
    );
  }

  /** A new machine under a new address. */
  join(zone = ''): Seat {
    this.counters.count('machinesAdded');
    return this.cluster.addSeat(zone);
  }

  lose(seat: Seat): void {
    this.counters.count('machinesLost');
    this.cluster.removeSeat(seat);
  }

  /** `keyval cluster remove`; the machine is switched off as soon as it is no member any more. */
  async remove(seat: Seat, options: RemovalOptions = {}): Promise<void> {
    seat.isRetired = true;
    await this.#insist(
      `${seat.address} is still a member`,
      ({ members }) => members.every((member) => member?.address !== seat.address),
      () => this.#operator.admin().removeMember(seat.address, options),
    );
    this.cluster.removeSeat(seat);
  }

  /** Gives a command again and again until the cluster map shows its result: under faults it may be refused, or get no answer. */
  async #insist(what: string, shows: (map: ClusterMap) => boolean, command: () => Promise<void>): Promise<void> {
    let isUnderWay = false;
    let answer = 'none';
    const give = async (): Promise<void> => {
      isUnderWay = true;
      try {
        await command();
        answer = 'done';
      } catch (error) {
        answer = String(error);
        if (!(error instanceof KeyvalError)) this.cluster.world.fail('client crash', answer);
      }
      isUnderWay = false;
    };
    await this.until('a command has no result', () => {
      const { clusterMap } = this;
      if (clusterMap !== null && shows(clusterMap)) return null;
      if (!isUnderWay) void give();
      return `${what}; last answer: ${answer}`;
    });
  }
}
