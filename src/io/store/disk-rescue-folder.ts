/**
 * Implements `RescueFolder` on a directory of the file system. A stopping node saves writes there that did not reach
 * the durable store.
 */

import { open, readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { RESCUE_SUFFIX, type RescueFolder } from '../../durable/rescue-port.ts';
import { StoreError } from '../../durable/store-port.ts';
import { describeFileError } from '../fs/file-errors.ts';
import { syncFile } from '../fs/sync-file.ts';

export class DiskRescueFolder implements RescueFolder {
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
  }

  pathOf(name: string): string {
    return join(this.#path, name);
  }

  async list(): Promise<string[]> {
    const names = await readdir(this.#path).catch((cause) => fail(this.#path, cause));
    return names.filter((name) => name.endsWith(RESCUE_SUFFIX));
  }

  async read(name: string, offset: number, length: number): Promise<Uint8Array> {
    const path = this.pathOf(name);
    try {
      await using file = await open(path, 'r');
      const bytes = new Uint8Array(length);
      let filled = 0;
      while (filled < length) {
        const { bytesRead } = await file.read(bytes, filled, length - filled, offset + filled);
        if (bytesRead === 0) break;
        filled += bytesRead;
      }
      return bytes.subarray(0, filled);
    } catch (cause) {
      return fail(path, cause);
    }
  }

  async write(name: string, chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>): Promise<void> {
    const path = this.pathOf(name);
    try {
      await syncFile(path, 'w', (file) => writeFile(file, chunks));
    } catch (cause) {
      await rm(path, { force: true }).catch(() => undefined);
      fail(path, cause);
    }
    await syncFile(this.#path, 'r').catch((cause) => fail(this.#path, cause));
  }

  remove(name: string): Promise<void> {
    const path = this.pathOf(name);
    return rm(path, { force: true }).catch((cause) => fail(path, cause));
  }
}

/** Throws a system error as a `StoreError`, and any other error unchanged. */
function fail(path: string, cause: unknown): never {
  if ((cause as NodeJS.ErrnoException).syscall === undefined) throw cause;
  throw new StoreError('transient', describeFileError(path, cause));
}
