/**
 * Sets up the counters for the load generator's `--verify`, and compares their final values with the number of
 * acknowledged increments.
 */
import { KeyvalError } from '../../src/errors.ts';
import { COUNTER_COUNT, type IncrementCounts, isUnderLock } from './increments.ts';
import { counterKey } from './keys.ts';
import type { Requests } from './requests.ts';

export interface IncrementReport {
  /** The numbers of acknowledged increments, by method. */
  readonly underLock: number;
  readonly byCas: number;
  /** Increments with an unknown outcome. The counters may exceed the acknowledged total by this much. */
  readonly unknown: number;
  /** Increments that were acknowledged but are missing from the counters. */
  readonly lost: number;
  /** Increments in the counters that exceed all those that were sent. */
  readonly surplus: number;
  /** The number of counters that could not be read, and therefore were not checked. */
  readonly unread: number;
}

/** Sets the counters to 0. */
export async function beginCounters(requests: Requests, run: string): Promise<void> {
  await Promise.all(counters().map((counter) => requests.put(counterKey(run, counter), '0')));
}

/** Reads and deletes all counters. An unreadable counter has the value null. */
export function takeCounters(requests: Requests, run: string): Promise<(number | null)[]> {
  return Promise.all(counters().map((counter) => takeCounter(requests, counterKey(run, counter))));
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

/** Checks each counter separately, so that a lost increment in one cannot hide a duplicate in another. */
export function compareCounters(
  values: readonly (number | null)[],
  counted: readonly IncrementCounts[],
): IncrementReport {
  const report = { underLock: 0, byCas: 0, unknown: 0, lost: 0, surplus: 0, unread: 0 };
  for (const [counter, value] of values.entries()) {
    const acknowledged = total(counted.map((counts) => counts.acknowledged[counter] ?? 0));
    const unknown = total(counted.map((counts) => counts.unknown[counter] ?? 0));
    report[isUnderLock(counter) ? 'underLock' : 'byCas'] += acknowledged;
    report.unknown += unknown;
    report.lost += value === null ? 0 : Math.max(0, acknowledged - value);
    report.surplus += value === null ? 0 : Math.max(0, value - acknowledged - unknown);
    report.unread += value === null ? 1 : 0;
  }
  return report;
}

function counters(): number[] {
  return Array.from({ length: COUNTER_COUNT }, (_, counter) => counter);
}

function total(numbers: readonly number[]): number {
  return numbers.reduce((sum, number) => sum + number, 0);
}
