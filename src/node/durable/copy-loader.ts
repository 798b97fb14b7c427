/**
 * Loads a partition's keys from this node's durable store before the node starts to serve the partition as primary
 * (S17). If the load is impossible, it reports that to the commander.
 */
import { largestOf, smallestOf } from '../../base/arrays.ts';
import { origins } from '../../base/origins.ts';
import { compareRevisions, revisionText } from '../../base/revision.ts';
import type { ClusterMap, MapPartition } from '../../cluster/cluster-map.ts';
import { CHANGES_MAX, type Source } from '../../cluster/map-store.ts';
import { StoreError, type Watermark } from '../../durable/store-port.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import { fullText } from '../../protocol/error-texts.ts';
import type { PartitionState } from '../../state/partition-state.ts';
import type { BaseCopy } from '../../state/snapshot/base-copy.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionReplica } from '../partition/partition-replica.ts';
import type { Partitions } from '../partition/partitions.ts';
import { type CopyPreloader, isSameCopy } from './copy-preloader.ts';
import { LoadClock } from './load-clock.ts';
import type { LoadProgress } from './load-progress.ts';
import { appliesToCopy as fitsCopy, isNewer, type RescueFiles, type Section } from './rescue-files.ts';
import type { StoreSession } from './store-session.ts';

/** If the store has been failing for this long, the node gives up its pending loads so that another member can try. */
const GIVE_UP_MS = 10_000;
/** The operation number and the length of the log that a partition has right after it is loaded from the store. */
const LOADED = 1;

/**
 * What failed an integrity check when a copy was read. Damaged `rows`, in the tables or the change log, may have held
 * writes of any age. A damaged `journal` may have been empty, but its error also hides any damage to the rows.
 */
type Damage = 'rows' | 'journal' | null;

interface ReadOutcome {
  readonly mark: Watermark | null;
  readonly damage: Damage;
  /** The rescue file that was applied, or null. */
  readonly rescueFile: string | null;
}

const NOT_READ: ReadOutcome = { mark: null, damage: null, rescueFile: null };

/** A partition's keys that have been read into a new state, which is not installed yet. */
interface ReadCopy extends ReadOutcome {
  readonly partition: number;
  readonly entry: MapPartition;
  readonly source: Source;
  readonly replica: PartitionReplica;
  readonly state: PartitionState;
  readonly mark: Watermark;
  /** The preloaded copy that was available for the load, or null. */
  readonly base: BaseCopy | null;
}

interface Loaded extends ReadOutcome {
  readonly source: Source;
  readonly mark: Watermark;
  readonly keys: number;
  /** The downtime in milliseconds that was subtracted from the TTLs of the loaded keys (S18). */
  readonly downtimeMs: number;
}

/**
 * Returns the stored copy that this node, as the elected primary, must load before it can serve the partition. Returns
 * null if no load is needed.
 */
export function awaitedSource({ clusterMap, elected, replicas }: NodeContext, partition: number): Source | null {
  if (!elected.has(partition) || replicas[partition]?.core.isEmpty === false) return null;
  return clusterMap?.store?.partitions[partition]?.source ?? null;
}

function outOfMemoryError(partition: number, { memory }: NodeContext): StoreError {
  const problem = memory.isLimitedByArena ? `this node, which ${fullText('arena')}` : 'memory; raise --max-memory';
  return new StoreError('transient', `partition ${partition} does not fit into ${problem}`);
}

export class CopyLoader {
  readonly clock: LoadClock;
  readonly #context: NodeContext;
  readonly #session: StoreSession;
  readonly #partitions: Partitions;
  readonly #rescues: RescueFiles | null;
  /**
   * Maps a partition to the epoch in which this node gave up loading it. The load is never retried in that epoch,
   * because the `give-up-load` proposal may still be committed later.
   */
  readonly #givenUp: Map<number, number> = new Map();
  readonly #preloader: CopyPreloader | null;
  readonly #progress: LoadProgress;
  /** The states that the running job is filling, and the partitions whose keys it has in memory. */
  readonly #loading: Set<PartitionState> = new Set();
  readonly #inMemory: Set<number> = new Set();
  /** The completed loads that have not been logged yet. They are summarized in one log line when no load is pending. */
  #loaded: Loaded[] = [];
  #startedMs = 0;

  constructor(
    context: NodeContext,
    session: StoreSession,
    partitions: Partitions,
    rescues: RescueFiles | null,
    preloader: CopyPreloader | null,
    progress: LoadProgress,
  ) {
    this.#preloader = preloader;
    this.#progress = progress;
    this.#rescues = rescues;
    this.#context = context;
    this.#session = session;
    this.#partitions = partitions;
    this.clock = new LoadClock(context);
  }

