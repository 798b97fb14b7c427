/**
 * The keys of a schedule: its state, its control key, its history, the time of its last restore from a backup, and an
 * empty index entry through which listings find it without a scan.
 */
import { KEEP_SUFFIX, SCHEDULE_INDEX_PREFIX } from '../../base/protected-keys.ts';
import { stateKey } from '../input/recipe-names.ts';

/** The latest attempt to run a schedule. Times are Unix times in milliseconds. */
export interface ScheduleAttempt {
  /** The time of the occurrence. */
  readonly scheduledAtMs: number;
  /** The number of the attempt at this occurrence, from 1. It is 0 if no attempt has started. */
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
  /** For fixed times of day, the zone's offset at `last` by the rules of the process that started it. */
  readonly zone?: { readonly name: string; readonly offsetMs: number };
  /** Whether `last` started with `atMostOnce`. It then has a retry only if no callback was called. */
  readonly atMostOnce: boolean;
  /** How many more attempts the occurrence of `last` may have. */
  readonly retries: number;
  /** The time of the next retry. While `last` is running, any time means that a shutdown has interrupted it. */
  readonly retryAtMs: number | null;
  /** When a process found the watermark to be far in the future. Every run clears it. */
  readonly disputedAtMs: number | null;
}

/** A run that an operator has requested. */
export interface ManualRun extends Omit<ScheduleAttempt, 'result'> {
  /** The Unix time of the request in milliseconds. */
  readonly requestedAtMs: number;
  /** The result. It is `requested` until a process starts the run. */
  readonly result: 'requested' | ScheduleAttempt['result'];
  /** @internal How often a shutdown has interrupted the run. */
  readonly interruptions?: number;
}

/** One of the recent runs of a schedule. */
export interface ScheduleHistoryEntry extends ScheduleAttempt {
  /** The Unix time of the start in milliseconds, or null if it was not recorded. */
  readonly startedAtMs: number | null;
  /** The name of the client that had the run, or null if it was not recorded. */
  readonly process: string | null;
  /** True if an operator requested the run. */
  readonly manual: boolean;
  /** @internal For skipped occurrences, the time of the first one that was not skipped. */
  readonly skippedUntilMs?: number;
}

/** @internal The JSON value of the control key. Every process watches that key, so any write of it wakes them. */
export interface Control {
  readonly pausedAtMs: number | null;
  /** The latest occurrence whose predecessor failed. The schedule counts as failed until that occurrence succeeds. */
  readonly failingAtMs: number | null;
  /** That predecessor. Its success in a manual run clears `failingAtMs`. */
  readonly failedAtMs?: number;
  /** The latest request of an operator. */
  readonly manual: ManualRun | null;
}

/** @internal The JSON value of the history key. The newest run is first. */
export interface History {
  readonly runs: readonly ScheduleHistoryEntry[];
}

export const CRASH_TEXT = 'its process crashed or lost the lock';
export const CRASHED: { readonly result: 'failed'; readonly error: string } = { result: 'failed', error: CRASH_TEXT };
export const RESTORED_TEXT = 'it was skipped, because it may have run between a backup and its restore';
export const HISTORY_RUNS_MAX = 20;
/** The maximum size of a history, which keeps it from being stored as a large value. */
export const HISTORY_BYTES_MAX = 65_536;
const RESULTS: readonly string[] = ['running', 'succeeded', 'failed'];
/** How late a run may be before it counts as overdue. */
export const OVERDUE_MS = 60_000;
const OFFSET_MS_MAX = 86_400_000;
const STATE_LENGTH_MAX = 8192;
/** The latest valid time, which is the start of the year 9000. */
const TIME_MS_MAX = 221_845_392_000_000;

export function scheduleKeys(
  name: string,
): Readonly<Record<'state' | 'control' | 'history' | 'restore' | 'index', string>> {
  return {
    state: stateKey(name, 'schedule'),
    control: stateKey(name, 'scheduleControl'),
    history: stateKey(name, 'scheduleHistory'),
    restore: stateKey(name, 'scheduleRestore'),
    index: `${SCHEDULE_INDEX_PREFIX}${name}${KEEP_SUFFIX}`,
  };
}

