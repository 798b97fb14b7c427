/** Tests the command-line parser that the tools share. */
import test from 'ava';
import { KeyvalError } from '../../src/errors.ts';
import { decimal, flag, integer, integers, oneOf, parseOptions, seed, someOf, text } from '../../tools/options.ts';

const tool = {
  name: 'sums',
  about: 'Adds numbers.',
  options: {
    upTo: integer('the last number', 10, 1, 99),
    share: decimal('of them', 0.5, 1),
    zipf: decimal('how uneven', 0, 10, 0),
    file: text('where to', null),
    form: oneOf('what it looks like', ['md', 'json'], 'md'),
    only: someOf('kinds', ['odd', 'even', 'prime']),
    sizes: integers('sizes', [16, 64], 1000),
    seed: seed('which numbers come'),
    noShow: flag('nothing is shown'),
  },
} as const;

const parse = async (line: string): Promise<unknown> =>
  (
    await parseOptions(
      tool,
      line.split(' ').filter((word) => word !== ''),
    )
  )?.values;

test('parseOptions returns the default for each omitted option', async (t) => {
  const usual = {
    upTo: 10,
    share: 0.5,
    zipf: 0,
    file: null,
    form: 'md',
    only: ['odd', 'even', 'prime'],
    sizes: [16, 64],
  };
  t.like(await parse(''), { ...usual, noShow: false });
  t.notDeepEqual(await parse(''), await parse(''), 'the default seed is random');
});

test('parseOptions parses a value for each type of option', async (t) => {
  const line = '--up-to 7 --share 0.25 --zipf=0 --file a --form json --only prime,odd --sizes 1,2 --seed 3 --no-show';
  const given = { upTo: 7, share: 0.25, zipf: 0, file: 'a', form: 'json', only: ['odd', 'prime'], sizes: [1, 2] };
  t.deepEqual(await parse(line), { ...given, seed: 3, noShow: true });
});

for (const [line, message] of [
  ['--up-to 0', /^--up-to must be an integer from 1 to 99, got '0'$/],
  ['--up-to', /^--up-to needs a value$/],
  ['--share 0', /^--share must be a number above 0 and at most 1, got '0'$/],
  ['--zipf -1', /^--zipf must be a number from 0 to 10, got '-1'$/],
  ['--form xml', /^--form must be one of md, json, got 'xml'$/],
  ['--only odd,old', /^--only must list one or more of odd, even, prime, got 'old'$/],
  ['--sizes 1,x', /^--sizes must be an integer from 1 to 1000, got 'x'$/],
  ['--upto 3', /^unknown option --upto; did you mean --up-to\?$/],
  ['7', /^unexpected argument '7'; see npm run sums -- --help$/],
] as const) {
  test(`parseOptions rejects ${line}`, async (t) => {
    const error = await t.throwsAsync(parse(line), { instanceOf: KeyvalError, message });
    t.is(error.code, 'KV_USAGE');
  });
}

test('parseOptions returns positional arguments if the tool declares them', async (t) => {
  const parsed = await parseOptions({ ...tool, operands: 'FILE…' }, ['a', '--up-to', '3', 'b']);
  t.deepEqual(parsed?.operands, ['a', 'b']);
});
