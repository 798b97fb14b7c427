/**
 * Implements `schedule`. Each process sleeps until something is due, waits for its turn, and then tries the lock on the
 * name without queueing. Every write of a key is conditional on the revision that it was derived from.
 */
import { KeyvalError, usage } from '../../errors.ts';
import { Backoff, type BackoffPolicy, instantAt } from '../../waiting.ts';
import type { ClientCore } from '../client-core.ts';
import type { ClientPorts } from '../connection/node-link.ts';
import type { RunningCall } from '../drain.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { lockSettings } from '../input/lock-options.ts';
import { requireBody, requireName } from '../input/recipe-names.ts';
import { runDetached } from '../locks/flows.ts';
import type { Lock } from '../locks/lock.ts';
import { isOutage, limitWarnings } from '../requests/error-classification.ts';
import { CallScope } from './call-scope.ts';
import { errorText } from './callback-failures.ts';
import { ControlReader } from './schedule-control.ts';
import { parsePolicy, pickLockOptions, type ScheduleOptions } from './schedule-options.ts';
import {
  type Caller,
  decide,
  FREE_INTERRUPTIONS,
  failed,
  hasFreeInterruption,
  observe,
  type Policy,
  postponeRetry,
  precedesRestore,
  SKEW_MS_MAX,
  type Started,
  type Step,
} from './schedule-plan.ts';
import { ScheduleRecords } from './schedule-records.ts';
import { type Job, type Outcome, reportAttempt, runAttempt } from './schedule-run.ts';
import {
  CRASH_TEXT,
  CRASHED,
  isFinalFailure,
  type ManualRun,
  OVERDUE_MS,
  parseState,
  RESTORED_TEXT,
  type ScheduleAttempt,
  type ScheduleHistoryEntry,
  type ScheduleState,
} from './schedule-state.ts';
import { parseTimes, type Times } from './schedule-times.ts';
import { Turns } from './schedule-turns.ts';
import type { StateView } from './state-view.ts';

export type { FailedRun, ScheduledRun, ScheduleOptions } from './schedule-options.ts';

const MINUTE_MS = 60_000;
/** The intervals at which a process checks an attempt of another one. Each is at most three times the previous one. */
const POLLS: BackoffPolicy = { baseMs: 250, capMs: 10_000, growsFirstDelay: true };
const SILENT_TRIES_MAX = 12;
/** The age at which a request for a manual run expires, so that a forgotten one does not run at a later deployment. */
const REQUEST_AGE_MS_MAX = 24 * 60 * MINUTE_MS;
/** The time to the next occurrence below which a run starts without waiting for its entry in the history. */
const HURRY_MS = 1000;
/** The most entries that one series of skipped occurrences gets, so that it does not push the runs out of the history. */
const SKIPPED_ENTRIES_MAX = 3;
const RUN_ADVICE = "to run the occurrence anyway, use 'keyval schedules --run NAME --occurrence TIME'";

function restoredError(advice: string): KeyvalError {
  return new KeyvalError('KV_AMBIGUOUS', `${RESTORED_TEXT}; check your own records; ${advice}`);
}

/** @internal Runs the occurrences that this process wins, until the call ends. */
export async function schedule(
  core: ClientCore<unknown>,
  view: StateView,
  name: string,
  options: ScheduleOptions,
  body: Job['body'],
  relativeName: string = name,
): Promise<never> {
  requireName('schedule', name);
  requireBody('schedule(name, { cron } or { everyMs }, callback)', body);
  const subject = `the schedule ${formatKey(name)}`;
  const policy = parsePolicy(subject, options);
  const times = parseTimes(subject, options ?? {}, core.dispatcher.ports.clock.unixMs());
  lockSettings(options, core.settings);
  let scheduler: Scheduler | undefined;
  const isRunning = (): boolean => scheduler?.isRunning === true;
  using call = new CallScope(core, subject, options.signal, isRunning);
  call.signal.throwIfAborted();
  using turns = new Turns(core.dispatcher, name, call.signal);
  if (times.warning !== undefined) core.warn(usage(`${subject}: ${times.warning}`));
  if (turns.isDuplicate)
    core.warn(
      usage(
        `${subject} was already started on this client, and each occurrence calls only one of the callbacks; give each job its own name, or abort the earlier call's signal first`,
      ),
    );
  return await runDetached(() => {
    scheduler = new Scheduler({ core, view, name, relativeName, subject, options, body, call }, times, policy, turns);
    call.endOnDrain(core, isRunning);
    return scheduler.run();
  });
}

