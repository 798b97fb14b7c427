/**
 * Corrects a node's use of the quotas for the placement of the replicas (Q3). A prefix with a hash tag lies in one
 * partition, and needs neither of these corrections:
 *
 * - While members are absent or replicas move, a node holds more replicas than its share. What such a *surplus* replica
 *   contained when it became one is exempt, but its later growth counts.
 * - With zones of unequal size, other nodes have a larger share. This node then estimates the use on the fullest one,
 *   because its primaries would otherwise fill that node beyond the quota.
 */
import { largestOf } from '../../base/arrays.ts';
import { slotOfPrefix } from '../../base/hash-slot.ts';
import { replicaCountsByZone } from '../../base/zone-shares.ts';
import type { ClusterMap, MapPartition } from '../../cluster/cluster-map.ts';
import { dataMembers } from '../../cluster/electorate.ts';
import { regularsOf } from '../../cluster/stand-ins.ts';
import { addAt, type PrefixUsage, type UsageSums } from '../../keyspace/prefix-usage.ts';
import type { NodeContext } from '../context.ts';

/** The exemption lasts this long after the last change, because the commander pauses between the steps of a repair. */
const SETTLED_MS = 600_000;
const SAMPLE_REPLICAS = 33;
const utf8 = new TextEncoder();

/** The number of replicas that this node should hold, and the largest such number of any node. */
interface Shares {
  readonly own: number;
  readonly largest: number;
}

export class PlacementCorrection {
  /** The bytes of each quota that are exempt. */
  readonly exemptBytes: Float64Array;
  /** The factor by which the rest of each quota's use is higher on the fullest node. */
  readonly scales: Float64Array;
  readonly #context: NodeContext;
  readonly #totals: UsageSums;
  readonly #untaggedQuotas: readonly number[];
  readonly #tables: ReadonlyMap<number, PrefixUsage>;
  /** The counts of each surplus replica, with its partition and, once it is complete, its initial use. */
  #surplus: Map<PrefixUsage, { readonly id: number; initial: Float64Array | null }> = new Map();
  #seen: ClusterMap | null = null;
  /** The lowest shares since just before the placement became unsettled. */
  #shares: Shares = { own: 0, largest: 0 };
  #exemptUntilMs: number = Number.NEGATIVE_INFINITY;

  /** `tables` has the counts of the node's replicas by partition ID, oldest first, and `totals` has their sums. */
  constructor(
    context: NodeContext,
    prefixes: readonly string[],
    tables: ReadonlyMap<number, PrefixUsage>,
    totals: UsageSums,
  ) {
    this.#totals = totals;
    this.scales = new Float64Array(prefixes.length).fill(1);
    this.#context = context;
    this.#tables = tables;
    this.exemptBytes = new Float64Array(prefixes.length);
    this.#untaggedQuotas = prefixes.flatMap((prefix, quota) => (slotOfPrefix(utf8.encode(prefix)) < 0 ? [quota] : []));
  }

  /** Brings `exemptBytes` and `scales` up to date. */
  update(haveTablesChanged: boolean): void {
    const { clusterMap, members, nowMs } = this.#context;
    if (clusterMap === null || this.#untaggedQuotas.length === 0) return;
    const isNewMap = clusterMap !== this.#seen;
    const hasJustSettled = Number.isFinite(this.#exemptUntilMs) && nowMs >= this.#exemptUntilMs;
    if (isNewMap || hasJustSettled) this.#observe(clusterMap);
    if (nowMs >= this.#exemptUntilMs) this.#surplus.clear();
    else if (isNewMap || haveTablesChanged) this.#selectSurplus(clusterMap);
    this.exemptBytes.fill(0);
    for (const [{ used, isComplete }, surplus] of this.#surplus) {
      if (isComplete && clusterMap.partitions[surplus.id]?.isr.includes(members.self)) surplus.initial ??= used.slice();
      for (const quota of this.#untaggedQuotas)
        addAt(this.exemptBytes, quota, Math.min(used[quota] as number, (surplus.initial ?? used)[quota] as number));
    }
    this.#updateScales();
  }

  /** Assumes that each replica that only the fullest node holds is like the median one here, which ignores large tags. */
  #updateScales(): void {
    // The placement may give the odd replica to another member than the computed shares do.
    const missing = this.#shares.largest - this.#shares.own - Number(this.#tables.size > this.#shares.own);
    this.scales.fill(1);
    if (missing <= 0 || this.#tables.size < 2) return; // A single replica may be that of a large tag.
    const sample = this.#tables.values().take(SAMPLE_REPLICAS).toArray();
    for (const quota of this.#untaggedQuotas) {
      const sizes = Float64Array.from(sample, ({ used }) => used[quota] as number).sort();
      const median = sizes[(sizes.length - 1) >> 1] as number;
      const ownBytes = (this.#totals.used[quota] as number) - (this.exemptBytes[quota] as number);
      if (ownBytes > 0) this.scales[quota] = 1 + (missing * median) / ownBytes;
    }
  }

  #observe(clusterMap: ClusterMap): void {
    const { nowMs } = this.#context;
    const { own, largest } = this.#sharesIn(clusterMap);
    const earlier = nowMs < this.#exemptUntilMs ? this.#shares : this.#sharesIn(this.#seen ?? clusterMap);
    const isCalm = nowMs >= this.#exemptUntilMs && isSettled(clusterMap);
    // A node that has only now become a data member had no share.
    this.#shares = isCalm
      ? { own, largest }
      : { own: Math.min(own, earlier.own || own), largest: Math.min(largest, earlier.largest || largest) };
    this.#seen = clusterMap;
    if (isCalm) this.#exemptUntilMs = Number.NEGATIVE_INFINITY;
    else if (isSettled(clusterMap)) this.#exemptUntilMs = Math.min(this.#exemptUntilMs, nowMs + SETTLED_MS);
    else this.#exemptUntilMs = Number.POSITIVE_INFINITY;
  }

  #sharesIn(clusterMap: ClusterMap): Shares {
    const nodes = dataMembers(clusterMap);
    const { replicas, partitions } = clusterMap.settings;
    const counts = replicaCountsByZone(nodes, Math.min(replicas, nodes.length), partitions);
    return { own: counts.get(this.#context.members.self) ?? 0, largest: largestOf([0, ...counts.values()]) };
  }

  /** Selects the replicas beyond the share: first the stand-ins and those that are leaving, and then the newest. */
  #selectSurplus(clusterMap: ClusterMap): void {
    const isRegular = (id: number): boolean =>
      regularsOf(clusterMap, clusterMap.partitions[id] as MapPartition).includes(this.#context.members.self);
    const ranked = [...this.#tables].sort(([one], [other]) => Number(isRegular(other)) - Number(isRegular(one)));
    const before = this.#surplus;
    this.#surplus = new Map(
      ranked.slice(this.#shares.own).map(([id, usage]) => [usage, before.get(usage) ?? { id, initial: null }]),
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
