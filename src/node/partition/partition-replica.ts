/**
 * What a node keeps of one partition, whatever its role there: the log, the state, how much of the log is applied, and
 * large values that entries name which are not applied yet.
 */

import { assert } from '../../base/assert.ts';
import { Replica } from '../../replication/replica.ts';
import type { ReplicationLog } from '../../replication/replication-log.ts';
import type { DurablePartition } from '../durable/durable-partition.ts';
import { uploadNamedBy } from './entry-check.ts';
import type { PartitionState } from './partition-state.ts';

export type TakeUpload = (upload: number) => Uint8Array;

export class PartitionReplica {
  readonly id: number;
  readonly replica: Replica = new Replica();
  /** Every entry before this position is applied. */
  applied = 0;
  /** Until when what is applied was the latest, as far as others have vouched for it (R13), monotonic milliseconds. */
  latestMs: number = Number.NEGATIVE_INFINITY;
  /** S11: holds back answers that show what is not stored yet; null unless the store's mode is `through`. */
  gate: DurablePartition | null = null;
  #state: PartitionState;
  readonly #makeState: (takeUpload: TakeUpload) => PartitionState;
  readonly #takeUpload: TakeUpload = (upload) => this.#take(upload);
  /** By upload number. */
  readonly #named: Map<number, Uint8Array> = new Map();
  #namedBytes = 0;
  /** At a primary: values of entries that are applied and that some follower may have to be sent yet. */
  readonly #taken: Map<number, Uint8Array> = new Map();
  takenBytes = 0;
  #keepsTaken = false;

  /** `makeState` makes an empty state whose large values come from `takeUpload`. */
  constructor(id: number, makeState: (takeUpload: TakeUpload) => PartitionState) {
    this.id = id;
    this.#makeState = makeState;
    this.#state = this.newState();
  }

  /** An empty state that could take the place of the present one. */
  newState(): PartitionState {
    return this.#makeState(this.#takeUpload);
  }

  get log(): ReplicationLog {
    return this.replica.log;
  }

  get state(): PartitionState {
    return this.#state;
  }

  // ---- large values

  get namedBytes(): number {
    return this.#namedBytes;
  }

  hasNamed(upload: number): boolean {
    return this.#named.has(upload);
  }

  /** An entry that is about to be taken into the log names `value`. */
  name(upload: number, value: Uint8Array): void {
    assert(!this.#named.has(upload), 'an upload is named by one entry');
    this.#named.set(upload, value);
    this.#namedBytes += value.length;
  }

  named(upload: number): Uint8Array | null {
    return this.#named.get(upload) ?? this.#taken.get(upload) ?? null;
  }

  #take(upload: number): Uint8Array {
    const value = this.#named.get(upload);
    assert(value !== undefined, 'an uploaded value is named only after it is whole');
    this.unname(upload);
    if (this.#keepsTaken) {
      this.#taken.set(upload, value);
      this.takenBytes += value.length;
    }
    return value;
  }

  /** Whether applied values are kept until `letGo`; they are let go at the end. */
  keepTaken(keeps: boolean): void {
    this.#keepsTaken = keeps;
    this.#taken.clear();
    this.takenBytes = 0;
  }

  letGo(upload: number): void {
    this.takenBytes -= this.#taken.get(upload)?.length ?? 0;
    this.#taken.delete(upload);
  }

  unname(upload: number): void {
    const value = this.#named.get(upload);
    if (value === undefined) return;
    this.#named.delete(upload);
    this.#namedBytes -= value.length;
  }

  /** Entries were cut off: what only they named is let go. */
  dropUnnamed(): void {
    if (this.#named.size === 0) return;
    const kept = new Set<number>();
    for (let position = this.applied; position < this.log.next; position += 1) kept.add(this.uploadAt(position));
    for (const upload of [...this.#named.keys()]) if (!kept.has(upload)) this.unname(upload);
  }

  /** Number of the upload that the entry at `position` names; −1: none. */
  uploadAt(position: number): number {
    return uploadNamedBy(this.log.data, this.log.offset(position));
  }

  // ---- beginning anew

  /** R21: another state takes the place of the present one, which is emptied. */
  switchTo(state: PartitionState, position: number): void {
    state.keys.notes = this.#state.keys.notes?.restartedAt(position) ?? null;
    this.#state.discard();
    this.#state = state;
    this.applied = position;
    this.dropUnnamed();
  }

  /** R9, R4: nothing is left. */
  forget(): void {
    this.replica.forget();
    this.latestMs = Number.NEGATIVE_INFINITY;
    this.switchTo(this.newState(), 0);
  }
}
