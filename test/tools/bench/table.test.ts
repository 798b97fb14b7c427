/** Tests the rows of the benchmark table, their selection and the format of their results, without any server. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { formatComparison, NAME_WIDTH } from '../../../tools/bench/table/report.ts';
import { ROWS, selectRows } from '../../../tools/bench/table/rows.ts';

const names = ROWS.map(({ name }) => name);
const cellsOf = (line: string): string[] => line.split(/ *\| */).slice(1, -1);

test('every row has a unique name that fits its column', (t) => {
  t.deepEqual([...new Set(names)], names);
  t.deepEqual(
    names.filter((name) => name.length > NAME_WIDTH),
    [],
  );
});

test('every adapter for a cache, session or rate limit library has a row', (t) => {
  const { exports } = JSON.parse(readFileSync(new URL('../../../package.json', import.meta.url), 'utf8'));
  const adapters = Object.keys(exports).filter((entry) => JSON.stringify(exports[entry]).includes('/adapters/'));
  // The fence for PostgreSQL sends no request to keyval.
  const expected = adapters.filter((entry) => entry !== './postgres').map((entry) => `adapter ${entry.slice(2)}`);
  t.deepEqual(
    selectRows(['^adapter '])
      .map(({ name }) => name.toLowerCase())
      .sort(),
    expected.sort(),
  );
});

test('patterns select each matching row once, in the order of the table', (t) => {
  const selected = selectRows(['^lock$', '^native (get|put) 100 B', 'native get 100 B']);
  t.deepEqual(
    selected.map(({ name }) => name),
    ['native get 100 B', 'native put 100 B', 'lock'],
  );
  t.is(selectRows([]), ROWS);
});

test('a pattern that is invalid or matches no row is a usage error', (t) => {
  t.throws(() => selectRows(['(']), { code: 'KV_USAGE', message: /regular expression, got '\('/ });
  t.throws(() => selectRows(['^lock$', 'no such row']), { code: 'KV_USAGE', message: /no row matches 'no such row'/ });
});

test('a comparison shows median costs, and ratios that are computed within each round', (t) => {
  const costs = (...servers: number[]) => servers.map((serverMicros) => ({ serverMicros, clientMicros: 10 }));
  const compare = (other?: ReturnType<typeof costs>) =>
    cellsOf(formatComparison('get', costs(10, 20, 90), 'Redis', other));
  t.deepEqual(compare(costs(10, 5, 30)), [
    'get',
    '20.0 + 10.0',
    'Redis',
    '10.0 + 10.0',
    '3.00 (1.00–4.00)',
    '2.00 (1.00–2.50)',
  ]);
  t.deepEqual(compare(costs(0, 0, 0)).slice(4), ['none', '3.00 (2.00–10.0)']);
  t.is(compare()[3], 'not supported');
});
