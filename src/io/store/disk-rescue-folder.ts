/**
 * Implements `RescueFolder` on a directory of the file system. A stopping node saves writes there that did not reach
 * the durable store.
 */
import { type FileHandle, open, readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { RESCUE_SUFFIX, type RescueFolder } from '../../durable/rescue-port.ts';
import { StoreError } from '../../durable/store-port.ts';
import { describeFileError } from '../fs/file-errors.ts';

const PRIVATE_FILE = 0o600;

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

  read(name: string, offset: number, length: number): Promise<Uint8Array> {
    return withFile(this.pathOf(name), 'r', async (file) => {
      const bytes = new Uint8Array(length);
      let filled = 0;
      while (filled < length) {
        const { bytesRead } = await file.read(bytes, filled, length - filled, offset + filled);
        if (bytesRead === 0) break;
        filled += bytesRead;
      }
      return bytes.subarray(0, filled);
    });
  }

  async write(name: string, chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>): Promise<void> {
    const path = this.pathOf(name);
    try {
      await withFile(path, 'w', async (file) => {
        await writeFile(file, chunks);
        await file.sync();
      });
    } catch (error) {
      await rm(path, { force: true }).catch(() => undefined);
      throw error;
    }
    await withFile(this.#path, 'r', (directory) => directory.sync());
  }

  remove(name: string): Promise<void> {
    const path = this.pathOf(name);
    return rm(path, { force: true }).catch((cause) => fail(path, cause));
  }
}

async function withFile<T>(path: string, flags: 'r' | 'w', use: (file: FileHandle) => Promise<T>): Promise<T> {
  try {
    const file = await open(path, flags, PRIVATE_FILE);
    return await use(file).finally(() => file.close());
  } catch (cause) {
    return fail(path, cause);
  }
}

/** Throws a system error as a `StoreError`, and any other error unchanged. */
function fail(path: string, cause: unknown): never {
  if ((cause as NodeJS.ErrnoException).syscall === undefined) throw cause;
  throw new StoreError('transient', describeFileError(path, cause));
}
