/** A small tmpfs mount, and a program that fills it. The process must have a private mount namespace. */
import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isOutOfSpace } from '../../../src/io/fs/file-errors.ts';

const CHUNK: Uint8Array = new Uint8Array(1024 * 1024);
const REFILL_MS = 20;

export class SmallDisk implements Disposable {
  readonly path: string;
  readonly #filler: string;
  #files = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(path: string) {
    this.path = path;
    this.#filler = join(path, 'filler');
    mkdirSync(path);
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=64m,nr_inodes=200', 'tmpfs', path]);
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

function repeatUntilFull(write: () => void): void {
  try {
    for (;;) write();
  } catch (cause) {
    if (!isOutOfSpace(cause)) throw cause;
  }
}
