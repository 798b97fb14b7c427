/**
 * The data that a node holds for one partition in any role: the log, the applied state, and the large values that
 * unapplied log entries refer to.
 *
 * A backup applies committed entries in groups, because visiting a partition's tables once per entry costs many cache
 * misses. This is not observable: reading `state` or `applied` first applies the deferred entries (R27).
 */

import { assert } from '../../base/assert.ts';
import { origins } from '../../base/origins.ts';
import { ReleasingMap } from '../../base/releasing-map.ts';
import { Replica } from '../../replication/replica.ts';
import type { ReplicationLog } from '../../replication/replication-log.ts';
import { uploadOfEntry } from '../../state/entry-check.ts';
import type { PartitionState } from '../../state/partition-state.ts';
import type { DurablePartition } from '../durable/durable-partition.ts';

export type TakeUpload = (upload: number) => Uint8Array;

/** A backup applies its committed entries once this many have accumulated, or this many bytes are unapplied. */
export const GROUP_ENTRIES = 32;
export const GROUP_BYTES: number = 6 * 1024;

export class PartitionReplica {
  readonly id: number;
  readonly core: Replica = new Replica();
  /** The number of times that the state has been replaced by another one. */
  replacements = 0;
  /**
   * The latest monotonic time at which the applied state is known to have been current. It bounds the age of stale
   * reads (R13).
   */
  latestMs: number = Number.NEGATIVE_INFINITY;
  /** Tracks how much of this replica has reached the durable store. Null if the cluster has no store. */
  durable: DurablePartition | null = null;
  /**
   * Delays replies until the data that they reveal is in the durable store (S11). Null unless the store mode is
   * `through`.
   */
  gate: DurablePartition | null = null;
  /** How much applied log a backup retains, so that it could serve a lagging follower as the next primary (H29). */
  historyBytes = 0;
  #state: PartitionState;
  #applied: number = origins.logPosition;
  /** The number of committed entries, starting at `#applied`, that a backup has not applied yet. */
  #deferred = 0;
  readonly #makeState: (takeUpload: TakeUpload) => PartitionState;
  readonly #takeUpload: TakeUpload = (upload) => this.#take(upload);
  /** The large values that unapplied log entries refer to, by upload number. */
  readonly #pendingValues: ReleasingMap<number, Uint8Array> = new ReleasingMap();
  #pendingBytes = 0;
  /** On a primary, the large values of applied entries that a follower may still need, by upload number. */
  readonly #retainedValues: ReleasingMap<number, Uint8Array> = new ReleasingMap();
  retainedBytes = 0;
  readonly #nodeRetained: { bytes: number };
  #retainsApplied = false;

  /**
   * `makeState` creates an empty partition state that obtains its large values from `takeUpload`. `nodeRetained` is the
   * sum of `retainedBytes` over all replicas of the node.
   */
  constructor(
    id: number,
    makeState: (takeUpload: TakeUpload) => PartitionState,
    nodeRetained: { bytes: number } = { bytes: 0 },
  ) {
    this.#nodeRetained = nodeRetained;
    this.id = id;
    this.#makeState = makeState;
    this.#state = this.newState();
  }

  /** Creates an empty partition state that can later replace the current one. */
  newState(): PartitionState {
    return this.#makeState(this.#takeUpload);
  }

  get log(): ReplicationLog {
    return this.core.log;
  }

