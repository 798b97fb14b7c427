/** Decides the next step of a schedule from its state (C46). The functions are pure. */
import {
  type Control,
  CRASH_TEXT,
  isSameAttempt,
  type ManualRun,
  OVERDUE_MS,
  RESTORED_TEXT,
  type ScheduleAttempt,
  type ScheduleState,
} from './schedule-state.ts';
import { hasOccurrence, latestOccurrence, type Times } from './schedule-times.ts';
import { TURN_MS_MAX } from './schedule-turns.ts';

/** @internal The options that decide whether and when an attempt starts. */
export interface Policy {
  readonly attempts: number;
  readonly retryDelaysMs: readonly number[];
  readonly maxLateMs: number;
}

/** @internal The knowledge of one call of `schedule` that is not in the stored state. */
export interface Caller {
  readonly times: Times;
  readonly policy?: Policy;
  readonly atMostOnce: boolean;
  /** The latest failed attempt, and the time on this caller's clock at which it first saw the failure. */
  readonly failure?: ScheduleAttempt & { readonly seenAtMs: number };
  readonly startMs: number;
  /** The time of a restore. Only a caller with `atMostOnce` reads it, and skips what may have run before then. */
  readonly restoredAtMs?: number;
  /** The latest watermark that the call has seen. It stands in for a state that is lost. */
  readonly seenMs: number;
  /** The time at which the caller's own time zone rules put that occurrence. Each Node.js has its own rules. */
  readonly ownSeenMs?: number;
  /**
   * True once the call has seen its own spec in the state. It publishes the spec only once, so that processes which
   * disagree do not overwrite each other forever.
   */
  readonly isPublished: boolean;
}

/** @internal */
export type Started = ScheduleState & { readonly last: ScheduleAttempt };
/** @internal A time to sleep until, or a state to write, which starts a run if its result is `running`. */
type Plan = number | ScheduleState;

/** @internal A caller's next action. The two kinds of crash apply only if the lock turns out to be free. */
export type Step =
  | { readonly kind: 'sleep'; readonly untilMs: number }
  | { readonly kind: 'write'; readonly state: ScheduleState }
  | { readonly kind: 'run' | 'crash' | 'too-late' | 'restored'; readonly state: Started }
  | { readonly kind: 'manual'; readonly manual: ManualRun }
  | { readonly kind: 'manual-crash'; readonly manual: ManualRun };

/** @internal */
export const DEFAULT_POLICY: Policy = { attempts: 3, retryDelaysMs: [10_000, 60_000], maxLateMs: Infinity };
/** The largest tolerated clock skew. A watermark that is further in the future shows that some clock is wrong. */
export const SKEW_MS_MAX = 3_600_000;
/** How far in the future a watermark may be for processes to wait for it. They dispute a later one. */
const WAIT_MS_MAX = 86_400_000;
/** An upper bound for the difference between two versions of a zone's rules. */
const SHIFT_MS_MAX = 3 * 3_600_000;
/** How many interruptions of an occurrence or a manual run do not count as attempts. A job may cause its own shutdown. */
export const FREE_INTERRUPTIONS = 3;
const NO_RUN = { last: null, atMostOnce: false, retries: 0, retryAtMs: null, disputedAtMs: null };

/** @internal Returns what the caller knows after it has read or written `state`. */
export function observe(caller: Caller, state: ScheduleState | null, nowMs: number): Caller {
  const ifPlausible = (timeMs = 0): number => (timeMs <= nowMs + WAIT_MS_MAX ? timeMs : 0);
  const last = state?.last;
  return {
    ...caller,
    ...(last?.result === 'failed' && !isSameAttempt(last, caller.failure) && { failure: { ...last, seenAtMs: nowMs } }),
    startMs: Math.min(caller.startMs, nowMs),
    seenMs: Math.max(ifPlausible(caller.seenMs), ifPlausible(state?.last?.scheduledAtMs)),
    ownSeenMs: Math.max(ifPlausible(caller.ownSeenMs), ifPlausible(translateWatermark(caller.times, state))),
    isPublished: caller.isPublished || state?.spec === caller.times.spec,
  };
}

/** Returns the instant that has the same local time under the rules of `times` as the state's last occurrence had. */
function translateWatermark({ spec, zone, next }: Times, state: ScheduleState | null): number {
  if (zone === undefined || !state?.last) return 0;
  const { scheduledAtMs } = state.last;
  if (state.zone !== undefined)
    return state.zone.name === zone.name ? zone.toInstant(scheduledAtMs + state.zone.offsetMs) : 0;
  // Without an offset, an occurrence that the writer did not expect is the nearer of the two that it has stored.
  if (state.spec !== spec || state.sinceMs !== scheduledAtMs) return 0;
  const ownMs = next(scheduledAtMs);
  return ownMs - scheduledAtMs < Math.min(SHIFT_MS_MAX, (state.nextAtMs ?? Infinity) - ownMs) ? ownMs : 0;
}

