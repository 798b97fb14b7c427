/**
 * Checks the partition data in simulated durable stores. It must be consistent after each batch (S1, S2, S3), must not
 * lag too far behind (S10), and in write-through mode must contain every change that a client has seen (S11, S12).
 */

import { origins } from '../../../src/base/origins.ts';
import { compareRevisions, type Revision, revisionText } from '../../../src/base/revision.ts';
import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import { memberOf } from '../../../src/cluster/electorate.ts';
import { isStandIn } from '../../../src/cluster/stand-ins.ts';
import type { BatchPart } from '../../../src/durable/store-port.ts';
import type { DurablePartition } from '../../../src/node/durable/durable-partition.ts';
import type { Node } from '../../../src/node/node.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { committedMapOf } from '../../../src/testing/observers/newest-state.ts';
import { keysDigest } from '../../../src/testing/observers/replica-digest.ts';
import type { StoreEvents } from '../../../src/testing/store/machine-store.ts';
import { rowsDigest } from '../../../src/testing/store/sim-rows.ts';
import { type RunContext, RunPart } from '../scenario/run-part.ts';
import type { LoadWatch } from './load-watch.ts';

const POLL_MS = 100;
/**
 * The longest time that a change may take to reach the durable store. keyval guarantees one second (S10), from which
 * two polling intervals of this check are subtracted.
 */
const LAG_MS_MAX: number = 1000 - 2 * POLL_MS;
/** The time allowed for writes to the store to resume after a failure. A node waits up to 5 s before it retries. */
const RECOVERY_MS = 7000;

export class CopyWatch extends RunPart<RunContext> {
  readonly #loads: LoadWatch;
  /** For each primary, a change that has not reached the durable store yet, and the time at which it was first seen. */
  readonly #unstoredChanges: WeakMap<PartitionPrimary, { readonly position: number; readonly atMs: number }> =
    new WeakMap();
  /** For each partition, the newest revision that all its durable members had stored before the disks were restored. */
  #storedBeforeRestore: (Revision | undefined)[] = [];

  constructor(load: RunContext, loads: LoadWatch) {
    super(load);
    this.#loads = loads;
    this.#poll();
  }

  started(seat: Seat, node: Node): void {
    seat.store.events = { writing: (part, isAdvanced) => this.#writing(seat, node, part, isAdvanced) };
    this.#loads.started(seat, node);
  }

  #writing(
    seat: Seat,
    node: Node,
    { partition, to, isWhole, writerEpoch }: BatchPart,
    isAdvanced: boolean,
  ): ReturnType<StoreEvents['writing']> {
    const { replicas, primaries, clusterMap } = node.context;
    const replica = replicas[partition];
    if (!replica || replica.applied === origins.logPosition)
      return (before) => this.#loads.loaded(node, partition, before.mark, to.epoch);
    const fail = (rule: string, text: string): void =>
      this.world.fail(rule, `partition ${partition}: the copy that ${seat.host} wrote at ${revisionText(to)} ${text}`);
    const { appliedEpoch: epoch, appliedOperation: operation } = replica.state;
    if (compareRevisions(to, { epoch, operation }) !== 0) fail('S1', `is of the state at ${epoch}/${operation}`);
    const isFromPrimary = isAdvanced ? epoch <= writerEpoch : Boolean(primaries[partition]);
    if (clusterMap?.store?.kind === 'shared' && !isFromPrimary) fail('S2', 'is not from a primary');
    const digest = keysDigest(replica.state);
    return (before, { rows, mark }) => {
      const refused = [...rows.values()].filter(({ isRefused }) => isRefused).length;
      this.counters.count(isWhole ? 'copiesCompared' : 'differencesStored');
      if (refused > 0) this.counters.count('copiesWithRefusals');
      if (rowsDigest(rows.values()) !== digest || rows.size !== to.keys) fail('S1', "is not the replica's state");
      if (refused !== mark?.refused) fail('S13', `lacks ${refused} rows, but its watermark says ${mark?.refused}`);
      if (before.mark?.cluster === to.cluster && compareRevisions(to, before.mark) < 0)
        fail('S3', `was at ${revisionText(before.mark)} before`);
    };
  }

  #poll(): void {
    const { seats, world } = this.cluster;
    for (const seat of seats)
      for (const primary of seat.node?.context.primaries ?? []) if (primary !== null) this.#checkLag(seat, primary);
    world.schedule(null, POLL_MS, () => this.#poll());
  }

