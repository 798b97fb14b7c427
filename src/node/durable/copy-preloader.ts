/**
 * Reads the copies in a node's local store into memory when the node starts, while the cluster is still electing a
 * commander and choosing which copies to load (S35). The result is only a cache: it is invisible to clients, and a copy
 * that is damaged, does not fit or is not claimed in time is discarded.
 */
import { compareRevisions } from '../../base/revision.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { memberOf } from '../../cluster/electorate.ts';
import type { Watermark } from '../../durable/store-port.ts';
import type { BucketDigest } from '../../keyspace/bucket-digest.ts';
import { bytesNeeded, type KeyTable } from '../../keyspace/key-table.ts';
import { BaseCopy } from '../../state/snapshot/base-copy.ts';
import type { NodeContext } from '../context.ts';
import type { LoadProgress } from './load-progress.ts';
import type { StoreSession } from './store-session.ts';

/** Snapshots no longer wait for the local store once it has returned no rows for this long. */
const STALLED_MS = 2000;
/** The copies are discarded once none has been read or claimed for this long, as when a load needs an operator. */
const UNUSED_MS = 60_000;

/** Returns true if both watermarks identify the same stored state. */
export function isSameCopy(one: Watermark, other: Watermark | null): boolean {
  return one.cluster === other?.cluster && compareRevisions(one, other) === 0 && one.keys === other.keys;
}

export class CopyPreloader {
  /** Called when a partition's copy has been read, or will no longer be read. */
  onFinished: (partition: number) => void = () => undefined;
  readonly #context: NodeContext;
  readonly #session: StoreSession;
  readonly #progress: LoadProgress;
  /** The partitions that have not been read completely yet, or null until the store has listed its copies. */
  #unread: Set<number> | null = null;
  /** The partitions for which a primary is waiting. They are read first. */
  readonly #awaited: Set<number> = new Set();
  #reading: BaseCopy | null = null;
  readonly #copies: Map<number, BaseCopy> = new Map();
  /** The copies that loads have installed, with the log position at which their digests were still correct. */
  readonly #served: Map<number, { readonly copy: BaseCopy; readonly position: number }> = new Map();
  /** When the store last returned rows. `#usedAtMs` is also updated when a copy is claimed. */
  #readAtMs: number | null = null;
  #usedAtMs = 0;

  constructor(context: NodeContext, session: StoreSession, progress: LoadProgress) {
    this.#context = context;
    this.#session = session;
    this.#progress = progress;
  }