/** @internal Returns the next step of a caller that has observed `state`, including what an operator has requested. */
export function decide(caller: Caller, state: ScheduleState | null, control: Control, nowMs: number): Step {
  const next = plan(caller, state, nowMs);
  if (typeof next !== 'number' && next.last?.result !== 'running')
    return state?.last?.result === 'running'
      ? { kind: 'crash', state: next as Started }
      : { kind: 'write', state: next };
  const { manual, pausedAtMs } = control;
  if (manual?.result === 'running') return { kind: 'manual-crash', manual };
  const dueSinceMs = typeof next === 'number' || pausedAtMs !== null ? Infinity : (next as Started).last.scheduledAtMs;
  if (manual?.result === 'requested' && manual.requestedAtMs < dueSinceMs && state?.last?.result !== 'running')
    return { kind: 'manual', manual };
  if (typeof next === 'number') return { kind: 'sleep', untilMs: next };
  if (pausedAtMs !== null) return { kind: 'sleep', untilMs: caller.times.next(nowMs) };
  const started = next as Started;
  const { maxLateMs } = caller.policy ?? DEFAULT_POLICY;
  const lateMs = nowMs - started.last.scheduledAtMs;
  const isRestored = precedesRestore(caller, started.last.scheduledAtMs, nowMs);
  if (lateMs <= maxLateMs && !isRestored) return { kind: 'run', state: started };
  const error = isRestored
    ? RESTORED_TEXT
    : `it did not start, because it was ${lateMs} ms late and maxLateMs is ${maxLateMs}`;
  const last =
    started.last.attempt > 1
      ? (state as Started).last
      : ({ ...started.last, attempt: 0, result: 'failed', error } as const);
  return { kind: isRestored ? 'restored' : 'too-late', state: { ...started, retries: 0, last } };
}

/** @internal Returns true if a run that was due at `dueMs` may have happened in a cluster whose backup was restored. */
export function precedesRestore({ restoredAtMs = 0, startMs }: Caller, dueMs: number, nowMs: number): boolean {
  // A time in the future comes from a wrong clock, and must not stop the schedule until then.
  return dueMs <= (restoredAtMs > nowMs ? startMs : restoredAtMs);
}

/** @internal Returns what the times and the retries require next, if no other process holds the lock. */
export function plan(caller: Caller, state: ScheduleState | null, nowMs: number): Plan {
  const { times, startMs, seenMs, policy = DEFAULT_POLICY } = caller;
  if (state === null) return { ...NO_RUN, ...specSince(caller, startMs) };
  const { last } = state;
  // A caller whose clock may be behind leaves the schedule to the others.
  if (seenMs > nowMs + SKEW_MS_MAX) return seenMs - SKEW_MS_MAX;
  if (last?.result === 'running') return abandoned({ ...state, last }, nowMs, policy);
  if (last !== null && last.scheduledAtMs > nowMs + WAIT_MS_MAX) return dispute(caller, state, nowMs);

  const lateMs = nowMs - (state.nextAtMs ?? Infinity);
  if (!caller.isPublished)
    return { ...state, ...specSince(caller, hasMissedSharedOccurrence(caller, state) ? state.sinceMs : startMs) };

  const isOwnSpec = state.spec === times.spec;
  const own = specSince(caller, isOwnSpec ? Math.min(startMs, state.sinceMs) : startMs);
  if (own.nextAtMs <= nowMs) return start(caller, latestOccurrence(times, own.nextAtMs, nowMs));
  // The processes that expected the stored occurrence have gone, so listings must not report it as overdue.
  if (lateMs > OVERDUE_MS && (!isOwnSpec || times.next(state.sinceMs) !== state.nextAtMs)) return { ...state, ...own };

  const mayRetry = last?.scheduledAtMs === seenMs && state.retries > 0 && (state.atMostOnce || !caller.atMostOnce);
  if (!mayRetry || last.result !== 'failed') return own.nextAtMs;
  const retryAtMs = findRetryTime({ ...state, last }, caller.failure?.seenAtMs ?? nowMs, policy);
  if (retryAtMs > nowMs) return Math.min(own.nextAtMs, retryAtMs);
  return { ...state, retries: state.retries - 1, retryAtMs: null, last: running(seenMs, last.attempt + 1) };
}

