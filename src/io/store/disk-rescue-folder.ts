/**
 * Implements `RescueFolder` on a directory of the file system. A stopping node saves writes there that did not reach
 * the durable store.
 */

import { open, readdir, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Log } from '../../base/ports.ts';
import { RESCUE_SUFFIX, type RescueFolder } from '../../durable/rescue-port.ts';
import { StoreError } from '../../durable/store-port.ts';
import { delay } from '../../waiting.ts';
import type { DiskReserve } from '../fs/disk-reserve.ts';
import { describeFileError, isOutOfSpace } from '../fs/file-errors.ts';
import { OVERWRITE, syncFile, writeAt } from '../fs/sync-file.ts';
import { systemTimers } from '../process/clock.ts';

/** How often a rescue file is retried on a full disk. The retries take 60 s, which fits in a stop timeout of 120 s. */
const RETRIES_MAX = 240;
const RETRY_MS = 250;

type Chunks = Iterable<Uint8Array> | AsyncIterable<Uint8Array>;

export class DiskRescueFolder implements RescueFolder {
  readonly #path: string;
  readonly #reserve: DiskReserve | undefined;
  readonly #log: Log | undefined;
  #retries = 0;

  constructor(path: string, reserve?: DiskReserve, log?: Log) {
    this.#path = path;
    this.#reserve = reserve;
    this.#log = log;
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

  async write(name: string, chunks: Chunks): Promise<void> {
    const path = this.pathOf(name);
    try {
      if (!name.endsWith(RESCUE_SUFFIX)) await syncFile(path, 'w', (file) => writeFile(file, chunks));
      else if (this.#reserve === undefined) await this.#writeRescue(`${path}.part`, path, chunks);
      else await this.#reserve.withRescueSpare((spare) => this.#writeRescue(spare, path, chunks));
    } catch (cause) {
      await rm(path, { force: true }).catch(() => undefined);
      fail(path, cause);
    }
    await syncFile(this.#path, 'r').catch((cause) => fail(this.#path, cause));
  }

  /**
   * Overwrites `draft` and renames it to `path`, so that a node that is killed while it waits leaves no damaged file.
   */
  async #writeRescue(draft: string, path: string, chunks: Chunks): Promise<void> {
    try {
      await this.#retry(() => syncFile(draft, OVERWRITE));
      await syncFile(draft, 'r+', async (file) => {
        let length = 0;
        for await (const chunk of chunks) {
          // A copy-on-write file system needs the rest of the spare to be freed.
          await this.#retry(
            () => writeAt(file, chunk, length),
            () => file.truncate(length),
          );
          length += chunk.length;
        }
        await file.truncate(length);
      });
      await this.#retry(() => rename(draft, path));
    } finally {
      await rm(draft, { force: true });
    }
  }

  async #retry(write: () => Promise<void>, onFull?: () => Promise<void>): Promise<void> {
    for (; ; this.#retries += 1) {
      try {
        return await write();
      } catch (cause) {
        if (!isOutOfSpace(cause) || this.#retries >= RETRIES_MAX) throw cause;
      }
      if (this.#retries === 0) {
        const message = `free some space for ${this.#path} now, or the writes that only this node has are lost`;
        this.#log?.write('error', 'rescue file waits for disk space', { message, forMs: RETRIES_MAX * RETRY_MS });
      }
      await onFull?.();
      await delay(systemTimers, RETRY_MS);
    }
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
