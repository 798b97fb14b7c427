/** S21: the file `progress` in the state directory, overwritten in place and never synced. Its reader ignores a tail. */
import { constants, readFileSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import type { ProgressFile } from '../../durable/store-port.ts';

export class DiskProgressFile implements ProgressFile {
  readonly #path: string;
  #handle: FileHandle | null = null;
  #writing: Promise<void> | null = null;
  #next: Uint8Array | null = null;
  #isClosed = false;

  constructor(directory: string) {
    this.#path = join(directory, 'progress');
  }

  read(): Uint8Array | null {
    try {
      return new Uint8Array(readFileSync(this.#path));
    } catch {
      return null;
    }
  }

  /** While a write is in flight, only the latest `bytes` are kept for the next one. */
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
      // No key depends on it, and the next write tries again.
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#writing;
    await this.#handle?.close().catch(() => undefined);
  }
}
