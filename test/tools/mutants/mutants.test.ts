/** The mutant patches parse and still apply to the source. */
import test from 'ava';
import { changed, type Mutant, parseMutants, readMutants, unfit } from '../../../tools/mutants/mutant.ts';

const mutants = readMutants();

test('every mutant patch still applies to the source', (t) => {
  t.true(mutants.length >= 100);
  t.is(new Set(mutants.map(({ breaks }) => breaks)).size, mutants.length);
  t.deepEqual(unfit(mutants), []);
});

const TEXT = `## R5: something: the second
simulate 60
src/a.ts
- const one = two(3, 4);
- return one;
+ return 2;
src/b.ts
- three();
`;
const [mutant] = parseMutants(TEXT) as [Mutant];

test('a mutant patch is parsed and applied regardless of line breaks in the source', (t) => {
  t.like(mutant, { rule: 'R5', breaks: 'something: the second', detector: 'simulate', seedsMax: 60 });
  const texts: Record<string, string> = {
    'src/a.ts': '{\n  const one = two(\n    3,\n    4,\n  );\n  return one;\n}\n',
    'src/b.ts': 'if (x) three();\n',
  };
  const files = changed(mutant, (file) => texts[file] ?? null);
  t.deepEqual(Object.fromEntries(files), { 'src/a.ts': '{\n  return 2;\n}\n', 'src/b.ts': 'if (x) \n' });
});

test('a mutant patch whose file or lines do not match is reported with the reason', (t) => {
  const message = (text: string | null): string | undefined =>
    t.throws(() => changed(mutant, () => text), { code: 'KV_USAGE' })?.message;
  t.is(message(null), "the mutant 'something: the second': src/a.ts does not exist; update the patch");
  t.regex(message('') ?? '', /src\/a\.ts contains its - lines 0 times instead of once/);
  const twice = 'const one = two(3, 4); return one;'.repeat(2);
  t.regex(message(twice) ?? '', /src\/a\.ts contains its - lines 2 times instead of once/);
});

test('a mutant patch is rejected if its added lines import a file that does not exist', (t) => {
  const importing = (replace: string): string[] =>
    unfit([{ ...mutant, edits: [{ file: 'tools/mutants/mutant.ts', find: 'interface Edit', replace }] }]);
  for (const line of ["import { a } from 'PATH';", "import 'PATH';", "await import('PATH');"]) {
    t.deepEqual(importing(line.replace('PATH', '../../src/gone.ts')), [
      "the mutant 'something: the second': its + lines import src/gone.ts, which does not exist; update the patch",
    ]);
    for (const path of ['../../src/errors.ts', './run.ts', 'node:fs'])
      t.deepEqual(importing(line.replace('PATH', path)), []);
  }
});

test('parseMutants rejects a malformed patch', (t) => {
  for (const text of [
    TEXT.replace('R5: something: the', 'the'),
    TEXT.replace('60', 'many'),
    TEXT.replace('simulate', 'test/raft/quorum.test.ts'),
    TEXT.slice(0, TEXT.indexOf('src/a.ts')),
    TEXT.replace('- three();', '+ four();'),
    TEXT.replace('- three();', ' three();'),
  ])
    t.throws(() => parseMutants(text), { code: 'KV_USAGE', message: /is malformed/ });
});
