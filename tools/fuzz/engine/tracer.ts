/**
 * Collects V8's precise coverage for the current thread: the functions and blocks that have run since the previous
 * snapshot.
 */
import { type Profiler, Session } from 'node:inspector';

export interface ScriptCoverage {
  /** The path relative to the repository root. */
  readonly path: string;
  readonly functions: readonly Profiler.FunctionCoverage[];
}

export class Tracer {
  readonly #session: Session = new Session();
  readonly #root: string;

  /** `root` is the URL of the repository root, with a trailing slash. Scripts outside it are ignored. */
  constructor(root: string) {
    this.#root = root;
  }

  /**
   * Starts collecting. Call it before the code under test is loaded, because V8 does not report code that has already
   * run.
   */
  start(): void {
    this.#session.connect();
    this.#session.post('Profiler.enable');
    this.#session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true });
  }

  stop(): void {
    this.#session.post('Profiler.stopPreciseCoverage');
    this.#session.disconnect();
  }

  /**
   * Returns the coverage since the last call, for the paths that start with one of `files`. The result is available
   * immediately, because the inspector session calls back synchronously.
   */
  take(files: readonly string[]): ScriptCoverage[] {
    let found: ScriptCoverage[] = [];
    this.#session.post('Profiler.takePreciseCoverage', (error, reply) => {
      if (error !== null) throw error;
      found = reply.result
        .filter(({ url }) => url.startsWith(this.#root))
        .map(({ url, functions }) => ({ path: url.slice(this.#root.length), functions }))
        .filter(({ path }) => files.some((prefix) => path.startsWith(prefix)));
    });
    return found;
  }
}
