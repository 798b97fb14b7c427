/** S17: fills a partition from this node's store before its epoch begins here, or tells the cluster that it cannot. */
import { largestOf, smallestOf } from '../../base/arrays.ts';
import { compareRevisions, revisionText } from '../../base/revision.ts';
import type { ClusterMap, MapPartition } from '../../cluster/cluster-map.ts';
import { CHANGES_MAX, type Source } from '../../cluster/map-store.ts';
import { type Mark, StoreError } from '../../durable/store-port.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionState } from '../partition/partition-state.ts';
import type { Partitions } from '../partition/partitions.ts';
import { LoadClock } from './load-clock.ts';
import { fits as fitsCopy, isNewer, type RescueFiles, type Section } from './rescue-files.ts';
import type { StoreSession } from './store-session.ts';

/** A store that fails for so long leaves the load to another member. */
const GIVE_UP_MS = 10_000;
/** The loaded state counts as this entry of the first epoch. */
const LOADED = 1;

interface Loaded {
  readonly source: Source;
  readonly mark: Mark;
  readonly keys: number;
  /** The rescue file that was applied, or null. */
  readonly rescueFile: string | null;
  /** S18: the downtime that was counted against TTLs. */
  readonly downtimeMs: number;
}

/** The copy that a partition has to be filled from before this node, its primary, serves it; null: none. */
export function awaitedSource({ clusterMap, elected, replicas }: NodeContext, partition: number): Source | null {
  if (!elected.has(partition) || replicas[partition]?.replica.isEmpty === false) return null;
  return clusterMap?.store?.partitions[partition]?.source ?? null;
}

function noRoomError(partition: number): StoreError {
  return new StoreError('passing', `partition ${partition} does not fit into memory; raise --max-memory`);
}

export class CopyLoader {
  readonly clock: LoadClock;
  readonly #context: NodeContext;
  readonly #session: StoreSession;
  readonly #partitions: Partitions;
  readonly #rescues: RescueFiles | null;
  /** By partition: the epoch in which it was given up. It is not loaded in that one any more, for the proposal may come late. */
  readonly #givenUp: Map<number, number> = new Map();
  #loading: PartitionState | null = null;
  /** For one line of the log, when the last one is there. */
  #loaded: Loaded[] = [];
  #beganMs = 0;

  constructor(context: NodeContext, session: StoreSession, partitions: Partitions, rescues: RescueFiles | null) {
    this.#rescues = rescues;
    this.#context = context;
    this.#session = session;
    this.#partitions = partitions;
    this.clock = new LoadClock(context);
  }

  get bytes(): number {
    return this.#loading?.bytes ?? 0;
  }

  /** Partitions that are still to be loaded here. */
  get pending(): number[] {
    return [...this.#context.elected].filter((id) => this.#isWanted(id, this.#partitions.entry(id).epoch));
  }

  #isWanted(partition: number, epoch: number): boolean {
    const isPresent = this.#partitions.entry(partition).epoch === epoch && this.#givenUp.get(partition) !== epoch;
    return isPresent && !this.#context.stopping && awaitedSource(this.#context, partition) !== null;
  }

  /** The job that loads the next one; null: there is none. */
  loading(): (() => Promise<void>) | null {
    const next = this.pending.find((id) => this.#mayRead(id, this.#partitions.entry(id).epoch));
    return next === undefined ? null : () => this.#load(next, this.#partitions.entry(next));
  }

  /** S6: the copy is claimed, or else the store is read-only and no later primary has claimed it. */
  #mayRead(partition: number, epoch: number): boolean {
    const session = this.#session;
    if (session.hasClaimed(partition, epoch)) return true;
    return this.#readsUnclaimed && (session.copies.get(partition)?.writerEpoch ?? 0) < epoch;
  }

