/**
 * Decides which writes a stopping node is responsible for, and waits until they are in the store (S30).
 *
 * A node is responsible for every write in its logs that may have been acknowledged, whatever its role: the primary may have
 * crashed, and a successor may never start its epoch. The node keeps replicating and voting while it waits, so that the other
 * nodes can still elect a primary, commit these writes and store them.
 */
import type { NodeContext } from '../context.ts';
import type { DurablePartition } from './durable-partition.ts';
import { lastUnappliedWrite } from './log-tail.ts';
import type { FinalCommitRow } from './messages.ts';
import type { OwnStore } from './own-store.ts';

/** The longest wait for a store that is slow. */
const FLUSH_MS_MAX = 30_000;
/** The longest wait for a store that fails. It leaves time for the rescue file within a stop timeout of 30 s. */
const FAILING_MS_MAX = 20_000;
/** The longest wait for other nodes that make no progress. It covers a failover and a backup's delay (S10). */
const IDLE_MS_MAX = 6000;
const POLL_MS = 10;
/** The interval at which a node that waits for others reads the marks of a shared store. */
const READ_MARKS_MS = 250;
/** The first entry of a history is a barrier or the loaded state, never a write. */
const FIRST_ENTRY = 1;

/** The state of a replica when the flush started. */
interface Start {
  readonly applied: number;
  readonly lastWrite: number;
}

export class FinalFlush {
  readonly #context: NodeContext;
  readonly #own: OwnStore | null;
  readonly #partitions: () => readonly DurablePartition[];
  readonly #starts: Map<DurablePartition, Start> = new Map();
  /** The commit points at which primaries have stopped. */
  readonly #finalCommits: WeakMap<DurablePartition, { readonly epoch: number; readonly commit: number }> =
    new WeakMap();
  /** The partitions whose primary was still running when the wait ended. It stores the later writes. */
  #continued: ReadonlySet<DurablePartition> = new Set();

  constructor(context: NodeContext, own: OwnStore | null, partitions: () => readonly DurablePartition[]) {
    this.#context = context;
    this.#own = own;
    this.#partitions = partitions;
  }

  /** The store of this node, or null if the cluster does not use it. */
  get #used(): OwnStore | null {
    return this.#own?.isInUse && !this.#own.session.isUnfit ? this.#own : null;
  }

  /** Records that the primary of an epoch has stopped and has acknowledged nothing from the given position on. */
  onFinalCommit(partition: DurablePartition, [, epoch, commit]: FinalCommitRow): void {
    this.#finalCommits.set(partition, { epoch, commit });
  }

  /** Resolves when all writes are stored, or when waiting longer is unlikely to help. */
  async wait(): Promise<void> {
    const context = this.#context;
    for (const partition of this.#partitions())
      this.#starts.set(partition, { applied: partition.kept.applied, lastWrite: this.lastWrite(partition) });
    const startedMs = context.touch();
    let progressMs = startedMs;
    let fewest = Number.POSITIVE_INFINITY;
    const batchesBefore = this.#used?.writer.batches ?? 0;
    for (;;) {
      const nowMs = context.touch();
      this.#own?.work();
      this.#continued = new Set(this.#partitions().filter((partition) => this.#hasRunningPrimary(partition)));
      const unstored = this.unstored();
      const writing = this.#partitions().filter((partition) => this.#isWriting(partition));
      const pending = unstored.length + writing.length + Number(this.#isInFirstBatches(batchesBefore));
      if (pending === 0) return;
      const session = this.#used?.session;
      if (pending < fewest || (writing.length > 0 && session?.isBusy && session.failure === null)) progressMs = nowMs;
      fewest = Math.min(fewest, pending);
      if (!this.#isWorthWaiting(unstored, nowMs - startedMs, nowMs - progressMs)) return;
      if (writing.length === 0 && unstored.length > 0) this.#readMarksAgain();
      await context.pause(POLL_MS);
    }
  }

  /** The batch in flight and the next one may only update the clock of a mark (S18). They get time to finish, too. */
  #isInFirstBatches(batchesBefore: number): boolean {
    const own = this.#used;
    return own?.session.isBusy === true && own.writer.batches < batchesBefore + 2;
  }

  #isWorthWaiting(unstored: readonly DurablePartition[], elapsedMs: number, idleMs: number): boolean {
    const own = this.#used;
    // Replacing a lost file shows no progress until its first batch, which can take long on a busy machine.
    if (this.#partitions().some(({ id }) => own?.session.hasLost(id)) && elapsedMs < FAILING_MS_MAX) return true;
    if (own !== null && own.session.failure !== null) {
      if (unstored.length === 0) return false;
      if (unstored.some((partition) => own.writer.owes(partition))) return elapsedMs < FAILING_MS_MAX;
    }
    return idleMs < IDLE_MS_MAX && elapsedMs < FLUSH_MS_MAX;
  }

  /** A primary may exit before it has reported its last batch, so the store itself is the better source. */
  #readMarksAgain(): void {
    const session = this.#used?.session;
    if (session?.store.kind === 'shared' && session.isFree && this.#context.nowMs - session.readAtMs >= READ_MARKS_MS)
      session.readAtMs = Number.NEGATIVE_INFINITY;
  }

  /** Returns whether this node still has to bring its copy up to the state that it had when the flush started. */
  #isWriting(partition: DurablePartition): boolean {
    const writer = this.#used?.writer;
    if (writer === undefined || !writer.isWriterOf(partition)) return false;
    const { applied = 0 } = this.#starts.get(partition) ?? {};
    if ((writer.markOf(partition)?.position ?? 0) < applied) return true;
    return writer.owes(partition) && partition.notes.lastChange <= applied;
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
      if (this.#used?.session.hasLost(partition.id)) {
        // Not even the loaded state, or what was stored before it was acknowledged, is in this node's store any more.
        if (partition.kept.gate !== null)
          required = Math.min(required, Math.max(partition.settled, partition.inheritedUntil));
        return required > this.#storedByOthers(partition);
      }
      // In `through` mode a write is stored before it is acknowledged.
      if (partition.kept.gate !== null) required = Math.min(required, partition.inheritedUntil);
      return required > Math.max(FIRST_ENTRY, this.basePosition(partition), this.#storedByOthers(partition));
    });
  }

  /** Returns the position of the last write in this replica's log that may have been acknowledged. */
  lastWrite(partition: DurablePartition): number {
    const { kept, notes, primary } = partition;
    if (primary?.primary.serving) return notes.lastChange;
    const final = this.#finalCommits.get(partition);
    const end = final?.epoch === kept.replica.epochs.lastEpoch ? final.commit : kept.log.next;
    return Math.max(notes.lastChange, lastUnappliedWrite(kept, end));
  }

  /** Returns a position that the copy in this node's store is known to have reached. */
  basePosition(partition: DurablePartition): number {
    const own = this.#used;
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

  /** Returns a position that is stored somewhere other than in this node's store. */
  #storedByOthers({ settled, stored }: DurablePartition): number {
    const { clusterMap, control } = this.#context;
    if (clusterMap?.store?.kind === 'shared') return this.#used === null ? settled : 0;
    return stored.durable.some((id) => id !== control.nodeId) ? settled : 0;
  }
}
