/** Saves the outcomes of stories on a commit. They are deterministic, so they stay valid until the story code changes. */
import { createHash } from 'node:crypto';
import { appendFileSync, existsSync, mkdirSync, readdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Outcome } from './family.ts';
import type { Take } from './story/play.ts';

/** Returns a hash of the files in `folders`, which are relative to this file. */
export function hashStoryCode(...folders: readonly string[]): string {
  const hash = createHash('sha256');
  for (const folder of folders.map((one) => resolve(import.meta.dirname, one)))
    for (const name of readdirSync(folder).sort()) hash.update(readFileSync(join(folder, name)));
  return hash.digest('hex').slice(0, 12);
}

export class OutcomeCache {
  readonly #file: string;
  readonly #outcomes: Map<string, Outcome> = new Map();

  constructor(folder: string, commit: string, codeHash: string) {
    mkdirSync(folder, { recursive: true });
    this.#file = join(folder, `${commit}-${codeHash}.ndjson`);
    for (const line of existsSync(this.#file) ? readFileSync(this.#file, 'utf8').split('\n') : []) {
      try {
        this.#outcomes.set(...(JSON.parse(line) as [string, Outcome]));
      } catch {
        // The line is empty, or an interrupted run has left it incomplete. Its story is played again.
      }
    }
  }

  get({ seed, variant }: Take): Outcome | undefined {
    return this.#outcomes.get(`${seed}/${variant}`);
  }

  /** Writes the outcome to the file immediately. */
  add({ seed, variant }: Take, outcome: Outcome): void {
    this.#outcomes.set(`${seed}/${variant}`, outcome);
    appendFileSync(this.#file, `\n${JSON.stringify([`${seed}/${variant}`, outcome])}`);
  }
}
