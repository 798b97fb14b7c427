/**
 * A temporary directory in which the files of the Debian package are staged. File modes are set explicitly, so they do
 * not depend on the umask or the checkout.
 */
import { chmodSync, copyFileSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';

export const EXECUTABLE = 0o755;
const READABLE = 0o644;

export class Tree implements Disposable {
  readonly root: string = mkdtempSync(join(tmpdir(), 'keyval-package-'));

  write(path: string, content: string | Uint8Array, mode: number = READABLE): void {
    const file = this.#prepare(path);
    writeFileSync(file, content);
    chmodSync(file, mode);
  }

  copy(from: string, path: string, mode: number = READABLE): void {
    const file = this.#prepare(path);
    copyFileSync(from, file);
    chmodSync(file, mode);
  }

  /** Copies the files below `from`, except those whose relative paths match `leftOut`. */
  copyDirectory(from: string, path: string, leftOut?: RegExp): void {
    for (const name of filesBelow(from)) if (!leftOut?.test(name)) this.copy(join(from, name), join(path, name));
  }

  files(): string[] {
    return filesBelow(this.root);
  }

  [Symbol.dispose](): void {
    rmSync(this.root, { recursive: true, force: true });
  }

  #prepare(path: string): string {
    const file = join(this.root, path);
    if (mkdirSync(dirname(file), { recursive: true }) === undefined) return file;
    for (let above = dirname(file); above.startsWith(this.root); above = dirname(above)) chmodSync(above, EXECUTABLE);
    return file;
  }
}

function filesBelow(directory: string): string[] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .filter((name) => statSync(join(directory, name)).isFile())
    .sort();
}