  /** Never with `through`: only a claim keeps the previous primary from storing and acknowledging one more write. */
  get #readsUnclaimed(): boolean {
    return this.#session.isReadOnly && this.#context.clusterMap?.store?.mode === 'behind';
  }

  async #load(partition: number, entry: MapPartition): Promise<void> {
    const source = awaitedSource(this.#context, partition) as Source;
    const kept = this.#partitions.keep(partition);
    const state = kept.newState();
    if (this.#loaded.length === 0) this.#beganMs = this.#context.nowMs;
    this.#loading = state;
    try {
      const { mark, rescueFile } = await this.#read(partition, source, state);
      const hasTtls = state.keys.earliestDeadlineMs() < Number.POSITIVE_INFINITY;
      const isRejected = (read: Mark): boolean => hasTtls && !this.clock.accepts(partition, entry.epoch, read);
      if (mark === null || isRejected(mark)) return void this.#givenUp.set(partition, entry.epoch);
      // The rescued rows are not in the copy, so it keeps its mark until the first comparison writes them.
      if (rescueFile === null && this.#isWanted(partition, entry.epoch))
        await this.#markAsLoaded(partition, entry, mark, this.clock.markedLogMs(source, mark));
      if (!this.#isWanted(partition, entry.epoch)) return;
      // The clock or the setting may have changed during the write.
      if (isRejected(mark)) return void this.#givenUp.set(partition, entry.epoch);
      const logMs = this.clock.resumedLogMs(source, mark);
      this.clock.onLoaded(partition);
      state.restoredAt(entry.firstEpoch, LOADED, logMs);
      kept.replica.restart(LOADED, [{ epoch: entry.firstEpoch, start: 0 }], logMs, this.#context.touch());
      kept.switchTo(state, LOADED);
      this.#loaded.push({
        source,
        mark,
        keys: state.keys.size,
        rescueFile,
        downtimeMs: Math.max(0, logMs - Math.max(source.logMs, mark.logMs)),
      });
      this.#partitions.beginEpochs();
    } finally {
      this.#loading = null;
      if (kept.state !== state) state.discard();
    }
  }

  /** Fills `state` from the copy and from a newer rescue file (S32). The mark is null if that is not what the commander chose. */
  async #read(
    partition: number,
    source: Source,
    state: PartitionState,
  ): Promise<{ readonly mark: Mark | null; readonly rescueFile: string | null }> {
    const newest = this.#rescues?.newest(partition) ?? null;
    const section = newest !== null && compareRevisions(newest.mark, source) >= 0 ? newest : null;
    let mark = section?.since === null ? null : await this.#readCopy(partition, source, state);
    let rescueFile: string | null = null;
    if (section !== null && fitsCopy(section, mark) && isNewer(section.mark, mark)) {
      if (!(await this.#applyRescue(section, state))) return { mark: null, rescueFile };
      mark = section.mark;
      rescueFile = this.#rescues?.folder.pathOf(section.file) ?? null;
    }
    if (mark !== null && compareRevisions(mark, source) >= 0) return { mark, rescueFile };
    if (mark === null && this.#session.damaged.has(partition)) return { mark, rescueFile };
    this.#session.readAtMs = Number.NEGATIVE_INFINITY;
    const fields = { partition, expected: revisionText(source), found: revisionText(mark) };
    this.#context.log.write('error', 'copy has gone back', fields);
    return { mark: null, rescueFile };
  }

  /** Returns false if the file cannot be read any more. */
  async #applyRescue(section: Section, state: PartitionState): Promise<boolean> {
    try {
      for await (const page of (this.#rescues as RescueFiles).read(section))
        if (!this.#applyRows(page, state)) throw noRoomError(section.partition);
      return true;
    } catch (error) {
      if (section.damage === null) throw error;
      return false;
    }
  }

  /** Returns false, and applies nothing, if the node is out of memory. */
  #applyRows(bytes: Uint8Array, { keys }: PartitionState): boolean {
    const { memory } = this.#context;
    if (!memory.admit(bytes.length, memory.limits.emergency)) return false;
    for (const row = new RowReader(bytes); row.next(); ) {
      const { keyStart, keyEnd } = row;
      if (row.isRemoval) {
        const slot = keys.find(bytes, keyStart, keyEnd);
        if (slot >= 0) keys.remove(slot);
      } else keys.put(bytes, keyStart, keyEnd, bytes, keyEnd, row.end, row.epoch, row.operation, row.deadlineMs);
    }
    return true;
  }

  /** Returns the mark of the copy, or null if there is no copy or it is damaged. */
  async #readCopy(partition: number, source: Source, state: PartitionState): Promise<Mark | null> {
    const session = this.#session;
    const { log } = this.#context;
    const { keys } = state;
    let fits = true;
    const { mark, damage } = await session.store.read(partition, (bytes) => {
      fits &&= this.#applyRows(bytes, state);
    });
    if (!fits) throw noRoomError(partition);
    session.succeeded();
    if (damage !== null) {
      session.damaged.add(partition);
      session.suspect.add(partition);
      log.write('error', 'copy is damaged', {
        store: session.store.name,
        partition,
        why: damage,
        soundRows: keys.size,
      });
      if (!source.isSalvaged) return null;
    }
    return mark;
  }

  /** From now on this copy wins against those that were passed over. A disk that is full is no reason not to serve. */
  async #markAsLoaded(
    partition: number,
    { epoch, firstEpoch }: MapPartition,
    from: Mark,
    logMs: number,
  ): Promise<void> {
    const session = this.#session;
    if (session.damaged.has(partition)) return;
    if (!session.hasClaimed(partition, epoch)) return;
    const { clusterId: cluster } = (this.#context.clusterMap as ClusterMap).settings;
    const counts = { keys: from.keys - from.refused, refused: 0 };
    const to = { ...from, ...counts, cluster, epoch: firstEpoch, operation: LOADED, position: LOADED, logMs };
    const parts = [{ partition, writerEpoch: epoch, from, to, isWhole: false, rescueAbove: null }];
    await session
      .write({ parts, next: () => ({ rows: new Uint8Array(0), isLast: true }) })
      .catch((error) => session.failed(error));
  }

  /** To be called a few times a second. */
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

  /** S21, S33: logs what was loaded and what is missing. A count of 0 is logged only if it is known to be right. */
  #logLoaded(): void {
    const { log, nowMs } = this.#context;
    const loaded = this.#loaded;
    this.#loaded = [];
    const sum = (of: (one: Loaded) => number): number => loaded.reduce((total, one) => total + of(one), 0);
    const operationsLostAtLeast = sum(({ source, mark }) => (compareRevisions(mark, source) > 0 ? 0 : source.missing));
    const rowsLost = sum(({ mark, keys }) => mark.keys - keys);
    const isComplete = loaded.every(({ source }) => source.isComplete);
    const loss = operationsLostAtLeast + rowsLost > 0 ? 'some' : isComplete ? 'none' : 'unknown';
    log.write(loss === 'none' ? 'info' : 'warn', 'partitions loaded from the store', {
      store: this.#session.store.name,
      count: loaded.length,
      keys: sum(({ keys }) => keys),
      completeUntil: smallestOf(loaded.map(({ source, mark }) => Math.max(source.untilUnixMs, mark.unixMs))),
      loss,
      operationsLostAtLeast: operationsLostAtLeast > 0 || isComplete ? operationsLostAtLeast : null,
      rowsLost,
      rescueFiles: [...new Set(loaded.flatMap(({ rescueFile }) => rescueFile ?? []))],
      downtimeCountedMs: largestOf(loaded.map(({ downtimeMs }) => downtimeMs)),
      tookMs: Math.round(nowMs - this.#beganMs),
    });
  }
}
