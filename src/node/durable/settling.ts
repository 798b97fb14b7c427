/**
 * Determines how far each partition that this node leads is durably stored ("settled"). It collects the replicas' store
 * watermarks, sends the settled positions to the followers (S5), and proposes durable sets and floors for the cluster
 * map (see epoch-marks.ts).
 */
import type { ClusterMap, MapMember } from '../../cluster/cluster-map.ts';
import { CHANGES_MAX } from '../../cluster/map-store.ts';
import { storeStallText } from '../../protocol/error-texts.ts';
import type { NodeContext } from '../context.ts';
import type { DurablePartition } from './durable-partition.ts';
import { EpochWatermarks } from './epoch-marks.ts';
import type { MarkRow, Send, SettledRow } from './messages.ts';

const FLOORS_MS = 10_000;
/**
 * In write-through mode, once a change has gone unstored or a shared store has been unwritable for this long, new
 * requests that would wait for the store are rejected. Requests that have waited this long fail too if the store is
 * known to be failing (S12).
 */
export const STALL_MS = 3000;
/** The maximum time that replies are held for a store that is slow but not failing. */
const HELD_MS_MAX = 30_000;

export class Settling {
  readonly #context: NodeContext;
  readonly #send: Send;
  readonly #epochs: WeakMap<DurablePartition, EpochWatermarks> = new WeakMap();
  #floorsAtMs: number;

  constructor(context: NodeContext, send: Send) {
    this.#context = context;
    this.#send = send;
    this.#floorsAtMs = context.nowMs;
  }

  /** Returns the partition's watermark tracker for the current epoch, or null if this node is not the primary. */
  #marksOf(partition: DurablePartition): EpochWatermarks | null {
    const { primary } = partition;
    if (primary === null) return null;
    const known = this.#epochs.get(partition);
    if (known?.primary === primary) return known;
    const marks = new EpochWatermarks(partition, primary);
    this.#epochs.set(partition, marks);
    return marks;
  }

  onWatermark(partition: DurablePartition, member: MapMember, row: MarkRow): void {
    this.#marksOf(partition)?.onWatermark(member, row[2], { epoch: row[3], operation: row[4] });
    this.settle(partition);
  }

  settle(partition: DurablePartition): void {
    const marks = this.#marksOf(partition);
    partition.settle(marks?.settledPosition(this.#context.clusterMap as ClusterMap) ?? 0);
    if (marks !== null && marks.sentPosition < Math.min(marks.awaitedPosition, partition.settled))
      this.#sendSettled([marks]);
  }

  /** Handles a follower's request to report each advance of the settled position until it has reached `position`. */
  onAwaited(partition: DurablePartition, position: number): void {
    const marks = this.#marksOf(partition);
    if (marks === null) return;
    marks.awaitedPosition = Math.max(marks.awaitedPosition, position);
    this.settle(partition);
  }

  /**
   * Detects stalled partitions, sends settled positions to followers, and proposes changes to durable sets and floors.
   * `failure` describes the current problem with this node's store, if any, and `outageMs` is how long a shared store
   * has been unwritable. If `resendsAll` is true, unchanged positions are sent too.
   */
  tick(
    partitions: readonly DurablePartition[],
    clusterMap: ClusterMap,
    failure: string | null,
    outageMs: number,
    resendsAll: boolean,
  ): void {
    const { control, nowMs } = this.#context;
    const isShared = clusterMap.store?.kind === 'shared';
    const epochs = partitions.flatMap((partition) => this.#marksOf(partition) ?? []);
    for (const partition of partitions)
      if (partition.replica.gate !== null) this.#checkStall(partition, clusterMap, failure, outageMs);
    this.#sendSettled(epochs.filter(({ partition, sentPosition }) => resendsAll || sentPosition !== partition.settled));
    const sets = isShared ? [] : epochs.flatMap((marks) => marks.nextSetChange(clusterMap, nowMs) ?? []);
    for (const changes of chunkChanges(sets)) control.propose({ kind: 'durable-sets', changes });
    // Propose the first floor immediately, so that the cluster map records that the shared store has data for the
    // partition (S14).
    const isFirst = isShared && resendsAll && epochs.some(({ partition }) => partition.stored.floor.operation === 0);
    if (!isFirst && nowMs - this.#floorsAtMs < FLOORS_MS) return;
    this.#floorsAtMs = nowMs;
    const floors = epochs.flatMap((marks) => marks.floorChange(clusterMap) ?? []);
    for (const changes of chunkChanges(floors)) control.propose({ kind: 'floors', changes });
  }

  /**
   * Raises the floors of partitions whose changes no replica can store, so that outdated stored copies are not loaded
   * automatically (S28). It is called on every tick if this node acknowledges writes in write-behind mode without
   * having the cluster's store.
   */
  outdateCopies(partitions: readonly DurablePartition[], clusterMap: ClusterMap): void {
    const { control, nowMs } = this.#context;
    const floors = partitions.flatMap((partition) => this.#marksOf(partition)?.unstoredFloor(clusterMap, nowMs) ?? []);
    for (const changes of chunkChanges(floors)) control.propose({ kind: 'floors', changes });
  }

  #checkStall(partition: DurablePartition, clusterMap: ClusterMap, failure: string | null, outageMs: number): void {
    const ageMs = partition.times.ageMs(partition.settled, this.#context.nowMs);
    partition.stall = null;
    const stalledMs = Math.max(ageMs, outageMs);
    if (stalledMs < STALL_MS) return;
    const lacking =
      clusterMap.store?.kind === 'local' ? (this.#marksOf(partition)?.laggingMembers(clusterMap) ?? []) : [];
    partition.stall = storeStallText(partition.id, lacking, stalledMs, failure ?? 'run keyval status for details');
    if (ageMs >= (failure === null ? HELD_MS_MAX : STALL_MS)) partition.held.fail(partition.stall);
  }

  #sendSettled(epochs: readonly EpochWatermarks[]): void {
    const rows = new Map<number, SettledRow[]>();
    for (const marks of epochs) {
      const { id, firstEpoch, settled } = marks.partition;
      marks.sentPosition = settled;
      for (const { member } of marks.primary.primary.followers) {
        if (!rows.has(member)) rows.set(member, []);
        rows.get(member)?.push([id, firstEpoch, settled]);
      }
    }
    const incomplete = epochs
      .filter(({ partition }) => partition.lacksSettledRows !== false)
      .map(({ partition }) => partition.id);
    for (const [slot, some] of rows)
      this.#send(slot, { kind: 'settled', rows: some, ...(incomplete.length > 0 && { incomplete }) });
  }
}

function* chunkChanges<T>(changes: readonly T[]): Generator<T[]> {
  for (let at = 0; at < changes.length; at += CHANGES_MAX) yield changes.slice(at, at + CHANGES_MAX);
}