  get bytes(): number {
    let bytes = this.#reading?.bytes ?? 0;
    for (const copy of this.#copies.values()) bytes += copy.bytes;
    for (const { copy } of this.#served.values()) bytes += copy.digestBytes;
    return bytes;
  }

  /** The partitions that are still to be read. */
  get unread(): Iterable<number> {
    return this.#unread ?? [];
  }

  /** Returns true if the partition's copy is still to be read and the store works. It is then read soon. */
  isExpected(partition: number): boolean {
    const { nowMs } = this.#context;
    this.#readAtMs ??= nowMs;
    const isWorking = this.#session.failure === null && nowMs - this.#readAtMs < STALLED_MS;
    if (!isWorking || this.#unread?.has(partition) === false) return false;
    this.#awaited.add(partition);
    return true;
  }

  get(partition: number): BaseCopy | null {
    return this.#copies.get(partition) ?? null;
  }

  /** Returns the partition's copy and passes its ownership to the caller. */
  take(partition: number): BaseCopy | null {
    const copy = this.get(partition);
    this.#copies.delete(partition);
    if (copy !== null) this.#usedAtMs = this.#context.nowMs;
    return copy;
  }

  /** Retains the digest of a copy that a load has installed unchanged as the state at `position`. */
  onServed(partition: number, copy: BaseCopy, position: number): void {
    this.#served.set(partition, { copy, position });
  }

  /** Returns the digest of a primary's `keys` if they are a base copy that has not changed since it was loaded. */
  digestOf(partition: number, keys: KeyTable): BucketDigest | null {
    const served = this.#served.get(partition);
    if (served?.copy.keys !== keys || keys.ephemeralCount > 0) return null;
    return keys.notes?.lastChange === served.position ? served.copy.digest : null;
  }

  /** Frees the partition's copy, or cancels reading it. */
  discard(partition: number): void {
    this.take(partition)?.keys.clear();
    if (this.#unread?.delete(partition)) this.onFinished(partition);
  }

  discardAll(): void {
    this.#served.clear();
    for (const partition of [...this.#copies.keys(), ...this.unread]) this.discard(partition);
  }

  /** Returns a job that reads the next copy, or null if none is left. The session must know the stored copies. */
  nextJob(): (() => Promise<void>) | null {
    for (const partition of this.#awaited) {
      this.#awaited.delete(partition);
      const job = this.jobFor(partition);
      if (job !== null) return job;
    }
    for (const partition of this.#listUnread()) {
      const job = this.jobFor(partition);
      if (job !== null) return job;
    }
    return null;
  }

  /** Returns a job that reads the partition's copy, or null if that has been tried or is not needed. */
  jobFor(partition: number): (() => Promise<void>) | null {
    if (!this.#listUnread().has(partition)) return null;
    const mark = this.#session.markOf(partition);
    if (mark !== null && this.#isWanted(partition)) return () => this.#read(partition, mark);
    this.discard(partition);
    return null;
  }

  #listUnread(): ReadonlySet<number> {
    const session = this.#session;
    this.#unread ??= new Set([...session.copies.keys()].filter((id) => (session.markOf(id)?.keys ?? 0) > 0));
    return this.#unread;
  }

  /** Returns true if this node lacks the partition's keys and may come to need them. */
  #isWanted(partition: number): boolean {
    const { clusterMap, control, replicas, stopping } = this.#context;
    const entry = clusterMap?.partitions[partition];
    if (stopping || entry === undefined || clusterMap?.store?.kind !== 'local') return false;
    // Before the node has rejoined, the cluster map still lists its previous incarnation.
    const slot = memberOf(clusterMap, control.nodeId)?.slot ?? NO_MEMBER;
    const mayLoad = entry.primary === NO_MEMBER || entry.primary === slot;
    const mayBeBase = entry.target.includes(slot);
    return (mayLoad || mayBeBase) && replicas[partition]?.core.isEmpty !== false;
  }

  async #read(partition: number, mark: Watermark): Promise<void> {
    const { arena, memory, clusterMap } = this.#context;
    const isUnread = (): boolean => this.#unread?.has(partition) === true;
    // Staying below the threshold for spare memory ensures that preloading never makes the node reject writes.
    const fits = (bytes: number): boolean => memory.admit(bytes, memory.limits.spare);
    if (!fits(mark.keys * bytesNeeded(1, 0))) return this.discard(partition);
    const { target } = (clusterMap as ClusterMap).partitions[partition] as MapPartition;
    const copy = new BaseCopy(arena, mark, target.length > 1);
    this.#reading = copy;
    this.#onRead(0);
    try {
      const read = await this.#session.store.read(partition, (bytes) => {
        const before = copy.keys.size;
        if (isUnread() && fits(bytes.length)) copy.add(bytes);
        else this.discard(partition);
        this.#onRead(copy.keys.size - before);
      });
      if (read.damage !== null) this.#session.suspect.add(partition);
      const isIntact = read.damage === null && isSameCopy(mark, read.mark) && copy.keys.size === mark.keys;
      if (isIntact && isUnread()) this.#copies.set(partition, copy);
    } finally {
      this.#reading = null;
      this.#progress.onPartitionRead(partition);
      if (this.get(partition) !== copy) copy.keys.clear();
      if (this.#unread?.delete(partition)) this.onFinished(partition);
    }
  }

  #onRead(keys: number): void {
    this.#readAtMs = this.#context.touch();
    this.#usedAtMs = this.#readAtMs;
    this.#progress.onKeysRead(keys);
  }

  /** Discards the copies that are no longer needed, and all copies if the node needs their memory. */
  tick(): void {
    const { memory, nowMs } = this.#context;
    if (this.#copies.size + this.#served.size === 0) return;
    if (nowMs - this.#usedAtMs > UNUSED_MS || memory.full) return this.discardAll();
    for (const partition of this.#copies.keys()) if (!this.#isWanted(partition)) this.discard(partition);
  }
}
