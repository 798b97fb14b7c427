/**
 * Pauses, resumes, runs and removes a schedule by writing its keys (C50). The processes of the schedule do the rest.
 */
import { describeValue, flag, number, OptionTable } from '../../base/option-table.ts';
import { KeyvalError, usage } from '../../errors.ts';
import type { AnnouncedAction } from '../../protocol/announcement.ts';
import { instantAt } from '../../waiting.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { requireName } from '../input/recipe-names.ts';
import { type RequestOptions, validateOptions } from '../input/request-options.ts';
import { ScheduleRecords } from '../recipes/schedule-records.ts';
import { type ManualRun, OVERDUE_MS, type ScheduleState, scheduleKeys } from '../recipes/schedule-state.ts';
import { findOccurrenceAfter, hasOccurrence } from '../recipes/schedule-times.ts';
import { type AdminView, missingScheduleError } from './schedules.ts';

/** The options of `ClusterAdmin.runSchedule`. */
export interface RunScheduleOptions {
  /**
   * The Unix time of the failed or missed occurrence to run, in milliseconds. By default, the run is for the current
   * time.
   */
  readonly scheduledAtMs?: number | undefined;
  /** Runs the occurrence even if no record shows whether it has already succeeded. The default is false. */
  readonly force?: boolean | undefined;
}

const table = new OptionTable<RunScheduleOptions>('runSchedule', { scheduledAtMs: number, force: flag });
const FORCE_ADVICE = 'check your own records, and if it has not, use the option force (--force in the command)';
/** The earliest accepted time, which is the start of 1971. A smaller number was probably given in seconds. */
const TIME_MS_MIN = 31_536_000_000;

/** @internal An operator's actions on one schedule. `ClusterAdmin` documents each operation. */
export class ScheduleOperations {
  readonly #view: AdminView;
  readonly #name: string;
  readonly #request: RequestOptions | undefined;
  readonly #records: ScheduleRecords;

  constructor(view: AdminView, call: string, name: string, request: RequestOptions | undefined) {
    requireName(call, name);
    this.#view = view;
    this.#name = name;
    this.#request = request;
    this.#records = new ScheduleRecords(view, name, request);
  }

  get #nowMs(): number {
    return Math.floor(this.#view.dispatcher.ports.clock.unixMs());
  }

  async #requireState(): Promise<ScheduleState> {
    const state = await this.#records.readState();
    if (state === null) throw missingScheduleError(this.#name);
    return state;
  }

  #announce(action: AnnouncedAction): void {
    this.#view.dispatcher.announcements.add(action, this.#name);
  }

  async pause(): Promise<void> {
    await this.#requireState();
    this.#announce('pause-schedule');
    await this.#records.changeControl((control) => ({
      ...control,
      pausedAtMs: control.pausedAtMs ?? this.#nowMs,
      manual: control.manual?.result === 'requested' ? null : control.manual,
    }));
    // The new revision stops a process that has read the control key before the pause and is about to start a run.
    await this.#records.changeState((state) => state);
  }

  async resume(): Promise<void> {
    await this.#requireState();
    this.#announce('resume-schedule');
    await this.#records.changeControl((control) =>
      control.pausedAtMs === null ? null : { ...control, pausedAtMs: null },
    );
  }

  async run(options: RunScheduleOptions): Promise<ManualRun> {
    validateOptions(table, options);
    const state = await this.#requireState();
    const requestedAtMs = this.#nowMs;
    if (options?.scheduledAtMs !== undefined) await this.#checkOccurrence(options.scheduledAtMs, state, options.force);
    const scheduledAtMs = options?.scheduledAtMs ?? (await this.#findUnusedTime(requestedAtMs, state.spec));
    const manual = {
      requestedAtMs,
      scheduledAtMs,
      attempt: 0,
      result: 'requested',
      durationMs: null,
      error: null,
    } as const;
    this.#announce('run-schedule');
    await this.#records.changeControl((control) => {
      if (control.manual?.result === 'requested')
        throw this.#conflictError(
          'already has a manual run that has not started; wait for it, or pause the schedule to cancel it',
        );
      if (control.manual?.result === 'running')
        throw this.#conflictError('already has a manual run in progress; wait until it has ended');
      return { ...control, manual };
    });
    return manual;
  }

  /**
   * Returns a time for a manual run: the first from `nowMs` on that is not an occurrence and has had no run. It must be
   * unique, because callbacks use it as an idempotency key.
   */
  async #findUnusedTime(nowMs: number, spec: string): Promise<number> {
    for (let timeMs = nowMs; ; timeMs += 1) {
      // The times of another version may include any whole second. With `everyMs: 1`, no time is unused.
      if (timeMs % 1000 === 0 || (hasOccurrence(spec, timeMs) && !hasOccurrence(spec, timeMs + 1))) continue;
      if ((await this.#records.readAttempts(timeMs)).count === 0) return timeMs;
    }
  }

  async #checkOccurrence(timeMs: number, { spec, last, nextAtMs }: ScheduleState, force = false): Promise<void> {
    const { count, success, isSkipped } = await this.#records.readAttempts(timeMs);
    const isKnown = count > 0 || timeMs === last?.scheduledAtMs;
    if (!isKnown && !(Number.isInteger(timeMs) && timeMs >= TIME_MS_MIN && timeMs <= this.#nowMs))
      throw usage(`runSchedule: scheduledAtMs must be a past Unix time in milliseconds, got ${describeValue(timeMs)}`);
    const time = instantAt(timeMs).toISOString();
    if (success !== null)
      throw this.#conflictError(
        `has already succeeded for ${time}; omit the occurrence to run it for the current time`,
      );
    if (!isKnown && !hasOccurrence(spec, timeMs))
      throw usage(
        `the schedule ${formatKey(this.#name)} has no occurrence at ${time}; take the time from its history, which is in UTC`,
      );
    if (!force && timeMs <= (await this.#records.readRestoreTime()))
      throw this.#conflictError(
        `was restored from a backup, and may have succeeded for ${time} after that was made; ${FORCE_ADVICE}`,
      );
    if (isKnown) return;
    const isMissed = timeMs >= (nextAtMs ?? Infinity);
    if (!isMissed && !isSkipped && !force)
      throw this.#conflictError(`has no record for ${time}, which may have succeeded; ${FORCE_ADVICE}`);
    // The schedule itself runs only the latest missed occurrence.
    if (isMissed && findOccurrenceAfter(spec, timeMs) + OVERDUE_MS > this.#nowMs)
      throw this.#conflictError(
        `has not reached ${time}, and may still run it; resume the schedule or start a process first`,
      );
  }

  #conflictError(problem: string): KeyvalError {
    return new KeyvalError('KV_CONFLICT', `the schedule ${formatKey(this.#name)} ${problem}`);
  }

  async remove(): Promise<boolean> {
    const { index, state, history, control, restore } = scheduleKeys(this.#name);
    this.#announce('remove-schedule');
    let hasExisted = false;
    for (const key of [index, state, history, control, restore])
      if (await this.#view.delete(key, this.#request)) hasExisted = true;
    return hasExisted;
  }
}
