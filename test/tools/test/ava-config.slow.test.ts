/** Runs ava with the configuration of the suites on small files, and checks the saved results. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { root } from '../../../tools/cluster/checkout.ts';
import { readResults } from '../../../tools/test/results.ts';
import { folderFor } from '../../helpers/notes.ts';

const FIGURES = / \(load [\d.]+ on \d+ cores, longest event-loop delay \d+ ms\)/;
const pathOf = (name: string): string => `test/${name}.test.ts`;

/** Runs one thread for each record of sources. Returns the output, and each file's passed count and failures. */
function run(t: ExecutionContext, threads: Record<string, string>[]) {
  const cwd = folderFor(t);
  symlinkSync(join(root, 'node_modules'), join(cwd, 'node_modules'));
  symlinkSync(join(root, 'tools'), join(cwd, 'tools'));
  writeFileSync(join(cwd, 'package.json'), '{ "type": "module" }');
  writeFileSync(
    join(cwd, 'ava.config.js'),
    "import all from './tools/test/ava.config.ts'; export default { ...all, cache: false };",
  );
  for (const [name, source] of threads.flatMap(Object.entries)) {
    mkdirSync(dirname(join(cwd, pathOf(name))), { recursive: true });
    writeFileSync(join(cwd, pathOf(name)), `import test from 'ava'; ${source}`);
  }
  const resultLog = join(cwd, 'results');
  const batches = threads.map((sources) => Object.keys(sources).map(pathOf));
  const group = { batches, serialFiles: [pathOf('serial')], concurrency: 1, idleLimit: '2m', resultLog };
  const env = { ...process.env, TEST_RUN_FOLDER: cwd, TEST_GROUP: JSON.stringify(group) };
  const { stdout } = spawnSync(process.execPath, ['node_modules/ava/entrypoints/cli.js'], {
    cwd,
    env,
    encoding: 'utf8',
  });
  const results = [...readResults(resultLog).values()].flat();
  return {
    stdout,
    results: results.map(({ passed, failures }) => [passed, ...failures.map((one) => one.replace(FIGURES, '*'))]),
  };
}

test('in a serial file, a test starts after the teardown of the previous one, even if that one has failed', (t) => {
  const source = `let isBusy = false;
    test('first', (t) => {
      isBusy = true;
      t.teardown(() => new Promise(setImmediate).then(() => { isBusy = false; }));
      t.fail();
    });
    test('second', (t) => t.false(isBusy));`;
  const { stdout, results } = run(t, [{ serial: source }, { concurrent: source }]);
  t.deepEqual(results[0], [1, 'first*']);
  t.deepEqual(results[1]?.sort(), [0, 'first*', 'second*']);
  t.regex(stdout, new RegExp(`│ test/serial.test.ts: first${FIGURES.source}`));
});

test('each file of a batch has its own result, and a failed thread fails all its files', (t) => {
  const passing = "test('passes', (t) => t.pass());";
  const { results } = run(t, [
    { a: passing, 'a/b': `${passing} test('fails', (t) => t.fail());`, c: "test.skip('zsh (needs zsh)', () => {});" },
    { d: passing, hook: `${passing} test.after.always('ends', (t) => t.fail());` },
    { rejects: `${passing} test.after(() => void Promise.reject(new Error()));` },
    { throws: 'throw new Error();' },
    { empty: '' },
  ]);
  t.deepEqual(results, [
    [1],
    [1, 'fails*'],
    [0, 'CI must not skip this test: » c › zsh (zsh missing)'],
    [1, 'hook failed ends*'],
    [1, 'hook failed ends*'],
    [1, 'unhandled rejection*'],
    [0, 'uncaught exception*'],
    [0, 'the thread timed out, crashed or declared no test*'],
  ]);
});