/** One hold of the schedule's lock. */
interface Hold {
  readonly lock: Lock<unknown>;
  readonly running: RunningCall;
  /** The last attempt in the state before this hold. */
  readonly previous: ScheduleAttempt | null;
}

/** After a step, a process continues immediately, polls while another process is busy, or sleeps. */
type Next = 'continue' | 'busy' | { readonly untilMs: number; readonly state: ScheduleState | null };

class Scheduler {
  readonly #job: Job;
  readonly #ports: ClientPorts;
  readonly #records: ScheduleRecords;
  readonly #control: ControlReader;
  readonly #turns: Turns;
  readonly #warn: (error: KeyvalError) => void;
  #caller: Caller;
  /** The monotonic time from which to write the index entry. */
  #indexAtMs = 0;
  #hasIndexFailed = false;
  /** The latest Unix time at which this call has found the schedule paused. */
  #pauseSeenAtMs = 0;
  /** True from the start of a callback until its result is stored. */
  isRunning = false;
  /** How often this call has tried to replace the same revisions of the state and the control key. */
  #tries = { revisions: 0n, count: 0 };

  constructor(job: Job, times: Times, policy: Policy, turns: Turns) {
    this.#job = job;
    this.#turns = turns;
    this.#ports = job.core.dispatcher.ports;
    this.#records = new ScheduleRecords(job.view, job.name);
    this.#control = new ControlReader(job.view, this.#records.keys.control, job.call.signal);
    const { atMostOnce = false } = job.options;
    this.#caller = { times, policy, atMostOnce, startMs: this.#nowMs, seenMs: 0, isPublished: false };
    this.#warn = limitWarnings(this.#ports.clock, job.core.warn, ({ message }) => `${job.subject}: ${message}`);
  }

  get #nowMs(): number {
    return Math.floor(this.#ports.clock.unixMs());
  }

