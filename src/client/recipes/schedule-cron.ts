/**
 * Interprets cron expressions in local time. A local time is a reading of a wall clock, expressed as the Unix time at
 * which a clock in UTC shows the same.
 */
import { instantAt } from '../../waiting.ts';
import { evaluateCroner } from './schedule-croner.ts';
import { memoize } from './schedule-memo.ts';

type Croner = ReturnType<typeof evaluateCroner>;
type Pattern = InstanceType<Croner['CronPattern']>;

/** @internal Returns the first matching local time after `localMs`, or Infinity if there is none. */
export type NextLocal = (localMs: number) => number;

/** The values of the day field that select the first to fourth weekday of a month in node-cron and Spring. */
const WEEKS: readonly string[] = ['1-7', '8-14', '15-21', '22-28'];
/**
 * The number of results that are cached for each expression. A scheduler repeats its queries, and schedules in
 * different zones query the same local times.
 */
const CACHED_TIMES_MAX = 1024;
let croner: Croner | undefined;

/** @internal Parses fields that are separated by single spaces. Throws croner's error if they are invalid. */
export function parseCron(text: string): { nextLocal: NextLocal; isInterval: boolean; warning: string | null } {
  croner ??= evaluateCroner();
  const { CronDate, CronPattern } = croner;
  const pattern = new CronPattern(text, undefined, { sloppyRanges: true });
  // In the pattern's text, a nickname such as @daily is expanded.
  const fields = pattern.pattern.split(' ');
  const [second = '', minute = '', hour = '', day = '', , weekday = ''] =
    fields.length === 5 ? ['0', ...fields] : fields;
  // A step over a range of hours, such as 2-14/12, names times of day, as it does in crontab.
  const hasStep = /[*/]/.test(second + minute) || /(^|,)[*\d]*\//.test(hour);
  const isQuartz = fields.length === 7 || (fields.length === 6 && day === '?');
  const difference = explainDayFields(pattern, day, weekday) ?? (isQuartz ? explainNumbers(pattern, weekday) : null);
  const nextLocal: NextLocal = (localMs) =>
    new CronDate(instantAt(localMs), 0).increment(pattern, {}, false)?.getTime() ?? Infinity;
  return {
    nextLocal: memoize(CACHED_TIMES_MAX, nextLocal),
    isInterval: hasStep || [pattern.second, pattern.minute, pattern.hour].some((values) => values.every(Boolean)),
    warning: difference === null ? null : `cron '${text}' ${difference}`,
  };
}

/** @internal Returns how far the clocks of a zone are ahead of UTC at `timeMs`. */
export function readOffsetMs(timeZone: string, timeMs: number): number {
  croner ??= evaluateCroner();
  const local = new croner.CronDate(instantAt(timeMs), timeZone);
  local.tz = 0;
  return local.getTime() - timeMs;
}

/** Returns a warning if a day needs to match only one day field, but the expression seems to require both. */
function explainDayFields(pattern: Pattern, day: string, weekday: string): string | null {
  if (pattern.starDOM || pattern.starDOW || pattern.useAndLogic) return null;
  const [isAnyDay, isAnyWeekday] = [pattern.day.every(Boolean), hasAllWeekdays(pattern, weekday)];
  if (isAnyDay && isAnyWeekday) return null;
  const rule = 'a day needs to match only the day of the month or the weekday';
  if (isAnyDay || isAnyWeekday)
    return `runs every day, because ${rule}, but some schedulers require both; write '*' instead of '${isAnyDay ? day : weekday}'`;
  const hasStar = day.startsWith('*') || weekday.startsWith('*');
  if (!hasStar && !day.split(',').every((range) => WEEKS.includes(range))) return null;
  return `runs on more days than in ${hasStar ? 'crontab' : 'node-cron'}, because ${rule}; write the weekday as '+${weekday}' to require both, or list the days one by one to keep them`;
}

/** Returns a warning if the weekday field has numbers that mean other days in Quartz, which rejects 0. */
function explainNumbers(pattern: Pattern, weekday: string): string | null {
  const numbers = weekday.replace(/[#/]\d+/g, '').match(/\d+/g);
  if (numbers === null || numbers.includes('0') || hasAllWeekdays(pattern, weekday)) return null;
  return "counts weekday 1 as Monday, but Quartz counts it as Sunday; write names such as 'MON-FRI' instead of numbers";
}

function hasAllWeekdays(pattern: Pattern, weekday: string): boolean {
  return pattern.dayOfWeek.every(Boolean) && !/[#L]/i.test(weekday);
}
