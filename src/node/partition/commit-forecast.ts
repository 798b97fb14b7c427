/**
 * Determines before a transaction is appended whether it is certain to commit, which it is if it passes in the applied
 * state and no unapplied entry changes its keys. Only then may a wave continue behind it (R32).
 */
import { isRecordName } from '../../base/history-keys.ts';
import { operationsIn } from '../../protocol/atomic-codec.ts';
import { operationOfEntry, writesKey } from '../../protocol/operations.ts';
import { keyEndOf } from '../../protocol/write.ts';
import { requestStart } from '../../replication/entry-layout.ts';
import type { ReplicationLog } from '../../replication/replication-log.ts';
import { passesNow } from '../../state/operations/atomic.ts';
import type { PartitionState } from '../../state/partition-state.ts';
import { keyHashOf, writtenHashesOf } from '../durable/held-replies.ts';
import type { KeyExpiry } from './key-expiry.ts';

/** The parts of a partition's primary that a forecast reads. */
export interface ForecastPartition {
  readonly state: PartitionState;
  readonly expiry: KeyExpiry;
  readonly log: ReplicationLog;
  readonly applied: number;
  logTimeMs(): number;
}

/** An instance only adds to its table of keys, so it must be short-lived. */
export class CommitForecast {
  readonly #partition: ForecastPartition;
  /** For the hash of each key, the position of the last entry before `#scanned` that may change it. */
  readonly #changedAt: Map<number, number> = new Map();
  #scanned = 0;

  constructor(partition: ForecastPartition) {
    this.#partition = partition;
  }

  /** Returns true if the valid, unfenced ATOM request in `bytes[start, end)` will commit, provided that it is appended now. */
  isCertain(bytes: Uint8Array, start: number, end: number): boolean {
    // The scan uses the same cursor as the loop.
    this.#scanLog();
    const { state, expiry } = this.#partition;
    for (const operation = operationsIn(bytes, keyEndOf(bytes, start), end); operation.next();) {
      const { keyStart, keyEnd, isChannel } = operation;
      if (isChannel) continue;
      if (operation.checksToken || this.mayChange(bytes, keyStart, keyEnd) || isRecordName(bytes, keyStart, keyEnd))
        return false;
      const slot = state.keys.find(bytes, keyStart, keyEnd);
      const deadlineMs = slot < 0 ? 0 : state.keys.deadlineMs(slot);
      const isLeaving = expiry.pending(slot) >= 0 || (deadlineMs > 0 && deadlineMs <= this.#partition.logTimeMs());
      if (isLeaving || !passesNow(state, operation, slot)) return false;
    }
    return true;
  }

  /** Returns whether an unapplied write may change the key `bytes[start, end)`. */
  mayChange(bytes: Uint8Array, start: number, end: number): boolean {
    if (this.#scanned < this.#partition.log.next) this.#scanLog();
    return (this.#changedAt.get(keyHashOf(bytes, start, end)) ?? -1) >= this.#partition.applied;
  }

  #scanLog(): void {
    const { log, applied } = this.#partition;
    for (let position = Math.max(this.#scanned, applied); position < log.next; position += 1) {
      const [kind, data, request] = [log.kind(position), log.data(position), requestStart(log, position)];
      const row = operationOfEntry(kind);
      if (row === null || !writesKey(row, data, request)) continue;
      const hashes = writtenHashesOf(kind, data, request, log.offset(position) + log.length(position));
      for (const hash of typeof hashes === 'number' ? [hashes] : hashes) this.#changedAt.set(hash, position);
    }
    this.#scanned = log.next;
  }
}
