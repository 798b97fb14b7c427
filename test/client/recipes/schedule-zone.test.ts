import test from 'ava';
import { Cron } from 'croner';
import { parseTimes } from '../../../src/client/recipes/schedule-times.ts';

const HOUR_MS = 3_600_000;

test('a skipped time of day runs at the end of the gap and a repeated one runs once, from any instant', (t) => {
  for (const [cron, timeZone, ...dates] of [
    ['30 2,14 * * *', 'Europe/Berlin', '03-30T13:30', '03-31T01:00', '03-31T12:30'],
    ['30 2,14 * * *', 'Europe/Berlin', '10-26T12:30', '10-27T00:30', '10-27T13:30'],
    ['0,30 2-3 * * *', 'Europe/Berlin', '03-30T02:30', '03-31T01:00', '03-31T01:30'],
    ['10,59 59 2 * * *', 'Europe/Berlin', '10-27T00:59:10', '10-27T00:59:59', '10-28T01:59:10'],
    ['15,45 2 * * *', 'Australia/Lord_Howe', '10-04T16:15', '10-05T15:30', '10-05T15:45'],
    ['15,45 1 * * *', 'Australia/Lord_Howe', '04-06T14:15', '04-06T14:45', '04-07T14:45'],
    ['0 0,12 * * *', 'America/Havana', '11-02T16:00', '11-03T04:00', '11-03T17:00'],
    ['@daily', 'America/Santiago', '09-07T04:00', '09-08T04:00', '09-09T03:00'],
    ['30 23 * * SAT', 'America/Nuuk', '03-24T01:30', '03-31T01:00', '04-07T00:30'],
  ] as const) {
    const { next } = parseTimes('test', { cron, timeZone }, 0);
    const [firstMs = 0, ...later] = dates.map((date) => Date.parse(`2030-${date}Z`));
    let fromMs = firstMs;
    for (const dueMs of later) {
      const found = new Set([next(dueMs - 1), next(dueMs - 0.5)]);
      for (let ms = fromMs; ms < dueMs; ms += HOUR_MS / 4) found.add(next(ms));
      t.deepEqual([...found], [dueMs], `${cron} ${timeZone}`);
      fromMs = dueMs;
    }
  }
});

test('an interval has the same occurrences as in version 0.3.0, which leaves time zones to croner', (t) => {
  const intervals = ['@hourly', '*/20 * * * *', '30 0-23 * * *', '0 */2 * * *', '*/20 2 * * *', '0-59 0,2 * * *'];
  for (const [timeZone, ...dates] of [
    ['Europe/Berlin', '2030-03-31T01:00Z', '2030-10-27T01:00Z'],
    ['Australia/Lord_Howe', '2030-04-06T15:00Z', '2030-10-05T15:30Z'],
    ['America/Santiago', '2030-04-07T03:00Z', '2030-09-08T04:00Z'],
  ] as const)
    for (const cron of [...intervals, '5-55/10 2 * * SUN', '*/30 15 2 * * *']) {
      const { next } = parseTimes('test', { cron, timeZone }, 0);
      const released = new Cron(cron, { timezone: timeZone });
      for (const date of dates) {
        const instants = [-100, -2, -1, -0.01, 0, 0.5, 1].map((hours) => Date.parse(date) + hours * HOUR_MS);
        const expected = instants.map((ms) => released.nextRun(new Date(ms))?.getTime());
        t.deepEqual(instants.map(next), expected, `${cron} ${timeZone} ${date}`);
      }
    }
});

test('an expression is rejected if its times are all in the past, or an interval if they are all skipped', (t) => {
  for (const cron of ['0 0 0 * * * 2020', '0 * * * * * 2020', '* 2 * 3 0L'])
    t.throws(() => parseTimes('test', { cron, timeZone: 'Europe/Berlin' }, Date.UTC(2030)), {
      message: /no future date/,
    });
});
