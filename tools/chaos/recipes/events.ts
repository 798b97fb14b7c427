/**
 * Defines the names of the semaphores, election and other primitives in the chaos scenario `recipes`, and the events
 * that its client processes log. All times are nanoseconds on the machine's monotonic clock, which the processes share.
 */
import { readFileSync } from 'node:fs';
import type { JournalNote } from '../locks/journal.ts';

export const ROOT = 'recipes/';
export const ELECTION: string = `${ROOT}{election}`;
/** The limit of each semaphore. */
export const SEMAPHORES: Readonly<Record<string, number>> = { [`${ROOT}{three}`]: 3, [`${ROOT}{five}`]: 5 };
/** The maximum number of simultaneous holders, for each semaphore and for the election (one leader). */
export const LIMITS: Readonly<Record<string, number>> = { ...SEMAPHORES, [ELECTION]: 1 };
export const BARRIER: string = `${ROOT}{barrier}`;
export const BARRIER_COUNT = 3;
export const LATCH_COUNT = 3;
export const CHANNEL: string = `${ROOT}news`;

/** An event that a client process records. Tokens and revisions are decimal strings. */
export type Report =
  /** The process held a semaphore permit, or was the leader of the election, at the time `ns`. */
  | { t: 'held'; name: string; hold: number; token: string; slots: readonly number[]; ns: number }
  /** The holder of semaphore permit number `slot` incremented that permit's counter to `count`, with a fenced write. */
  | { t: 'fenced'; name: string; slot: number; token: string; count: number }
  /** At the end of the run, the process acquired all permits together, which shows that none had leaked. */
  | { t: 'drained'; name: string }
  /** A client that observes the election saw a leader with this fencing token. */
  | { t: 'observed'; token: string }
  | { t: 'arrived'; wait: number }
  | { t: 'left'; wait: number; passed: boolean }
  /** The process is about to count down a latch. */
  | { t: 'counting'; latch: string; id: string }
  | { t: 'opened'; latch: string; by: 'wait' | 'countDown' }
  | { t: 'published' | 'received'; revision: string; value: string }
  /** A pub/sub subscription has just started or was interrupted, so it may have missed earlier messages. */
  | { t: 'gap'; reason: string };

/**
 * An event as it is logged, with its time (`ns`) and the name of its process (`p`). The name changes at each restart.
 */
export type RecipeEvent = Report & { readonly p: string; readonly ns: number };
export type Line = RecipeEvent | JournalNote;

/**
 * Reads the event logs of the client processes in order. It skips an incomplete last line, which a kill or a concurrent
 * write can leave.
 */
export function readJournals(paths: readonly string[]): Line[] {
  return paths.flatMap((path) => readFileSync(path, 'utf8').split('\n').slice(0, -1)).map((line) => JSON.parse(line));
}
