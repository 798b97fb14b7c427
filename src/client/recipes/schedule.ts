/**
 * Implements `schedule`. Each process sleeps until the state key makes something due, and then tries the lock on the
 * name without queueing. Every write of the state is conditional on the revision that it was derived from.
 */
import { flag, number, OptionTable, signal, text } from '../../base/option-table.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { Backoff, delay, type Instant, instantAt } from '../../waiting.ts';
import type { TextView } from '../client.ts';
import type { ClientCore } from '../client-core.ts';
import type { ClientPorts } from '../connection/node-link.ts';
import type { RunningCall } from '../drain.ts';
import { fenceNamed } from '../input/fence.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { type LockOptions, lockSettings } from '../input/lock-options.ts';
import { validateOptions } from '../input/request-options.ts';
import { runDetached } from '../locks/flows.ts';
import type { Lock } from '../locks/lock.ts';
import { isOutage, limitWarnings } from '../requests/error-classification.ts';
import { CallScope, unwrapAbort } from './call-scope.ts';
import { errorHandler, errorText, reportFailure } from './callback-failures.ts';
import { requireBody, requireName } from './names.ts';
import type { PeriodRun } from './once-per.ts';
import { CRASH_TEXT, parseState, type ScheduleAttempt, type ScheduleState, scheduleKeys } from './schedule-state.ts';
import { latestOccurrence, parseTimes, type Times } from './schedule-times.ts';

/** The options of `schedule`, which needs either `cron` or `everyMs`. The options of a lock apply to each run. */
export interface ScheduleOptions extends Pick<LockOptions, 'leaseMs' | 'maxHoldMs' | 'delayMs' | 'label'> {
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
}

/** One run of a schedule, as passed to its callback. Pass it as the `fence` of writes. */
export interface ScheduledRun extends Omit<PeriodRun, 'period'> {
  /** The `Date` of the occurrence. It is the same for all attempts, so it can be an idempotency key. */
  readonly scheduledAt: Instant;
  /** The number of the attempt at this occurrence, from 1. */
  readonly attempt: number;
}

type Body = (run: ScheduledRun) => unknown;
type Started = ScheduleState & { readonly last: ScheduleAttempt };
/** The next step: to sleep until a time, or to write a state, which starts a run if its result is `running`. */
type Plan = number | ScheduleState;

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
const HOUR_MS = 3_600_000;
/** The delay before a retry, by the number of retries that remain after it. */
const RETRY_DELAYS_MS = [MINUTE_MS, 10_000];
/** A time that is further in the future comes from a wrong clock. */
const SKEW_MS_MAX = HOUR_MS;
/** Processes that did not have the last run wake up to this much later, so that most of them need only one read. */
const STANDBY_MS_MAX = 500;
const SILENT_TRIES_MAX = 12;
const NO_RUN = { last: null, retries: 0, retryAtMs: null, disputedAtMs: null };

