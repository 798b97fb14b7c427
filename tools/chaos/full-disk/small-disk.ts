/** A small tmpfs mount, and a program that fills it. The process must have a private mount namespace. */
import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type { Client } from '../../../src/index.ts';
import { isOutOfSpace } from '../../../src/io/fs/file-errors.ts';
import type { ClusterNode } from '../../cluster/cluster-node.ts';
import { startLoops } from '../../load.ts';

const CHUNK: Uint8Array = new Uint8Array(1024 * 1024);
const REFILL_MS = 20;
/** These keys hold more data than a journal and a WAL, but fit on a small disk. */
const LARGE_WRITES = { keys: 128, bytes: 64 * 1024, pauseMs: 20 };

export class SmallDisk implements Disposable {
  readonly path: string;
  readonly #filler: string;
  #files = 0;
  #timer: NodeJS.Timeout | undefined;

  /** Mounts a disk for the state directory of a node that has never been launched. */
  constructor({ directory }: ClusterNode) {
    const path = `${directory}-disk`;
    this.path = path;
    this.#filler = join(path, 'filler');
    mkdirSync(path);
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=64m,nr_inodes=200', 'tmpfs', path]);
    mkdirSync(join(path, 'data'));
    symlinkSync(join(path, 'data'), directory);
  }

  /** Takes all free blocks and inodes, and from now on those that are freed. */
  fill(): void {
    mkdirSync(this.#filler);
    const take = (): void => {
      repeatUntilFull(() => appendFileSync(join(this.#filler, 'blocks'), CHUNK));
      repeatUntilFull(() => writeFileSync(join(this.#filler, `${this.#files++}`), ''));
    };
    take();
    this.#timer = setInterval(take, REFILL_MS);
  }

  free(): void {
    clearInterval(this.#timer);
    rmSync(this.#filler, { recursive: true });
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
    execFileSync('umount', ['--lazy', this.path]);
  }
}

/**
 * Writes large values until `failed` settles. A store notices a full disk only when it has used up the space in its
 * existing files, which takes small writes half a minute. The last write may fail, so its result is ignored.
 */
export async function exhaustStoreFiles(kv: Client, failed: Promise<void>): Promise<void> {
  const { keys, bytes, pauseMs } = LARGE_WRITES;
  const writes = startLoops(1, async (index) => {
    await kv.put(`large/${index % keys}`, `${index}`.padEnd(bytes));
    await setTimeout(pauseMs);
  });
  await failed.finally(() => void writes.stop().catch(() => undefined));
}

function repeatUntilFull(write: () => void): void {
  try {
    for (;;) write();
  } catch (cause) {
    if (!isOutOfSpace(cause)) throw cause;
  }
}
