/** Encodes the locks as they were when a snapshot was taken. An unsent lock is copied before it first changes. */

import { ByteWriter } from '../../base/byte-writer.ts';
import type { LockTable } from '../../lock/lock-table.ts';
import { writeLock } from './control-parts.ts';

/** The approximate memory of a copy, apart from its contents. */
const COPY_BYTES = 256;

export class LockSnapshot {
  /** The memory of the copies. */
  bytes = 0;
  readonly #locks: LockTable;
  readonly #writer: ByteWriter = new ByteWriter();
  readonly #copies: Map<number, Uint8Array> = new Map();
  readonly #end: number;
  #slot = 0;

  constructor(locks: LockTable) {
    this.#locks = locks;
    this.#end = locks.requests.size + locks.requests.freed.length; // There never were more locks than requests.
    locks.snapshots.add(this);
  }

  save(slot: number): void {
    if (slot < this.#slot || slot >= this.#end || this.#copies.has(slot)) return;
    this.#writer.clear();
    writeLock(this.#writer, this.#locks, slot);
    this.#copies.set(slot, this.#writer.finish());
    this.bytes += COPY_BYTES + this.#writer.length;
  }

  /** Returns about `bytes` of the next locks, or null after the last. A lock is encoded with all its requests. */
  next(bytes: number): Uint8Array | null {
    if (this.#slot === this.#end) return null;
    for (this.#writer.clear(); this.#slot < this.#end && this.#writer.length < bytes; this.#slot += 1) {
      const copy = this.#copies.get(this.#slot);
      if (copy === undefined) writeLock(this.#writer, this.#locks, this.#slot);
      else {
        this.#writer.bytes(copy);
        this.#copies.delete(this.#slot);
        this.bytes -= COPY_BYTES + copy.length;
      }
    }
    return this.#writer.finish();
  }

  close(): void {
    this.#locks.snapshots.delete(this);
  }
}
