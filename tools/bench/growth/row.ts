/**
 * Types and helpers for the cases ("rows") of the growth benchmark. A row defines one input that a user can scale, and
 * the work that is measured for it.
 */

/** Work of one size. It can be run any number of times. */
export interface Job {
  /** Does the work, and awaits `peak` at the point where it holds the most memory. Throws if a result is wrong. */
  run(peak: () => Promise<void>): Promise<void>;
  close?(): Promise<void>;
}

export interface Row {
  readonly about: string;
  /** The usual size. The row is also measured at ten times this. */
  readonly size: number;
  /** Set if the row needs no node process. The measuring process then runs the code of this side itself. */
  readonly inProcess?: 'node' | 'member';
  /** Sets up the work. This counts for memory but not for CPU time. `endpoint` is that of the row's node. */
  prepare(size: number, endpoint: string): Promise<Job>;
}

export function keysOf(count: number, prefix = 'key'): string[] {
  return Array.from({ length: count }, (_, index) => `${prefix}/${index}`);
}

/** Returns a function to call `count` times, and a promise that resolves after the last call. */
export function countdown(count: number): { readonly tick: () => void; readonly done: Promise<void> } {
  const { promise: done, resolve } = Promise.withResolvers<void>();
  let left = count;
  const tick = (): void => {
    left -= 1;
    if (left === 0) resolve();
  };
  return { tick, done };
}
