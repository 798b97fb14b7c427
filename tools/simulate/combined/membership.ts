/** Simulates an operator who adds and removes machines while faults are being injected. */

import { NO_MEMBER } from '../../../src/cluster/cluster-map.ts';
import { isFlapping } from '../../../src/cluster/electorate.ts';
import type { Fault } from '../../../src/testing/cluster/faults.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { newestMapOf } from '../../../src/testing/observers/newest-state.ts';
import { RunPart } from '../scenario/run-part.ts';
import { commanderOf } from '../scenario/wholeness.ts';

const POLL_MS = 500;

export class Membership extends RunPart {
  /** The machine that is being removed. */
  leaving: Seat | null = null;

  /** Whether the Raft leader has marked any member as flapping, that is, as failing repeatedly. */
  get hasFlappingMember(): boolean {
    const { node, machine } = commanderOf(this.cluster) ?? {};
    return (
      node?.clusterMap?.members.some((member) => member !== null && isFlapping(member, machine?.unixMs ?? 0)) === true
    );
  }

  add(hasStore: boolean): boolean {
    // A new cluster serves nothing while its members disagree about the store (S25).
    if (!hasStore && newestMapOf(this.cluster)?.store === undefined) return false;
    this.counters.count(hasStore ? 'machinesAdded' : 'storelessAdded');
    this.cluster.addSeat(this.cluster.seats.findLast(({ isWitness }) => !isWitness)?.zone ?? '', hasStore);
    return true;
  }

  /** Drains a node and switches its machine off. Never removes the first machine, so that clients can still connect. */
  remove({ target }: Fault, isReplaced: boolean): boolean {
    const { seats, settings } = this.cluster;
    const candidates = seats.filter(({ store, isWitness }) =>
      settings.store === undefined ? !isWitness : store.choice !== null,
    );
    const seat = candidates[1 + (target % Math.max(1, candidates.length - 1))];
    if (seat === undefined || this.leaving !== null || (!isReplaced && candidates.length <= settings.replicas))
      return false;
    // The cluster rejects a removal that leaves fewer than `min` data nodes (H11).
    if (candidates.length < (settings.clusterMap.own.min ?? 0)) return false;
    this.leaving = seat;
    seat.isLeaving = true;
    this.#drain(seat, isReplaced ? this.cluster.addSeat(seat.zone) : null, false);
    return true;
  }

  #drain(seat: Seat, replacement: Seat | null, wasProposed: boolean): void {
    const { node, process } = commanderOf(this.cluster) ?? {};
    const members = process?.state === 'running' ? node?.clusterMap?.members : undefined;
    const [member, successor] = [seat, replacement].map((one) =>
      members?.find((other) => other?.address === one?.address),
    );
    if (wasProposed && members !== undefined && !member) {
      this.cluster.removeSeat(seat);
      this.leaving = null;
      return;
    }
    const proposes = member?.drainTo === null && (replacement === null || Boolean(successor));
    if (proposes)
      node?.propose({
        kind: 'drain',
        slot: member.slot,
        incarnation: member.incarnation,
        to: successor?.slot ?? NO_MEMBER,
      });
    this.world.schedule(null, POLL_MS, () => this.#drain(seat, replacement, wasProposed || proposes));
  }
}
