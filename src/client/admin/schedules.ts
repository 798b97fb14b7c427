/** Lists schedules. It reads their index and two keys for each, so the cost does not depend on the other keys. */
import { number, OptionTable, text } from '../../base/option-table.ts';
import { KEEP_SUFFIX, SCHEDULE_INDEX_PREFIX } from '../../base/protected-keys.ts';
import { KeyvalError } from '../../errors.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { nameProblem, requireInteger, requireName } from '../input/recipe-names.ts';
import { type RequestOptions, validateOptions } from '../input/request-options.ts';
import {
  HISTORY_RUNS_MAX,
  includeAttempt,
  isSameAttempt,
  parseControl,
  parseHistory,
  parseState,
  type ScheduleAttempt,
  type ScheduleHistoryEntry,
  scheduleKeys,
} from '../recipes/schedule-state.ts';
import type { StateView } from '../recipes/state-view.ts';
import { copyAttempt, describeSchedule, type ScheduleInfo, type Stored, withCrashes } from './schedule-info.ts';

/** The options of `ClusterAdmin.schedules`. */
export interface SchedulesOptions {
  /** Lists only the schedules whose full name starts with this prefix. */
  readonly prefix?: string | undefined;
  /** The maximum number of schedules, from 1 to 10,000. The default is 1000. */
  readonly limit?: number | undefined;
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
/** How much an entry that the listing excludes counts towards that limit. It costs no read, but must end the scan. */
const UNLISTED_WEIGHT: number = 1 / 64;
const CONCURRENT_READS = 128;

type Read = (key: string) => Promise<string | null>;

/** @internal The part of a client that administration uses. */
export interface AdminView extends Pick<StateView, 'dispatcher' | 'get' | 'getEntry' | 'put' | 'delete' | 'range'> {
  admin(options?: RequestOptions): { lock(key: string): Promise<{ readonly lock: object | null }> };
  /** Selects the schedules that a listing includes. By default, it includes all. */
  isListed?(name: string): boolean;
}

/** @internal */
export async function listSchedules(
  view: AdminView,
  options: SchedulesOptions,
  request: RequestOptions | undefined,
  read: Read = (key) => view.get(key, request),
): Promise<ScheduleList> {
  validateOptions(table, options);
  const { prefix = '', limit = 1000 } = options ?? {};
  requireInteger('schedules', 'limit', limit, SCHEDULES_LISTED_MAX);
  const describe = async (name: string): Promise<ScheduleInfo | null> => {
    const found = await readSchedule(view, name, request, read);
    return found && describeSchedule(name, found.state, found.control, view.dispatcher.ports.clock.unixMs());
  };
  const [names, schedules]: [string[], ScheduleInfo[]] = [[], []];
  const readStates = async (): Promise<void> => {
    for (const found of await Promise.all(names.splice(0).map(describe))) if (found) schedules.push(found);
  };
  // An entry remains when its namespace is cleared, so only those with a state count towards `limit`.
  let entries = 0;
  for await (const { key } of view.range({ ...request, prefix: SCHEDULE_INDEX_PREFIX + prefix, values: false })) {
    const name = key.slice(SCHEDULE_INDEX_PREFIX.length, -KEEP_SUFFIX.length);
    const isValid = key.endsWith(KEEP_SUFFIX) && name.startsWith(prefix) && nameProblem(name) === null;
    const isListed = view.isListed?.(name) !== false;
    if (isValid && isListed) names.push(name);
    entries += isListed ? 1 : UNLISTED_WEIGHT;
    if (names.length === CONCURRENT_READS) await readStates();
    if (entries > SCHEDULES_LISTED_MAX || schedules.length > limit) break;
  }
  await readStates();
  const truncated = entries > SCHEDULES_LISTED_MAX || schedules.length > limit;
  return { schedules: schedules.slice(0, limit).sort((a, b) => (a.name < b.name ? -1 : 1)), truncated };
}

/** @internal Returns one schedule with its recent runs, newest first. */
export async function readScheduleWithRuns(
  view: AdminView,
  name: string,
  request: RequestOptions | undefined,
): Promise<Required<ScheduleInfo> & { runs: ScheduleHistoryEntry[] }> {
  requireName('scheduleHistory', name);
  const read: Read = (key) => view.get(key, request);
  const history = parseHistory(await read(scheduleKeys(name).history));
  const found = await readSchedule(view, name, request, read);
  if (found === null) throw missingScheduleError(name);
  const { state, control } = found;
  const runs = includeAttempt(history.runs, state.last)
    .slice(0, HISTORY_RUNS_MAX)
    .map((run): ScheduleHistoryEntry => {
      const current = run.manual ? control.manual : state.last;
      // The other keys have the result if the process could not add it to the history.
      const known = run.result === 'running' && isSameAttempt(run, current) ? (current as ScheduleAttempt) : run;
      return { ...copyAttempt(known), startedAtMs: run.startedAtMs, process: run.process, manual: run.manual };
    });
  return { ...describeSchedule(name, state, control, view.dispatcher.ports.clock.unixMs()), runs };
}

/** @internal */
export function missingScheduleError(name: string): KeyvalError {
  return new KeyvalError('KV_NOT_FOUND', `no schedule is named ${formatKey(name)}; see 'keyval schedules'`);
}

/**
 * Reads the state and the control key. A run that no longer holds the lock is reported as failed, because no process
 * may be left to record the failure.
 */
async function readSchedule(
  view: AdminView,
  name: string,
  request: RequestOptions | undefined,
  read: Read,
): Promise<Stored | null> {
  const keys = scheduleKeys(name);
  const readBoth = (): Promise<(string | null)[]> => Promise.all([read(keys.state), read(keys.control)]);
  const values = await readBoth();
  const [state, control] = [parseState(values[0]), parseControl(values[1])];
  if (state === null) return null;
  if (state.last?.result !== 'running' && control.manual?.result !== 'running') return { state, control };
  // A user who may not see the lock gets the recorded result.
  const found = await view
    .admin(request)
    .lock(name)
    .catch(() => null);
  const hasCrashed = found?.lock === null && (await readBoth()).every((value, index) => value === values[index]);
  return hasCrashed ? withCrashes({ state, control }) : { state, control };
}
