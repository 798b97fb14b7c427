/** The dashboard's formats for counts, sizes and durations. */
import test from 'ava';
import { counted, formatBytes, formatDuration } from '../../../src/ui/shared/format.ts';
import fc from '../../helpers/fast-check.ts';

const UNITS: Readonly<Record<string, number>> = {
  ...{ B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 },
  ...{ ms: 1, s: 1000, min: 60_000, h: 3_600_000, d: 86_400_000 },
};
/** Generates integers of every magnitude up to 2^50. */
const amounts = fc.double({ min: 0, max: 50, noNaN: true }).chain((power) => fc.nat(Math.floor(2 ** power)));

function parse(text: string): number {
  const terms = [...text.replaceAll(',', '').matchAll(/([\d.]+) (\w+)/g)];
  return terms.reduce((sum, [, number, unit = '']) => sum + Number(number) * (UNITS[unit] as number), 0);
}

test('counts are formatted with thousands separators and plural nouns', (t) => {
  t.deepEqual(
    [0, 1, 1200].map((count) => counted(count, 'lock')),
    ['0 locks', '1 lock', '1,200 locks'],
  );
});

test('a formatted size is accurate to 1 %', async (t) => {
  t.deepEqual([0, 1023, 1024, 1536, 2 ** 26].map(formatBytes), ['0 B', '1,023 B', '1 KiB', '1.5 KiB', '64 MiB']);
  await fc.assert(fc.property(amounts, (bytes) => Math.abs(parse(formatBytes(bytes)) - bytes) <= bytes / 100));
});

test('a formatted duration is rounded down by less than 10 %', async (t) => {
  t.deepEqual([0.25, 999.4, 999.6, 4250].map(formatDuration), ['0.25 ms', '999 ms', '1 s', '4.2 s']);
  t.deepEqual([59_999, 184_000, 3_600_000, 9e7].map(formatDuration), ['59 s', '3 min 4 s', '1 h', '1 d 1 h']);
  await fc.assert(
    fc.property(amounts, (ms) => {
      const shown = Math.round(parse(formatDuration(ms)));
      return shown <= ms && shown >= 0.9 * ms;
    }),
  );
});
