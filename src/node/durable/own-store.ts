/**
 * Drives the durable store that this node was started with. It schedules one job at a time (open, claim, load, write or
 * delete), and reports the store's contents and health.
 */

import { largestOf } from '../../base/arrays.ts';
import { deferMsOf } from '../../base/merge-delay.ts';
import { origins } from '../../base/origins.ts';
import { type ClusterMap, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { memberOf } from '../../cluster/electorate.ts';
import type { CopyReport } from '../../cluster/load-choice.ts';
import type { Claim, LocalStore, Store, Watermark } from '../../durable/store-port.ts';
import { haveSameOrigin } from '../../protocol/cluster-id.ts';
import type { ReadProgress } from '../../protocol/node-facts.ts';
import type { NodeContext } from '../context.ts';
import type { Partitions } from '../partition/partitions.ts';
import { CopyLoader } from './copy-loader.ts';
import { CopyPreloader } from './copy-preloader.ts';
import { CopyWriter } from './copy-writer.ts';
import type { Durability } from './durability.ts';
import type { DurablePartition } from './durable-partition.ts';
import { LoadProgress } from './load-progress.ts';
import { Progress } from './progress.ts';
import { RescueCleanup } from './rescue-cleanup.ts';
import { RescueFiles } from './rescue-files.ts';
import { Rosters } from './rosters.ts';
import { SharedWatch } from './shared-watch.ts';
import { StoreSession } from './store-session.ts';

/**
 * The interval at which the watermarks are read back from the store to detect outside changes (S8). A shared store is
 * read every `READ_SOON_MS` while a claim is unsuccessful, a load is expected or a non-member uses the store.
 */
const READ_MS = 10_000;
const READ_SOON_MS = 500;
/**
 * If a primary's claim on a stored partition keeps failing for this long, the cause is a second cluster rather than a
 * race with the next primary.
 */
const CLAIM_CONFLICT_MS = 10_000;
/**
 * A node offers to take over from primaries that cannot reach the shared store only if its own store calls have not
 * failed for this long, and it has written within `RECENT_WRITE_MS` (S12).
 */
const FAILURE_FREE_MS = 30_000;
const RECENT_WRITE_MS = 2500;

type Job = () => Promise<void>;

export class OwnStore {
  readonly session: StoreSession;
  readonly writer: CopyWriter;
  readonly loader: CopyLoader;
  /** Null if the store is shared. */
  readonly preloader: CopyPreloader | null;
  readonly progress: Progress;
  /** Null if the node has no folder for rescue files. */
  readonly rescues: RescueFiles | null;
  /** Maintains the list of data-holding members in a local store. Null if the store is shared. */
  readonly rosters: Rosters | null;
  isStopped = false;
  /** True if the cluster has abandoned the filling of this local store, so that its contents are to be deleted (S40). */
  isObsolete = false;
  readonly #context: NodeContext;
  readonly #host: Durability;
  readonly #loadProgress: LoadProgress;
  readonly #cleanup: RescueCleanup | null;
  readonly #watch: SharedWatch | null;
  /**
   * Maps a partition to the epoch that this node last tried to claim in the shared store, and to the time of the first
   * attempt.
   */
  readonly #claimed: Map<number, { readonly epoch: number; readonly sinceMs: number }> = new Map();
  /** True if the last job was a write batch. Loads and write batches alternate, so that neither starves. */
  #hasWritten = false;
  /** The partitions of the running job if it is a write batch in write-through mode, and null otherwise. */
  #awaitedBatch: readonly DurablePartition[] | null = null;
  /** True if there may be other work than the latest changes, so that `startNextJob` must choose the next job. */
  #mayHaveOtherWork = true;
  /** The damage that the journal had when the local store was last read. */
  #journalDamage: string | undefined;
  /** The job that `runNext` has requested, until it starts. */
  #requestedJob: Job | null = null;

  constructor(context: NodeContext, store: Store, partitions: Partitions, host: Durability) {
    this.#context = context;
    this.#host = host;
    this.session = new StoreSession(context, store, () => this.#onJobEnded());
    this.writer = new CopyWriter(context, this.session);
    const { rescueFolder } = context.ports;
    this.rescues = rescueFolder === undefined ? null : new RescueFiles(context, this.session, rescueFolder);
    this.#cleanup = this.rescues && new RescueCleanup(context, this.rescues);
    void this.rescues?.scan();
    this.#loadProgress = new LoadProgress(context, this.session);
    this.preloader = store.kind === 'local' ? new CopyPreloader(context, this.session, this.#loadProgress) : null;
    this.loader = new CopyLoader(context, this.session, partitions, this.rescues, this.preloader, this.#loadProgress);
    this.progress = new Progress(context.ports.progressFile);
    this.rosters = store.kind === 'local' ? new Rosters(store) : null;
    this.#watch = store.kind === 'shared' ? new SharedWatch(context, store, this.session) : null;
    context.agreement.heartbeats ??= this.#watch;
    store.pauseMergesWhile?.(() => this.#isLoading);
  }

  /** True while the node works through its loads. A load that fails, or waits for the cluster, does not count. */
  get #isLoading(): boolean {
    const { isBusy, failure } = this.session;
    return isBusy && failure === null && (this.loader.pending.length > 0 || this.#unread.size > 0);
  }

  /** True if the cluster is configured with the same kind of store (local or shared) as this node. */
  get isInUse(): boolean {
    return this.#context.clusterMap?.store?.kind === this.session.store.kind;
  }

  /** Starts the next store job, unless one is running or the store is backing off after a failure. */
  startNextJob(): void {
    const { clusterMap, members } = this.#context;
    this.#mayHaveOtherWork = true;
    if (this.isStopped || !this.session.isFree || clusterMap === null) return;
    if (members.self === NO_MEMBER) return this.#startEarlyJob(clusterMap);
    const job = this.#nextSetupJob(clusterMap) ?? (this.isInUse && this.session.knowsCopies ? this.#nextJob() : null);
    if (job !== null) void this.session.run(job);
    else if (this.session.knowsCopies && this.session.damage === null) this.session.onSuccess();
  }

  /**
   * Starts a batch for the changes that clients are waiting for in write-through mode, unless a job is running. It
   * avoids the search for other work, which each tick requests through `startNextJob`.
   */
  storeChanges(): void {
    const { session, writer } = this;
    if (this.isStopped || !session.isFree) return;
    const due = writer.planChanges(this.#host.durablePartitions);
    if (due?.length === 0) return;
    if (due === null || this.#mayHaveOtherWork || !session.knowsCopies) return this.startNextJob();
    this.#awaitedBatch = due;
    void session.run(() => writer.write(due));
  }

  /** Runs `call` as the next job, once the store works. Its failure counts as a failure of the store. */
  runNext<T>(call: () => Promise<T>): Promise<T> {
    return new Promise((resolve) => {
      this.#requestedJob = async () => {
        this.#requestedJob = null;
        const result = call();
        resolve(result);
        await result;
      };
      this.startNextJob();
    });
  }

  #onJobEnded(): void {
    const batch = this.session.failure === null && this.session.knowsCopies ? this.#awaitedBatch : null;
    this.#awaitedBatch = null;
    if (!this.isStopped) this.#host.reportWatermarks(batch ?? this.#host.durablePartitions);
    if (batch === null || this.#mayHaveOtherWork || !this.#isThrough) this.startNextJob();
    else this.storeChanges();
  }

  get #isThrough(): boolean {
    return this.isInUse && this.#context.clusterMap?.store?.mode === 'through';
  }

  /**
   * Opens and preloads a local store while the restarted node is waiting to rejoin its cluster (S35). The cluster map
   * may be outdated until then, so nothing else is done, and a failure is not retried.
   */
  #startEarlyJob(clusterMap: ClusterMap): void {
    const { session, preloader } = this;
    const isListed = memberOf(clusterMap, this.#context.control.nodeId) !== null;
    if (preloader === null || !this.isInUse || !isListed || session.failure !== null) return;
    const job = session.knowsCopies ? preloader.nextJob() : this.#nextSetupJob(clusterMap);
    if (job !== null) void session.run(job);
  }

  #nextSetupJob(clusterMap: ClusterMap): Job | null {
    const { session } = this;
    const { store } = session;
    if (this.isObsolete && store.kind === 'local') return () => this.#discard(store);
    if (session.damage !== null && store.kind === 'local' && this.#isAllInMemory(clusterMap))
      return () => session.setAside(store);
    if (!session.isOpen) return () => session.open(clusterMap);
    const { nowMs } = this.#context;
    if (store.kind === 'local')
      return session.needsLastRead || nowMs - session.readAtMs >= READ_MS ? () => this.#readLocal() : null;
    const claims = this.#claims(clusterMap);
    const open = claims.filter(({ partition, epoch }) => !session.hasClaimed(partition, epoch));
    const fresh = open.filter(({ partition, epoch }) => this.#claimed.get(partition)?.epoch !== epoch);
    for (const { partition, epoch } of fresh) this.#claimed.set(partition, { epoch, sinceMs: nowMs });
    const isSoon = open.length > 0 || this.#isLoadExpected(clusterMap) || this.#watch?.foreignNode != null;
    return fresh.length > 0 || nowMs - session.readAtMs >= (isSoon ? READ_SOON_MS : READ_MS)
      ? () => session.claim(claims)
      : null;
  }

  async #discard(store: LocalStore): Promise<void> {
    await this.session.discard(store);
    this.isObsolete = false;
  }

  /**
   * Reads the rosters and watermarks from the local store. The rosters come first, because the stored copies are
   * reported to the commander as soon as their watermarks are known.
   */
  async #readLocal(): Promise<void> {
    this.session.store.setMergeDelay?.(deferMsOf(this.#context.clusterMap?.settings.storeMergeMs));
    await this.rosters?.read();
    await this.session.claim([]);
    this.#logJournalDamage();
  }

  /** Logs a missing or damaged journal once, while an operator can still put the file back (S34). */
  #logJournalDamage(): void {
    const { copies, store } = this.session;
    const damage = [...copies.values()].find(({ isTruncated }) => isTruncated)?.journalDamage;
    if (damage !== undefined && damage !== this.#journalDamage) {
      const why = `${damage}; if no other node has these writes, stop this node and put the journal of this database back`;
      this.#context.log.write('error', 'journal is missing or damaged', { store: store.name, why });
    }
    this.#journalDamage = damage;
  }

  /**
   * Returns true if no partition may still have to be loaded from this node's corrupt file, so that the file can be
   * replaced (S24). A primary that is the only in-sync replica of its partition may still be loading.
   */
  #isAllInMemory({ partitions }: ClusterMap): boolean {
    const { elected, members } = this.#context;
    return partitions.every(({ primary, isr, target }, id) => {
      if (primary === NO_MEMBER || elected.has(id)) return false;
      return primary === members.self || isr.length > 1 || !target.includes(members.self);
    });
  }

  #isLoadExpected({ partitions }: ClusterMap): boolean {
    return partitions.some(({ primary }) => primary === NO_MEMBER) || this.loader.pending.length > 0;
  }

  /** Returns the claims to make for the partitions of which this node is primary (S6, S9). */
  #claims(clusterMap: ClusterMap): Claim[] {
    if (!this.isInUse) return [];
    const { session } = this;
    const { self } = this.#context.members;
    // While the store is read-only, a claim would fail and the watermarks that a load needs would not be read.
    const readsOnly = session.isReadOnly && this.#isLoadExpected(clusterMap);
    return clusterMap.partitions.flatMap(({ primary, epoch, firstEpoch }, partition) => {
      if (primary !== self) return [];
      const copy = session.copies.get(partition);
      const takesOver = copy === undefined ? !session.knowsCopies : copy.writerEpoch < firstEpoch;
      if (!readsOnly && (!takesOver || this.#watch?.mayTakeOver)) return [{ partition, epoch }];
      this.#claimed.delete(partition);
      return [];
    });
  }

  #nextJob(): Job | null {
    if (this.session.damage !== null) return this.loader.nextJob();
    if (this.#requestedJob !== null) return this.#requestedJob;
    const loading = this.loader.nextJob() ?? this.preloader?.nextJob() ?? null;
    const { clusterMap, control } = this.#context;
    const roster = loading === null ? this.rosters?.updateJob(clusterMap as ClusterMap, control.nodeId) : null;
    if (roster) return roster;
    const due = loading !== null && this.#hasWritten ? [] : this.writer.planBatch(this.#host.durablePartitions);
    this.#hasWritten = due.length > 0;
    const job = due.length > 0 ? () => this.writer.write(due) : (loading ?? this.writer.nextDropJob());
    this.#mayHaveOtherWork = loading !== null || this.writer.hasBacklog;
    if (due.length > 0 && this.#isThrough) this.#awaitedBatch = due;
    return job;
  }

  /** Writes the progress file and returns the partitions that are being served. */
  noteProgress(): DurablePartition[] {
    const { lacksCommander } = this.#context;
    const served = this.#host.durablePartitions.filter(
      ({ entry, replica }) => !lacksCommander && entry.primary !== NO_MEMBER && replica.applied > origins.logPosition,
    );
    this.progress.record(served);
    return served;
  }

  tick(): void {
    const served = this.noteProgress();
    this.#cleanup?.tick(this.#context.clusterMap as ClusterMap);
    if (this.session.isOpen) void this.#watch?.tick(served.length > 0 || this.loader.pending.length > 0);
    this.tickReading();
  }

  /** The part of `tick` that also runs before the node has joined its cluster. */
  tickReading(): void {
    this.preloader?.tick();
    this.startNextJob();
    this.#loadProgress.tick(this.#unread);
  }

  /** The partitions that this node is reading or about to read from its store. */
  get #unread(): ReadonlySet<number> {
    return new Set([...(this.preloader?.unread ?? []), ...this.loader.unread]);
  }

  get readProgress(): ReadProgress | null {
    return this.#loadProgress.status(this.#unread);
  }

  /** True if this node's store holds partitions that another cluster wrote (S9). */
  get adopts(): boolean {
    return [...this.session.copies.values()].some(({ mark }) => this.#isAdopted(mark));
  }

  #isAdopted(mark: Watermark | null): boolean {
    return mark !== null && !haveSameOrigin(mark.cluster, this.#context.clusterMap?.settings.clusterId ?? '');
  }

  /**
   * Returns a report for the commander on this node's stored copy of each partition that has no primary. Returns no
   * reports while this node could not load from its store (S15).
   */
  reports({ partitions }: ClusterMap): CopyReport[] {
    const { session } = this;
    const isUnreadable = session.damage !== null && !session.knowsCopies;
    if (!this.isInUse || !(session.knowsCopies || isUnreadable) || this.#watch?.isAlone === false) return [];
    if (this.#watch !== null && this.#context.nowMs - session.readAtMs > 4 * READ_SOON_MS) return [];
    if (this.rescues !== null && this.rescues.state !== 'verified') return [];
    return partitions.flatMap(({ primary, epoch }, partition) => {
      if (primary !== NO_MEMBER) return [];
      const { mark: stored = null, writerEpoch = 0, isTruncated } = session.copies.get(partition) ?? {};
      // Report the watermark that the stored copy reaches once a newer rescue file is applied. A rescue file with the
      // complete state does not need the stored copy at all (S32).
      const rescued = this.rescues?.newest(partition);
      const mark = rescued?.mark ?? stored;
      const isCorrupt = isTruncated === true || session.damaged.has(partition);
      const isDamaged = isUnreadable || (isCorrupt && rescued?.since !== null);
      const clockDoubt = this.loader.clock.clockWarningFor(partition, mark);
      return [
        {
          partition,
          epoch,
          writerEpoch,
          mark,
          isDamaged,
          ...(isTruncated && { isTruncated }),
          isAdopted: this.#isAdopted(mark),
          progress: this.progress.of(partition),
          ...(clockDoubt && { clockDoubt }),
        },
      ];
    });
  }

  /**
   * How long the store has been unreachable: either its calls have been failing, or both batches and heartbeats have
   * gone unanswered. A slow batch alone does not count (S12).
   */
  get unreachableMs(): number {
    const { failure, failingSinceMs } = this.session;
    if (failure !== null) return this.#context.nowMs - failingSinceMs;
    const lagMs = largestOf(
      this.#host.durablePartitions.map((partition) => this.writer.lagMs(partition)),
      0,
    );
    return Math.min(lagMs, this.#watch?.unansweredMs ?? 0);
  }

  /** How long a shared store has accepted neither this node's jobs nor its heartbeats. It is 0 for a local store (S12). */
  get outageMs(): number {
    const { failure, failingSinceMs } = this.session;
    if (failure === null || this.#watch === null) return 0;
    return this.#context.nowMs - Math.max(failingSinceMs, this.#watch.wroteAtMs);
  }

  /**
   * The age of the oldest change that the store lacks in any partition that this node hosts. It is infinite while the
   * store is failing, because the changes may belong to a partition that has moved to other nodes (S20).
   */
  get unstoredMs(): number {
    if (this.session.failure !== null) return Number.POSITIVE_INFINITY;
    return largestOf(
      this.#host.durablePartitions.map((partition) => this.writer.unstoredMs(partition)),
      0,
    );
  }

  /**
   * True if this node has recently written to the shared store without failures, so that a primary that cannot reach
   * the store may hand over to it (S12).
   */
  get isReachable(): boolean {
    const { nowMs } = this.#context;
    return (
      this.#watch !== null &&
      nowMs - this.#watch.wroteAtMs < RECENT_WRITE_MS &&
      nowMs - this.session.failedAtMs > FAILURE_FREE_MS
    );
  }

  /**
   * A warning if two clusters with the same ID appear to be using the shared store, or null if there is no sign of that
   * (S8, S9).
   */
  get duplicateClusterWarning(): string | null {
    const advice = 'a copy of this cluster is running elsewhere; stop one of the two clusters';
    if (this.#watch?.foreignNode)
      return `${this.#watch.foreignNode} is using this store but is not a member of this cluster: ${advice}`;
    for (const [partition, { epoch, sinceMs }] of this.#claimed) {
      const isRefused =
        this.session.knowsCopies &&
        !this.session.hasClaimed(partition, epoch) &&
        this.session.readAtMs - sinceMs > CLAIM_CONFLICT_MS;
      const primary = this.#context.primaries[partition];
      if (isRefused && primary?.epoch === epoch && primary.lease.holds)
        return `another node has claimed partition ${partition}: ${advice}`;
    }
    return null;
  }
}
