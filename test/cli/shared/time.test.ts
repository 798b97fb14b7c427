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
