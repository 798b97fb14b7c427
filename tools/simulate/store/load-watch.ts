/**
 * Checks each load of a partition from a simulated durable store. The loaded partition must contain the rows that were
 * read (S17). The node logs a time up to which the loaded data is complete, and every write acknowledged before that
 * time must be present (S21). This module also reports when the design permits a load to lose acknowledged writes; the
 * linearizability checker detects any other loss.
 */

import { largestOf } from '../../../src/base/arrays.ts';
import { origins } from '../../../src/base/origins.ts';
import { compareRevisions, NO_REVISION, type Revision, revisionText } from '../../../src/base/revision.ts';
import { lossPolicyOf } from '../../../src/cluster/electorate.ts';
import type { Watermark } from '../../../src/durable/store-port.ts';
import type { Node } from '../../../src/node/node.ts';
import { operationOfEntry, writesKey } from '../../../src/protocol/operations.ts';
import { EntryKind } from '../../../src/replication/entry-kind.ts';
import { requestStart } from '../../../src/replication/entry-layout.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { onNewState } from '../../../src/testing/observers/newest-state.ts';
import { keysDigest } from '../../../src/testing/observers/replica-digest.ts';
import { rowsDigest } from '../../../src/testing/store/sim-rows.ts';
import { type RunContext, RunPart } from '../scenario/run-part.ts';

/** The largest amount by which an injected fault sets a machine's wall clock back. */
const CLOCK_STEP_MS = 300;
/** The number of recent changes that are remembered per partition. The durable store never lags by more than this. */
const CHANGES_MAX = 20_000;

/** A change of a key. `unixMs` is the time of the change according to the node whose clock is furthest ahead. */
interface Change extends Revision {
  readonly unixMs: number;
  /**
   * False if the change is an expiry or the removal of an ephemeral key. It does not count as data loss if the durable
   * store misses such a change, because loading a partition from the store drops those keys anyway.
   */
  readonly isWrite: boolean;
  /** True if the primary was in `through` mode, so that no reply has shown the change before it was stored. */
  readonly isHeld: boolean;
}

interface History {
  firstEpoch: number;
  changes: Change[];
  /** The first change since the partition has been in `through` mode, or null if it is not. */
  heldSince: Revision | null;
  /** True if an operator has accepted that the partition lost data, and no key has changed since. */
  isLossAccepted: boolean;
  /**
   * The machines whose nodes shut down gracefully but could not write everything to the durable store, each with the
   * revision of the last write that it held.
   */
  readonly rescuers: Map<Seat, Revision>;
}

export class LoadWatch extends RunPart<RunContext> {
  readonly #mayLack: (partition: number) => void;
  readonly #histories: History[];
  /**
   * Checksums of the partition data that nodes saved to local files during shutdown, because they could not write it to
   * the durable store. Keyed by partition and revision.
   */
  readonly #rescued: Map<string, ReturnType<typeof keysDigest>> = new Map();

