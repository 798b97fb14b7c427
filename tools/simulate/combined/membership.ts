/** Simulates an operator who adds and removes machines while faults are being injected. */
import { NO_MEMBER } from '../../../src/cluster/cluster-map.ts';
import { isFlapping } from '../../../src/cluster/electorate.ts';
import type { Fault } from '../../../src/testing/cluster/faults.ts';
import type { Seat, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import type { Counters } from '../../../src/testing/world/counters.ts';
import { commanderOf } from '../scenario/wholeness.ts';

const POLL_MS = 500;

export class Membership {
  /** The machine that is being removed. */
  leaving: Seat | null = null;
  readonly #cluster: SimCluster;
  readonly #counters: Counters;

  constructor(cluster: SimCluster, counters: Counters) {
    this.#cluster = cluster;
    this.#counters = counters;
  }

  /** Whether the commander considers any member to be flapping. */
  get hasFlappingMember(): boolean {
    const { node, machine } = commanderOf(this.#cluster) ?? {};
    return (
      node?.clusterMap?.members.some((member) => member !== null && isFlapping(member, machine?.unixMs ?? 0)) === true
    );
  }

  add(hasStore: boolean): boolean {
    this.#counters.count(hasStore ? 'machinesAdded' : 'storelessAdded');
    this.#cluster.addSeat('', hasStore);
    return true;
  }

  /** Drains a node and then switches its machine off. The first machine stays, so that clients always know one address. */
  remove({ target }: Fault, isReplaced: boolean): boolean {
    const { seats, settings } = this.#cluster;
    const keepers = seats.filter(({ store }) => settings.store === undefined || store.choice !== null);
    const seat = keepers[1 + (target % Math.max(1, keepers.length - 1))];
    if (seat === undefined || this.leaving !== null || (!isReplaced && keepers.length <= settings.replicas))
      return false;
    this.leaving = seat;
    this.#drain(seat, isReplaced ? this.#cluster.addSeat('') : null, false);
    return true;
  }

  #drain(seat: Seat, heir: Seat | null, wasAsked: boolean): void {
    const { node, process } = commanderOf(this.#cluster) ?? {};
    const members = process?.state === 'running' ? node?.clusterMap?.members : undefined;
    const [member, successor] = [seat, heir].map((one) => members?.find((other) => other?.address === one?.address));
    if (wasAsked && members !== undefined && !member) {
      this.#cluster.removeSeat(seat);
      this.leaving = null;
      return;
    }
    const asks = member?.drainTo === null && (heir === null || Boolean(successor));
    if (asks)
      node?.propose({
        kind: 'drain',
        slot: member.slot,
        incarnation: member.incarnation,
        to: successor?.slot ?? NO_MEMBER,
      });
    this.#cluster.world.schedule(null, POLL_MS, () => this.#drain(seat, heir, wasAsked || asks));
  }
}
