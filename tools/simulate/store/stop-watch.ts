/**
 * Checks that a graceful stop in the simulator never loses data silently. When the last running replica that holds a
 * committed write exits, either a durable store must have the write, or a stopping node must have reported that it
 * could not store it.
 */

import { compareRevisions, NO_REVISION, type Revision, revisionText } from '../../../src/base/revision.ts';
import type { Node } from '../../../src/node/node.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import type { LoadWatch } from './load-watch.ts';

export class StopWatch extends RunPart {
  readonly #loads: LoadWatch;
  /** For each stopping node and partition, the last log entry that the node had when its shutdown began. */
  readonly #stopping: Map<Node, Revision[]> = new Map();
  /**
   * For each stopping node and partition, the last log entry of any replica that crashed during the stop. The stopping
   * node may have relied on that replica, so losing these entries is not its fault.
   */
  readonly #crashed: Map<Node, Revision[]> = new Map();
  /** For each partition, the last log entry held by a node that reported on exit that it could not store everything. */
  #reported: Revision[] = [];

  constructor(load: Workload, loads: LoadWatch) {
    super(load);
    this.#loads = loads;
  }

  stopping(node: Node): void {
    if (!this.#stopping.has(node)) this.#stopping.set(node, heldBy(node));
  }

  /**
   * Checks that a node's graceful shutdown lost no write silently. `isComplete` is true if the node reported that all
   * its data is in the durable store.
   */
  stopped(seat: Seat, node: Node, isComplete: boolean): void {
    const held = latest(heldBy(node), this.#stopping.get(node));
    const excused = latest(this.#reported, this.#crashed.get(node));
    this.#stopping.delete(node);
    this.#crashed.set(node, []);
    if (!isComplete) {
      this.counters.count('incompleteStops');
      this.#reported = latest(this.#reported, held);
      for (const [partition, last] of heldBy(node).entries()) this.#loads.rescued(seat, partition, last);
    } else if (node.clusterMap?.store?.mode === 'behind') {
      for (const [partition, last] of held.entries()) this.#check(seat.host, node, partition, last, excused[partition]);
    }
  }

  /** Records that a node's process has ended, after a stop or a crash. */
  ended(node: Node): void {
    const hasStopped = !this.#stopping.delete(node) && this.#crashed.has(node);
    this.#crashed.delete(node);
    if (hasStopped) return;
    for (const other of this.#stopping.keys()) this.#crashed.set(other, latest(heldBy(node), this.#crashed.get(other)));
  }

  #check(host: string, node: Node, partition: number, last: Revision, excused: Revision = NO_REVISION): void {
    const { seats, world } = this.cluster;
    const change = this.#loads.lastWrite(partition, last);
    const has = (revision: Revision = NO_REVISION): boolean => compareRevisions(revision, change) >= 0;
    if (
      has(excused) ||
      seats.some(({ node: other }) => other !== null && other !== node && has(heldBy(other)[partition]))
    )
      return;
    this.counters.count('lastStopsChecked');
    if (seats.some(({ store }) => has(store.database.highestOf(partition)))) return;
    const text = `partition ${partition}: ${host} was the last to hold ${revisionText(change)}, and exited without storing it or reporting that`;
    world.fail('silent loss in an orderly stop', text);
  }
}

/** Returns, for each partition, the revision of the last log entry in the node's replica. */
function heldBy({ context }: Node): Revision[] {
  return Array.from(context.replicas, (replica) => (replica ? { ...replica.core.last } : NO_REVISION));
}

function latest(one: readonly Revision[], other: readonly Revision[] = []): Revision[] {
  return Array.from({ length: Math.max(one.length, other.length) }, (_, partition) => {
    const [first, second] = [one[partition] ?? NO_REVISION, other[partition] ?? NO_REVISION];
    return compareRevisions(first, second) >= 0 ? first : second;
  });
}
