/** S21: the file `progress` in the state directory, overwritten in place and never synced. Its reader ignores a tail. */
import { constants, readFileSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import type { ProgressFile } from '../../durable/store-port.ts';

export class DiskProgressFile implements ProgressFile {
  readonly #path: string;
  #handle: FileHandle | null = null;
  #writing: Promise<void> | null = null;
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

  /** Skipped while the former one is under way. */
  write(bytes: Uint8Array): void {
    if (!this.#isClosed) this.#writing ??= this.#write(bytes);
  }

  async #write(bytes: Uint8Array): Promise<void> {
    try {
      this.#handle ??= await open(this.#path, constants.O_WRONLY | constants.O_CREAT, 0o600);
      await this.#handle.write(bytes, 0, bytes.length, 0);
    } catch {
      // No key depends on it, and the next write tries again.
    }
    this.#writing = null;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#writing;
    await this.#handle?.close().catch(() => undefined);
  }
}
