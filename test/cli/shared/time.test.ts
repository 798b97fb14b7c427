import test from 'ava';
import { parseZonedTime } from '../../../src/cli/shared/time.ts';

test('a time with a space has the same meaning and the same checks as one with a T', (t) => {
  for (const separator of ['T', ' ']) {
    const parse = (time: string) => parseZonedTime(`2026-03-01${separator}${time}`);
    const expected = Date.UTC(2026, 2, 1, 1, 30);
    t.deepEqual(['01:30Z', '02:30+01:00', '02:30:00+0100'].map(parse), [expected, expected, expected]);
    t.deepEqual(['02:30+99:00', '02:30+0099', '25:00Z', '02:30'].map(parse), [null, null, null, null]);
  }
});

test('times from logs and databases are accepted if they have a zone, and rounded down to milliseconds', (t) => {
  const forms = [
    '2026-03-01T01:30:00.123999999Z',
    '2026-03-01T01:30:00.123456+00:00',
    '2026-03-01 02:30:00.123456+01',
    '2026-03-01 02:30:00,123+0100',
    '2026-03-01 01:30:00.123 UTC',
    '2026-02-28 20:30:00.123 -0500',
    '2026-03-01 02:30:00.123456789 +0100 CET',
  ];
  for (const form of forms) t.is(parseZonedTime(form), Date.UTC(2026, 2, 1, 1, 30, 0, 123), form);
  for (const form of [
    '2026-03-01 01:30:00.123456',
    '2026-03-01 02:30:00 CET',
    '2026-02-30 01:30:00 UTC',
    '2026-03-01',
    '',
  ])
    t.is(parseZonedTime(form), null, form);
});
