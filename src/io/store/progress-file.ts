/**
 * Stores a node's replication progress in the file `progress` of its state directory (S21). The file is overwritten in
 * place and never synced or truncated, so its reader must ignore trailing bytes.
 */

import { constants, readFileSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import type { ProgressFile } from '../../durable/store-port.ts';
import { attempt } from '../process/proc-files.ts';

export const PROGRESS_FILE = 'progress';

export class DiskProgressFile implements ProgressFile {
  readonly #path: string;
  #handle: FileHandle | null = null;
  #writing: Promise<void> | null = null;
  #next: Uint8Array | null = null;
  #isClosed = false;

  constructor(directory: string) {
    this.#path = join(directory, PROGRESS_FILE);
  }

  read(): Uint8Array | null {
    return attempt(() => new Uint8Array(readFileSync(this.#path)));
  }

  /**
   * Overwrites the file asynchronously. If a write is already in flight, only the most recent `bytes` are written after
   * it.
   */
  write(bytes: Uint8Array): void {
    if (this.#isClosed) return;
    this.#next = bytes;
    this.#writing ??= this.#writeAll();
  }

  async #writeAll(): Promise<void> {
    for (let bytes = this.#next; bytes !== null; bytes = this.#next) {
      this.#next = null;
      await this.#write(bytes);
    }
    this.#writing = null;
  }

  async #write(bytes: Uint8Array): Promise<void> {
    try {
      this.#handle ??= await open(this.#path, constants.O_WRONLY | constants.O_CREAT, 0o600);
      await this.#handle.write(bytes, 0, bytes.length, 0);
    } catch {
      // Ignore the error: the progress file holds no keys, and the next write tries again.
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#writing;
    await this.#handle?.close().catch(() => undefined);
  }
}
