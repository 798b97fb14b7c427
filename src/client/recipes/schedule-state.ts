/** The keys of a schedule: its state, and an empty index entry through which listings find it without a scan. */
import { KEEP_SUFFIX, SCHEDULE_INDEX_PREFIX } from '../../base/protected-keys.ts';
import { stateKey } from './names.ts';

/** The latest attempt to run a schedule. Times are Unix times in milliseconds. */
export interface ScheduleAttempt {
  /** The time of the occurrence. */
  readonly scheduledAtMs: number;
  /** The number of the attempt at this occurrence, from 1. */
  readonly attempt: number;
  /** The result, or `running` until one is recorded. */
  readonly result: 'running' | 'succeeded' | 'failed';
  /** How long the callback took, or null if that is unknown. */
  readonly durationMs: number | null;
  /** The first 500 characters of the error, if the attempt failed. */
  readonly error: string | null;
}

/** @internal The JSON value of the state key. `last.scheduledAtMs` is the watermark: no earlier occurrence runs. */
export interface ScheduleState {
  readonly spec: string;
  /** Occurrences of `spec` up to this time precede its deployment, or have been handled. */
  readonly sinceMs: number;
  /** The next occurrence of `spec`. */
  readonly nextAtMs: number | null;
  readonly last: ScheduleAttempt | null;
  /** Whether `last` started with `atMostOnce`. It then has a retry only if no callback was called. */
  readonly atMostOnce: boolean;
  /** How many more attempts the occurrence of `last` may have. */
  readonly retries: number;
  readonly retryAtMs: number | null;
  /** When a process found the watermark to be far in the future. Every run clears it. */
  readonly disputedAtMs: number | null;
}

export const CRASH_TEXT = 'its process crashed or lost the lock';
/** A run that is later than this is overdue. */
export const OVERDUE_MS = 60_000;
const STATE_LENGTH_MAX = 8192;
/** The start of the year 9000. */
const TIME_MS_MAX = 221_845_392_000_000;

export function scheduleKeys(name: string): { readonly state: string; readonly index: string } {
  return {
    state: stateKey(name, 'schedule'),
    index: `${SCHEDULE_INDEX_PREFIX}${name}${KEEP_SUFFIX}`,
  };
}

/** @internal Returns null if the value is missing, or is not the state of a schedule. */
export function parseState(value: string | null | undefined): ScheduleState | null {
  if (!value || value.length > STATE_LENGTH_MAX) return null;
  const isInRange = (one: number): boolean => Number.isInteger(one) && one >= 0 && one <= TIME_MS_MAX;
  try {
    const state = JSON.parse(value) as ScheduleState;
    const { spec, sinceMs, nextAtMs, last, retries, retryAtMs, disputedAtMs } = state;
    const times = [nextAtMs, retryAtMs, disputedAtMs, last ? last.durationMs : null].filter((one) => one !== null);
    if (typeof spec !== 'string' || ![sinceMs, retries, ...times].every(isInRange)) return null;
    if (last === null) return retryAtMs === null ? state : null;
    const hasResult =
      ['running', 'succeeded', 'failed'].includes(last.result) &&
      (last.error === null || typeof last.error === 'string');
    return hasResult && isInRange(last.scheduledAtMs) && isInRange(last.attempt) ? state : null;
  } catch {
    return null;
  }
}
