/**
 * Implements `schedule`. Each process sleeps until the state key makes something due, and then tries the lock on the
 * name without queueing. Every write of the state is conditional on the revision that it was derived from.
 */
import { flag, number, OptionTable, signal, text } from '../../base/option-table.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { Backoff, delay, type Instant, instantAt, withTimeout } from '../../waiting.ts';
import type { ClientCore } from '../client-core.ts';
import type { ClientPorts } from '../connection/node-link.ts';
import type { RunningCall } from '../drain.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { type LockOptions, lockSettings } from '../input/lock-options.ts';
import { validateOptions } from '../input/request-options.ts';
import { runDetached } from '../locks/flows.ts';
import type { Lock } from '../locks/lock.ts';
import { isOutage, limitWarnings } from '../requests/error-classification.ts';
import { CallScope, unwrapAbort } from './call-scope.ts';
import { errorHandler, errorText, reportFailure } from './callback-failures.ts';
import { requireBody, requireName } from './names.ts';
import { type PeriodRun, runJob } from './once-per.ts';
import { type Caller, failed, observe, type Plan, plan, SKEW_MS_MAX, type Started } from './schedule-plan.ts';
import { CRASH_TEXT, parseState, type ScheduleAttempt, type ScheduleState, scheduleKeys } from './schedule-state.ts';
import { parseTimes, type Times } from './schedule-times.ts';
import type { StateView } from './state-view.ts';

