/**
 * Appends records to the journal of a SQLite store from the main thread (S34). The writes run in libuv's thread pool,
 * so a slow disk never blocks the event loop.
 */
import { close, constants, fdatasync, open, write } from 'node:fs';
import { promisify } from 'node:util';
import { type BatchPart, StoreError } from '../../durable/store-port.ts';
import { describeFileError } from '../fs/file-errors.ts';
import { encodeRecord, type Generation, HALF_BYTES, offsetOf, recordBytes } from './journal-format.ts';

/**
 * On Linux, O_DSYNC writes and syncs in one call. Elsewhere it is missing or does not flush the drive's cache, which
 * `fdatasync` does.
 */
const SYNC_FLAG: number = process.platform === 'linux' ? constants.O_DSYNC : 0;

export class JournalWriter implements Generation {
  readonly id: number;
  generation = 1;
  /** The size of the records in the current generation. */
  usedBytes = 0;
  previousBytes = 0;
  readonly #path: string;
  readonly #descriptor: number;
  #buffer: Uint8Array = new Uint8Array(4096);
  #cluster = '';
  #clusterBytes: Uint8Array = new Uint8Array(0);
  /** Rejects the append that is in flight. Null if there is none. */
  #reject: ((error: StoreError) => void) | null = null;
  #isClosed = false;

  /** @throws StoreError if the file cannot be opened. */
  static async open(path: string, id: number): Promise<JournalWriter> {
    try {
      return new JournalWriter(path, id, await promisify(open)(path, constants.O_WRONLY | SYNC_FLAG));
    } catch (cause) {
      throw new StoreError('transient', describeFileError(path, cause));
    }
  }

  private constructor(path: string, id: number, descriptor: number) {
    this.#path = path;
    this.id = id;
    this.#descriptor = descriptor;
  }

  get isAppending(): boolean {
    return this.#reject !== null;
  }

  /** Returns the size of the record for a batch. All its parts must have been written by one cluster. */
  sizeOf(parts: readonly BatchPart[], pages: readonly Uint8Array[]): number {
    const { cluster } = (parts[0] as BatchPart).to;
    if (cluster !== this.#cluster) this.#clusterBytes = Buffer.from(cluster);
    this.#cluster = cluster;
    let rowBytes = 0;
    for (const rows of pages) rowBytes += rows.length;
    return recordBytes(this.#clusterBytes, parts.length, rowBytes);
  }

  hasRoomFor(bytes: number): boolean {
    return this.usedBytes + bytes <= HALF_BYTES;
  }

  /** Continues in the other half of the file, whose records must be in the tables. */
  startNextGeneration(): void {
    this.generation += 1;
    this.previousBytes = this.usedBytes;
    this.usedBytes = 0;
  }

  /** Appends one record, for which there must be room. Resolves when it is on the disk. */
  append(parts: readonly BatchPart[], pages: readonly Uint8Array[]): Promise<void> {
    const length = this.sizeOf(parts, pages);
    if (length > this.#buffer.length) this.#buffer = new Uint8Array(2 * length);
    encodeRecord(this.#buffer.subarray(0, length), this, this.#clusterBytes, parts, pages);
    const position = offsetOf(this.generation) + this.usedBytes;
    this.usedBytes += length;
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      const onSynced = (cause: unknown): void => {
        this.#reject = null;
        if (this.#isClosed) close(this.#descriptor, ignore);
        if (cause === null) resolve();
        else reject(new StoreError('transient', describeFileError(this.#path, cause)));
      };
      write(this.#descriptor, this.#buffer, 0, length, position, (cause, written) => {
        if (cause !== null || written < length) onSynced(cause ?? `only ${written} of ${length} bytes were written`);
        else if (SYNC_FLAG === 0) fdatasync(this.#descriptor, onSynced);
        else onSynced(null);
      });
    });
  }

  /** Rejects the append in flight, if any. Its record may still reach the file (S7). */
  abort(why: string): void {
    this.#reject?.(new StoreError('transient', why));
  }

  /** Closes the file as soon as no append is in flight. */
  close(): void {
    this.#isClosed = true;
    if (this.#reject === null) close(this.#descriptor, ignore);
  }
}

/** Every record was synced when it was written, so an error in closing the file loses nothing. */
function ignore(): void {}
