import test from 'ava';
import { Prng } from '../../../src/base/prng.ts';
import { parseTimes } from '../../../src/client/recipes/schedule-times.ts';

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const [START_MS, END_MS] = [Date.UTC(2030, 0), Date.UTC(2031, 0)];
const ZONES = [
  'Europe/Berlin',
  'America/New_York',
  'America/Santiago', // Skips 00:00 and repeats 23:00.
  'America/Havana', // Repeats 00:00.
  'America/Nuuk', // Skips 23:00, so the gap ends on the next day.
  'Australia/Lord_Howe', // Changes by half an hour.
  'Antarctica/Troll', // Changes by two hours.
  'Pacific/Chatham', // Changes at 02:45.
  'Africa/Cairo', // Changes on a Thursday or Friday.
  'Asia/Kathmandu', // Does not change.
];

const range = (from: number, to: number, step = 1): number[] =>
  Array.from({ length: Math.floor((to - from) / step) + 1 }, (_, index) => from + index * step);
const DATES = range(START_MS, END_MS - 1, DAY_MS).map((ms) => new Date(ms));

/** Watches a zone's clock for a year, and notes when it first reaches or passes each minute. Minutes count from START_MS. */
function watchClock(timeZone: string): Int32Array {
  const format = new Intl.DateTimeFormat('sv', { timeZone, dateStyle: 'short', timeStyle: 'medium' });
  const read = (minute: number): number =>
    (Date.parse(`${format.format(START_MS + minute * MINUTE_MS)}Z`) - START_MS) / MINUTE_MS;
  const reachedAt = new Int32Array(DATES.length * 1440);
  let reached = 0;
  for (const start of range(-1440, reachedAt.length, 1440)) {
    const first = read(start);
    const isSteady = read(start + 1440) === first + 1440;
    for (let minute = 0; minute < 1440; minute++) {
      const shown = isSteady ? first + minute : read(start + minute);
      while (reached <= shown && reached < reachedAt.length) reachedAt[reached++] = start + minute;
    }
  }
  return reachedAt;
}

/** Returns a value, a list, a range or a stepped range. Most of them include one of the `likely` values. */
function drawField(random: Prng, min: number, max: number, likely: number[], kinds = 5): [string, number[]] {
  const other = min + random.below(max - min + 1);
  const value = likely[random.below(likely.length + 1)] ?? other;
  const [low, high, end] = [Math.min(value, other), Math.max(value, other), Math.min(value + 2, max)];
  const kind = random.below(kinds);
  if (kind < 2) return [`${value}`, [value]];
  if (kind === 2) return [`${value},${other}`, [...new Set([low, high])]];
  if (kind === 3) return [`${value}-${end}`, range(value, end)];
  return [`${value}-${max}/${max >> 1}`, range(value, max, max >> 1)];
}

/** Returns an expression, and the minutes of the local year that it names. */
function drawExpression(random: Prng): { cron: string; named: number[] } {
  const [minute, minutes] = drawField(random, 0, 59, [0, 15, 30, 45, 59], 4);
  const [hour, hours] = drawField(random, 0, 23, [0, 1, 2, 2, 3, 23]);
  const [day, days] = random.below(3) === 0 ? drawField(random, 1, 30, [6, 7, 10, 27, 30]) : ['*'];
  const [month, months] = random.below(4) > 0 ? drawField(random, 3, 12, [3, 4, 9, 10, 11]) : ['*'];
  const [weekday, weekdays] = random.below(2) === 0 ? drawField(random, 0, 6, [0, 0, 6]) : ['*'];
  const timesOfDay = hours.flatMap((one) => minutes.map((past) => one * 60 + past));
  const named: number[] = [];
  for (const [index, date] of DATES.entries()) {
    const isDay = (!days && !weekdays) || days?.includes(date.getUTCDate()) || weekdays?.includes(date.getUTCDay());
    if (isDay && (months?.includes(date.getUTCMonth() + 1) ?? true))
      for (const time of timesOfDay) named.push(index * 1440 + time);
  }
  return { cron: `${minute} ${hour} ${day} ${month} ${weekday}`, named };
}

test('a year of 1,000 expressions with fixed times of day equals a model of the manual in ten time zones', (t) => {
  const random = new Prng(1);
  const expressions = new Map<string, number[]>();
  while (expressions.size < 1000) {
    const { cron, named } = drawExpression(random);
    expressions.set(cron, named);
  }
  const wrong: string[] = [];
  let count = 0;
  const clocks = new Map(ZONES.map((timeZone) => [timeZone, watchClock(timeZone)]));
  for (const [cron, named] of expressions) {
    for (const [timeZone, reachedAt] of clocks) {
      const toUnixMs = (minute: number): number => START_MS + (reachedAt.at(minute) as number) * MINUTE_MS;
      const expected = named.map(toUnixMs).filter((ms, index, all) => ms !== all[index - 1]);
      const { next } = parseTimes('test', { cron, timeZone }, START_MS);
      const isEqual = expected.every((ms, index) => next(expected[index - 1] ?? toUnixMs(0) - 1) === ms);
      if (!isEqual || next(expected.at(-1) as number) <= toUnixMs(-1)) wrong.push(`${cron} ${timeZone}`);
      count += expected.length;
    }
  }
  t.log(`${count} occurrences; ${wrong.length} of ${expressions.size * ZONES.length} years differ`);
  t.deepEqual(wrong.slice(0, 10), []);
});
