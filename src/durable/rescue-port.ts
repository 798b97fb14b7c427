/** The folder in which a node writes its rescue files (S31): a real one in `io/store/`, a simulated one in `testing/`. */

export const RESCUE_SUFFIX = '.rescue';

/** Every call rejects with a `StoreError` whose message names the file and the cause. */
export interface RescueFolder {
  /** Returns the full path of a file, for messages. */
  pathOf(name: string): string;
  /** Returns the names of all files that end with `RESCUE_SUFFIX`. */
  list(): Promise<string[]>;
  /** Returns `length` bytes from `offset`, or fewer at the end of the file. */
  read(name: string, offset: number, length: number): Promise<Uint8Array>;
  /**
   * Creates or replaces a file and syncs it. A failed write removes the file, so that it does not fill the disk. A process that
   * is killed during the write leaves a truncated file.
   */
  write(name: string, chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>): Promise<void>;
  /** Removes a file. A file that does not exist is not an error. */
  remove(name: string): Promise<void>;
}
