/**
 * A temporary copy of the checkout for mutation testing. One mutant (an injected bug) at a time is applied to the copy
 * and then reverted.
 */
import { cpSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { changed, type Mutant, ROOT, readSource } from './mutant.ts';

const COPIED = ['src', 'tools', 'test', 'package.json'] as const;

export class Scratch implements Disposable {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'keyval-mutant-'));
  /** The original text of the files that the current mutant has changed. */
  readonly #originals: Map<string, string> = new Map();
  /** Ends the processes that run in this copy. */
  readonly signal: AbortSignal | undefined;

  constructor(signal?: AbortSignal) {
    this.signal = signal;
    const filter = (path: string): boolean => basename(path) !== 'node_modules';
    for (const path of COPIED) cpSync(join(ROOT, path), join(this.directory, path), { recursive: true, filter });
    symlinkSync(join(ROOT, 'node_modules'), join(this.directory, 'node_modules'));
  }

  /** Applies the mutant's patch. @throws KeyvalError KV_USAGE if the patch no longer applies */
  apply(mutant: Mutant): void {
    for (const [file, text] of changed(mutant, readSource)) {
      this.#originals.set(file, readSource(file) as string);
      writeFileSync(join(this.directory, file), text);
    }
  }

  /** Reverts the current mutant's patch. */
  restore(): void {
    for (const [file, text] of this.#originals) writeFileSync(join(this.directory, file), text);
    this.#originals.clear();
  }

  [Symbol.dispose](): void {
    rmSync(this.directory, { recursive: true, force: true });
  }
}
