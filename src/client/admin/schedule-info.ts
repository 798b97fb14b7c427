/** Derives what listings and alerts report about a schedule from its stored keys. The functions are pure. */
import { ERROR_LENGTH_MAX } from '../recipes/callback-failures.ts';
import {
  type Control,
  CRASHED,
  isFinalFailure,
  type ManualRun,
  OVERDUE_MS,
  type ScheduleAttempt,
  type ScheduleState,
} from '../recipes/schedule-state.ts';

/** A schedule, whether or not a process still runs it. Listings always set the optional fields. */
export interface ScheduleInfo {
  /** The full name. */
  readonly name: string;
  /** The cron expression with its time zone, or the interval. */
  readonly spec: string;
  /** The latest attempt, or null before the first. */
  readonly last: ScheduleAttempt | null;
  /** The Unix time of the next occurrence or retry in milliseconds, or null if there is none. */
  readonly nextAtMs: number | null;
  /** True if the next run should have started more than a minute ago. */
  readonly overdue: boolean;
  /** True from the last attempt of a failed occurrence until that occurrence or a later one succeeds. */
  readonly failed?: boolean;
  /** The Unix time since which the schedule is paused in milliseconds, or null if it is not paused. */
  readonly pausedAtMs?: number | null;
  /** The latest run that an operator has requested, or null if there is none. */
  readonly manual?: ManualRun | null;
}

/** @internal */
export interface Stored {
  readonly state: ScheduleState;
  readonly control: Control;
}

/** @internal Returns the keys of a schedule whose lock is free, with each run that has no result marked as failed. */
export function withCrashes({ state, control }: Stored): Stored {
  const [{ last }, { manual }] = [state, control];
  return {
    state: last?.result === 'running' ? { ...state, last: { ...last, ...CRASHED } } : state,
    control: manual?.result === 'running' ? { ...control, manual: { ...manual, ...CRASHED } } : control,
  };
}

/** @internal */
export function describeSchedule(
  name: string,
  state: ScheduleState,
  control: Control,
  nowMs: number,
): Required<ScheduleInfo> {
  const { spec, last } = state;
  const { pausedAtMs, failingAtMs, manual } = control;
  const retryAtMs = last?.result === 'running' ? null : state.retryAtMs;
  const nextMs = Math.min(state.nextAtMs ?? Infinity, retryAtMs ?? Infinity);
  const isWaiting = manual?.result === 'requested' && last?.result !== 'running';
  const dueMs = Math.min(pausedAtMs === null ? nextMs : Infinity, isWaiting ? manual.requestedAtMs : Infinity);
  return {
    name,
    spec,
    last: last && copyAttempt(last),
    nextAtMs: nextMs === Infinity ? null : nextMs,
    overdue: dueMs + OVERDUE_MS < nowMs,
    failed: hasFailed(state, nowMs) || (last?.scheduledAtMs === failingAtMs && last.result !== 'succeeded'),
    pausedAtMs,
    manual: manual && { requestedAtMs: manual.requestedAtMs, ...copyAttempt(manual) },
  };
}

/**
 * Returns true if the last attempt has failed and no retry is expected: none is planned, the next occurrence is already
 * due, or no process is left to plan one.
 */
function hasFailed(state: ScheduleState, nowMs: number): boolean {
  const { last, nextAtMs, retryAtMs } = state;
  if (last?.result !== 'failed') return false;
  const isAbandoned = retryAtMs === null && last.scheduledAtMs + OVERDUE_MS < nowMs;
  return isFinalFailure(state) || (nextAtMs ?? Infinity) <= nowMs || isAbandoned;
}

type Attempt<Result> = Omit<ScheduleAttempt, 'result'> & { readonly result: Result };

/** @internal Returns only the known fields of an attempt, because any client may have written it. */
export function copyAttempt<Result>({
  scheduledAtMs,
  attempt,
  result,
  durationMs,
  error,
}: Attempt<Result>): Attempt<Result> {
  return { scheduledAtMs, attempt, result, durationMs, error: error?.slice(0, ERROR_LENGTH_MAX) ?? null };
}
