/** Tests the parsing and validation of the load generator's options. */
import test from 'ava';
import { KeyvalError } from '../../../src/errors.ts';
import { checkOptions, type LoadOptions, loadTool } from '../../../tools/loadgen/options.ts';
import { parseOptions } from '../../../tools/options.ts';

async function parse(line: string): Promise<LoadOptions> {
  const parsed = await parseOptions(loadTool, line.split(' '));
  const values = parsed?.values as LoadOptions;
  checkOptions(values);
  return values;
}

test('loadgen accepts byte sizes, fractional rates and --seconds Infinity', async (t) => {
  t.like(await parse('--value-bytes 1M --rate 0.5 --zipf 0.99 --seconds Infinity'), {
    endpoints: '127.0.0.1:6234',
    valueBytes: 1024 * 1024,
    rate: 0.5,
    zipf: 0.99,
    seconds: Number.POSITIVE_INFINITY,
    ops: null,
  });
});

for (const [line, message] of [
  ['--value-bytes 0', /--value-bytes must be from 1 to/],
  ['--value-bytes 65M', /--value-bytes must be from 1 to 67108864/],
  ['--seconds 0', /--seconds must be a number above 0/],
  ['--mix get', /--mix: 'get' needs a weight/],
  ['--endpoints 1.2.3', /'1.2.3' is not a valid endpoint/],
  ['--history h --value-bytes 8', /--history requires unique values/],
] as const) {
  test(`loadgen rejects ${line}`, async (t) => {
    const error = await t.throwsAsync(parse(line), { instanceOf: KeyvalError, message });
    t.is(error.code, 'KV_USAGE');
  });
}
