/**
 * Decides which writes a stopping node is responsible for, and waits until they are in the store (S30).
 *
 * A node is responsible for every write in its logs that may have been acknowledged, whatever its role: the primary may
 * have crashed, and a successor may never start its epoch. The node keeps replicating and voting while it waits, so
 * that the other nodes can still elect a primary, commit these writes and store them.
 */
import { origins } from '../../base/origins.ts';
import { delay } from '../../waiting.ts';
import type { NodeContext } from '../context.ts';
import type { DurablePartition } from './durable-partition.ts';
import { lastUnappliedWrite } from './log-tail.ts';
import type { FinalCommitRow } from './messages.ts';
import type { OwnStore } from './own-store.ts';
import type { StoreSelection } from './store-selection.ts';

/** The maximum time that a stopping node waits for a slow store. */
const FLUSH_MS_MAX = 30_000;
/**
 * The maximum time that a stopping node waits for a failing store. It leaves time to write a rescue file within a stop
 * timeout of 30 s.
 */
const FAILING_MS_MAX = 20_000;
/**
 * The maximum time that a stopping node waits for other nodes that make no progress. It covers a failover plus a
 * backup's write-behind delay (S10).
 */
const IDLE_MS_MAX = 6000;
const POLL_MS = 10;
/**
 * The interval at which a stopping node polls the watermarks in a shared store while it waits for other nodes to write.
 */
const READ_MARKS_MS = 250;
/**
 * The position after the first entry of a partition's log. That entry is an epoch barrier or the loaded state, never a
 * client write, so it need not be stored.
 */
const FIRST_ENTRY = 1;

/** The state of a replica when the flush started. */
interface Start {
  readonly applied: number;
  readonly lastWrite: number;
}

export class FinalFlush {
  readonly #context: NodeContext;
  readonly #selection: StoreSelection;
  readonly #partitions: () => readonly DurablePartition[];
  readonly #starts: Map<DurablePartition, Start> = new Map();
  /**
   * For each partition whose primary has shut down, the epoch and the final commit position that the primary announced.
   */
  readonly #finalCommits: WeakMap<DurablePartition, { readonly epoch: number; readonly commit: number }> =
    new WeakMap();
  /**
   * The partitions whose primary was still running on another node when the wait ended. That primary is responsible for
   * writes that arrived after the flush started.
   */
  #continued: ReadonlySet<DurablePartition> = new Set();

  constructor(context: NodeContext, selection: StoreSelection, partitions: () => readonly DurablePartition[]) {
    this.#context = context;
    this.#selection = selection;
    this.#partitions = partitions;
  }

