/** Moves the state directory of a stopped node to a file system of its own. The process needs a private mount namespace. */

import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, rmSync, statfsSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PATH_WITH_SBIN } from '../test/requirements.ts';

export class StateDisk implements Disposable {
  readonly #directory: string;
  readonly #sizeBytes: number;
  /** The mount point of the file system. Its folder `state` is mounted on the state directory. */
  readonly #root: string;
  #isMounted = false;

  constructor(directory: string, sizeBytes: number) {
    this.#directory = directory;
    this.#sizeBytes = sizeBytes;
    this.#root = `${directory}-disk`;
  }

  /** Creates the file system and moves the directory to it. With `freeBytes`, only that much space remains free. */
  mount(type: 'ext4' | 'tmpfs', freeBytes?: number): void {
    const [image, state] = [`${this.#root}.img`, join(this.#root, 'state')];
    mkdirSync(this.#root);
    if (type === 'ext4') {
      writeFileSync(image, '');
      truncateSync(image, this.#sizeBytes);
      run('mkfs.ext4', '-q', '-m', '0', image);
      run('mount', '-o', 'loop', image, this.#root);
    } else run('mount', '-t', 'tmpfs', '-o', `size=${this.#sizeBytes}`, 'tmpfs', this.#root);
    move(this.#directory, state);
    run('mount', '--bind', state, this.#directory);
    this.#isMounted = true;
    if (freeBytes !== undefined) this.fill(freeBytes);
  }

  /** Moves the directory back to its previous disk. */
  unmount(): void {
    run('umount', this.#directory);
    move(join(this.#root, 'state'), this.#directory);
    run('umount', this.#root);
    this.#isMounted = false;
  }

  /** Occupies all space except `freeBytes`. */
  fill(freeBytes: number): void {
    const { bavail, bsize } = statfsSync(this.#root);
    try {
      run('fallocate', '--length', `${bavail * bsize - freeBytes}`, join(this.#root, 'filler'));
    } catch (error) {
      // The node may have taken some of the space first. The file then has all the rest.
      if (!String(error).includes('No space left')) throw error;
    }
  }

  free(): void {
    rmSync(join(this.#root, 'filler'));
  }

  [Symbol.dispose](): void {
    if (this.#isMounted) run('umount', '--lazy', this.#directory, this.#root);
  }
}

/** Moves the contents of a directory to another file system. */
function move(from: string, to: string): void {
  cpSync(from, to, { recursive: true, filter: (path) => !statSync(path).isSocket() });
  rmSync(from, { recursive: true });
  mkdirSync(from);
}

function run(program: string, ...args: string[]): void {
  execFileSync(program, args, { env: { ...process.env, PATH: PATH_WITH_SBIN, LC_ALL: 'C' }, stdio: 'pipe' });
}
