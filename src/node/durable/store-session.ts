/** A node's hold on its store: opened once, one call at a time, a pause after a failure; and what is known of the copies in it. */
import { hexOf } from '../../base/bytes.ts';
import { Backoff } from '../../base/jitter.ts';
import { revisionText } from '../../base/revision.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import {
  type Batch,
  type BatchResult,
  type Claim,
  type Copy,
  type LocalStore,
  type Mark,
  type Rescue,
  type Store,
  StoreError,
} from '../../durable/store-port.ts';
import { KeyvalError } from '../../errors.ts';
import type { NodeContext } from '../context.ts';

/** A failure that lasts is logged again after this time. */
const LOG_AGAIN_MS = 60_000;

export class StoreSession {
  readonly store: Store;
  readonly incarnation: string;
  /** As last read or written, by partition. */
  copies: Map<number, Copy> = new Map();
  /** Partitions whose copy is not believed until it has been compared (S8), and those that have failed a check (S24). */
  readonly suspect: Set<number> = new Set();
  readonly damaged: Set<number> = new Set();
  /** S24: why the whole file is not believed; null: it is. */
  damage: string | null = null;
  /** What went wrong since the store last did what it was asked; null: nothing. */
  failure: string | null = null;
  failingSinceMs = 0;
  failedAtMs: number = Number.NEGATIVE_INFINITY;
  /** When `copies` were read; −∞: they have to be read before anything else is done (S7). */
  readAtMs: number = Number.NEGATIVE_INFINITY;
  isBusy = false;
  /** The last failure was that the shared store is read-only, and no write has succeeded since. */
  isReadOnly = false;
  /** The shared store was read-only at some time since this node started. */
  wasReadOnly = false;
  /** When a write first succeeded after the last failure that puts writes in doubt; ∞: none has yet. */
  writableSinceMs: number = Number.NEGATIVE_INFINITY;
  readonly #context: NodeContext;
  readonly #onIdle: () => void;
  readonly #backoff: Backoff;
  /** Marks of a batch that may have been committed. */
  readonly #doubtful: Map<number, Mark> = new Map();
  #openedFor = '';
  #pausedUntilMs = 0;
  #hasReadWhileStopping = false;
  /** The partitions whose copies went with a damaged file and have not been written again. */
  readonly #lost: Set<number> = new Set();
  /** The start of a failure that was logged, until its end is logged too. */
  #loggedFailureSinceMs: number | null = null;
  #loggedAtMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: NodeContext, store: Store, onIdle: () => void) {
    this.#context = context;
    this.store = store;
    this.#onIdle = onIdle;
    this.incarnation = hexOf(context.incarnation);
    this.#backoff = new Backoff({ baseMs: 100, capMs: 5000, random: () => context.random.u32() / 2 ** 32 });
  }

  get isOpen(): boolean {
    return this.#openedFor === this.#context.clusterMap?.settings.clusterId;
  }

  get knowsCopies(): boolean {
    return this.isOpen && this.readAtMs > Number.NEGATIVE_INFINITY;
  }

  /** The store is not for this node, which stops. */
  get isUnfit(): boolean {
    return this.#pausedUntilMs === Number.POSITIVE_INFINITY;
  }

  get isFree(): boolean {
    return !this.isBusy && this.#context.nowMs >= this.#pausedUntilMs;
  }

  /** S8: a node that stops reads the marks of its file once more, because the file may have been deleted since the last batch. */
  get needsLastRead(): boolean {
    return this.store.kind === 'local' && this.#context.stopping && !this.#hasReadWhileStopping;
  }

  /** S24: the partition had a copy in a file that is damaged or deleted, and has no new one yet. */
  hasLost(partition: number): boolean {
    return this.#lost.has(partition) || (this.damage !== null && this.markOf(partition) !== null);
  }

  markOf(partition: number): Mark | null {
    return this.copies.get(partition)?.mark ?? null;
  }

  /** S6: whether this node may write the copy as its primary in `epoch`. A local one is its own. */
  hasClaimed(partition: number, epoch: number): boolean {
    const copy = this.copies.get(partition);
    return this.store.kind === 'local' || (copy?.writer === this.incarnation && copy.writerEpoch === epoch);
  }

  /** `job` has the store to itself. Any error but a StoreError is a fault of this program, and ends it. */
  async run(job: () => Promise<void>): Promise<void> {
    this.isBusy = true;
    try {
      await job();
    } catch (error) {
      this.failed(error);
    }
    this.isBusy = false;
    this.#context.touch();
    this.#onIdle();
  }

  failed(error: unknown): void {
    if (!(error instanceof StoreError)) throw error;
    const { clusterMap, control } = this.#context;
    const nowMs = this.#context.touch();
    const { message, trouble } = error;
    this.#recordFailure(error);
    this.readAtMs = Number.NEGATIVE_INFINITY;
    this.#pausedUntilMs = nowMs + this.#backoff.next();
    // A file that this cluster has never used may be anything: it is not moved away.
    if (trouble === 'unfit' || (trouble === 'damaged' && clusterMap?.store?.kind !== this.store.kind)) {
      this.#pausedUntilMs = Number.POSITIVE_INFINITY;
      return control.failed(new KeyvalError('KV_STORE', `--store ${this.store.name}: ${message}`));
    }
    if (trouble === 'damaged' && this.store.kind === 'local') this.damage = message;
    this.#logFailure();
  }

  /** A heartbeat has found the shared store read-only. Other calls go on, because reads still work. */
  onReadOnly(error: StoreError): void {
    this.#recordFailure(error);
    this.#logFailure();
  }

  #recordFailure({ message, trouble }: StoreError): void {
    const nowMs = this.#context.touch();
    if (this.failure === null) this.failingSinceMs = nowMs;
    this.failure = message;
    this.failedAtMs = nowMs;
    this.isReadOnly = trouble === 'read-only';
    this.wasReadOnly ||= this.isReadOnly;
    // A database may come back as a standby.
    if (this.store.kind === 'shared') this.writableSinceMs = Number.POSITIVE_INFINITY;
  }

  #logFailure(): void {
    const { log, nowMs } = this.#context;
    if (nowMs - this.#loggedAtMs < LOG_AGAIN_MS) return;
    this.#loggedAtMs = nowMs;
    this.#loggedFailureSinceMs ??= this.failingSinceMs;
    log.write('error', 'store fails', { store: this.store.name, message: this.failure });
  }

  /** The store has accepted a claim, a batch or a heartbeat. */
  onWritten(): void {
    this.isReadOnly = false;
    this.writableSinceMs = Math.min(this.writableSinceMs, this.#context.touch());
  }

  /**
   * Ends the current failure. Call it when the store has done all that it was asked; reading marks alone shows little of a full disk.
   * The log reports the recovery only once the store has also accepted a write.
   */
  succeeded(): void {
    if (this.isReadOnly) return;
    if (this.failure !== null) this.#backoff.reset();
    this.failure = null;
    const sinceMs = this.#loggedFailureSinceMs;
    if (sinceMs === null || this.writableSinceMs === Number.POSITIVE_INFINITY) return;
    this.#loggedFailureSinceMs = null;
    const { log, nowMs } = this.#context;
    log.write('info', 'store works again', { store: this.store.name, afterMs: Math.round(nowMs - sinceMs) });
  }

  async open({ settings }: ClusterMap): Promise<void> {
    const { clusterId: cluster, partitions } = settings;
    await this.store.open({
      cluster,
      partitions,
      address: this.#context.settings.address,
      incarnation: this.incarnation,
    });
    this.#openedFor = cluster;
    this.readAtMs = Number.NEGATIVE_INFINITY;
    this.#context.log.write('info', 'store opened', { store: this.store.name });
  }

  async claim(claims: readonly Claim[]): Promise<void> {
    const askedMs = this.#context.nowMs;
    const { stopping } = this.#context;
    const found = await this.store.claim(claims).finally(() => {
      this.#hasReadWhileStopping = stopping;
    });
    if (claims.length > 0) this.onWritten();
    const copies = new Map(found.map((copy) => [copy.partition, copy]));
    const before = this.copies;
    this.copies = copies;
    this.readAtMs = askedMs;
    for (const copy of before.values()) this.#check(copy);
    this.#doubtful.clear();
  }

  /** S8: while the claim holds, no mark stands there but one that this node has written. */
  #check({ partition, writer, writerEpoch, mark }: Copy): void {
    const expected = revisionText(mark);
    const found = revisionText(this.markOf(partition));
    if (found === expected) return;
    this.damaged.delete(partition);
    const wasOwn = this.store.kind === 'local' || writer === this.incarnation;
    if (!wasOwn || !this.hasClaimed(partition, writerEpoch)) return;
    if (found === revisionText(this.#doubtful.get(partition) ?? mark)) return;
    this.suspect.add(partition);
    const text = 'store was restored or changed by others: the copy is written anew from memory';
    this.#context.log.write('error', text, { store: this.store.name, partition, expected, found });
  }

  async write(batch: Batch): Promise<BatchResult> {
    for (const { partition, to } of batch.parts) this.#doubtful.set(partition, to);
    const result = await this.store.write(batch).catch((error) => {
      this.writableSinceMs = Number.POSITIVE_INFINITY;
      throw error;
    });
    if (result.leftOut.length < batch.parts.length) this.onWritten();
    this.#doubtful.clear();
    for (const { partition, to, isWhole } of batch.parts) {
      if (result.leftOut.includes(partition)) continue;
      const refused = to.refused + result.refused.filter((row) => row.partition === partition).length;
      this.copies.set(partition, {
        partition,
        writerEpoch: 0,
        writer: '',
        ...this.copies.get(partition),
        mark: { ...to, refused },
      });
      if (isWhole) this.#believe(partition);
    }
    if (result.leftOut.length > 0) this.readAtMs = Number.NEGATIVE_INFINITY;
    this.#logRescued(result.rescued);
    return result;
  }

  async drop(store: LocalStore, ...[partition, rescueAbove]: Parameters<LocalStore['drop']>): Promise<void> {
    this.copies.delete(partition);
    this.#logRescued(await store.drop(partition, rescueAbove));
    this.#believe(partition);
  }

  #believe(partition: number): void {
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
    for (const partition of this.copies.keys()) this.#lost.add(partition);
    this.copies.clear();
    this.damaged.clear();
  }
}
