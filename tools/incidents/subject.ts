/** Plays stories on one source, which is the working tree or a commit, in child processes. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { Child } from '../child.ts';
import { usage } from '../options.ts';
import { present, type ReleasedVersion, released } from '../upgrade/versions.ts';
import { hashStoryCode, OutcomeCache } from './cache.ts';
import type { Family, Outcome } from './family.ts';
import type { Take } from './story/play.ts';

/** The name of the working tree as a source. */
export const PRESENT = 'present';
const CACHE_FOLDER = join(present.root, '.cache', 'incidents');
/** A larger young generation saves time, because most objects of a simulation die within a few events. */
const NODE_OPTIONS = ['--min-semi-space-size=64', '--max-semi-space-size=64', '--single-threaded-gc'];

export interface PlayerReply {
  readonly outcome: Outcome;
  /** The CPU time of the child process since it started. */
  readonly cpuSeconds: number;
}

/** Returns the full hash of a commit, so that a branch that moves cannot reuse the cache. */
function resolveCommit(name: string): string {
  try {
    const args = ['rev-parse', '--verify', '--quiet', '--end-of-options', `${name}^{commit}`];
    return execFileSync('git', args, { cwd: present.root, encoding: 'utf8' }).trim();
  } catch {
    throw usage(`'${name}' is not a commit of this repository; in a shallow clone, run git fetch --unshallow`);
  }
}

export class Subject implements AsyncDisposable {
  readonly name: string;
  readonly family: Family;
  /** The number of stories that were played, as opposed to read from the cache. */
  played = 0;
  readonly #usesDefaults: boolean;
  readonly #commit: string | null;
  readonly #cache: OutcomeCache | null;
  readonly #cpuSeconds: Map<Child, number> = new Map();
  readonly #idle: Child[] = [];
  #checkout: Promise<ReleasedVersion> | null = null;

  /** @throws KV_USAGE if `name` is neither `PRESENT` nor a commit */
  constructor(name: string, family: Family, usesDefaults = false) {
    this.#usesDefaults = usesDefaults;
    this.family = family;
    this.name = name;
    this.#commit = name === PRESENT ? null : resolveCommit(name);
    const hash = `${hashStoryCode(...family.folders)}${usesDefaults ? '-defaults' : ''}`;
    this.#cache = this.#commit === null ? null : new OutcomeCache(CACHE_FOLDER, this.#commit, hash);
  }

  get cpuSeconds(): number {
    return [...this.#cpuSeconds.values()].reduce((sum, seconds) => sum + seconds, 0);
  }

  /** Returns the outcome of a story. Each concurrent call uses its own process. Rejects if that process fails. */
  async play(take: Take): Promise<Outcome> {
    const cache = take.detail === undefined ? this.#cache : null;
    const cached = cache?.get(take);
    if (cached !== undefined) return cached;
    const child = this.#idle.pop() ?? (await this.#startChild());
    const { outcome, cpuSeconds } = await child
      .ask<PlayerReply>({ ...take, usesDefaults: this.#usesDefaults })
      .catch((cause) => {
        throw new Error(`story ${take.seed}, variant ${take.variant}, could not be played on ${this.name}`, { cause });
      });
    this.#idle.push(child);
    this.#cpuSeconds.set(child, cpuSeconds);
    this.played += 1;
    cache?.add(take, outcome);
    return outcome;
  }

  async #startChild(): Promise<Child> {
    if (this.#commit !== null) this.#checkout ??= released(this.#commit);
    const { root } = (await this.#checkout) ?? present;
    const child = new Child(new URL('./player.ts', import.meta.url), {
      args: [root, this.family.name],
      execArgv: NODE_OPTIONS,
    });
    this.#cpuSeconds.set(child, 0);
    return child;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const child of this.#cpuSeconds.keys()) await child[Symbol.asyncDispose]();
    await (await this.#checkout)?.[Symbol.asyncDispose]();
  }
}