/** @internal Returns the state after a failure of its attempt. */
export function failed(
  state: Started,
  error: string,
  durationMs: number | null,
  nowMs: number,
  policy: Policy = DEFAULT_POLICY,
  delayMs: number = retryDelayMs(policy, state.retries),
): Started {
  const retryAtMs = nowMs + delayMs;
  const hasRetry = state.retries > 0 && retryAtMs - state.last.scheduledAtMs < policy.maxLateMs;
  const retry = hasRetry ? { retryAtMs } : { retries: 0, retryAtMs: null };
  return { ...state, ...retry, last: { ...state.last, result: 'failed', durationMs, error } };
}

/** @internal Returns a state whose retry waits until `untilMs`, as far as that leaves time for the later attempts. */
export function postponeRetry(state: Started, untilMs: number, policy: Policy = DEFAULT_POLICY): Started {
  const { retryAtMs, nextAtMs, last } = state;
  if (retryAtMs === null) return state;
  let spareMs = Math.min(nextAtMs ?? Infinity, last.scheduledAtMs + policy.maxLateMs) - retryAtMs - TURN_MS_MAX;
  for (let retries = state.retries - 1; retries > 0; retries -= 1)
    spareMs -= (last.durationMs ?? 0) + retryDelayMs(policy, retries) + TURN_MS_MAX;
  // A run can take longer than its predecessor, so half of the spare time remains.
  return { ...state, retryAtMs: Math.max(retryAtMs, Math.floor(Math.min(untilMs, retryAtMs + spareMs / 2))) };
}

/**
 * @internal Returns true if a shutdown may interrupt the running attempt without using it up. Each such interruption
 * adds a retry, so the state needs no counter.
 */
export function hasFreeInterruption({ last, retries, atMostOnce }: Started, policy: Policy = DEFAULT_POLICY): boolean {
  return !atMostOnce && last.attempt + retries - policy.attempts < FREE_INTERRUPTIONS;
}

/** Returns the state after an attempt that has lost its lock without a result. */
function abandoned(state: Started, nowMs: number, policy: Policy): Started {
  if (state.retryAtMs === null || !hasFreeInterruption(state, policy))
    return failed(state, CRASH_TEXT, null, nowMs, policy);
  // The callback may still be running, so the retry has the delay that a failure of this attempt would have.
  const delayMs = retryDelayMs(policy, state.retries);
  return failed({ ...state, retries: state.retries + 1 }, CRASH_TEXT, null, nowMs, policy, delayMs);
}

/** Returns when to retry a failure that the caller saw at `seenAtMs`, on the caller's clock. */
function findRetryTime({ last, retries, retryAtMs }: Started, seenAtMs: number, policy: Policy): number {
  const ownMs = seenAtMs + retryDelayMs(policy, retries);
  // A state that was stored by 0.3.0 has no time if more than two retries remain.
  if (retryAtMs === null) return ownMs;
  const isOtherClockAhead = seenAtMs + 1 < last.scheduledAtMs + (last.durationMs ?? 0);
  return isOtherClockAhead ? Math.min(retryAtMs, ownMs) : retryAtMs;
}

/** Returns the delay before the first of the remaining `retries`. */
function retryDelayMs({ attempts, retryDelaysMs }: Policy, retries: number): number {
  return retryDelaysMs[Math.min(Math.max(0, attempts - 1 - retries), retryDelaysMs.length - 1)] as number;
}

/** Returns true if the latest occurrence of a new spec before its deployment is one that the stored spec has missed. */
function hasMissedSharedOccurrence(caller: Caller, { spec, sinceMs }: ScheduleState): boolean {
  const { nextAtMs } = specSince(caller, sinceMs);
  return nextAtMs <= caller.startMs && hasOccurrence(spec, latestOccurrence(caller.times, nextAtMs, caller.startMs));
}

/**
 * Returns the plan for a watermark that is far in the future. Either clock may be wrong, so the watermark moves back
 * only after an entire period without any run.
 */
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
  const { times, atMostOnce, policy = DEFAULT_POLICY } = caller;
  const retries = atMostOnce ? 0 : policy.attempts - 1;
  const zone = times.zone && { name: times.zone.name, offsetMs: times.zone.toLocal(scheduledAtMs) - scheduledAtMs };
  const last = running(scheduledAtMs, 1);
  return { ...NO_RUN, ...specSince(caller, scheduledAtMs), ...(zone && { zone }), atMostOnce, retries, last };
}

function running(scheduledAtMs: number, attempt: number): ScheduleAttempt {
  return { scheduledAtMs, attempt, result: 'running', durationMs: null, error: null };
}

/** Describes the caller's occurrences after `timeMs` and after the watermark. */
function specSince(
  { times, seenMs, ownSeenMs = 0 }: Caller,
  timeMs: number,
): { spec: string; sinceMs: number; nextAtMs: number } {
  const sinceMs = Math.max(timeMs, seenMs, ownSeenMs);
  return { spec: times.spec, sinceMs, nextAtMs: times.next(sinceMs) };
}