/** The options of `schedule`, which needs either `cron` or `everyMs`. The options of a lock apply to each run. */
export type ScheduleOptions = Pick<LockOptions, 'leaseMs' | 'maxHoldMs' | 'delayMs' | 'label'> & {
  /** A cron expression with five fields, or six with leading seconds, such as `30 2 * * *`. */
  readonly cron?: string;
  /** The IANA time zone of `cron`, such as `Europe/Berlin`. The default is UTC. */
  readonly timeZone?: string;
  /** The interval between occurrences in milliseconds, counted from the Unix epoch. */
  readonly everyMs?: number;
  /** Whether an occurrence is never retried. By default, it has three attempts among all processes. */
  readonly atMostOnce?: boolean;
  /** Ends the call. During a run, it aborts the run's signal, and the call waits for the callback. */
  readonly signal?: AbortSignal;
  /** Receives the error of each failed attempt. By default, the client emits `warning`. */
  readonly onError?: (error: unknown, run: Pick<ScheduledRun, 'key' | 'scheduledAt' | 'attempt'>) => unknown;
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

type Body = (run: ScheduledRun) => unknown;

const table = new OptionTable<ScheduleOptions>('schedule', {
  cron: text,
  timeZone: text,
  everyMs: number,
  atMostOnce: flag,
  signal,
  onError: errorHandler,
  leaseMs: number,
  maxHoldMs: number,
  delayMs: number,
  label: text,
});
const MINUTE_MS = 60_000;
/** A sleeping process reads the state this often, to replace a state that is lost or whose spec was rolled back. */
const SLEEP_MS_MAX = 5 * MINUTE_MS;
/** Processes that did not have the last run wake up to this much later, so that most of them need only one read. */
const STANDBY_MS_MAX = 500;
const CLOSE_CHECK_MS = 1000;
const SILENT_TRIES_MAX = 12;

/** @internal Runs the occurrences that this process wins, until the call ends. */
export async function schedule(
  core: ClientCore<unknown>,
  view: StateView,
  name: string,
  options: ScheduleOptions,
  body: Body,
  relativeName: string = name,
): Promise<never> {
  requireName('schedule', name);
  requireBody('schedule(name, { cron } or { everyMs }, callback)', body);
  validateOptions(table, options);
  const subject = `the schedule ${formatKey(name)}`;
  const times = parseTimes(subject, options ?? {}, core.dispatcher.ports.clock.unixMs());
  lockSettings(options, core.settings);
  using call = new CallScope(core, subject, options.signal);
  const scheduler = new Scheduler({ core, view, name, relativeName, subject, options, times, body, call });
  return await runDetached(() => scheduler.run());
}

interface Job {
  readonly core: ClientCore<unknown>;
  readonly view: StateView;
  readonly name: string;
  readonly relativeName: string;
  readonly subject: string;
  readonly options: ScheduleOptions;
  readonly times: Times;
  readonly body: Body;
  readonly call: CallScope;
}

class Scheduler {
  readonly #job: Job;
  readonly #ports: ClientPorts;
  readonly #keys: ReturnType<typeof scheduleKeys>;
  readonly #warn: (error: KeyvalError) => void;
  #caller: Caller;
  /** The monotonic time from which to write the index entry. */
  #indexAtMs = 0;
  #hasIndexFailed = false;
  #isStandby = false;
  /** How often this call has tried to replace the same revision of the state key. */
  #tries = { revision: 0n, count: 0 };

  constructor(job: Job) {
    this.#job = job;
    this.#ports = job.core.dispatcher.ports;
    this.#keys = scheduleKeys(job.name);
    const { atMostOnce = false } = job.options;
    this.#caller = { times: job.times, atMostOnce, startMs: this.#nowMs, seenMs: 0, isPublished: false };
    this.#warn = limitWarnings(this.#ports.clock, job.core.warn, ({ message }) => `${job.subject}: ${message}`);
  }

  get #nowMs(): number {
    return Math.floor(this.#ports.clock.unixMs());
  }

  async run(): Promise<never> {
    const { call } = this.#job;
    const { timers, random } = this.#ports;
    const polls = new Backoff({ baseMs: 250, capMs: 10_000, growsFirstDelay: true }, random);
    for (let wasBusy = false; ; ) {
      const isBusy: boolean = await call.retry(() => this.#step(wasBusy), Infinity, this.#isTemporary);
      if (isBusy) await polls.wait(timers, call.signal);
      else polls.reset();
      wasBusy = isBusy;
    }
  }

  readonly #isTemporary = (error: unknown): boolean => {
    if (!(error instanceof KeyvalError)) return false;
    if (error.retryable) this.#tries.count = 0;
    if (error.code === 'KV_OUT_OF_MEMORY') this.#warn(error);
    return isOutage(error) || error.retryable || error.code === 'KV_CONFLICT';
  };

  /** Sleeps, or does what is due. Returns true if another process is at work. */
  async #step(wasBusy: boolean): Promise<boolean> {
    const { core, view, name, options, call } = this.#job;
    const { signal } = call;
    const entry = await view.getEntry(this.#keys.state, { signal });
    const [state, revision] = [parseState(entry?.value), entry?.revision ?? 0n];
    if (state === null) this.#indexAtMs = 0;
    else if (this.#ports.clock.monotonicMs() >= this.#indexAtMs) void this.#index();
    const due = this.#plan(state);
    if (typeof due === 'number') return this.#sleepUntil(due).then(() => false);
    if (state?.last?.result === 'running' && !wasBusy) return true;
    this.#tries = { revision, count: revision === this.#tries.revision ? this.#tries.count + 1 : 1 };
    if (this.#tries.count > SILENT_TRIES_MAX && state?.last?.result !== 'running')
      this.#warn(new KeyvalError('KV_LOCK_BUSY', 'it cannot start; check that nothing else uses its lock or its keys'));
    const { cron: _cron, timeZone: _zone, everyMs: _every, atMostOnce: _once, onError: _on, ...lockOptions } = options;
    await using lock = await core
      .lock(name, { label: 'schedule', ...lockOptions, waitMs: 0, fetch: false, signal })
      .catch((error: KeyvalError) => (error.code === 'KV_LOCK_BUSY' ? null : Promise.reject(error)));
    if (lock === null) return true;
    // Time has passed. If the state has changed too, the write fails and the step is repeated.
    const next = this.#plan(state);
    if (typeof next === 'number') return false;
    signal.throwIfAborted();
    using running = core.drain.enter([lock]);
    await view.put(this.#keys.state, JSON.stringify(next), { fence: lock, ifRevision: revision });
    this.#caller = observe(this.#caller, next, this.#nowMs);
    if (entry !== null && state === null)
      this.#warn(usage(`replaced the invalid value of ${formatKey(this.#keys.state)}; use that key for nothing else`));
    if (state?.last?.result === 'running') this.#report(new KeyvalError('KV_LOCK_LOST', CRASH_TEXT), state.last);
    if (next.last?.result === 'running') await this.#attempt(lock, next as Started, running);
    return false;
  }

  /** Adds the index entry. Only listings need it, so a failure does not delay the schedule. */
  async #index(): Promise<void> {
    const { view, call } = this.#job;
    this.#indexAtMs = Infinity;
    try {
      await view.put(this.#keys.index, '');
    } catch (error) {
      // Nodes before version 7 reject the entry of a restricted user, until they are upgraded.
      const isRejected = !this.#isTemporary(error) && !call.signal.aborted;
      this.#indexAtMs = isRejected ? this.#ports.clock.monotonicMs() + 10 * MINUTE_MS : 0;
      const text = `it runs, but listings omit it until upgraded nodes accept its index entry: ${errorText(error)}`;
      if (isRejected && !this.#hasIndexFailed) this.#warn(new KeyvalError((error as KeyvalError).code, text));
      this.#hasIndexFailed ||= isRejected;
    }
  }

  #plan(state: ScheduleState | null): Plan {
    const [nowMs, watermarkMs] = [this.#nowMs, state?.last?.scheduledAtMs ?? 0];
    if (watermarkMs > nowMs + SKEW_MS_MAX) {
      const text = `its last run was for ${instantAt(watermarkMs).toISOString()}, which is in the future; check the clocks of its hosts`;
      this.#warn(new KeyvalError('KV_CONFLICT', text));
    }
    this.#isStandby ||= watermarkMs > this.#caller.seenMs;
    this.#caller = observe(this.#caller, state, nowMs);
    return plan(this.#caller, state, nowMs);
  }

  /** Sleeps for a limited time. Timers miss clock changes and suspends, so it checks more often as `dueMs` nears. */
  async #sleepUntil(dueMs: number): Promise<void> {
    const { clock, timers, random } = this.#ports;
    const { signal } = this.#job.call;
    // The clock of `testCluster` needs neither checks nor jitter.
    if (timers.pauses !== undefined) return delay(timers, dueMs - clock.unixMs(), signal);
    const wakeMs = dueMs + (this.#isStandby ? random.u32() % STANDBY_MS_MAX : 0);
    for (let budgetMs = SLEEP_MS_MAX; budgetMs > 0 && !signal.aborted; ) {
      const leftMs = wakeMs - clock.unixMs();
      if (leftMs <= 0) return;
      const sleepMs = Math.ceil(Math.min(leftMs, budgetMs, Math.max(MINUTE_MS, leftMs / 4)));
      await delay(timers, sleepMs, signal);
      budgetMs -= sleepMs;
    }
  }

  /** Runs the callback and records its result. */
  async #attempt(lock: Lock<unknown>, state: Started, running: RunningCall): Promise<void> {
    const { core, subject, relativeName, call, body } = this.#job;
    const { clock, timers } = this.#ports;
    const { last } = state;
    this.#isStandby = false;
    using scope = new CallScope(core, subject, undefined);
    scope.endOn(call.signal);
    scope.endOn(lock.signal);
    const startMs = clock.monotonicMs();
    const elapsedMs = (): number => Math.round(clock.monotonicMs() - startMs);
    let hasStarted = false;
    let result: Started;
    try {
      lock.throwIfLost();
      scope.signal.throwIfAborted();
      hasStarted = true;
      const occurrence = { scheduledAt: instantAt(last.scheduledAtMs), attempt: last.attempt };
      await runJob(relativeName, lock, scope.signal, (run) => {
        const work = running.run(() => body(Object.assign(run, occurrence)));
        timers.holdDuring?.(work);
        return this.#awaitRun(work, lock, startMs);
      });
      result = { ...state, last: { ...last, result: 'succeeded', durationMs: elapsedMs() } };
    } catch (thrown) {
      const [error, nowMs] = [unwrapAbort(thrown, scope.signal), this.#nowMs];
      result = failed(state, errorText(error), elapsedMs(), nowMs);
      // A shutdown uses up no attempt, because a rolling deployment may interrupt one process after another.
      const isHandedOver = !hasStarted || (call.signal.aborted && !state.atMostOnce);
      if (isHandedOver) result = { ...result, retries: state.retries + 1, retryAtMs: nowMs };
      if (!(isHandedOver && call.signal.aborted && error === scope.signal.reason)) this.#report(error, last);
    }
    // The first try is made even if the call has ended.
    const record = (): Promise<void> => this.#record(result);
    await record().catch(() => call.retry(record, Infinity, this.#isTemporary));
  }

  /** Waits for a callback. With `maxHoldMs`, one without its lock is abandoned at that limit or after `close`. */
  async #awaitRun(work: Promise<unknown>, lock: Lock<unknown>, startMs: number): Promise<unknown> {
    const { core, options, call } = this.#job;
    const { clock, timers } = this.#ports;
    const { maxHoldMs = Infinity } = options;
    if (maxHoldMs === Infinity) return work;
    const ended = work.then(() => true);
    const lost = new Promise<boolean>((resolve) =>
      lock.held ? lock.on('lost', () => resolve(false)) : resolve(false),
    );
    let hasEnded: boolean | undefined = await Promise.race([ended, lost]);
    while (!hasEnded) {
      if (core.drain.state === 'ended') call.signal.throwIfAborted();
      const leftMs = Math.ceil(startMs + maxHoldMs - clock.monotonicMs());
      if (leftMs <= 0) {
        const text = `the run has exceeded maxHoldMs (${maxHoldMs}) and lost the lock, so the schedule no longer waits for it; pass run.signal to slow work, or raise maxHoldMs`;
        throw new KeyvalError('KV_LOCK_LOST', text);
      }
      hasEnded = await withTimeout(ended, { timers, ms: Math.min(leftMs, CLOSE_CHECK_MS) });
    }
    return work;
  }

  /** Stores a result unless a later attempt has started. It needs no lock, so it survives an outage of any length. */
  async #record({ last, retries, retryAtMs }: Started): Promise<void> {
    const { view } = this.#job;
    const entry = await view.getEntry(this.#keys.state);
    const state = parseState(entry?.value);
    if (state?.last?.scheduledAtMs !== last.scheduledAtMs || state.last.attempt !== last.attempt) return;
    await view.put(this.#keys.state, JSON.stringify({ ...state, last, retries, retryAtMs }), {
      ifRevision: entry?.revision ?? 0n,
    });
  }

  /** Reports a failed attempt, without waiting for `onError`. */
  #report(error: unknown, { scheduledAtMs, attempt }: ScheduleAttempt): void {
    const { core, subject, relativeName: key, options } = this.#job;
    const { onError } = options;
    const scheduledAt = instantAt(scheduledAtMs);
    const failure = `${subject} failed in attempt ${attempt} for ${scheduledAt.toISOString()}`;
    reportFailure(core.warn, failure, error, onError && (() => onError(error, { key, scheduledAt, attempt })));
  }
}
