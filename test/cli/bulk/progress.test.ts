import test from 'ava';
import { Progress, progressText, summaryText } from '../../../src/cli/bulk/progress.ts';

test('the progress line shows the percentage, rows, rate, failures and remaining time', (t) => {
  const counters = { rows: 150_000, failed: 2, done: 5_000_000, total: 10_000_000, unit: 'bytes' as const };
  t.is(
    progressText('import', counters, 1234.4, 61_000),
    'import [######......] 50 %  4.8 MiB of 9.5 MiB  150,000 rows  1,234 rows/s  2 failed  1m 1s left',
  );
  t.is(
    progressText('import', { ...counters, total: 0, failed: 0 }, 10, null),
    'import  4.8 MiB  150,000 rows  10 rows/s',
  );
  t.is(
    progressText('export', { ...counters, failed: 0, done: 256, total: 256, unit: 'partitions' }, 0, 0),
    'export [############] 100 %  150,000 rows  0 rows/s  0s left',
  );
  t.is(summaryText(300_000, 2400), '300,000 rows in 2.4 s (125,000 rows/s)');
});

test('the progress line and the summary use the singular for one row', (t) => {
  const counters = { rows: 1, failed: 0, done: 9, total: 0, unit: 'bytes' as const };
  t.is(progressText('import', counters, 1, null), 'import  9 B  1 row  1 row/s');
  t.is(summaryText(1, 1000), '1 row in 1.0 s (1 row/s)');
  t.is(summaryText(1001, 1000), '1,001 rows in 1.0 s (1,001 rows/s)');
});

test('the progress line is shown only on a terminal, and is erased before a message is printed', (t) => {
  const counters = { rows: 0, failed: 0, done: 0, total: 0, unit: 'bytes' as const };
  for (const isTTY of [true, false]) {
    const written: string[] = [];
    {
      using progress = new Progress('import', counters, { isTTY, columns: 20, write: (text) => written.push(text) });
      progress.note('line 1: wrong');
    }
    const erase = '\r\u001b[K';
    const shown = [`${erase}import  0 B  0 rows`, `${erase}line 1: wrong\n`, erase];
    t.deepEqual(written, isTTY ? shown : ['line 1: wrong\n']);
  }
});
