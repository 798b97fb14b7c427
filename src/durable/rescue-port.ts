/**
 * The interface to the directory for rescue files, in which a stopping node saves writes that did not reach the durable
 * store (S31). `io/store/` implements it on disk, and `testing/` simulates it.
 */

export const RESCUE_SUFFIX = '.rescue';
/** The first bytes of a rescue file. */
export const RESCUE_MAGIC: Uint8Array = new TextEncoder().encode('KVRESCUE');

/** A directory of rescue files. A method that fails rejects with a `StoreError` that names the file and the cause. */
export interface RescueFolder {
  /** Returns the full path of a file, for messages. */
  pathOf(name: string): string;
  /** Returns the names of all files that end with `RESCUE_SUFFIX`. */
  list(): Promise<string[]>;
  /** Returns `length` bytes from `offset`, or fewer at the end of the file. */
  read(name: string, offset: number, length: number): Promise<Uint8Array>;
  /**
   * Creates or replaces a file and syncs it. A failed write removes the file, so that it does not fill the disk. A
   * process that is killed during the write leaves a truncated file.
   */
  write(name: string, chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>): Promise<void>;
  /** Removes a file. A file that does not exist is not an error. */
  remove(name: string): Promise<void>;
}