/** @internal Runs the occurrences that this process wins, until the call ends. */
export async function schedule(
  core: ClientCore<unknown>,
  view: TextView,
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
  readonly view: TextView;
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
  /** The start of the call, or the latest watermark that it has seen. It stands in for a state that is lost. */
  #sinceMs: number;
  /** A call publishes its spec only once, so that processes which disagree do not overwrite each other forever. */
  #isPublished = false;
  #isIndexed = false;
  #isStandby = false;
  /** How often this call has tried to replace the same value of the state key. */
  #tries: { value: string | null; count: number } = { value: null, count: 0 };

  constructor(job: Job) {
    this.#job = job;
    this.#ports = job.core.dispatcher.ports;
    this.#keys = scheduleKeys(job.name);
    this.#sinceMs = Math.floor(this.#ports.clock.unixMs());
    this.#warn = limitWarnings(this.#ports.clock, job.core.warn, ({ message }) => `${job.subject}: ${message}`);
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
    const value = await view.get(this.#keys.state, { signal });
    const seen = parseState(value);
    if (seen === null) this.#isIndexed = false;
    else if (!this.#isIndexed) void this.#index();
    const due = this.#plan(seen);
    if (typeof due === 'number') return this.#sleepUntil(due).then(() => false);
    if (seen?.last?.result === 'running' && !wasBusy) return true;
    this.#tries = { value, count: value === this.#tries.value ? this.#tries.count + 1 : 1 };
    if (this.#tries.count > SILENT_TRIES_MAX && seen?.last?.result !== 'running')
      this.#warn(new KeyvalError('KV_LOCK_BUSY', 'it cannot start; check that nothing else uses its lock or its keys'));
    const { cron: _cron, timeZone: _zone, everyMs: _every, atMostOnce: _once, onError: _on, ...lockOptions } = options;
    await using lock = await core
      .lock(name, { label: 'schedule', ...lockOptions, waitMs: 0, fetch: false, signal })
      .catch((error: KeyvalError) => (error.code === 'KV_LOCK_BUSY' ? null : Promise.reject(error)));
    if (lock === null) return true;
    const entry = await view.getEntry(this.#keys.state, { signal });
    const state = parseState(entry?.value);
    const plan = this.#plan(state);
    if (typeof plan === 'number') return false;
    signal.throwIfAborted();
    using running = core.drain.enter([lock]);
    await view.put(this.#keys.state, JSON.stringify(plan), { fence: lock, ifRevision: entry?.revision ?? 0n });
    if (entry !== null && state === null)
      this.#warn(usage(`replaced the invalid value of ${formatKey(this.#keys.state)}; use that key for nothing else`));
    if (state?.last?.result === 'running') this.#report(new KeyvalError('KV_LOCK_LOST', CRASH_TEXT), state.last);
    if (plan.last?.result === 'running') await this.#attempt(lock, plan as Started, running);
    return false;
  }

  /** Adds the index entry. Only listings need it, so a failure does not delay the schedule. */
  async #index(): Promise<void> {
    const { view, call } = this.#job;
    this.#isIndexed = true;
    try {
      await view.put(this.#keys.index, '');
    } catch (error) {
      if (this.#isTemporary(error) || call.signal.aborted) this.#isIndexed = false;
      else this.#warn(new KeyvalError((error as KeyvalError).code, `listings will omit it: ${errorText(error)}`));
    }
  }

  /** Decides what to do with `state`, on the assumption that no other process holds the lock. */
  #plan(state: ScheduleState | null): Plan {
    const { times, options } = this.#job;
    const nowMs = Math.floor(this.#ports.clock.unixMs());
    const isFuture = (timeMs: number): boolean => timeMs > nowMs + SKEW_MS_MAX;
    const specFrom = (sinceMs: number) => ({ spec: times.spec, sinceMs, nextAtMs: times.next(sinceMs) });
    if (isFuture(this.#sinceMs)) this.#sinceMs = nowMs;
    if (state === null) return { ...NO_RUN, ...specFrom(this.#sinceMs) };
    const { last, retryAtMs, disputedAtMs } = state;
    const watermarkMs = last?.scheduledAtMs ?? 0;
    if (watermarkMs > this.#sinceMs && !isFuture(watermarkMs)) [this.#sinceMs, this.#isStandby] = [watermarkMs, true];
    if (last?.result === 'running') return failed({ ...state, last }, CRASH_TEXT, null, nowMs);
    const isOwnSpec = state.spec === times.spec;
    this.#isPublished ||= isOwnSpec;
    // A new spec catches up only if the previous one has missed an occurrence.
    if (!this.#isPublished)
      return { ...state, ...specFrom((state.nextAtMs ?? Infinity) <= nowMs ? state.sinceMs : this.#sinceMs) };
    let afterMs = Math.max(watermarkMs, Math.min(this.#sinceMs, isOwnSpec ? state.sinceMs : Infinity));
    if (isFuture(watermarkMs)) {
      // Either clock may be wrong, so the watermark moves back only after an entire period without any run.
      this.#warn(
        new KeyvalError(
          'KV_CONFLICT',
          `its last run was for ${instantAt(watermarkMs).toISOString()}, which is in the future; check the clocks of its hosts`,
        ),
      );
      if (disputedAtMs === null || isFuture(disputedAtMs)) return { ...state, disputedAtMs: nowMs };
      afterMs = Math.max(times.next(disputedAtMs), disputedAtMs + MINUTE_MS);
      if (afterMs === Infinity) return afterMs;
    }
    const start = (scheduledAtMs: number, attempt: number, retries: number): ScheduleState => ({
      ...NO_RUN,
      ...specFrom(Math.max(scheduledAtMs, afterMs)),
      retries,
      last: { scheduledAtMs, attempt, result: 'running', durationMs: null, error: null },
    });
    const nextMs = times.next(afterMs);
    if (nextMs <= nowMs)
      return start(latestOccurrence(times, nextMs, nowMs), 1, options.atMostOnce ? 0 : RETRY_DELAYS_MS.length);
    // The processes with the stored spec have gone, so listings must not report it as overdue.
    if (!isOwnSpec && (state.nextAtMs ?? Infinity) + MINUTE_MS < nowMs) return { ...state, ...specFrom(afterMs) };
    if (last === null || retryAtMs === null || state.retries === 0) return nextMs;
    return retryAtMs <= nowMs ? start(watermarkMs, last.attempt + 1, state.retries - 1) : Math.min(nextMs, retryAtMs);
  }

  /** Sleeps for at most an hour. Timers miss clock changes and suspends, so it checks more often as `dueMs` nears. */
  async #sleepUntil(dueMs: number): Promise<void> {
    const { clock, timers, random } = this.#ports;
    const { signal } = this.#job.call;
    // The clock of `testCluster` needs neither checks nor jitter.
    if (timers.pauses !== undefined) return delay(timers, dueMs - clock.unixMs(), signal);
    const wakeMs = dueMs + (this.#isStandby ? random.u32() % STANDBY_MS_MAX : 0);
    for (let budgetMs = HOUR_MS; budgetMs > 0 && !signal.aborted; ) {
      const leftMs = wakeMs - clock.unixMs();
      if (leftMs <= 0) return;
      const sleepMs = Math.ceil(Math.min(leftMs, budgetMs, Math.max(MINUTE_MS, leftMs / 4)));
      await delay(timers, sleepMs, signal);
      budgetMs -= sleepMs;
    }
  }

  /** Runs the callback and records its result. */
  async #attempt(lock: Lock<unknown>, state: Started, running: RunningCall): Promise<void> {
    const { core, subject, relativeName, options, call, body } = this.#job;
    const { clock, timers } = this.#ports;
    const { last } = state;
    [this.#sinceMs, this.#isStandby] = [state.sinceMs, false];
    using scope = new CallScope(core, subject, undefined);
    scope.endOn(call.signal);
    scope.endOn(lock.signal);
    const startMs = clock.monotonicMs();
    const elapsedMs = (): number => Math.round(clock.monotonicMs() - startMs);
    let [hasStarted, hasReadSignal] = [false, false];
    let result: Started;
    try {
      lock.throwIfLost();
      scope.signal.throwIfAborted();
      hasStarted = true;
      const run: ScheduledRun = {
        ...fenceNamed(relativeName, lock),
        scheduledAt: instantAt(last.scheduledAtMs),
        attempt: last.attempt,
        get signal() {
          hasReadSignal = true;
          return scope.signal;
        },
        get held() {
          hasReadSignal ||= !lock.held;
          return lock.held;
        },
      };
      const work = running.run(() => body(run));
      timers.holdDuring?.(work);
      await work;
      // A callback may return early when its signal aborts, so that run does not count as a success.
      if (hasReadSignal) scope.signal.throwIfAborted();
      result = { ...state, last: { ...last, result: 'succeeded', durationMs: elapsedMs() } };
    } catch (thrown) {
      const [error, nowMs] = [unwrapAbort(thrown, scope.signal), Math.floor(clock.unixMs())];
      result = failed(state, errorText(error), elapsedMs(), nowMs);
      // A shutdown uses up no attempt, because a rolling deployment may interrupt one process after another.
      const isHandedOver = !hasStarted || (call.signal.aborted && !options.atMostOnce);
      if (isHandedOver) result = { ...result, retries: state.retries + 1, retryAtMs: nowMs };
      if (!(isHandedOver && call.signal.aborted && error === scope.signal.reason)) this.#report(error, last);
    }
    // The first try is made even if the call has ended.
    const record = (): Promise<void> => this.#record(result);
    await record().catch(() => call.retry(record, Infinity, this.#isTemporary));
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

function failed(state: Started, error: string, durationMs: number | null, nowMs: number): Started {
  const delayMs = RETRY_DELAYS_MS[state.retries - 1];
  const retryAtMs = delayMs === undefined ? null : nowMs + delayMs;
  return { ...state, retryAtMs, last: { ...state.last, result: 'failed', durationMs, error } };
}
