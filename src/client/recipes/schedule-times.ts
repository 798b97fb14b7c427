/** Computes the occurrences of a schedule, as Unix times in milliseconds. */
import { describeValue } from '../../base/option-table.ts';
import { usage } from '../../errors.ts';
import { instantAt } from '../../waiting.ts';
import { DURATION_MS_MAX, requireInteger } from '../input/recipe-names.ts';
import { parseCron } from './schedule-cron.ts';
import { memoize } from './schedule-memo.ts';
import { TimeZone } from './schedule-zone.ts';

/** @internal */
export interface Times {
  /** Identifies the times, and describes them in listings. */
  readonly spec: string;
  /** Explains how other schedulers read the expression, if they read it differently. */
  readonly warning?: string;
  /** The time zone of fixed times of day. Intervals and UTC have none, because no rules can shift them. */
  readonly zone?: TimeZone;
  /** Returns the first occurrence after `afterMs`, or Infinity if there is none. */
  next(afterMs: number): number;
}

const CRON_LENGTH_MAX = 512;
/** Matches zone abbreviations that are not IANA names. ICU would accept them, and take BST for Bangladesh. */
const ABBREVIATION = /^(?!UTC|UCT|GMT|[CEMW]ET|[EHM]ST|PRC|RO[CK])[a-z]{3}$/i;
const CACHED_MAX = 64;
/** Parses a cron expression, with a cache. Parsed expressions and time zones are large, so schedules share them. */
const loadCron = memoize(CACHED_MAX, parseCron);
const loadZone = memoize(CACHED_MAX, (timeZone: string) => {
  if (ABBREVIATION.test(timeZone)) throw new RangeError('it is an abbreviation');
  instantAt(0).toLocaleString('en', { timeZone });
  return new TimeZone(timeZone);
});

/** @internal Returns the times that the options describe. Throws KV_USAGE unless one of them is after `nowMs`. */
export function parseTimes(
  call: string,
  options: { cron?: string; timeZone?: string; everyMs?: number },
  nowMs: number,
): Times {
  const { cron, timeZone = 'UTC', everyMs } = options;
  if (everyMs !== undefined && cron === undefined && options.timeZone === undefined) {
    requireInteger(call, 'everyMs', everyMs, DURATION_MS_MAX);
    return { spec: `every ${everyMs} ms`, next: (afterMs) => (Math.floor(afterMs / everyMs) + 1) * everyMs };
  }
  if (cron === undefined || everyMs !== undefined)
    throw usage(`${call} requires either cron, with an optional timeZone, or everyMs`);
  const fields = cron.trim().replace(/\s+/g, ' ');
  const zone = timeZone === 'UTC' ? null : requireZone(call, timeZone);
  try {
    if (cron.length > CRON_LENGTH_MAX) throw new Error(`it has more than ${CRON_LENGTH_MAX} characters`);
    if (cron.includes(':')) throw new Error('it is a date or a time');
    const parts = fields.split(' ');
    const dayFields = parts.length === 5 ? [2, 4] : [3, 5];
    if (parts.some((part, index) => part.includes('?') && !dayFields.includes(index)))
      throw new Error(
        "'?' is valid only for a day; six fields start with seconds and do not end with a year as in AWS",
      );
    const { nextLocal, isInterval, warning } = loadCron(fields);
    const next = (afterMs: number): number => {
      if (zone === null) return nextLocal(afterMs);
      return isInterval ? zone.nextMatch(nextLocal, afterMs) : zone.nextFixedTime(nextLocal, afterMs);
    };
    if (next(nowMs) === Infinity) throw new Error('it matches no future date');
    return {
      spec: `${fields} ${timeZone}`,
      next,
      ...(zone && !isInterval && { zone }),
      ...(warning !== null && { warning }),
    };
  } catch (error) {
    throw usage(
      `${call}: cron must be an expression such as '30 2 * * *', got ${describeValue(cron)}: ${(error as Error).message.replace('CronPattern: ', '')}`,
    );
  }
}

function requireZone(call: string, name: string): TimeZone {
  try {
    return loadZone(name);
  } catch {
    throw usage(`${call}: timeZone must be an IANA name such as 'Europe/Berlin', got ${describeValue(name)}`);
  }
}

/** @internal Returns true if the times with this stored `spec` include `timeMs`. */
export function hasOccurrence(spec: string, timeMs: number): boolean {
  return findOccurrenceAfter(spec, timeMs - 1) === timeMs;
}

/**
 * @internal Returns the first occurrence of a stored `spec` after `afterMs`, or Infinity if it has none or is invalid.
 */
export function findOccurrenceAfter(spec: string, afterMs: number): number {
  const [, everyMs, cron = '', timeZone = ''] = /^every (\d+) ms$|^(.*) (\S+)$/.exec(spec) ?? [];
  try {
    const options = everyMs === undefined ? { cron, timeZone } : { everyMs: Number(everyMs) };
    return parseTimes('', options, afterMs).next(afterMs);
  } catch {
    return Infinity;
  }
}

/** @internal Returns the latest occurrence up to `nowMs` by bisection, given that `firstMs` is one of them. */
export function latestOccurrence(times: Times, firstMs: number, nowMs: number): number {
  let [latestMs, limitMs] = [firstMs, nowMs];
  while (latestMs < limitMs && times.next(latestMs) <= limitMs) {
    const middleMs = Math.floor((latestMs + limitMs) / 2);
    const nextMs = times.next(middleMs);
    if (nextMs > middleMs && nextMs <= limitMs) latestMs = nextMs;
    else limitMs = middleMs;
  }
  return latestMs;
}
