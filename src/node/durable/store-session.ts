/**
 * Manages a node's access to its durable store. It opens the store, runs one job at a time, backs off after a failure,
 * and caches the watermark of each stored partition.
 */
import { smallestOf } from '../../base/arrays.ts';
import { hexOf } from '../../base/bytes.ts';
import { revisionText } from '../../base/revision.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import {
  type Batch,
  type BatchResult,
  type Claim,
  type LocalStore,
  type Rescue,
  type Store,
  type StoredCopy,
  StoreError,
  type StoreErrorKind,
  type Watermark,
} from '../../durable/store-port.ts';
import { KeyvalError } from '../../errors.ts';
import { Backoff } from '../../waiting.ts';
import type { NodeContext } from '../context.ts';

/** A failure that lasts is logged again after this time. */
const LOG_AGAIN_MS = 60_000;
/** The maximum number of failures that are logged within `LOG_AGAIN_MS`. */
const LOGGED_FAILURES_MAX = 5;
/** The number of batches that show the speed of the store, and how long after the last one they still do. */
const TIMED_BATCHES = 4;
const TIMING_VALID_MS = 3000;
/**
 * How often a stopping node tries to check its SQLite file, and the pause after a failure. An attempt can fail with the
 * error of an earlier background merge, which says nothing about the partitions that must be rewritten.
 */
const LAST_READ = { attempts: 3, retryMs: 100 } as const;

interface LoggedFailure {
  readonly atMs: number;
  readonly category: StoreErrorKind;
}

export class StoreSession {
  readonly store: Store;
  readonly incarnation: string;
  /** The metadata of each stored partition as this node last read or wrote it. */
  copies: Map<number, StoredCopy> = new Map();
  /**
   * The partitions whose stored copy is not trusted until it has been fully compared with memory (S8). `damaged` lists
   * those that failed an integrity check (S24).
   */
  readonly suspect: Set<number> = new Set();
  readonly damaged: Set<number> = new Set();
  /** The reason why the entire SQLite file is considered corrupt, or null if it is not (S24). */
  damage: string | null = null;
  /** The message of the store's most recent error, or null if the store has worked since. */
  failure: string | null = null;
  failingSinceMs = 0;
  failedAtMs: number = Number.NEGATIVE_INFINITY;
  /** When `copies` was last read from the store. −∞ forces a new read before any other job (S7). */
  readAtMs: number = Number.NEGATIVE_INFINITY;
  isBusy = false;
  /** True once this process has opened the store. */
  wasOpened = false;
  /** True if the last failure was caused by a read-only shared store, and no write has succeeded since. */
  isReadOnly = false;
  /** True if the shared store has been read-only at any time since this node started. */
  wasReadOnly = false;
  /**
   * The time of the first successful write after the last failure that may have affected writes. It is +∞ until such a
   * write succeeds, and −∞ if there was no such failure.
   */
  writableSinceMs: number = Number.NEGATIVE_INFINITY;
  readonly #context: NodeContext;
  readonly #onIdle: () => void;
  readonly #backoff: Backoff;
  /** The watermarks of a batch whose outcome is unknown, by partition. The batch may have been committed. */
  readonly #inDoubt: Map<number, Watermark> = new Map();
  #openedFor = '';
  #pausedUntilMs = 0;
  #lastReadsLeft: number = LAST_READ.attempts;
  /** The partitions whose stored copies were lost with a corrupt file or change log and have not been rewritten yet. */
  readonly #lost: Set<number> = new Set();
  /** The start time of a failure that has been logged. It is reset to null when the recovery is logged. */
  #loggedFailureSinceMs: number | null = null;
  /** The most recently logged failures, oldest first. */
  #logged: readonly LoggedFailure[] = [];
  /** The durations of the latest batches, oldest first. A full comparison counts as 0. */
  readonly #batchesMs: Float64Array = new Float64Array(TIMED_BATCHES);
  #batchEndedMs = 0;

