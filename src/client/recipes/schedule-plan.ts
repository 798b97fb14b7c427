/** Decides the next step of a schedule from its state (C46). The functions are pure. */
import { CRASH_TEXT, OVERDUE_MS, type ScheduleAttempt, type ScheduleState } from './schedule-state.ts';
import { latestOccurrence, type Times } from './schedule-times.ts';

/** @internal What one call of `schedule` knows besides the stored state. */
export interface Caller {
  readonly times: Times;
  readonly atMostOnce: boolean;
  readonly startMs: number;
  /** The latest watermark that the call has seen. It stands in for a state that is lost. */
  readonly seenMs: number;
  /** A call publishes its spec only once, so that processes which disagree do not overwrite each other forever. */
  readonly isPublished: boolean;
}

/** @internal */
export type Started = ScheduleState & { readonly last: ScheduleAttempt };
/** @internal A time to sleep until, or a state to write, which starts a run if its result is `running`. */
export type Plan = number | ScheduleState;

/** The delay before a retry, by the number of retries that remain after it. */
const RETRY_DELAYS_MS = [60_000, 10_000];
/** A watermark that is further in the future shows that some clock is wrong. */
export const SKEW_MS_MAX = 3_600_000;
/** Processes wait for a watermark up to this far in the future, and dispute a later one. */
const WAIT_MS_MAX = 86_400_000;
const NO_RUN = { last: null, atMostOnce: false, retries: 0, retryAtMs: null, disputedAtMs: null };

/** @internal Returns what the caller knows after it has read or written `state`. */
export function observe(caller: Caller, state: ScheduleState | null, nowMs: number): Caller {
  const ifPlausible = (timeMs = 0): number => (timeMs <= nowMs + WAIT_MS_MAX ? timeMs : 0);
  return {
    ...caller,
    startMs: Math.min(caller.startMs, nowMs),
    seenMs: Math.max(ifPlausible(caller.seenMs), ifPlausible(state?.last?.scheduledAtMs)),
    isPublished: caller.isPublished || state?.spec === caller.times.spec,
  };
}

/** @internal Returns the next step of a caller that has observed `state`, if no other process holds the lock. */
export function plan(caller: Caller, state: ScheduleState | null, nowMs: number): Plan {
  const { times, startMs, seenMs } = caller;
  if (state === null) return { ...NO_RUN, ...specSince(caller, startMs) };
  const { last, retryAtMs } = state;
  // A caller whose clock may be behind leaves the schedule to the others.
  if (seenMs > nowMs + SKEW_MS_MAX) return seenMs - SKEW_MS_MAX;
  if (last?.result === 'running') return failed({ ...state, last }, CRASH_TEXT, null, nowMs);
  if (last !== null && last.scheduledAtMs > nowMs + WAIT_MS_MAX) return dispute(caller, state, nowMs);

  // A new spec catches up only if the previous one has missed an occurrence.
  const lateMs = nowMs - (state.nextAtMs ?? Infinity);
  if (!caller.isPublished) return { ...state, ...specSince(caller, lateMs >= 0 ? state.sinceMs : startMs) };

  const isOwnSpec = state.spec === times.spec;
  const own = specSince(caller, isOwnSpec ? Math.min(startMs, state.sinceMs) : startMs);
  if (own.nextAtMs <= nowMs) return start(caller, latestOccurrence(times, own.nextAtMs, nowMs));
  // The processes with the stored spec have gone, so listings must not report it as overdue.
  if (!isOwnSpec && lateMs > OVERDUE_MS) return { ...state, ...own };

  const mayRetry = last?.scheduledAtMs === seenMs && state.retries > 0 && (state.atMostOnce || !caller.atMostOnce);
  if (!mayRetry || retryAtMs === null) return own.nextAtMs;
  if (retryAtMs > nowMs) return Math.min(own.nextAtMs, retryAtMs);
  return { ...state, retries: state.retries - 1, retryAtMs: null, last: running(seenMs, last.attempt + 1) };
}

/** @internal Returns the state after a failure of its attempt. */
export function failed(state: Started, error: string, durationMs: number | null, nowMs: number): Started {
  const delayMs = RETRY_DELAYS_MS[state.retries - 1];
  const retryAtMs = delayMs === undefined ? null : nowMs + delayMs;
  return { ...state, retryAtMs, last: { ...state.last, result: 'failed', durationMs, error } };
}

/** Either clock may be wrong, so the watermark moves back only after an entire period without any run. */
function dispute(caller: Caller, state: ScheduleState, nowMs: number): Plan {
  const { times } = caller;
  const { disputedAtMs } = state;
  if (disputedAtMs === null || disputedAtMs > nowMs + SKEW_MS_MAX) return { ...state, disputedAtMs: nowMs };
  const quietUntilMs = Math.max(times.next(disputedAtMs), disputedAtMs + OVERDUE_MS);
  const dueMs = quietUntilMs === Infinity ? Infinity : times.next(quietUntilMs);
  if (dueMs > nowMs) return dueMs;
  // An outage that has delayed this caller may also explain why no other process has run.
  return nowMs - dueMs > OVERDUE_MS ? { ...state, disputedAtMs: nowMs } : start(caller, dueMs);
}

function start(caller: Caller, scheduledAtMs: number): Started {
  const { atMostOnce } = caller;
  const retries = atMostOnce ? 0 : RETRY_DELAYS_MS.length;
  return { ...NO_RUN, ...specSince(caller, scheduledAtMs), atMostOnce, retries, last: running(scheduledAtMs, 1) };
}

function running(scheduledAtMs: number, attempt: number): ScheduleAttempt {
  return { scheduledAtMs, attempt, result: 'running', durationMs: null, error: null };
}

/** Describes the caller's occurrences after `timeMs` and after the watermark. */
function specSince({ times, seenMs }: Caller, timeMs: number): { spec: string; sinceMs: number; nextAtMs: number } {
  const sinceMs = Math.max(timeMs, seenMs);
  return { spec: times.spec, sinceMs, nextAtMs: times.next(sinceMs) };
}
