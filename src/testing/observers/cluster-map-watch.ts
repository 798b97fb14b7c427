/**
 * Observes the cluster map in a simulation and counts changes such as elections, joins and failovers. It also checks
 * that a lost partition restarts empty only if the `on-loss` policy allows it, that the cluster version respects every
 * hold, and that no node takes part in a map below the oldest supported version.
 */
import { holdOf } from '../../base/version-hold.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { lossPolicyOf } from '../../cluster/electorate.ts';
import type { Node } from '../../node/node.ts';
import { PROTOCOL_VERSION_OLDEST } from '../../protocol/limits.ts';
import type { Counters } from '../world/counters.ts';

export class MapWatch {
  readonly #counters: Counters;
  readonly #onPartitionLost: (partition: number) => void;
  readonly #fail: (rule: string, text: string) => void;
  /** The newest cluster map that any node has applied. */
  #clusterMap: ClusterMap | null = null;
  readonly #commanders: WeakSet<Node> = new WeakSet();

  /**
   * @param lost Called when a partition has lost all of its up-to-date replicas (R9).
   * @param fail Called when a check fails.
   */
  constructor(counters: Counters, lost: (partition: number) => void, fail: (rule: string, text: string) => void) {
    this.#fail = fail;
    this.#counters = counters;
    this.#onPartitionLost = lost;
  }

  /**
   * Checks each command that a node applies from now on. One event of a node can apply several commands, of which an
   * earlier one may change the `on-loss` policy.
   */
  started(node: Node): void {
    const { clusterMapChanged } = node;
    node.clusterMapChanged = (clusterMap, before): void => {
      if (before?.version === clusterMap.version - 1) this.#checkRestarts(clusterMap, before);
      clusterMapChanged.call(node, clusterMap, before);
    };
  }

  #checkRestarts({ partitions }: ClusterMap, before: ClusterMap): void {
    if (lossPolicyOf(before) !== 'stop') return;
    // An operator may request a load under any policy (S14).
    const partition = before.partitions.findIndex(
      ({ lost, epoch }, id) =>
        lost !== null && partitions[id]?.lost === null && before.store?.partitions[id]?.askedAt !== epoch,
    );
    if (partition >= 0)
      this.#fail(
        'R9: silently empty',
        `partition ${partition} restarted empty although the cluster's on-loss policy is stop`,
      );
  }

  /** Checks a node for a leadership change or a newer cluster map. Called after each event of the node. */
  stepped(node: Node): void {
    if (node.context.control.isCommander !== this.#commanders.has(node)) this.#onLeadershipChanged(node);
    const { clusterMap } = node;
    if (clusterMap === null) return;
    if (clusterMap.settings.clusterVersion < PROTOCOL_VERSION_OLDEST) this.#mustTakeNoPart(node, clusterMap);
    if (clusterMap === this.#clusterMap) return;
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

  #mustTakeNoPart({ address, context: { members, replicas } }: Node, { settings }: ClusterMap): void {
    if (members.self !== NO_MEMBER || replicas.some((replica) => replica !== null))
      this.#fail('H38', `${address} has joined or holds a replica at cluster version ${settings.clusterVersion}`);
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
    });
  }

  #onUpgraded({ members, settings: { clusterVersion } }: ClusterMap, before: ClusterMap): void {
    this.#counters.count(before.settings.clusterVersion < PROTOCOL_VERSION_OLDEST ? 'raises' : 'upgrades');
    // No hold can keep a cluster below the oldest supported version (H38).
    if (clusterVersion === PROTOCOL_VERSION_OLDEST) return;
    const holder = members.find(
      (one) =>
        one && one.incarnation === before.members[one.slot]?.incarnation && holdOf(one.incarnation) < clusterVersion,
    );
    if (holder)
      this.#fail('H36', `the cluster version has risen to ${clusterVersion} although ${holder.address} holds it`);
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
