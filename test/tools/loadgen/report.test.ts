/** Tests the text form of the load generator's report. */
import test from 'ava';
import { exitCodeOf, type Report, reportText } from '../../../tools/loadgen/report.ts';

const quiet: Report = {
  seed: 7,
  threads: 2,
  loops: 64,
  seconds: 10,
  operations: 1_234_567,
  perSecond: 123_456.7,
  kinds: [
    {
      kind: 'get',
      operations: 1_234_560,
      perSecond: 123_456,
      refused: 0,
      meanMicros: 130,
      p50Micros: 123.4,
      p99Micros: 4560,
      p999Micros: 78_900,
      maxMicros: 1_234_000,
    },
    {
      kind: 'cas',
      operations: 7,
      perSecond: 0.7,
      refused: 3,
      meanMicros: 130,
      p50Micros: 123.4,
      p99Micros: 123.4,
      p999Micros: 123.4,
      maxMicros: 123.4,
    },
  ],
  errors: [],
  cpuMicrosPerOperation: { client: 3.14, nodes: null },
  increments: null,
  history: null,
};

test('the loadgen report aligns its columns under the headers', (t) => {
  t.is(
    reportText(quiet),
    `| operation |     count |   ops/s | p50 ms | p99 ms | p99.9 ms | max ms | refused |
| --------- | --------: | ------: | -----: | -----: | -------: | -----: | ------: |
| get       | 1,234,560 | 123,456 |  0.123 |   4.56 |     78.9 |  1,234 |       0 |
| cas       |         7 |       1 |  0.123 |  0.123 |    0.123 |  0.123 |       3 |
| all       | 1,234,567 | 123,457 |        |        |          |        |         |

errors: 0
CPU per operation: client 3.14 µs, nodes unknown
10.0 s, threads: 2, loops per thread: 64, seed 7`,
  );
});

test('the loadgen report lists errors by code, lost increments and the history file', (t) => {
  const text = reportText({
    ...quiet,
    errors: [{ kind: 'put', code: 'KV_NO_QUORUM', count: 1200, message: 'too few replicas' }],
    increments: { underLock: 1000, byCas: 500, unknown: 2, lost: 1, surplus: 3, unread: 1 },
    history: 'run.ndjson',
  });
  for (const line of [
    'errors: 1,200',
    '  1,200 × KV_NO_QUORUM on put, first message: too few replicas',
    'history: run.ndjson',
    'increments: 1,500 acknowledged (1,000 under a lock, 500 by compare-and-set), 2 of unknown outcome',
    'lost updates: 1',
    'surplus increments (stored but never sent): 3',
    'unreadable counters (not checked): 1',
  ]) {
    t.true(text.split('\n').includes(line), line);
  }
});

test('loadgen exits with 1 if no operation succeeded, or if --verify had no increment to check', (t) => {
  const increments = { underLock: 0, byCas: 0, unknown: 2, lost: 0, surplus: 0, unread: 0 };
  t.is(exitCodeOf(quiet), 0);
  t.is(exitCodeOf({ ...quiet, operations: 0 }), 1);
  t.is(exitCodeOf({ ...quiet, increments }), 1);
  t.is(exitCodeOf({ ...quiet, increments: { ...increments, byCas: 1 } }), 0);
});