type AttemptId = Pick<ScheduleAttempt, 'scheduledAtMs' | 'attempt'>;

export function isSameAttempt(one: AttemptId, other: AttemptId | null | undefined): boolean {
  return one.scheduledAtMs === other?.scheduledAtMs && one.attempt === other.attempt;
}

/** @internal Adds the last attempt of a state to a history that lacks it, as in a schedule that was stored by 0.3.0. */
export function includeAttempt(runs: History['runs'], last: ScheduleAttempt | null): History['runs'] {
  if (last === null || runs.some((run) => isSameAttempt(run, last))) return runs;
  const newer = runs.findLastIndex((run) => run.manual && (run.startedAtMs ?? 0) >= last.scheduledAtMs);
  return runs.toSpliced(newer + 1, 0, { ...last, startedAtMs: null, process: null, manual: false });
}

/** @internal Returns true if the last attempt has failed, and no retry precedes the next occurrence. */
export function isFinalFailure({ last, retries, retryAtMs, nextAtMs }: ScheduleState): boolean {
  return last?.result === 'failed' && (retries === 0 || (retryAtMs ?? 0) >= (nextAtMs ?? Infinity));
}

const isInRange = (one: number): boolean => Number.isInteger(one) && one >= 0 && one <= TIME_MS_MAX;
const isTimeOrNull = (one: number | null): boolean => one === null || isInRange(one);

function isAttempt(one: ScheduleAttempt | ManualRun, results: readonly string[] = RESULTS): boolean {
  const hasResult = results.includes(one.result) && (one.error === null || typeof one.error === 'string');
  return hasResult && isInRange(one.scheduledAtMs) && isInRange(one.attempt) && isTimeOrNull(one.durationMs);
}

function parse<T>(value: string | null | undefined, lengthMax: number, isValid: (parsed: T) => boolean): T | null {
  if (!value || value.length > lengthMax) return null;
  try {
    const parsed = JSON.parse(value) as T;
    return isValid(parsed) ? parsed : null;
  } catch {
    return null;
  }
}

/** @internal Parses the state key. Returns null if the value is missing, or is not the state of a schedule. */
export function parseState(value: string | null | undefined): ScheduleState | null {
  return parse(
    value,
    STATE_LENGTH_MAX,
    ({ spec, sinceMs, nextAtMs, last, retries, retryAtMs, disputedAtMs, zone }: ScheduleState) => {
      if (zone !== undefined && !(Number.isInteger(zone.offsetMs) && Math.abs(zone.offsetMs) <= OFFSET_MS_MAX))
        return false;
      const hasTimes = [sinceMs, retries].every(isInRange) && [nextAtMs, retryAtMs, disputedAtMs].every(isTimeOrNull);
      return typeof spec === 'string' && hasTimes && (last === null ? retryAtMs === null : isAttempt(last));
    },
  );
}

const NO_CONTROL: Control = { pausedAtMs: null, failingAtMs: null, manual: null };

/** @internal Parses the control key. A missing or invalid value means no pause and no manual run. */
export function parseControl(value: string | null | undefined): Control {
  const isValid = ({ pausedAtMs, failingAtMs, manual }: Control): boolean =>
    [pausedAtMs, failingAtMs].every(isTimeOrNull) &&
    (manual === null || (isInRange(manual.requestedAtMs) && isAttempt(manual, ['requested', ...RESULTS])));
  return parse(value, STATE_LENGTH_MAX, isValid) ?? NO_CONTROL;
}

/** @internal Parses the time of a restore. Returns 0 if the value is missing or invalid. */
export function parseRestoreTime(value: string | null | undefined): number {
  return parse(value, STATE_LENGTH_MAX, isInRange) ?? 0;
}

/** @internal Parses the history key. A value that is missing or invalid has no runs. */
export function parseHistory(value: string | null | undefined): History {
  const isEntry = (run: ScheduleHistoryEntry): boolean =>
    isAttempt(run) &&
    isTimeOrNull(run.startedAtMs) &&
    (run.process === null || typeof run.process === 'string') &&
    typeof run.manual === 'boolean';
  return parse(value, HISTORY_BYTES_MAX, ({ runs }: History) => runs.every(isEntry)) ?? { runs: [] };
}