  constructor(context: NodeContext, store: Store, onIdle: () => void) {
    this.#context = context;
    this.store = store;
    this.#onIdle = onIdle;
    this.incarnation = hexOf(context.incarnation);
    this.#backoff = new Backoff({ baseMs: 100, capMs: 5000, growsFirstDelay: true }, context.random);
  }

  get isOpen(): boolean {
    return this.#openedFor === this.#context.clusterMap?.settings.clusterId;
  }

  get knowsCopies(): boolean {
    return this.isOpen && this.readAtMs > Number.NEGATIVE_INFINITY;
  }

  /**
   * True if the store is permanently unusable for this node, for example because it belongs to another cluster. The
   * node then stops.
   */
  get isUnfit(): boolean {
    return this.#pausedUntilMs === Number.POSITIVE_INFINITY;
  }

  get fastestBatchMs(): number {
    return this.#context.nowMs - this.#batchEndedMs < TIMING_VALID_MS ? smallestOf(this.#batchesMs) : 0;
  }

  get isFree(): boolean {
    if (this.isBusy) return false;
    const { nowMs } = this.#context;
    if (nowMs >= this.#pausedUntilMs) return true;
    return this.needsLastRead && !this.isUnfit && nowMs >= this.failedAtMs + LAST_READ.retryMs;
  }

  /**
   * True if this node is stopping and must read its SQLite file's watermarks once more, to detect whether the file was
   * deleted or its change log was damaged since the last batch (S8, S38).
   */
  get needsLastRead(): boolean {
    return this.store.kind === 'local' && this.#context.stopping && this.#lastReadsLeft > 0;
  }

  /**
   * Returns true if the partition was stored in a file that is corrupt or deleted, and has not been stored again since
   * (S24).
   */
  hasLost(partition: number): boolean {
    return this.#lost.has(partition) || (this.damage !== null && this.markOf(partition) !== null);
  }

  markOf(partition: number): Watermark | null {
    return this.copies.get(partition)?.mark ?? null;
  }

  /**
   * Returns true if this node holds the claim to write the partition as its primary in `epoch` (S6). Always true for a
   * local store.
   */
  hasClaimed(partition: number, epoch: number): boolean {
    const copy = this.copies.get(partition);
    return this.store.kind === 'local' || (copy?.writer === this.incarnation && copy.writerEpoch === epoch);
  }

  /**
   * Runs `job` with exclusive access to the store, and records a `StoreError` as a store failure. Any other error is a
   * bug and crashes the process.
   */
  async run(job: () => Promise<void>): Promise<void> {
    this.isBusy = true;
    try {
      await job();
    } catch (error) {
      this.onFailure(error);
    }
    this.isBusy = false;
    this.#context.touch();
    this.#onIdle();
  }

  onFailure(error: unknown): void {
    if (!(error instanceof StoreError)) throw error;
    const { clusterMap, control, settings } = this.#context;
    const nowMs = this.#context.touch();
    const { message, category } = error;
    // If even the watermarks cannot be read again, the commander must stop choosing this node's copies for a load.
    if (category === 'damaged' && this.damage !== null && !this.knowsCopies) this.#forgetCopies();
    this.#recordFailure(error);
    if (this.needsLastRead) this.#lastReadsLeft = category === 'damaged' ? 0 : this.#lastReadsLeft - 1;
    this.readAtMs = Number.NEGATIVE_INFINITY;
    this.#pausedUntilMs = nowMs + this.#backoff.next();
    // If this cluster does not use a local store yet, an unreadable file that was named could be any unrelated file, so
    // stop the node rather than rename the file.
    const isOwnFile = settings.isDefaultStore || clusterMap?.store?.kind === this.store.kind;
    if (category === 'unfit' || (category === 'damaged' && !isOwnFile)) {
      this.#pausedUntilMs = Number.POSITIVE_INFINITY;
      return control.failed(new KeyvalError('KV_STORE', `--store ${this.store.name}: ${message}`));
    }
    if (category === 'damaged' && this.store.kind === 'local') this.damage = message;
    this.#logFailure(category);
  }

  /** Records that a heartbeat found the shared store read-only. Other jobs are not paused, because reads still work. */
  onReadOnly(error: StoreError): void {
    this.#recordFailure(error);
    this.#logFailure(error.category);
  }

  #recordFailure({ message, category }: StoreError): void {
    const nowMs = this.#context.touch();
    if (this.failure === null) this.failingSinceMs = nowMs;
    this.failure = message;
    this.failedAtMs = nowMs;
    this.isReadOnly = category === 'read-only';
    this.wasReadOnly ||= this.isReadOnly;
    // After any failure, the database may come back as a read-only standby.
    if (this.store.kind === 'shared') this.writableSinceMs = Number.POSITIVE_INFINITY;
  }

