/**
 * Observes the cluster map in a simulation and counts changes such as elections, joins and failovers. It also checks
 * that a lost partition restarts empty only if the `on-loss` policy allows it.
 */
import { holdOf } from '../../base/version-hold.ts';
import { SETTINGS_VERSION } from '../../base/versions.ts';
import type { ClusterMap, MapPartition } from '../../cluster/cluster-map.ts';
import { lossPolicyOf } from '../../cluster/electorate.ts';
import type { Node } from '../../node/node.ts';
import type { Counters } from '../world/counters.ts';

export class MapWatch {
  readonly #counters: Counters;
  readonly #onPartitionLost: (partition: number) => void;
  readonly #fail: (text: string) => void;
  /** The newest cluster map that any node has applied. */
  #clusterMap: ClusterMap | null = null;
  readonly #commanders: WeakSet<Node> = new WeakSet();

  /**
   * @param lost Called when a partition has lost all of its up-to-date replicas (R9).
   * @param fail Called when a lost partition restarts empty although the `on-loss` policy is `stop`.
   */
  constructor(counters: Counters, lost: (partition: number) => void, fail: (text: string) => void) {
    this.#fail = fail;
    this.#counters = counters;
    this.#onPartitionLost = lost;
  }

  /** Checks a node for a leadership change or a newer cluster map. Called after each event of the node. */
  stepped(node: Node): void {
    if (node.context.control.isCommander !== this.#commanders.has(node)) this.#onLeadershipChanged(node);
    const { clusterMap } = node;
    if (clusterMap === null || clusterMap === this.#clusterMap) return;
    const before = this.#clusterMap;
    if (before !== null && clusterMap.version <= before.version) return;
    this.#clusterMap = clusterMap;
    if (before !== null) this.#compare(clusterMap, before);
  }

  /**
   * Discards the last seen cluster map. Called after all state directories were restored from a backup, which resets
   * the map to an earlier version.
   */
  restored(): void {
    this.#clusterMap = null;
  }

  #onLeadershipChanged(node: Node): void {
    if (!node.context.control.isCommander) return void this.#commanders.delete(node);
    this.#commanders.add(node);
    this.#counters.count('elections');
  }

  #compare(clusterMap: ClusterMap, before: ClusterMap): void {
    if (clusterMap.settings.clusterVersion > before.settings.clusterVersion) this.#onUpgraded(clusterMap, before);
    for (const member of clusterMap.members) {
      const previous = before.members[member?.slot ?? -1] ?? null;
      if (member === null || member === previous) continue;
      if (previous?.incarnation !== member.incarnation && Number.isFinite(holdOf(member.incarnation)))
        this.#counters.count('heldJoins');
      if (previous === null || previous.id !== member.id) this.#counters.count('joins');
      else if (previous.incarnation !== member.incarnation) this.#counters.count('fencedRestarts');
    }
    const gone = before.members.filter((member, slot) => member !== null && !clusterMap.members[slot]);
    this.#counters.count('departures', gone.length);
    clusterMap.partitions.forEach((entry, partition) => {
      const previous = before.partitions[partition];
      if (previous === undefined || previous === entry) return;
      this.#comparePartition(partition, entry, previous);
      const healed = previous.target.filter(
        (slot) => before.members[slot]?.health === 'down' && !entry.target.includes(slot),
      );
      this.#counters.count('placesHealed', healed.length);
      const hasRestarted = previous.lost !== null && entry.lost === null;
      if (hasRestarted && before.settings.clusterVersion >= SETTINGS_VERSION && lossPolicyOf(before) === 'stop')
        this.#fail(`partition ${partition} restarted empty although the cluster's on-loss policy is stop`);
    });
  }

  #onUpgraded({ members, settings: { clusterVersion } }: ClusterMap, before: ClusterMap): void {
    this.#counters.count('upgrades');
    const holder = members.find(
      (one) =>
        one && one.incarnation === before.members[one.slot]?.incarnation && holdOf(one.incarnation) < clusterVersion,
    );
    if (holder)
      this.#fail(`the cluster version has risen to ${clusterVersion} although ${holder.address} holds it (H36)`);
  }

  #comparePartition(partition: number, entry: MapPartition, previous: MapPartition): void {
    const counters = this.#counters;
    if (previous.isr.some((slot) => !entry.isr.includes(slot))) counters.count('shrinks');
    if (entry.epoch === previous.epoch && entry.isr.some((slot) => !previous.isr.includes(slot)))
      counters.count('expands');
    if (entry.epoch !== previous.epoch) counters.count('failovers');
    if (entry.lost === null || previous.lost !== null) return;
    counters.count('partitionsLost');
    this.#onPartitionLost(partition);
  }
}