  /** The applied state. On a backup, a reference that is retained across events may lag until this is read again. */
  get state(): PartitionState {
    if (this.#deferred !== 0) this.applyDeferred();
    return this.#state;
  }

  /** The log position of the first entry that has not been applied yet. */
  get applied(): number {
    if (this.#deferred !== 0) this.applyDeferred();
    return this.#applied;
  }

  set applied(position: number) {
    assert(this.#deferred === 0, 'cannot skip deferred log entries (R27)');
    this.#applied = position;
  }

  /**
   * Handles an advance of the commit point on a backup. The entries are applied immediately if they complete a group or
   * something is waiting for them: a write-through store, a digest or the memory of a large value. The store
   * waits only for the entries before the log position `keyWritesEnd`.
   */
  onCommitted(keyWritesEnd: number): void {
    const { commit, log } = this.core;
    this.#deferred = commit - this.#applied;
    const isToStore = this.gate !== null && this.#applied < keyWritesEnd;
    const isAwaited = isToStore || this.#pendingBytes > 0 || this.#state.onApplied !== null;
    // Without a history, the log holds only unapplied entries, and its size is cheaper to read than `bytesFrom`.
    if (
      isAwaited ||
      this.#deferred >= GROUP_ENTRIES ||
      (this.historyBytes === 0 ? log.usedBytes : log.bytesFrom(this.#applied)) >= GROUP_BYTES
    )
      this.applyDeferred();
  }

  /** Applies the entries that a backup has deferred, if any, and trims them from the log. */
  applyDeferred(): void {
    if (this.#deferred === 0) return;
    const { core } = this;
    const state = this.#state;
    const end = this.#applied + this.#deferred;
    this.#deferred = 0;
    for (; this.#applied < end; this.#applied += 1) state.apply(core.log, this.#applied);
    if (this.historyBytes === 0) core.dropBefore(end);
    else this.trimHistory();
  }

  /** Drops a backup's applied entries beyond `historyBytes`. */
  trimHistory(): void {
    const { log } = this.core;
    let position = log.first;
    while (position < this.#applied && log.bytesFrom(position) > this.historyBytes) position += 1;
    this.core.dropBefore(position);
  }

  // ---- large values

  /** The length of the values that unapplied patches will build. They have been admitted, so they count as memory. */
  get unbuiltBytes(): number {
    return this.core.log.builtBytesFrom(this.#applied);
  }

  /** The size of the log entries that have not been applied yet, including `unbuiltBytes`. */
  get unappliedBytes(): number {
    return this.core.log.bytesFrom(this.#applied);
  }

  get namedBytes(): number {
    return this.#pendingBytes;
  }

  hasValue(upload: number): boolean {
    return this.#pendingValues.has(upload);
  }

  /** Holds the large value of an entry that is about to be appended to the log, until that entry is applied. */
  addValue(upload: number, value: Uint8Array): void {
    assert(!this.#pendingValues.has(upload), 'an upload must be referenced by only one log entry');
    this.#pendingValues.set(upload, value);
    this.#pendingBytes += value.length;
  }

  named(upload: number): Uint8Array | null {
    return this.#pendingValues.get(upload) ?? this.#retainedValues.get(upload) ?? null;
  }

  #take(upload: number): Uint8Array {
    const value = this.#pendingValues.get(upload);
    assert(value !== undefined, 'a log entry must refer to a complete upload');
    this.removeValue(upload);
    if (this.#retainsApplied) {
      this.#retainedValues.set(upload, value);
      this.#countRetained(value.length);
    }
    return value;
  }

  /**
   * Sets whether large values are retained for followers after they are applied, and releases those retained so far.
   */
  setRetainsApplied(retains: boolean): void {
    this.#retainsApplied = retains;
    this.#retainedValues.clear();
    this.#countRetained(-this.retainedBytes);
  }

  releaseValue(upload: number): void {
    this.#countRetained(-(this.#retainedValues.get(upload)?.length ?? 0));
    this.#retainedValues.delete(upload);
  }

  #countRetained(bytes: number): void {
    this.retainedBytes += bytes;
    this.#nodeRetained.bytes += bytes;
  }

  removeValue(upload: number): void {
    const value = this.#pendingValues.get(upload);
    if (value === undefined) return;
    this.#pendingValues.delete(upload);
    this.#pendingBytes -= value.length;
  }

  /** Releases the large values that no entry refers to after the log has been truncated. */
  dropUnreferenced(): void {
    if (this.#pendingValues.size === 0) return;
    const retained = new Set<number>();
    for (let position = this.applied; position < this.log.next; position += 1) retained.add(this.uploadAt(position));
    for (const upload of [...this.#pendingValues.keys()]) if (!retained.has(upload)) this.removeValue(upload);
  }

  /**
   * Returns the number of the uploaded large value that the log entry at `position` refers to, or −1 if there is none.
   */
  uploadAt(position: number): number {
    return uploadOfEntry(this.log.data(position), this.log.offset(position));
  }

  // ---- replacing the state

  /**
   * Replaces the partition's state with `state`, which is applied up to `position`, and frees the previous state (R21).
   */
  switchTo(state: PartitionState, position: number): void {
    state.keys.notes = this.#state.keys.notes?.restartedAt(position) ?? null;
    this.#state.discard();
    this.#state = state;
    this.#applied = position;
    this.#deferred = 0;
    this.replacements += 1;
    this.dropUnreferenced();
  }

  /** Discards the partition's log and state, leaving an empty replica (R4, R9). */
  forget(): void {
    this.core.forget();
    this.latestMs = Number.NEGATIVE_INFINITY;
    this.switchTo(this.newState(), origins.logPosition);
  }
}
