/** Tests the benchmark report with fixed measurements. */
import test from 'ava';
import type { ModeAnswer } from '../../native-free-bench/child.ts';
import { toMarkdown } from '../../native-free-bench/report.ts';

const machine = { cores: 2, processor: 'P', memoryBytes: 1, system: 'S', node: 'v1', load: 0.25 };
const sizes = [64, 1024, 4096];

/** Returns the result of a mode in which the echo of each size takes `times[index]` × 1.5 µs. */
function answer(addons: readonly string[], times: readonly number[]): ModeAnswer {
  const echoes = sizes.map((payloadBytes, at) => ({ path: 'echo', payloadBytes, nanos: 1500 * (times[at] ?? 1) }));
  const put = { path: 'keyval put', payloadBytes: 4096, nanos: addons.length > 0 ? 1000 : 1250 };
  return { addons, execArgv: [], figures: [...echoes, put, { path: 'decode a frame', payloadBytes: 0, nanos: 20 }] };
}

const text = toMarkdown(
  {
    'native add-ons': [answer(['/a/bufferutil.node'], []), answer(['/a/bufferutil.node'], [])],
    'WS_NO_BUFFER_UTIL=1': [answer([], [1.5, 1.1, 2]), answer([], [1.5, 1.1, 6])],
    '--no-addons': [answer([], [1, 1, 1.1]), answer([], [1, 1, 1.1])],
  },
  machine,
);

test('the benchmark report lists the loaded add-ons and has a row for each workload and size', (t) => {
  const rows = text.split('\n').map((line) => line.replaceAll(/ +/g, ' '));
  t.true(rows.includes('| native add-ons | 2 | bufferutil.node |'));
  t.true(rows.includes('| --no-addons | 2 | none |'));
  t.true(rows.includes('| echo 4 KiB | 1.50 | 4.00 (2.00–6.00) | 1.10 (1.10–1.10) |'));
  t.true(rows.includes('| decode a frame | 0.020 | 1.00 (1.00–1.00) | 1.00 (1.00–1.00) |'));
});

test('the benchmark report states the smallest payload size at which the native add-on saves more than 10 %', (t) => {
  t.regex(text, /Against WS_NO_BUFFER_UTIL=1 .* more than 10 % .* from 4 KiB on \(75 % at the largest\)\./);
  t.regex(text, /Against --no-addons the add-on does not save 10 % .* at the largest size\./);
  t.regex(text, /of a keyval put over WebSocket from 4 KiB on \(20 % at the largest\)\./);
});