  #logFailure(category: StoreErrorKind): void {
    const { log, nowMs } = this.#context;
    const recent = this.#recentlyLogged();
    const isRepeated = this.#loggedFailureSinceMs !== null && recent.at(-1)?.category === category;
    if (isRepeated || recent.length >= LOGGED_FAILURES_MAX) return;
    this.#logged = [...recent, { atMs: nowMs, category }];
    this.#loggedFailureSinceMs ??= this.failingSinceMs;
    log.write('error', 'store fails', { store: this.store.name, message: this.failure });
  }

  #recentlyLogged(): readonly LoggedFailure[] {
    return this.#logged.filter(({ atMs }) => this.#context.nowMs - atMs < LOG_AGAIN_MS);
  }

  /** Records that the store has accepted a write: a claim, a batch or a heartbeat. */
  onWritten(): void {
    this.isReadOnly = false;
    this.writableSinceMs = Math.min(this.writableSinceMs, this.#context.touch());
  }

  /**
   * Clears the store's failure state. Call it only after real work has succeeded or when none is pending, because
   * reading watermarks succeeds even on a full disk. The recovery is logged only once the store has also accepted a
   * write.
   */
  onSuccess(): void {
    if (this.isReadOnly) return;
    if (this.failure !== null) this.#backoff.reset();
    this.failure = null;
    const sinceMs = this.#loggedFailureSinceMs;
    if (sinceMs === null || this.writableSinceMs === Number.POSITIVE_INFINITY) return;
    // The recovery waits until another failure could be logged, so that it is never the last event during an outage.
    if (this.#recentlyLogged().length >= LOGGED_FAILURES_MAX) return;
    this.#loggedFailureSinceMs = null;
    const { log, nowMs } = this.#context;
    log.write('info', 'store works again', { store: this.store.name, afterMs: Math.round(nowMs - sinceMs) });
  }

  async open({ settings, store }: ClusterMap): Promise<void> {
    const { clusterId: cluster, partitions } = settings;
    await this.store.open({
      cluster,
      partitions,
      address: this.#context.settings.address,
      incarnation: this.incarnation,
      hasUsedStore: store?.kind === this.store.kind,
    });
    this.#openedFor = cluster;
    this.wasOpened = true;
    this.readAtMs = Number.NEGATIVE_INFINITY;
    this.#context.log.write('info', 'store opened', { store: this.store.name });
  }

  async claim(claims: readonly Claim[]): Promise<void> {
    const requestedAtMs = this.#context.nowMs;
    const isLastRead = this.needsLastRead;
    const found = await this.store.claim(claims, isLastRead);
    if (isLastRead) this.#lastReadsLeft = 0;
    if (claims.length > 0) this.onWritten();
    const copies = new Map(found.map((copy) => [copy.partition, copy]));
    const before = this.copies;
    this.copies = copies;
    this.readAtMs = requestedAtMs;
    for (const copy of before.values()) this.#checkForOutsideChange(copy);
    for (const { partition, writer, writerEpoch } of found)
      if (writer !== this.incarnation && before.get(partition)?.writer === this.incarnation)
        this.#context.clones.onClaimLost(partition, writerEpoch);
    for (const { partition } of found.filter(({ isDamaged }) => isDamaged)) {
      this.suspect.add(partition);
      this.damaged.add(partition);
      this.#lost.add(partition);
    }
    // A claim waits for a running commit, so it resolves the doubt. After a plain read, the batch can still commit.
    for (const { partition } of claims) this.#inDoubt.delete(partition);
  }

  /**
   * Compares a partition's previously known watermark with the one just read. While this node holds the claim, a
   * watermark that it did not write means that the database was restored or modified, so the stored copy becomes
   * suspect (S8).
   */
  #checkForOutsideChange({ partition, writer, writerEpoch, mark }: StoredCopy): void {
    const expected = revisionText(mark);
    const found = revisionText(this.markOf(partition));
    if (found === expected) return;
    this.damaged.delete(partition);
    const wasOwn = this.store.kind === 'local' || writer === this.incarnation;
    if (!wasOwn || !this.hasClaimed(partition, writerEpoch)) return;
    if (found === revisionText(this.#inDoubt.get(partition) ?? mark)) return;
    this.suspect.add(partition);
    const text = 'store was restored or changed by others: the copy is written anew from memory';
    this.#context.log.write('error', text, { store: this.store.name, partition, expected, found });
  }

  async write(batch: Batch): Promise<BatchResult> {
    const startedMs = this.#context.nowMs;
    let result: BatchResult;
    try {
      result = await this.store.write(batch);
    } catch (error) {
      for (const { partition, to } of batch.parts) this.#inDoubt.set(partition, to);
      this.writableSinceMs = Number.POSITIVE_INFINITY;
      throw error;
    }
    this.#batchEndedMs = this.#context.touch();
    this.#batchesMs.copyWithin(0, 1);
    this.#batchesMs[TIMED_BATCHES - 1] = batch.parts.some(({ isWhole }) => isWhole)
      ? 0
      : this.#batchEndedMs - startedMs;
    if (result.leftOut.length < batch.parts.length) this.onWritten();
    for (const { partition, to, isWhole } of batch.parts) {
      if (result.leftOut.includes(partition)) continue;
      this.#inDoubt.delete(partition);
      let refused = to.refused;
      for (const row of result.refused) if (row.partition === partition) refused += 1;
      const before = this.copies.get(partition);
      this.copies.set(partition, {
        partition,
        writerEpoch: before?.writerEpoch ?? 0,
        writer: before?.writer ?? '',
        mark: refused === to.refused ? to : { ...to, refused },
      });
      if (isWhole) this.#markTrusted(partition);
    }
    if (result.isReadBack) this.readAtMs = this.#context.nowMs;
    if (result.leftOut.length > 0) this.readAtMs = Number.NEGATIVE_INFINITY;
    this.#logRescued(result.rescued);
    return result;
  }

  async drop(store: LocalStore, ...[partition, rescueAbove]: Parameters<LocalStore['drop']>): Promise<void> {
    this.copies.delete(partition);
    this.#logRescued(await store.drop(partition, rescueAbove));
    this.#markTrusted(partition);
  }

  #markTrusted(partition: number): void {
    this.#lost.delete(partition);
    this.suspect.delete(partition);
    this.damaged.delete(partition);
  }

  #logRescued(rescued: readonly Rescue[]): void {
    const text = 'the store had rows that may be newer than what the partition went on from: keyval restore reads them';
    for (const rescue of rescued) this.#context.log.write('warn', text, { ...rescue });
  }

  async setAside(store: LocalStore): Promise<void> {
    this.#openedFor = '';
    const keptAs = await store.setAside();
    const fields = { store: store.name, why: this.damage, keptAs };
    this.#context.log.write('error', 'store is damaged: a new file is filled from memory', fields);
    this.damage = null;
    this.#forgetCopies();
  }

  async discard(store: LocalStore): Promise<void> {
    this.#openedFor = '';
    this.#forgetCopies();
    await store.discard();
    this.damage = null;
    this.#lost.clear();
    this.suspect.clear();
    this.#context.log.write('warn', 'unfinished store was deleted', { store: store.name });
  }

  #forgetCopies(): void {
    for (const partition of this.copies.keys()) this.#lost.add(partition);
    this.copies.clear();
    this.damaged.clear();
  }
}
