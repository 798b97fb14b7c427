/** Declares and validates the arguments of `schedule`. */
import { anything, describeValue, flag, number, OptionTable, signal, text } from '../../base/option-table.ts';
import { usage } from '../../errors.ts';
import type { Instant } from '../../waiting.ts';
import type { LockOptions } from '../input/lock-options.ts';
import { DURATION_MS_MAX, requireInteger } from '../input/recipe-names.ts';
import { validateOptions } from '../input/request-options.ts';
import { errorHandler } from './callback-failures.ts';
import type { PeriodRun } from './once-per.ts';
import { DEFAULT_POLICY, type Policy } from './schedule-plan.ts';

/** The options of `schedule`, which needs either `cron` or `everyMs`. The options of a lock apply to each run. */
export type ScheduleOptions = Pick<LockOptions, 'leaseMs' | 'maxHoldMs' | 'delayMs' | 'label'> & {
  /** A cron expression with five fields, or six with leading seconds, such as `30 2 * * *`. */
  readonly cron?: string;
  /** The IANA time zone of `cron`, such as `Europe/Berlin`. The default is UTC. */
  readonly timeZone?: string;
  /** The interval between occurrences in milliseconds, counted from the Unix epoch. */
  readonly everyMs?: number;
  /** How many attempts an occurrence has among all processes, from 1 to 1000. The default is 3. */
  readonly attempts?: number;
  /** The delay before each retry in milliseconds. The last delay repeats. The default is `[10_000, 60_000]`. */
  readonly retryDelaysMs?: readonly number[];
  /**
   * How long after its occurrence an attempt may still start, from 1000 milliseconds. By default, there is no limit.
   */
  readonly maxLateMs?: number;
  /** Whether an occurrence is never retried, even if a shutdown has interrupted it. The default is false. */
  readonly atMostOnce?: boolean;
  /** Ends the call. During a run, it aborts the run's signal, and the call waits for the callback. */
  readonly signal?: AbortSignal;
  /** Receives the error of each failed attempt. By default, the client emits `warning`. */
  readonly onError?: (error: unknown, run: FailedRun) => unknown;
} & (
    | (Record<'cron', string> & Partial<Record<'everyMs', never>>)
    | (Record<'everyMs', number> & Partial<Record<'cron' | 'timeZone', never>>)
  );

/** One run of a schedule, as passed to its callback. Pass it as the `fence` of writes. */
export interface ScheduledRun extends Omit<PeriodRun, 'period'> {
  /** The `Date` of the occurrence. It is the same for all attempts, so it can be an idempotency key. */
  readonly scheduledAt: Instant;
  /** The number of the attempt at this occurrence, from 1. */
  readonly attempt: number;
}

/** A failed attempt, as passed to the `onError` of a schedule. Its `attempt` is 0 if it was too late to start. */
export interface FailedRun extends Pick<ScheduledRun, 'key' | 'scheduledAt' | 'attempt'> {
  /** True if no further attempt at this occurrence is planned. */
  readonly isLastAttempt: boolean;
}

const table = new OptionTable<ScheduleOptions>('schedule', {
  cron: text,
  timeZone: text,
  everyMs: number,
  attempts: number,
  retryDelaysMs: anything,
  maxLateMs: number,
  atMostOnce: flag,
  signal,
  onError: errorHandler,
  leaseMs: number,
  maxHoldMs: number,
  delayMs: number,
  label: text,
});
const ATTEMPTS_MAX = 1000;
/** The smallest valid `maxLateMs`. Even a punctual run starts a few round trips after its time. */
const LATE_MS_MIN = 1000;

/**
 * @internal Validates the options, except for the times and those of the lock. It throws KV_USAGE if one is invalid.
 */
export function parsePolicy(subject: string, options: ScheduleOptions | undefined): Policy {
  validateOptions(table, options);
  const { attempts = DEFAULT_POLICY.attempts, retryDelaysMs = DEFAULT_POLICY.retryDelaysMs } = options ?? {};
  const { maxLateMs = DEFAULT_POLICY.maxLateMs } = options ?? {};
  requireInteger(subject, 'attempts', attempts, ATTEMPTS_MAX);
  if (!Array.isArray(retryDelaysMs) || retryDelaysMs.length === 0 || retryDelaysMs.length > ATTEMPTS_MAX)
    throw usage(
      `${subject}: retryDelaysMs must be an array of 1 to ${ATTEMPTS_MAX} delays, such as [10_000, 60_000], got ${Array.isArray(retryDelaysMs) ? retryDelaysMs.length : describeValue(retryDelaysMs)}`,
    );
  for (const [index, ms] of retryDelaysMs.entries())
    requireInteger(subject, `retryDelaysMs[${index}]`, ms, DURATION_MS_MAX);
  if (!(maxLateMs >= LATE_MS_MIN))
    throw usage(`${subject}: maxLateMs must be at least ${LATE_MS_MIN}, got ${maxLateMs}`);
  if (options?.atMostOnce && ((options.attempts ?? 1) > 1 || options.retryDelaysMs !== undefined))
    throw usage(`${subject}: atMostOnce allows no retry; omit it, or omit attempts and retryDelaysMs`);
  if (options?.attempts === undefined && retryDelaysMs.length >= attempts)
    throw usage(
      `${subject}: retryDelaysMs has ${retryDelaysMs.length} delays, but there are only ${attempts} attempts by default; set attempts too`,
    );
  return { attempts, retryDelaysMs: options?.retryDelaysMs ? [...retryDelaysMs] : retryDelaysMs, maxLateMs };
}

/** @internal Returns the options that apply to the lock of each run. */
export function pickLockOptions({ leaseMs, maxHoldMs, delayMs, label = 'schedule' }: ScheduleOptions): LockOptions {
  return { leaseMs, maxHoldMs, delayMs, label } as LockOptions;
}