  get bytes(): number {
    return [...this.#loading].reduce((sum, state) => sum + state.bytes, 0);
  }

  /** The partitions that this node still has to load from the store. */
  get pending(): number[] {
    return [...this.#context.elected].filter((id) => this.#isWanted(id, this.#partitions.entry(id).epoch));
  }

  /** The pending partitions whose keys are not in memory yet. */
  get unread(): number[] {
    return this.pending.filter((id) => !this.#preloader?.get(id) && !this.#inMemory.has(id));
  }

  #isWanted(partition: number, epoch: number): boolean {
    const isCurrent = this.#partitions.entry(partition).epoch === epoch && this.#givenUp.get(partition) !== epoch;
    return isCurrent && !this.#context.stopping && awaitedSource(this.#context, partition) !== null;
  }

  /** Returns a job that loads all pending partitions that are preloaded, or else the next one. Null if there is none. */
  nextJob(): (() => Promise<void>) | null {
    const readable = this.pending.filter((id) => this.#mayRead(id, this.#partitions.entry(id).epoch));
    const preloaded = readable.filter((id) => this.#preloader?.get(id)).slice(0, CHANGES_MAX);
    if (preloaded.length > 0) return () => this.#loadPreloaded(preloaded);
    const [next] = readable;
    if (next === undefined) return null;
    return this.#preloader?.jobFor(next) ?? (() => this.#load([next]));
  }

  /**
   * Returns true if the partition's stored copy may be loaded: either this node has claimed it, or the store is
   * read-only and no primary of this or a later epoch has claimed it (S6).
   */
  #mayRead(partition: number, epoch: number): boolean {
    const session = this.#session;
    if (session.hasClaimed(partition, epoch)) return true;
    return this.#readsUnclaimed && (session.copies.get(partition)?.writerEpoch ?? 0) < epoch;
  }

  /**
   * True if partitions may be loaded without a claim because the store is read-only. This is never allowed in
   * write-through mode, where only a claim stops the previous primary from storing and acknowledging another write.
   */
  get #readsUnclaimed(): boolean {
    return this.#session.isReadOnly && this.#context.clusterMap?.store?.mode === 'behind';
  }

  /** Reads the watermarks again first, so that a preloaded copy is not used if its file has changed since (S35). */
  async #loadPreloaded(partitions: readonly number[]): Promise<void> {
    await this.#session.claim([]);
    for (const partition of partitions) {
      const copy = this.#preloader?.get(partition);
      if (copy && !isSameCopy(copy.mark, this.#session.markOf(partition))) this.#preloader?.discard(partition);
    }
    await this.#load(partitions.filter((id) => this.#preloader?.get(id)));
  }

  async #load(partitions: readonly number[]): Promise<void> {
    if (this.#loaded.length === 0) this.#startedMs = this.#context.nowMs;
    try {
      const copies: ReadCopy[] = [];
      for (const partition of partitions) {
        const copy = await this.#prepare(partition);
        if (copy !== null) copies.push(copy);
      }
      await this.#markAsLoaded(copies);
      for (const copy of copies) this.#install(copy);
      this.#partitions.beginEpochs();
    } finally {
      for (const state of this.#loading) state.discard();
      this.#loading.clear();
      this.#inMemory.clear();
    }
  }

  /** Reads a partition into a new state. Returns null if the load is no longer wanted or has been given up. */
  async #prepare(partition: number): Promise<ReadCopy | null> {
    const entry = this.#partitions.entry(partition);
    if (!this.#isWanted(partition, entry.epoch)) return null;
    const source = awaitedSource(this.#context, partition) as Source;
    const replica = this.#partitions.ensureReplica(partition);
    const state = replica.newState();
    this.#loading.add(state);
    const base = this.#preloader?.get(partition) ?? null;
    const { mark, damage, rescueFile } = await this.#read(partition, source, state);
    this.#inMemory.add(partition);
    const copy = mark && { partition, entry, source, replica, state, mark, damage, rescueFile, base };
    if (copy !== null && this.#isClockAccepted(copy)) return copy;
    this.#givenUp.set(partition, entry.epoch);
    return null;
  }

  #isClockAccepted({ partition, entry, state, mark }: ReadCopy): boolean {
    const hasTtls = state.keys.earliestDeadlineMs() < Number.POSITIVE_INFINITY;
    return !hasTtls || this.clock.accepts(partition, entry.epoch, mark);
  }

  #install(copy: ReadCopy): void {
    const { partition, entry, source, replica, state, mark, damage, rescueFile, base } = copy;
    if (!this.#isWanted(partition, entry.epoch)) return;
    // Check again, because the wall clock or the `ttl-downtime` setting may have changed during the write.
    if (!this.#isClockAccepted(copy)) return void this.#givenUp.set(partition, entry.epoch);
    const logMs = this.clock.resumedLogMs(source, mark);
    this.clock.onLoaded(partition);
    state.restoredAt(entry.firstEpoch, LOADED, logMs);
    const position = origins.logPosition + LOADED;
    replica.core.restart(
      position,
      [{ epoch: entry.firstEpoch, start: origins.logPosition }],
      logMs,
      this.#context.touch(),
    );
    replica.switchTo(state, position);
    this.#loading.delete(state);
    if (base !== null && rescueFile === null) this.#preloader?.onServed(partition, base, position);
    const downtimeMs = Math.max(0, logMs - Math.max(source.logMs, mark.logMs));
    this.#loaded.push({ source, mark, damage, keys: state.keys.size, rescueFile, downtimeMs });
  }

  /**
   * Fills `state` from the partition's stored copy and from a newer rescue file, if there is one (S32). The returned
   * watermark is null if the data is unreadable or older than the `source` that the commander chose.
   */
  async #read(partition: number, source: Source, state: PartitionState): Promise<ReadOutcome> {
    const newest = this.#rescues?.newest(partition) ?? null;
    const section = newest !== null && compareRevisions(newest.mark, source) >= 0 ? newest : null;
    if (section?.since === null) this.#preloader?.discard(partition);
    let { mark, damage, rescueFile } =
      section?.since === null ? NOT_READ : await this.#readCopy(partition, source, state);
    if (section !== null && fitsCopy(section, mark) && isNewer(section.mark, mark)) {
      if (!(await this.#applyRescue(section, state))) return NOT_READ;
      mark = section.mark;
      rescueFile = this.#rescues?.folder.pathOf(section.file) ?? null;
    }
    if (mark !== null && compareRevisions(mark, source) >= 0) return { mark, damage, rescueFile };
    if (mark === null && this.#session.damaged.has(partition)) return NOT_READ;
    this.#session.readAtMs = Number.NEGATIVE_INFINITY;
    const fields = { partition, expected: revisionText(source), found: revisionText(mark) };
    this.#context.log.write('error', 'copy has gone back', fields);
    return NOT_READ;
  }

  /** Applies one partition's rows from a rescue file to `state`. Returns false if the file can no longer be read. */
  async #applyRescue(section: Section, state: PartitionState): Promise<boolean> {
    try {
      for await (const page of (this.#rescues as RescueFiles).read(section))
        if (!this.#applyRows(page, state)) throw outOfMemoryError(section.partition, this.#context);
      return true;
    } catch (error) {
      if (section.damage === null) throw error;
      return false;
    }
  }

  /**
   * Applies a page of stored rows to the key table. Returns false, without applying any row, if the node is out of
   * memory.
   */
  #applyRows(bytes: Uint8Array, { keys }: PartitionState): boolean {
    const { memory } = this.#context;
    if (!memory.admitReplica(bytes.length, memory.limits.emergency)) {
      this.#preloader?.discardAll();
      memory.remeasure();
      if (!memory.admitReplica(bytes.length, memory.limits.emergency)) return false;
    }
    for (const row = new RowReader(bytes); row.next();) {
      const { keyStart, keyEnd } = row;
      if (row.isRemoval) {
        const slot = keys.find(bytes, keyStart, keyEnd);
        if (slot >= 0) keys.remove(slot);
      } else keys.put(bytes, keyStart, keyEnd, bytes, keyEnd, row.end, row.epoch, row.operation, row.deadlineMs);
    }
    return true;
  }

  /**
   * Reads a partition's stored rows into `state`. The returned watermark is null if nothing is stored, or if
   * the rows are corrupt and the commander has not chosen to salvage them.
   */
  async #readCopy(partition: number, source: Source, state: PartitionState): Promise<ReadOutcome> {
    const session = this.#session;
    const { log } = this.#context;
    const preloaded = this.#preloader?.take(partition);
    if (preloaded) {
      state.adoptKeys(preloaded.keys);
      session.onSuccess();
      return { ...NOT_READ, mark: session.markOf(partition) };
    }
    const { keys } = state;
    let fits = true;
    const { mark, damage } = await session.store
      .read(partition, (bytes) => {
        const before = keys.size;
        fits &&= this.#applyRows(bytes, state);
        this.#progress.onKeysRead(keys.size - before);
      })
      .finally(() => this.#progress.onPartitionRead(partition));
    if (!fits) throw outOfMemoryError(partition, this.#context);
    session.onSuccess();
    if (damage === null) return { ...NOT_READ, mark };
    session.damaged.add(partition);
    session.suspect.add(partition);
    log.write('error', 'copy is damaged', { store: session.store.name, partition, why: damage, soundRows: keys.size });
    if (!source.isSalvaged) return NOT_READ;
    return { mark, damage: session.copies.get(partition)?.isTruncated ? 'journal' : 'rows', rescueFile: null };
  }

  /**
   * Advances the watermarks of the loaded copies to their partitions' new epochs, so that they outrank other nodes'
   * copies in any later load. A failed write, for example on a full disk, does not stop the partitions from serving.
   */
  async #markAsLoaded(copies: readonly ReadCopy[]): Promise<void> {
    const session = this.#session;
    const { clusterId: cluster } = (this.#context.clusterMap as ClusterMap).settings;
    const parts = copies.flatMap(({ partition, entry: { epoch, firstEpoch }, source, mark: from, rescueFile }) => {
      // Rows from a rescue file are not in the store yet, so the stored watermark stays unchanged until the first full
      // comparison writes them.
      if (rescueFile !== null || !this.#isWanted(partition, epoch)) return [];
      if (session.damaged.has(partition)) return [];
      if (!session.hasClaimed(partition, epoch)) return [];
      const logMs = this.clock.markedLogMs(source, from);
      const counts = { keys: from.keys - from.refused, refused: 0 };
      const position = origins.logPosition + LOADED;
      const to = { ...from, ...counts, cluster, epoch: firstEpoch, operation: LOADED, position, logMs };
      return [{ partition, writerEpoch: epoch, from, to, isWhole: false, rescueAbove: null }];
    });
    if (parts.length === 0) return;
    parts.sort((one, other) => one.partition - other.partition);
    await session
      .write({ parts, next: () => ({ rows: new Uint8Array(0), isLast: true }) })
      .catch((error) => session.onFailure(error));
  }

  /**
   * Logs completed loads, gives up pending loads if the store keeps failing, and reports abandoned loads to the
   * commander. Must be called a few times a second.
   */
  tick(): void {
    const { control, nowMs, ports } = this.#context;
    const { failure, failingSinceMs } = this.#session;
    const { pending } = this;
    if (pending.length === 0 && this.#loaded.length > 0) this.#logLoaded();
    if (failure !== null && !this.#readsUnclaimed && nowMs - failingSinceMs > GIVE_UP_MS) {
      for (const partition of pending) this.#givenUp.set(partition, this.#partitions.entry(partition).epoch);
    }
    for (const [partition, epoch] of this.#givenUp)
      if (this.#partitions.entry(partition).epoch !== epoch) this.#givenUp.delete(partition);
    const open = [...this.#givenUp].filter(([partition]) => this.#context.elected.has(partition));
    const changes = open.slice(0, CHANGES_MAX).map(([partition, epoch]) => ({ partition, epoch }));
    if (changes.length > 0) control.propose({ kind: 'give-up-load', changes, nowMs: Math.floor(ports.clock.unixMs()) });
  }

  /**
   * Logs which data was loaded from the store and how much was lost. Zero lost operations are reported only if the load
   * is proven to be complete (S21, S33).
   */
  #logLoaded(): void {
    const { log, nowMs } = this.#context;
    const loaded = this.#loaded;
    this.#loaded = [];
    const sum = (of: (one: Loaded) => number): number => loaded.reduce((total, one) => total + of(one), 0);
    const operationsLostAtLeast = sum(({ source, mark }) => (compareRevisions(mark, source) > 0 ? 0 : source.missing));
    // A copy that has lost deletions has more keys than its watermark says.
    const rowsLost = sum(({ mark, keys }) => Math.max(0, mark.keys - keys));
    // A watermark says nothing about the age of the writes that are missing from its own rows.
    const isIntact = rowsLost === 0 && loaded.every(({ damage }) => damage === null);
    const isComplete = isIntact && loaded.every(({ source }) => source.isComplete);
    const hasLoss = operationsLostAtLeast > 0 || rowsLost > 0 || loaded.some(({ damage }) => damage === 'rows');
    const loss = hasLoss ? 'some' : isComplete ? 'none' : 'unknown';
    const untilUnixMs = loaded.map(({ source, mark }) => Math.max(source.untilUnixMs, mark.unixMs));
    log.write(loss === 'none' ? 'info' : 'warn', 'partitions loaded from the store', {
      store: this.#session.store.name,
      count: loaded.length,
      keys: sum(({ keys }) => keys),
      completeUntil: isIntact ? smallestOf(untilUnixMs) : null,
      loss,
      operationsLostAtLeast: operationsLostAtLeast > 0 || isComplete ? operationsLostAtLeast : null,
      rowsLost,
      rescueFiles: [...new Set(loaded.flatMap(({ rescueFile }) => rescueFile ?? []))],
      downtimeCountedMs: largestOf(loaded.map(({ downtimeMs }) => downtimeMs)),
      tookMs: Math.round(nowMs - this.#startedMs),
    });
    this.clock.warnIfLongDown(largestOf(untilUnixMs));
  }
}