  async run(): Promise<never> {
    const { call } = this.#job;
    const polls = new Backoff(POLLS, this.#ports.random);
    using control = this.#control;
    for (let wasBusy = false; ;) {
      const next: Next = await call.retry(() => this.#step(wasBusy), Infinity, this.#isTemporary);
      call.lastOutage = undefined; // An idle schedule must not retain an error with its stack.
      wasBusy = next === 'busy';
      if (next !== 'continue') this.#turns.end();
      if (!wasBusy || !(await control.sleep(polls.next()))) polls.reset();
      // The turn precedes the next read, so that most processes need only that one request.
      if (typeof next === 'object' && (await control.sleepUntil(next.untilMs)))
        await this.#awaitTurn(this.#decide(next.state));
    }
  }

  readonly #isTemporary = (error: unknown): boolean => {
    if (!(error instanceof KeyvalError)) return false;
    if (error.retryable) this.#tries.count = 0;
    if (error.code === 'KV_OUT_OF_MEMORY') this.#warn(error);
    return isOutage(error) || error.retryable || error.code === 'KV_CONFLICT';
  };

  /** Reads the state, and does what is due. */
  async #step(wasBusy: boolean): Promise<Next> {
    const { view, call } = this.#job;
    const isControlOutdated = this.#control.takeChange();
    const entry = await view.getEntry(this.#records.keys.state, { signal: call.signal });
    // If a paused schedule is removed, the occurrences that the pause has suppressed must not run.
    if (entry === null && this.#control.value.pausedAtMs !== null)
      this.#caller = { ...this.#caller, startMs: this.#nowMs };
    if (this.#control.value.pausedAtMs !== null) this.#pauseSeenAtMs = this.#nowMs;
    if (isControlOutdated) await this.#control.read();
    const [state, revision] = [parseState(entry?.value), entry?.revision ?? 0n];
    if (state === null) this.#indexAtMs = 0;
    else if (this.#ports.clock.monotonicMs() >= this.#indexAtMs) void this.#index();
    const step = this.#decide(state);
    if (step.kind === 'sleep') return { untilMs: step.untilMs, state };
    if (await this.#awaitTurn(step)) return 'continue';
    const isRunning = step.kind === 'crash' || step.kind === 'manual-crash';
    if (isRunning && !wasBusy) return 'busy';
    const revisions = revision + this.#control.revision;
    this.#tries = { revisions, count: revisions === this.#tries.revisions ? this.#tries.count + 1 : 1 };
    if (this.#tries.count > SILENT_TRIES_MAX && !isRunning)
      this.#warn(new KeyvalError('KV_LOCK_BUSY', 'it cannot start; check that nothing else uses its lock or its keys'));
    try {
      return (await this.#tryWithLock(state, revision, isRunning)) ? 'continue' : 'busy';
    } finally {
      this.isRunning = false;
      if (this.#job.core.drain.phase !== 'open') call.close();
    }
  }

  /** Waits for this process's turn if the step starts a run. Returns true if time has passed. */
  async #awaitTurn(step: Step): Promise<boolean> {
    if (this.#turns.hasTurn) return false;
    if (step.kind === 'manual') return this.#turns.wait(0, Infinity, true);
    if (step.kind !== 'run') return false;
    const { last, nextAtMs, retries } = step.state;
    const lateMs = this.#nowMs - last.scheduledAtMs;
    const leftMs = Math.min((nextAtMs ?? Infinity) - this.#nowMs, (this.#job.options.maxLateMs ?? Infinity) - lateMs);
    return this.#turns.wait(last.attempt === 1 ? lateMs : 0, leftMs, last.attempt > 1 || retries === 0);
  }

  /** Performs the next step under the lock. Returns false if the lock is busy. */
  async #tryWithLock(state: ScheduleState | null, revision: bigint, isProbablyBusy: boolean): Promise<boolean> {
    const { core, name, options, call } = this.#job;
    const { signal } = call;
    // A pause rewrites the state after the control key, so either this read sees it or the write of the state fails.
    const reading = isProbablyBusy ? null : this.#readControls();
    reading?.catch(() => undefined);
    await using lock = await core
      .lock(name, { ...pickLockOptions(options), waitMs: 0, fetch: false, signal })
      .catch((error: KeyvalError) => (error.code === 'KV_LOCK_BUSY' ? null : Promise.reject(error)));
    await reading;
    if (lock === null) return false;
    if (reading === null) await this.#readControls();
    // Time has passed. If the state has changed too, the write fails and the step is repeated.
    const step = this.#decide(state);
    if (step.kind === 'sleep' || ((step.kind === 'run' || step.kind === 'manual') && !this.#turns.hasTurn)) return true;
    signal.throwIfAborted();
    using running = core.drain.enter([lock], true);
    running.onStop = call.close;
    const hold = { lock, running, previous: state?.last ?? null };
    if (step.kind === 'manual') await this.#runManually(hold, step.manual);
    else if (step.kind === 'manual-crash') await this.#recordManualCrash(lock, step.manual);
    else await this.#advance(hold, step, state, revision);
    return true;
  }

  /** Reads the keys through which an operator can prevent a run. */
  async #readControls(): Promise<void> {
    const [restoredAtMs] = await Promise.all([
      this.#caller.atMostOnce ? this.#records.readRestoreTime() : 0,
      this.#control.read(),
    ]);
    this.#caller = { ...this.#caller, restoredAtMs };
  }

  /** Writes the state of a step, and then does what that state announces. */
  async #advance(
    hold: Hold,
    step: Extract<Step, { state: unknown }>,
    before: ScheduleState | null,
    revision: bigint,
  ): Promise<void> {
    if (step.kind === 'run') this.#records.prefetchHistory();
    const value = JSON.stringify(step.state);
    const written = await this.#job.view.put(this.#records.keys.state, value, {
      fence: hold.lock,
      ifRevision: revision,
    });
    this.#caller = observe(this.#caller, step.state, this.#nowMs);
    if (revision !== 0n && before === null)
      this.#warn(
        usage(`replaced the invalid value of ${formatKey(this.#records.keys.state)}; use that key for nothing else`),
      );
    if (step.kind === 'write') return;
    const { last } = step.state;
    if (before?.last?.result === 'failed' && before.last.scheduledAtMs !== last.scheduledAtMs)
      await this.#leaveFailure(before as Started, last.scheduledAtMs);
    if (before?.spec === step.state.spec) await this.#recordSkipped(before, last.scheduledAtMs);
    if (step.kind === 'run') {
      this.#records.onAttemptStarted(value, written);
      return this.#runOccurrence(hold, step.state);
    }
    const lateText = `no attempt may start later than maxLateMs (${this.#job.options.maxLateMs}); ${RUN_ADVICE}`;
    const error =
      step.kind === 'crash'
        ? new KeyvalError('KV_LOCK_LOST', CRASH_TEXT)
        : step.kind === 'restored'
          ? restoredError(`${RUN_ADVICE} with --force`)
          : new KeyvalError('KV_DEADLINE', lateText);
    reportAttempt(this.#job, error, last, isFinalFailure(step.state));
    await this.#tryWrite(this.#records.addRun(last.attempt === 0 ? this.#describeRun(last, false) : null));
    await this.#wakeOthers(hold.lock);
  }

  /** Handles the start of the occurrence `failingAtMs` after a failed one, whose alarm must continue. */
  async #leaveFailure(before: Started, failingAtMs: number): Promise<void> {
    const text = `the next occurrence became due before the retry; ${RUN_ADVICE}`;
    if (!isFinalFailure(before)) reportAttempt(this.#job, new KeyvalError('KV_DEADLINE', text), before.last, true);
    const failedAtMs = before.last.scheduledAtMs;
    await this.#tryWrite(this.#records.changeControl((control) => ({ ...control, failingAtMs, failedAtMs })));
  }

  /** Adds the occurrences that an overdue or paused schedule has skipped to the history. The last entry covers the rest. */
  async #recordSkipped({ nextAtMs, last }: ScheduleState, skippedUntilMs: number): Promise<void> {
    if (nextAtMs === null || nextAtMs >= skippedUntilMs) return;
    const isRestored = precedesRestore(this.#caller, nextAtMs, this.#nowMs);
    if (!isRestored && nextAtMs > this.#pauseSeenAtMs && nextAtMs + OVERDUE_MS > this.#nowMs) return;
    const entries: ScheduleHistoryEntry[] = [];
    for (let scheduledAtMs = nextAtMs; scheduledAtMs < skippedUntilMs && entries.length < SKIPPED_ENTRIES_MAX;) {
      const followingMs = this.#caller.times.next(scheduledAtMs);
      const coversRest = entries.length === SKIPPED_ENTRIES_MAX - 1 && followingMs < skippedUntilMs;
      const cause = precedesRestore(this.#caller, scheduledAtMs, this.#nowMs)
        ? `${RESTORED_TEXT}; the schedule${coversRest ? ' skipped the following ones too, and' : ''}`
        : `the schedule skipped this occurrence${coversRest ? ' and the following ones,' : ''} and`;
      const error = `${cause} continued with ${instantAt(skippedUntilMs).toISOString()}`;
      const skipped = { scheduledAtMs, attempt: 0, result: 'failed', durationMs: null, error } as const;
      entries.unshift({ ...this.#describeRun(skipped, false), skippedUntilMs });
      scheduledAtMs = followingMs;
    }
    await this.#tryWrite(this.#records.addRun(entries, last));
  }

  /** Adds the index entry. Only listings need it, so a failure does not delay the schedule. */
  async #index(): Promise<void> {
    const { view, call } = this.#job;
    this.#indexAtMs = Infinity;
    try {
      await view.put(this.#records.keys.index, '');
    } catch (error) {
      const isRejected = !this.#isTemporary(error) && !call.signal.aborted;
      this.#indexAtMs = isRejected ? this.#ports.clock.monotonicMs() + 10 * MINUTE_MS : 0;
      const text = `it runs, but listings omit it until the cluster accepts its index entry: ${errorText(error)}`;
      if (isRejected && !this.#hasIndexFailed) this.#warn(new KeyvalError((error as KeyvalError).code, text));
      this.#hasIndexFailed ||= isRejected;
    }
  }

  #decide(state: ScheduleState | null): Step {
    const [nowMs, watermarkMs] = [this.#nowMs, state?.last?.scheduledAtMs ?? 0];
    if (watermarkMs > nowMs + SKEW_MS_MAX) {
      const text = `its last run was for ${instantAt(watermarkMs).toISOString()}, which is in the future; check the clocks of its hosts`;
      this.#warn(new KeyvalError('KV_CONFLICT', text));
    }
    this.#turns.observe(state?.last ?? null);
    this.#caller = observe(this.#caller, state, nowMs);
    return decide(this.#caller, state, this.#control.value, nowMs);
  }

  async #runOccurrence(hold: Hold, state: Started): Promise<void> {
    const entry = this.#describeRun(state.last, false);
    const isFree = hasFreeInterruption(state, this.#caller.policy);
    // The mark is written early, because the process may exit or be killed before the callback has ended.
    const mark = (): unknown => isFree && this.#records.markInterrupted(state.last, this.#nowMs).catch(() => undefined);
    const unlisten = this.#job.core.onClose(mark);
    const { ended, isHandedOver, failure } = await this.#attempt(hold, entry, isFree, state.nextAtMs).finally(unlisten);
    let result: Started = { ...state, last: ended };
    if (isHandedOver) result = { ...result, retries: state.retries + 1, retryAtMs: this.#nowMs };
    else if (ended.error !== null) {
      result = failed(state, ended.error, ended.durationMs, this.#nowMs, this.#caller.policy);
      // Without a watch, the others learn of the failure at their next poll. An earlier retry would stay in this process.
      const pollMs = Math.min(POLLS.capMs, 3 * (ended.durationMs ?? 0));
      if (this.#control.isPolled) result = postponeRetry(result, this.#nowMs + pollMs, this.#caller.policy);
    }
    if (failure !== null) reportAttempt(this.#job, failure.error, ended, isFinalFailure(result));
    await this.#record({ ...entry, ...ended }, () => this.#records.endAttempt(result));
    // The others poll a running attempt slowly, so they could miss the next occurrence after this process has left.
    if (ended.result === 'failed' || this.#job.core.drain.phase !== 'open') await this.#wakeOthers(hold.lock);
  }

  /** Runs what an operator has requested, unless a retry has completed that occurrence in the meantime. */
  async #runManually(hold: Hold, requested: ManualRun): Promise<void> {
    const { scheduledAtMs } = requested;
    const { count, success, hasRetry } = await this.#records.readAttempts(scheduledAtMs);
    if (success !== null) return this.#control.write({ ...requested, ...success }, hold.lock);
    if (precedesRestore(this.#caller, requested.requestedAtMs, this.#nowMs))
      return this.#skipRestored(hold.lock, requested);
    if (this.#nowMs - requested.requestedAtMs > REQUEST_AGE_MS_MAX) {
      const error = 'it did not start within a day of the request; request it again';
      return this.#control.write({ ...requested, result: 'failed', error }, hold.lock);
    }
    const started = { scheduledAtMs, attempt: count + 1, result: 'running', durationMs: null, error: null } as const;
    await this.#control.write({ ...requested, ...started }, hold.lock);
    const entry = this.#describeRun(started, true);
    const isFree = !this.#caller.atMostOnce && (requested.interruptions ?? 0) < FREE_INTERRUPTIONS;
    const { ended, isHandedOver, failure } = await this.#attempt(hold, entry, isFree, null);
    if (failure !== null) reportAttempt(this.#job, failure.error, ended, !isHandedOver && !hasRetry);
    await this.#record({ ...entry, ...ended }, () => this.#records.endManualRun(requested, ended, isHandedOver));
    await this.#wakeOthers(hold.lock);
  }

  async #skipRestored(lock: Lock<unknown>, requested: ManualRun): Promise<void> {
    const { requestedAtMs, scheduledAtMs } = requested;
    const skipped = { scheduledAtMs, attempt: 0, result: 'failed', durationMs: null, error: RESTORED_TEXT } as const;
    await this.#control.write({ requestedAtMs, ...skipped }, lock);
    reportAttempt(this.#job, restoredError('to run it anyway, request it again'), skipped, true);
    await this.#tryWrite(this.#records.addRun(this.#describeRun(skipped, true)));
  }

  async #recordManualCrash(lock: Lock<unknown>, manual: ManualRun): Promise<void> {
    await this.#control.write({ ...manual, ...CRASHED }, lock);
    reportAttempt(this.#job, new KeyvalError('KV_LOCK_LOST', CRASH_TEXT), manual, true);
    await this.#tryWrite(this.#records.addRun(null));
  }

  #describeRun(attempt: ScheduleAttempt, manual: boolean): ScheduleHistoryEntry {
    return { ...attempt, startedAtMs: this.#nowMs, process: this.#job.core.settings.name, manual };
  }

  async #attempt(
    { lock, running, previous }: Hold,
    entry: ScheduleHistoryEntry,
    mayHandOver: boolean,
    nextAtMs: number | null,
  ): Promise<Outcome> {
    const { startedAtMs: _startedAtMs, process: _process, manual: _manual, ...started } = entry;
    // The entry precedes the callback, so that the history names a process that the callback crashes.
    const adding = this.#tryWrite(this.#records.addRun(entry, previous));
    if ((nextAtMs ?? Infinity) - this.#nowMs > HURRY_MS) await adding;
    this.isRunning = true;
    const outcome = await runAttempt(this.#job, lock, running, started, mayHandOver);
    this.#turns.onAttemptEnded(outcome.ended);
    return outcome;
  }

  /** Stores a result. It needs no lock, so it survives an outage of any length. */
  async #record(entry: ScheduleHistoryEntry, write: () => Promise<void>): Promise<void> {
    const onHistoryError = (error: KeyvalError): void => {
      if (isOutage(error)) throw error;
      if (error.code !== 'KV_CLOSED') this.#warn(error);
    };
    const writeBoth = (): Promise<unknown> => Promise.all([write(), this.#records.endRun(entry).catch(onHistoryError)]);
    // The first try is made even if the call has ended.
    await writeBoth().catch(() => this.#job.call.retry(writeBoth, Infinity, this.#isTemporary));
  }

  /**
   * Releases the lock and rewrites the control key, so that a healthy process is awake when the next attempt is due.
   */
  async #wakeOthers(lock: Lock<unknown>): Promise<void> {
    await lock[Symbol.asyncDispose]();
    await this.#tryWrite(this.#records.changeControl((control) => control));
  }

  /** Waits for a write without which the schedule still works. */
  async #tryWrite(write: Promise<unknown>): Promise<void> {
    await write.catch((error) => isOutage(error) || this.#job.call.signal.aborted || this.#warn(error));
  }
}