  #checkLag(seat: Seat, primary: PartitionPrimary): void {
    const { world } = this;
    const position = seat.store.database.copyOf(primary.id).mark?.position ?? 0;
    const unstored = this.#unstoredChanges.get(primary);
    if (!primary.serving || !this.#canStore(seat, primary)) this.#unstoredChanges.delete(primary);
    else if (unstored === undefined || unstored.position <= position)
      this.#unstoredChanges.set(primary, { position: primary.state.keys.notes?.lastChange ?? 0, atMs: world.nowMs });
    else if (world.nowMs - unstored.atMs > LAG_MS_MAX)
      world.fail('S10', `partition ${primary.id}: ${seat.host} has not stored a change for a second`);
  }

  #canStore({ store, disk, process, node }: Seat, { id, epoch }: PartitionPrimary): boolean {
    const { database, choice } = store;
    if (process?.state !== 'running' || choice?.kind !== node?.clusterMap?.store?.kind) return false;
    if (choice?.kind === 'local' && disk.syncMs > 0) return false;
    // A store that is added to a running cluster first has to be filled (S40).
    const isUnfilled = (partition: DurablePartition): boolean =>
      partition.inheritedUntil > origins.logPosition && database.copyOf(partition.id).mark === null;
    if (node?.dataPlane.durability.durablePartitions.some(isUnfilled)) return false;
    if (store.healthyForMs < RECOVERY_MS || database.wasHarmed || database.copyOf(id).writerEpoch > epoch) return false;
    return this.world.nowMs - store.waitedAtMs > POLL_MS && this.cluster.settings.memoryBytesMax === 0;
  }

  /** Records what the stores contain, because a slow watcher may read a change after a restore has discarded it. */
  onRestoring(): void {
    const clusterMap = committedMapOf(this.cluster);
    if (!clusterMap?.store) return;
    this.#storedBeforeRestore = clusterMap.store.partitions.map(({ durable }, partition) => {
      const addresses = durable.map((id) => memberOf(clusterMap, id)?.address);
      const seats = this.cluster.seats.filter(({ address }) => addresses.includes(address));
      return seats.map(({ store }) => store.database.highestOf(partition)).sort(compareRevisions)[0];
    });
  }

  /** In write-through mode, checks that a revision that a client has received is already in the durable store. */
  answered(partition: number, revision: Revision): void {
    const { seats, world } = this.cluster;
    // A reply can outlive all nodes that knew the durable set with which it was sent.
    const clusterMap = committedMapOf(this.cluster);
    if (clusterMap?.store?.mode !== 'through' || !this.#loads.wasHeld(partition, revision)) return;
    const stored = this.#storedBeforeRestore[partition];
    if (stored !== undefined && compareRevisions(revision, stored) <= 0) return;
    const lacking = seats.filter(({ store }) => compareRevisions(store.database.highestOf(partition), revision) < 0);
    const durable = clusterMap.store.partitions[partition]?.durable.map((id) => memberOf(clusterMap, id)?.address);
    const text = `partition ${partition}: a client has seen ${revisionText(revision)}, which is not in the store`;
    if (lacking.length === seats.length) world.fail('S11', text);
    for (const { address } of lacking) if (durable?.includes(address)) world.fail('S12', `${text} of ${address}`);
    this.counters.count('answersFoundStored');
  }

  /** Describes a partition whose stored copy differs from its replica in memory, or is null if there is none. */
  get unstored(): string | null {
    for (const { address, host, node, store } of this.cluster.seats) {
      for (const replica of node?.context.replicas ?? []) {
        if (
          replica === null ||
          (replica.core.isEmpty && isUnfinishedStandIn(committedMapOf(this.cluster), replica.id, address)) ||
          rowsDigest(store.database.copyOf(replica.id).rows.values()) === keysDigest(replica.state)
        )
          continue;
        return `the store of ${host} does not have partition ${replica.id} in the same state as its memory`;
      }
    }
    return null;
  }
}

/** Returns true if the node still waits for its copy as a stand-in. That copy may never fit in its memory (H33). */
function isUnfinishedStandIn(clusterMap: ClusterMap | null, partition: number, address: string): boolean {
  const entry = clusterMap?.partitions[partition];
  if (!clusterMap || entry === undefined) return false;
  const slot = clusterMap.members.findIndex((member) => member?.address === address);
  return isStandIn(clusterMap, entry, slot) && !entry.isr.includes(slot);
}
