import test from 'ava';
import { latestOccurrence, parseTimes } from '../../../src/client/recipes/schedule-times.ts';

const HOUR_MS = 3_600_000;

test('around changes of daylight saving time, the occurrences do not depend on the instant of the query', (t) => {
  const changes = {
    'Europe/Berlin': ['2026-03-29T01:00Z', '2026-10-25T01:00Z'],
    'Australia/Lord_Howe': ['2026-04-04T15:00Z', '2026-10-03T15:30Z'],
    'America/Santiago': ['2026-04-05T03:00Z', '2026-09-06T04:00Z'],
  };
  for (const [timeZone, dates] of Object.entries(changes))
    for (const changeMs of dates.map(Date.parse))
      for (const cron of ['15,45 0-2,23 * * *', '*/20 * * * *', '*/20 2 * * *', '0 0 * * *']) {
        const times = parseTimes('test', { cron, timeZone }, 0);
        const all: number[] = [];
        for (let ms = changeMs - 3 * HOUR_MS; ms <= changeMs + 2 * HOUR_MS; all.push(ms)) ms = times.next(ms);
        for (let ms = changeMs - HOUR_MS - 1; ms < changeMs + 1.5 * HOUR_MS; ms += HOUR_MS / 4) {
          const label = `${cron} ${timeZone} ${new Date(ms).toISOString()}`;
          const past = all.filter((one) => one <= ms);
          t.is(times.next(ms), all[past.length] as number, label);
          if (past[0]) t.is(latestOccurrence(times, past[0], ms), past.at(-1) as number, label);
        }
      }
});

test('the latest of a year of missed seconds is found in fewer than 80 steps', (t) => {
  const { spec, next } = parseTimes('test', { cron: '* * * * * *' }, 0);
  const queries: number[] = [];
  const counted = { spec, next: (ms: number) => queries.push(ms) && next(ms) };
  t.is(latestOccurrence(counted, Date.UTC(2026), Date.UTC(2027) + 999), Date.UTC(2027));
  t.log(`${queries.length} steps`);
  t.true(queries.length < 80);
});

test('a question mark is a wildcard, and does not depend on the start of the process', (t) => {
  t.is(parseTimes('test', { cron: '0 3 ? * *' }, 0).next(Date.UTC(2026)), Date.UTC(2026, 0, 1, 3));
  t.is(parseTimes('test', { cron: '0 0 3 * * ?', timeZone: 'CET' }, 0).next(Date.UTC(2026)), Date.UTC(2026, 0, 1, 2));
});

test('a day needs to match only the day of the month or the weekday', (t) => {
  t.is(parseTimes('test', { cron: '0 0 13 * FRI' }, 0).next(Date.UTC(2026)), Date.UTC(2026, 0, 2));
});
