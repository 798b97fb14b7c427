/**
 * Keeps a change of the placement from pushing a prefix over its quota (Q3). While members are absent or replicas move,
 * a node holds more replicas than its share. What such a *surplus* replica contained when it became one is exempt from
 * the quotas, but its later growth counts. A prefix with a hash tag lies in one partition, and is never exempt.
 */
import { slotOfPrefix } from '../../base/hash-slot.ts';
import { replicaCountsByZone } from '../../base/zone-shares.ts';
import type { ClusterMap, MapPartition } from '../../cluster/cluster-map.ts';
import { dataMembers } from '../../cluster/electorate.ts';
import { regularsOf } from '../../cluster/stand-ins.ts';
import { addAt, type PrefixUsage } from '../../keyspace/prefix-usage.ts';
import type { NodeContext } from '../context.ts';

/** The exemption lasts this long after the last change, because the commander pauses between the steps of a repair. */
const SETTLED_MS = 600_000;
const utf8 = new TextEncoder();

export class SurplusReplicas {
  /** The bytes of each quota that are exempt. */
  readonly exemptBytes: Float64Array;
  readonly #context: NodeContext;
  readonly #untaggedQuotas: readonly number[];
  readonly #tables: ReadonlyMap<number, PrefixUsage>;
  /** The counts of each surplus replica, with its partition and, once it is complete, its initial use. */
  #surplus: Map<PrefixUsage, { readonly id: number; initial: Float64Array | null }> = new Map();
  #seen: ClusterMap | null = null;
  /** The node's lowest share of the replicas since just before the placement became unsettled. */
  #share = 0;
  #exemptUntilMs: number = Number.NEGATIVE_INFINITY;

  /** `tables` has the counts of the node's replicas by partition ID, oldest first. */
  constructor(context: NodeContext, prefixes: readonly string[], tables: ReadonlyMap<number, PrefixUsage>) {
    this.#context = context;
    this.#tables = tables;
    this.exemptBytes = new Float64Array(prefixes.length);
    this.#untaggedQuotas = prefixes.flatMap((prefix, quota) => (slotOfPrefix(utf8.encode(prefix)) < 0 ? [quota] : []));
  }

  /** Brings `exemptBytes` up to date. */
  update(haveTablesChanged: boolean): void {
    const { clusterMap, members, nowMs } = this.#context;
    if (clusterMap === null || this.#untaggedQuotas.length === 0) return;
    const isNewMap = clusterMap !== this.#seen;
    if (isNewMap) this.#observe(clusterMap);
    if (nowMs >= this.#exemptUntilMs) this.#surplus.clear();
    else if (isNewMap || haveTablesChanged) this.#selectSurplus(clusterMap);
    this.exemptBytes.fill(0);
    for (const [{ used, isComplete }, surplus] of this.#surplus) {
      if (isComplete && clusterMap.partitions[surplus.id]?.isr.includes(members.self)) surplus.initial ??= used.slice();
      for (const quota of this.#untaggedQuotas)
        addAt(this.exemptBytes, quota, Math.min(used[quota] as number, (surplus.initial ?? used)[quota] as number));
    }
  }

  #observe(clusterMap: ClusterMap): void {
    const { nowMs } = this.#context;
    const share = this.#shareIn(clusterMap);
    const earlierShare = nowMs < this.#exemptUntilMs ? this.#share : this.#shareIn(this.#seen ?? clusterMap);
    // A node that has only now become a data member had no share.
    this.#share = Math.min(share, earlierShare || share);
    this.#seen = clusterMap;
    if (!isSettled(clusterMap)) this.#exemptUntilMs = Number.POSITIVE_INFINITY;
    else this.#exemptUntilMs = Math.min(this.#exemptUntilMs, nowMs + SETTLED_MS);
  }

  #shareIn(clusterMap: ClusterMap): number {
    const nodes = dataMembers(clusterMap);
    const { replicas, partitions } = clusterMap.settings;
    const shares = replicaCountsByZone(nodes, Math.min(replicas, nodes.length), partitions);
    return shares.get(this.#context.members.self) ?? 0;
  }

  /** Selects the replicas beyond the share: first the stand-ins and those that are leaving, and then the newest. */
  #selectSurplus(clusterMap: ClusterMap): void {
    const isRegular = (id: number): boolean =>
      regularsOf(clusterMap, clusterMap.partitions[id] as MapPartition).includes(this.#context.members.self);
    const ranked = [...this.#tables].sort(([one], [other]) => Number(isRegular(other)) - Number(isRegular(one)));
    const before = this.#surplus;
    this.#surplus = new Map(
      ranked.slice(this.#share).map(([id, usage]) => [usage, before.get(usage) ?? { id, initial: null }]),
    );
  }
}

function isSettled(clusterMap: ClusterMap): boolean {
  return (
    clusterMap.unplacedSince === 0 &&
    dataMembers(clusterMap).every(({ health }) => health === 'up') &&
    clusterMap.partitions.every(
      ({ isr, target }) =>
        target.length <= clusterMap.settings.replicas &&
        isr.length === target.length &&
        target.every((slot) => isr.includes(slot)),
    )
  );
}