  /** The store of this node, or null if the cluster does not use it. */
  get #activeStore(): OwnStore | null {
    const own = this.#selection.current;
    return own?.isInUse && !own.session.isUnfit ? own : null;
  }

  /** Records that the primary of an epoch has stopped and has acknowledged nothing from the given position on. */
  onFinalCommit(partition: DurablePartition, [, epoch, commit]: FinalCommitRow): void {
    this.#finalCommits.set(partition, { epoch, commit });
  }

  /** Resolves when all writes are stored, or when waiting longer is unlikely to help. */
  async wait(): Promise<void> {
    const context = this.#context;
    for (const partition of this.#partitions())
      this.#starts.set(partition, { applied: partition.replica.applied, lastWrite: this.lastWrite(partition) });
    const startedMs = context.touch();
    let progressMs = startedMs;
    let fewest = Number.POSITIVE_INFINITY;
    const batchesBefore = this.#activeStore?.writer.batches ?? 0;
    for (;;) {
      const nowMs = context.touch();
      this.#selection.current?.startNextJob();
      this.#continued = new Set(this.#partitions().filter((partition) => this.#hasRunningPrimary(partition)));
      const unstored = this.unstored();
      const writing = this.#partitions().filter((partition) => this.#isWriting(partition));
      const pending = unstored.length + writing.length + Number(this.#isInFirstBatches(batchesBefore));
      if (pending === 0) return;
      const session = this.#activeStore?.session;
      if (pending < fewest || (writing.length > 0 && session?.isBusy && session.failure === null)) progressMs = nowMs;
      fewest = Math.min(fewest, pending);
      if (!this.#isWorthWaiting(unstored, nowMs - startedMs, nowMs - progressMs)) return;
      if (writing.length === 0 && unstored.length > 0) this.#readMarksAgain();
      await delay(context.ports.timers, POLL_MS);
    }
  }

  /**
   * Returns true while one of the first two batches of the flush is running. These may only refresh the timestamps of a
   * watermark (S18), but the flush waits for them too.
   */
  #isInFirstBatches(batchesBefore: number): boolean {
    const own = this.#activeStore;
    return own?.session.isBusy === true && own.writer.batches < batchesBefore + 2;
  }

  #isWorthWaiting(unstored: readonly DurablePartition[], elapsedMs: number, idleMs: number): boolean {
    const own = this.#activeStore;
    // Replacing a lost file shows no progress until its first batch, which can take long on a busy machine.
    if (this.#partitions().some(({ id }) => own?.session.hasLost(id)) && elapsedMs < FAILING_MS_MAX) return true;
    if (own !== null && own.session.failure !== null) {
      if (unstored.length === 0 && !own.session.needsLastRead) return false;
      if (unstored.some((partition) => own.writer.hasPendingWrite(partition))) return elapsedMs < FAILING_MS_MAX;
    }
    return idleMs < IDLE_MS_MAX && elapsedMs < FLUSH_MS_MAX;
  }

  /**
   * Schedules a fresh read of the shared store's watermarks. A primary may exit before it has reported its last batch,
   * so the store is more reliable than its reports.
   */
  #readMarksAgain(): void {
    const session = this.#activeStore?.session;
    if (session?.store.kind === 'shared' && session.isFree && this.#context.nowMs - session.readAtMs >= READ_MARKS_MS)
      session.readAtMs = Number.NEGATIVE_INFINITY;
  }

  /** Returns true if this node's store does not yet have the state that the replica had when the flush started. */
  #isWriting(partition: DurablePartition): boolean {
    const writer = this.#activeStore?.writer;
    if (writer === undefined || !writer.isWriterOf(partition)) return false;
    const { applied = 0 } = this.#starts.get(partition) ?? {};
    if ((writer.markOf(partition)?.position ?? 0) < applied) return true;
    return writer.hasPendingWrite(partition) && partition.notes.lastChange <= applied;
  }

  #hasRunningPrimary({ entry }: DurablePartition): boolean {
    const { clusterMap, members } = this.#context;
    if (entry.primary === members.self || clusterMap?.members[entry.primary]?.health !== 'up') return false;
    return (members.peerOf(entry.primary)?.control ?? null) !== null;
  }

  /** Returns the partitions with writes that this node is responsible for and that are not known to be stored. */
  unstored(): DurablePartition[] {
    return this.#partitions().filter((partition) => {
      let required = this.lastWrite(partition);
      if (this.#continued.has(partition)) required = Math.min(required, this.#starts.get(partition)?.lastWrite ?? 0);
      if (this.#activeStore?.session.hasLost(partition.id)) {
        // The SQLite file was lost, so this node's store no longer has even the loaded state or the writes that were
        // stored before they were acknowledged.
        if (partition.replica.gate !== null)
          required = Math.min(required, Math.max(partition.settled, partition.inheritedUntil));
        return required > this.#storedByOthers(partition);
      }
      // In write-through mode a write is stored before it is acknowledged, so only writes from before the switch to
      // that mode matter.
      if (partition.replica.gate !== null) required = Math.min(required, partition.inheritedUntil);
      const first = origins.logPosition + FIRST_ENTRY;
      return required > Math.max(first, this.basePosition(partition), this.#storedByOthers(partition));
    });
  }

  /** Returns the position of the last write in this replica's log that may have been acknowledged. */
  lastWrite(partition: DurablePartition): number {
    const { replica, notes, primary } = partition;
    if (primary?.primary.serving) return notes.lastChange;
    const final = this.#finalCommits.get(partition);
    const end = final?.epoch === replica.core.epochs.lastEpoch ? final.commit : replica.log.next;
    return Math.max(notes.lastChange, lastUnappliedWrite(replica, end));
  }

  /** Returns true if the stored copy may lack rows that the database has rejected, whichever node wrote them (S13). */
  lacksRows({ id, lacksSettledRows, refused }: DurablePartition): boolean {
    return (
      lacksSettledRows !== false || refused.length > 0 || (this.#activeStore?.session.markOf(id)?.refused ?? 0) > 0
    );
  }

  /** Returns a log position up to which the partition is known to be in this node's store. */
  basePosition(partition: DurablePartition): number {
    const own = this.#activeStore;
    if (own === null) return 0;
    const { session, writer } = own;
    if (session.store.kind === 'local') return writer.markOf(partition)?.position ?? 0;
    if (session.suspect.has(partition.id)) return 0;
    const mark = session.markOf(partition.id);
    const isOfHistory =
      mark !== null &&
      mark.cluster === this.#context.clusterMap?.settings.clusterId &&
      mark.epoch >= partition.firstEpoch;
    return Math.max(partition.settled, isOfHistory ? mark.position : 0);
  }

  /**
   * Returns a log position up to which the partition is known to be stored somewhere other than in this node's store.
   */
  #storedByOthers({ settled, stored }: DurablePartition): number {
    const { clusterMap, control } = this.#context;
    if (clusterMap?.store?.kind === 'shared') return this.#activeStore === null ? settled : 0;
    return stored.durable.some((id) => id !== control.nodeId) ? settled : 0;
  }
}
