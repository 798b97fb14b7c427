/** Lists schedules. It reads their index and one key for each, so the cost does not depend on the other keys. */
import { number, OptionTable, text } from '../../base/option-table.ts';
import { KEEP_SUFFIX, SCHEDULE_INDEX_PREFIX } from '../../base/protected-keys.ts';
import { type RequestOptions, validateOptions } from '../input/request-options.ts';
import { ERROR_LENGTH_MAX } from '../recipes/callback-failures.ts';
import { nameProblem, requireInteger } from '../recipes/names.ts';
import { CRASH_TEXT, OVERDUE_MS, parseState, type ScheduleAttempt, scheduleKeys } from '../recipes/schedule-state.ts';
import type { StateView } from '../recipes/state-view.ts';

/** The options of `ClusterAdmin.schedules`. */
export interface SchedulesOptions {
  /** Lists only the schedules whose full name starts with this prefix. */
  readonly prefix?: string | undefined;
  /** The maximum number of schedules, from 1 to 10,000. The default is 1000. */
  readonly limit?: number | undefined;
}

/** A schedule, whether or not a process still runs it. */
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
}

/** The result of `ClusterAdmin.schedules`. */
export interface ScheduleList {
  /** The schedules, ordered by name. */
  readonly schedules: readonly ScheduleInfo[];
  /** True if `limit` ended the listing. */
  readonly truncated: boolean;
}

const table = new OptionTable<SchedulesOptions>('schedules', { prefix: text, limit: number });
export const SCHEDULES_LISTED_MAX = 10_000;
const CONCURRENT_READS = 64;

/** @internal The part of a client that administration uses. */
export interface AdminView extends Pick<StateView, 'dispatcher' | 'get' | 'delete' | 'range'> {
  admin(options?: RequestOptions): { lock(key: string): Promise<{ readonly lock: object | null }> };
}

/** @internal */
export async function listSchedules(
  view: AdminView,
  options: SchedulesOptions,
  request: RequestOptions | undefined,
  read: (key: string) => Promise<string | null> = (key) => view.get(key, request),
): Promise<ScheduleList> {
  validateOptions(table, options);
  const { prefix = '', limit = 1000 } = options ?? {};
  requireInteger('schedules', 'limit', limit, SCHEDULES_LISTED_MAX);
  const describe = async (name: string): Promise<ScheduleInfo | null> => {
    const value = await read(scheduleKeys(name).state);
    const state = parseState(value);
    if (state === null) return null;
    let { last } = state;
    if (last !== null) {
      const { scheduledAtMs, attempt, result, durationMs, error } = last;
      last = { scheduledAtMs, attempt, result, durationMs, error: error?.slice(0, ERROR_LENGTH_MAX) ?? null };
      // No process may be left to record a crash. A user who may not see the lock gets the recorded result.
      const admin = view.admin(request);
      const found = result === 'running' ? await admin.lock(name).catch(() => null) : null;
      if (found?.lock === null && value === (await read(scheduleKeys(name).state)))
        last = { ...last, result: 'failed', error: CRASH_TEXT };
    }
    const nextMs = Math.min(state.nextAtMs ?? Infinity, state.retryAtMs ?? Infinity);
    const overdue = nextMs + OVERDUE_MS < view.dispatcher.ports.clock.unixMs();
    return { name, spec: state.spec, last, nextAtMs: nextMs === Infinity ? null : nextMs, overdue };
  };
  const [names, schedules]: [string[], ScheduleInfo[]] = [[], []];
  const readStates = async (): Promise<void> => {
    for (const found of await Promise.all(names.splice(0).map(describe))) if (found) schedules.push(found);
  };
  // An entry remains when its namespace is cleared, so only those with a state count towards `limit`.
  let entries = 0;
  for await (const { key } of view.range({ ...request, prefix: SCHEDULE_INDEX_PREFIX + prefix, values: false })) {
    const name = key.slice(SCHEDULE_INDEX_PREFIX.length, -KEEP_SUFFIX.length);
    if (key.endsWith(KEEP_SUFFIX) && name.startsWith(prefix) && nameProblem(name) === null) names.push(name);
    if (names.length === CONCURRENT_READS) await readStates();
    if (++entries > SCHEDULES_LISTED_MAX || schedules.length > limit) break;
  }
  await readStates();
  const truncated = entries > SCHEDULES_LISTED_MAX || schedules.length > limit;
  return { schedules: schedules.slice(0, limit).sort((a, b) => (a.name < b.name ? -1 : 1)), truncated };
}