  constructor(load: RunContext, mayLack: (partition: number) => void) {
    super(load);
    this.#mayLack = mayLack;
    this.#histories = Array.from({ length: this.cluster.settings.partitions }, () => ({
      firstEpoch: 0,
      changes: [],
      heldSince: null,
      isLossAccepted: false,
      rescuers: new Map(),
    }));
  }

  started(seat: Seat, node: Node): void {
    seat.store.rescueFolder.onRescue = (): void => {
      for (const replica of node.context.replicas) {
        if (replica === null) continue;
        const { appliedEpoch: epoch, appliedOperation: operation } = replica.state;
        this.#rescued.set(`${replica.id} ${revisionText({ epoch, operation })}`, keysDigest(replica.state));
      }
    };
    onNewState(node, (state, partition) => this.#watch(seat, node, partition, state));
  }

  #watch({ store, host }: Seat, node: Node, partition: number, state: PartitionState): void {
    const restored = state.restoredAt.bind(state);
    state.restoredAt = (epoch, operation, timeMs): void => {
      restored(epoch, operation, timeMs);
      if (!node.context.elected.has(partition)) return;
      const source = node.clusterMap?.store?.partitions[partition]?.source ?? NO_REVISION;
      if (compareRevisions(source, store.database.copyOf(partition).mark ?? NO_REVISION) > 0) {
        const rescued = this.#rescued.get(`${partition} ${revisionText(source)}`);
        if (rescued === keysDigest(state)) {
          this.counters.count('rescuesLoaded');
          return this.loaded(node, partition, { ...source, refused: 0, unixMs: 0 }, epoch);
        }
      }
      const read = store.lastRead.get(partition);
      if (read === undefined) return;
      if (rowsDigest(read.rows.values()) !== keysDigest(state))
        this.world.fail('S17', `partition ${partition}: ${host} has not loaded what it read`);
      this.loaded(node, partition, read.mark, epoch);
    };
    const adopt = state.adoptKeys.bind(state);
    state.adoptKeys = (keys): void => {
      adopt(keys);
      if (!node.context.elected.has(partition)) this.counters.count('differentialSnapshots');
    };
    const apply = state.apply.bind(state);
    state.apply = (log, position): void => {
      const { ephemeralCount } = state.keys;
      apply(log, position);
      if (!node.context.primaries[partition] || node.dataPlane.durability.orderlyStop.isFinishing) return;
      if (position === origins.logPosition)
        this.loaded(node, partition, null, node.dataPlane.partitions.entry(partition).firstEpoch);
      if (state.keys.notes?.lastChange !== position + 1) return;
      const kind = log.kind(position);
      const endsEphemeralKey =
        state.keys.ephemeralCount < ephemeralCount &&
        !writesKey(operationOfEntry(kind), log.data(position), requestStart(log, position));
      const isHeld = node.dataPlane.durability.isThrough;
      this.#changed(partition, state, { isWrite: kind !== EntryKind.expireKey && !endsEphemeralKey, isHeld });
    };
  }

  #changed(
    partition: number,
    { appliedEpoch: epoch, appliedOperation: operation }: PartitionState,
    traits: Pick<Change, 'isWrite' | 'isHeld'>,
  ): void {
    const history = this.#histories[partition] as History;
    const { changes } = history;
    if (compareRevisions({ epoch, operation }, changes.at(-1) ?? NO_REVISION) <= 0) return;
    changes.push({
      epoch,
      operation,
      ...traits,
      unixMs: largestOf(this.cluster.seats.map(({ machine }) => machine.unixMs)),
    });
    if (changes.length > 2 * CHANGES_MAX) changes.splice(0, CHANGES_MAX);
    history.isLossAccepted = false;
    history.heldSince = traits.isHeld ? (history.heldSince ?? { epoch, operation }) : null;
  }

  /**
   * Returns the revision of the partition's last committed write, at or before `upTo` if given. Writes that an earlier
   * load from the store has lost do not count.
   */
  lastWrite(partition: number, upTo?: Revision): Revision {
    const { changes } = this.#histories[partition] as History;
    return (
      changes.findLast((change) => change.isWrite && (upTo === undefined || compareRevisions(change, upTo) <= 0)) ??
      NO_REVISION
    );
  }

  /** Returns true if a change was made at or before `revision` in `through` mode, and none after it in another mode. */
  wasHeld(partition: number, revision: Revision): boolean {
    const { heldSince } = this.#histories[partition] as History;
    return heldSince !== null && compareRevisions(revision, heldSince) >= 0;
  }

  /**
   * Records that a node reported during shutdown that it could not write its replica of `partition` to the durable
   * store. `last` is the replica's last log entry.
   */
  rescued(seat: Seat, partition: number, last: Revision): void {
    (this.#histories[partition] as History).rescuers.set(seat, this.lastWrite(partition, last));
  }

  /**
   * Checks a partition that was loaded from the durable store but lacks the committed write `lost`. That is a bug if
   * the cluster reports the load as complete, or if a node that is running again had saved the write to a local file
   * during its shutdown (S32, S33).
   */
  #checkLoss(partition: number, lost: Change, isComplete: boolean, rescuers: readonly [Seat, Revision][]): void {
    const { seats, world } = this.cluster;
    if (seats.some(({ store }) => store.local.wasHarmed || store.shared.wasHarmed)) return;
    const text = `partition ${partition} was loaded without ${revisionText(lost)}`;
    if (isComplete) world.fail('silent loss in a load', `${text}, but the load claims to be complete`);
    for (const [{ host, node, disk }, last] of rescuers) {
      if (node !== null && disk.counters.wiped === 0 && compareRevisions(last, lost) >= 0)
        world.fail('rescued writes are not loaded', `${text}, which ${host} held when it stopped`);
    }
  }

  lossAccepted(partition: number): void {
    (this.#histories[partition] as History).isLossAccepted = true;
  }

  /**
   * Checks which committed writes a partition has lost in a restart, and whether that is permitted. `firstEpoch` is its
   * first epoch (leadership term) after the restart. `mark` is the last revision in the durable store, or null if the
   * partition starts empty.
   */
  loaded(
    { clusterMap }: Node,
    partition: number,
    mark: Pick<Watermark, keyof Revision | 'refused' | 'unixMs'> | null,
    firstEpoch: number,
  ): void {
    const { seats, world } = this.cluster;
    const history = this.#histories[partition] as History;
    if (firstEpoch <= history.firstEpoch) return;
    history.firstEpoch = firstEpoch;
    const isLoaded = (change: Change): boolean => compareRevisions(change, mark ?? NO_REVISION) <= 0;
    const lost = history.changes.find((change) => !isLoaded(change));
    const lostWrite = history.changes.find((change) => change.isWrite && !isLoaded(change));
    history.changes = history.changes.filter(isLoaded);
    // With `on-loss=empty`, the operator has ordered that no copy is loaded, and thus no rescue file (S14).
    const isOrderedEmpty = mark === null && clusterMap !== null && lossPolicyOf(clusterMap) === 'empty';
    const rescuers = isOrderedEmpty ? [] : [...history.rescuers];
    history.rescuers.clear();
    if (mark !== null) this.counters.count('partitionsLoaded');
    if (history.isLossAccepted || (mark?.refused ?? 0) > 0) this.#mayLack(partition);
    if (lost === undefined) return;
    this.counters.count('loadsBehindMemory');
    if (lostWrite !== undefined && clusterMap?.store?.mode === 'behind' && !history.isLossAccepted)
      this.#checkLoss(
        partition,
        lostWrite,
        clusterMap.store.partitions[partition]?.source?.isComplete === true,
        rescuers,
      );
    if (!lost.isHeld || seats.some(({ store }) => store.database.mayHaveUndone(partition, lost)))
      this.#mayLack(partition);
    const untilMs = Math.max(clusterMap?.store?.partitions[partition]?.source?.untilUnixMs ?? 0, mark?.unixMs ?? 0);
    if (clusterMap?.store?.mode === 'through' || lost.unixMs + CLOCK_STEP_MS >= untilMs) return;
    const text = `${revisionText(lost)}, answered ${Math.round(untilMs - lost.unixMs)} ms before completeUntil`;
    world.fail('S21', `partition ${partition} was loaded at ${revisionText(mark)} and lacks ${text}`);
  }
}
