/**
 * Implements the counter increments of `--verify`. Counters are incremented in two ways that must both be safe, so a
 * lost update reveals a bug. After the run, the counters are compared with the number of acknowledged increments.
 *
 *     under a lock        lock, get n, put n + 1, release
 *     by compare-and-set  get n and its revision, cas to n + 1, retry on conflict
 */
import type { Prng } from '../../src/base/prng.ts';
import { KeyvalError } from '../../src/errors.ts';
import type { Lock } from '../../src/index.ts';
import { counterKey } from './operations.ts';
import type { Requests } from './requests.ts';

/**
 * The number of counters that are incremented under a lock, and also the number incremented by compare-and-set. It is
 * small, so that the request loops contend for every counter.
 */
export const COUNTERS_PER_WAY = 32;
export const COUNTER_COUNT: number = 2 * COUNTERS_PER_WAY;

/** An increment gives up after this many consecutive conflicts, which a healthy cluster does not produce. */
const CAS_TRIES_MAX = 1000;

/** The number of increments of each counter. Lock-protected counters come first, then compare-and-set counters. */
export interface IncrementCounts {
  readonly acknowledged: number[];
  /** Increments that failed with an unknown outcome, so they may or may not have taken effect. */
  readonly unknown: number[];
}

export function noIncrements(): IncrementCounts {
  return { acknowledged: new Array(COUNTER_COUNT).fill(0), unknown: new Array(COUNTER_COUNT).fill(0) };
}

interface IncrementsOptions {
  readonly requests: Requests;
  readonly random: Prng;
  /** The number of increments of each counter so far. All request loops of a thread share and update this object. */
  readonly counts: IncrementCounts;
  /** The ID of the run, which is part of the counters' keys. */
  readonly run: string;
  /** For tests only: increments the counters without locking, to prove that `--verify` detects lost updates. */
  readonly skipLock: boolean;
}

/**
 * The two ways to increment a counter: under a lock, or by compare-and-set. Each function performs one increment, and
 * returns false if it gave up after too many conflicts.
 */
export type Increments = Readonly<Record<'increment-lock' | 'increment-cas', () => Promise<boolean>>>;

export function incrementsOf({ requests, random, counts, run, skipLock }: IncrementsOptions): Increments {
  /** Awaits the write of an increment, and counts it as unknown if it fails but may have taken effect. */
  const counted = async <T>(counter: number, write: Promise<T>): Promise<T> => {
    try {
      return await write;
    } catch (error) {
      const isKnown = error instanceof KeyvalError && error.outcome === 'not-done';
      if (!isKnown) increase(counts.unknown, counter);
      throw error;
    }
  };
  const readAndPut = async (counter: number, lock: Lock | null): Promise<boolean> => {
    const key = counterKey(run, counter);
    const next = plusOne(await requests.get(key));
    lock?.assertHeld();
    await counted(counter, requests.put(key, next));
    increase(counts.acknowledged, counter);
    return true;
  };
  return {
    'increment-lock': async () => {
      const counter = random.below(COUNTERS_PER_WAY);
      if (skipLock) return await readAndPut(counter, null);
      const lock = await requests.lock(counterKey(run, counter));
      try {
        return await readAndPut(counter, lock);
      } finally {
        await requests.release(lock);
      }
    },
    'increment-cas': async () => {
      const counter = COUNTERS_PER_WAY + random.below(COUNTERS_PER_WAY);
      const key = counterKey(run, counter);
      for (let tries = 0; tries < CAS_TRIES_MAX; tries += 1) {
        const entry = await requests.getEntry(key);
        const swap = requests.cas(key, entry?.revision ?? 0n, plusOne(entry?.value ?? null));
        if (!(await counted(counter, swap)).ok) continue;
        increase(counts.acknowledged, counter);
        return true;
      }
      return false;
    },
  };
}

function increase(counts: number[], at: number): void {
  counts[at] = (counts[at] as number) + 1;
}

function plusOne(text: string | null): string {
  return String(Number(text ?? 0) + 1);
}

export interface IncrementReport {
  /** The numbers of acknowledged increments that were made under a lock and by compare-and-set. */
  readonly underLock: number;
  readonly byCas: number;
  /** The number of increments with an unknown outcome. The counters may exceed the acknowledged total by this much. */
  readonly unknown: number;
  /** Increments that were acknowledged but are missing from the counters. */
  readonly lost: number;
  /** The amount by which the counters are too high, even if every increment with an unknown outcome took effect. */
  readonly surplus: number;
  /** The number of counters that could not be read, and therefore were not checked. */
  readonly unread: number;
}

/** Writes 0 to the keys of all counters that this load generator run will increment. */
export async function beginCounters(requests: Requests, run: string): Promise<void> {
  await Promise.all(counterKeys(run).map((key) => requests.put(key, '0')));
}

/** Reads and deletes all counters. An unreadable counter has the value null. */
export function takeCounters(requests: Requests, run: string): Promise<(number | null)[]> {
  return Promise.all(counterKeys(run).map((key) => takeCounter(requests, key)));
}

async function takeCounter(requests: Requests, key: string): Promise<number | null> {
  let value: number | null = null;
  try {
    value = Number(await requests.get(key));
    await requests.delete(key);
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
  }
  return value;
}

/**
 * Compares the final value of each counter with the number of increments that were made to it. Each counter is checked
 * separately, so that a lost increment in one cannot hide a duplicate in another.
 */
export function compareCounters(
  values: readonly (number | null)[],
  counted: readonly IncrementCounts[],
): IncrementReport {
  const report = { underLock: 0, byCas: 0, unknown: 0, lost: 0, surplus: 0, unread: 0 };
  for (const [counter, value] of values.entries()) {
    const acknowledged = total(counted.map((counts) => counts.acknowledged[counter] ?? 0));
    const unknown = total(counted.map((counts) => counts.unknown[counter] ?? 0));
    report[counter < COUNTERS_PER_WAY ? 'underLock' : 'byCas'] += acknowledged;
    report.unknown += unknown;
    report.lost += value === null ? 0 : Math.max(0, acknowledged - value);
    report.surplus += value === null ? 0 : Math.max(0, value - acknowledged - unknown);
    report.unread += value === null ? 1 : 0;
  }
  return report;
}

function counterKeys(run: string): string[] {
  return Array.from({ length: COUNTER_COUNT }, (_, counter) => counterKey(run, counter));
}

function total(numbers: readonly number[]): number {
  return numbers.reduce((sum, number) => sum + number, 0);
}
