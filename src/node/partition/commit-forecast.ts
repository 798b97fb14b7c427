/**
 * Determines before a transaction is appended whether it is certain to commit, which it is if it passes in the applied
 * state and no unapplied entry changes its keys. Only then may a wave continue behind it (R32).
 */
import { isRecordName } from '../../base/history-keys.ts';
import { operationsIn } from '../../protocol/atomic-codec.ts';
import { operationOfEntry, writesKey } from '../../protocol/operations.ts';
import { keyEndOf } from '../../protocol/write.ts';
import { requestStart } from '../../replication/entry-layout.ts';
import { passesNow } from '../../state/operations/atomic.ts';
import { keyHashOf, writtenHashesOf } from '../durable/held-replies.ts';
import type { PartitionPrimary } from './partition-primary.ts';

/** An instance serves one wave, during which its set of keys may only grow. */
export class CommitForecast {
  readonly #partition: PartitionPrimary;
  /** The hashes of the keys that the unapplied entries before the log position `#scanned` may change. */
  readonly #changing: Set<number> = new Set();
  #scanned = 0;

  constructor(partition: PartitionPrimary) {
    this.#partition = partition;
  }

  /** Returns true if the valid, unfenced ATOM request in `bytes[start, end)` will commit, provided that it is appended now. */
  isCertain(bytes: Uint8Array, start: number, end: number): boolean {
    this.#scanLog();
    const { state, expiry } = this.#partition;
    for (const operation = operationsIn(bytes, keyEndOf(bytes, start), end); operation.next();) {
      const { keyStart, keyEnd, isChannel } = operation;
      if (isChannel) continue;
      if (this.#changing.has(keyHashOf(bytes, keyStart, keyEnd)) || isRecordName(bytes, keyStart, keyEnd)) return false;
      const slot = state.keys.find(bytes, keyStart, keyEnd);
      const deadlineMs = slot < 0 ? 0 : state.keys.deadlineMs(slot);
      const isLeaving = expiry.pending(slot) >= 0 || (deadlineMs > 0 && deadlineMs <= this.#partition.logTimeMs());
      if (isLeaving || !passesNow(state, operation, slot)) return false;
    }
    return true;
  }

  #scanLog(): void {
    const { log, applied } = this.#partition;
    for (let position = Math.max(this.#scanned, applied); position < log.next; position += 1) {
      const [kind, data, request] = [log.kind(position), log.data(position), requestStart(log, position)];
      const row = operationOfEntry(kind);
      if (row === null || !writesKey(row, data, request)) continue;
      const hashes = writtenHashesOf(kind, data, request, log.offset(position) + log.length(position));
      for (const hash of typeof hashes === 'number' ? [hashes] : hashes) this.#changing.add(hash);
    }
    this.#scanned = log.next;
  }
}
