/** Tests how `.ci/run` resumes a run, repeats failures and counts the results. */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { runStages, type Stage, summarize } from '../../../tools/ci/stages.ts';
import { saveResult } from '../../../tools/test/results.ts';
import { folderFor } from '../../helpers/notes.ts';

/** Returns a function that runs three stages, in which one name can fail, stop the run or make its stage exit with 7. */
function prepare(t: ExecutionContext) {
  const log = join(folderFor(t), 'results');
  return async ({ resume = false, failed = false, fails = '', stops = '', crashes = '' }) => {
    const ran: string[] = [];
    const stop = new AbortController();
    const run = async (names: readonly string[]): Promise<number> => {
      for (const name of names) {
        if (name === stops) {
          appendFileSync(log, `\n{"name":"${name}","pas`);
          stop.abort();
          return 143;
        }
        ran.push(name);
        saveResult(log, { name, passed: 2, failures: name === fails ? ['wrong'] : [] });
      }
      return names.includes(crashes) ? 7 : Number(names.includes(fails));
    };
    const stages: Stage[] = [
      { title: 'checks', names: ['lint'], isPrerequisite: true, run },
      { title: 'fast', names: ['a', 'b'], run },
      { title: 'slow', names: ['c'], run },
    ];
    await runStages(stages, { log, resume, failed, signal: stop.signal });
    const { text } = summarize(stages, log);
    return { ran: ran.join(), text, last: text.split('\n').at(-1) };
  };
}

test('a run without options ignores saved results, continues after a failed file and retries nothing', async (t) => {
  const run = prepare(t);
  t.like(await run({}), { ran: 'lint,a,b,c', last: '8 passed, 0 failed' });
  t.like(await run({ fails: 'a' }), {
    ran: 'lint,a,b,c',
    text: 'checks: ok\nfast: FAILED\n  ✘ a: wrong\nslow: ok\n8 passed, 1 failed',
  });
});

test('--resume runs only the files without a result, and a saved failure still counts', async (t) => {
  const run = prepare(t);
  t.like(await run({ fails: 'a', stops: 'b' }), { ran: 'lint,a', last: '4 passed, 3 failed' });
  t.like(await run({ resume: true }), { ran: 'b,c', last: '8 passed, 1 failed' });
});

test('--failed repeats only the failures, and every later summary reports that', async (t) => {
  const run = prepare(t);
  await run({ fails: 'a', stops: 'c' });
  t.like(await run({ failed: true }), { ran: 'a', last: '6 passed, 1 failed' });
  t.like(await run({ resume: true }), {
    ran: 'c',
    text: 'checks: ok\nfast: ok\n  --failed repeated a after this failure: wrong\nslow: ok\n8 passed, 0 failed',
  });
});

test('--failed without saved results runs nothing and fails', async (t) => {
  t.like(await prepare(t)({ failed: true }), { ran: '', last: '0 passed, 3 failed' });
});

test('no tests run until the prerequisite has passed', async (t) => {
  const run = prepare(t);
  t.like(await run({ fails: 'lint' }), { ran: 'lint', last: '2 passed, 3 failed' });
  t.like(await run({ resume: true }), { ran: '' });
  t.like(await run({ resume: true, failed: true }), { ran: 'lint,a,b,c', last: '8 passed, 0 failed' });
});

test('an exit code that no result explains fails the files of the stage', async (t) => {
  t.regex((await prepare(t)({ crashes: 'c' })).text, /✘ c: slow exited with 7\n6 passed, 1 failed$/);
});

test('a stage without test files fails', (t) => {
  const stage: Stage = { title: 'fast', names: [], run: () => Promise.resolve(0) };
  t.deepEqual(summarize([stage], join(folderFor(t), 'results')), {
    text: 'fast: FAILED\n  ✘ the stage has no test files\n0 passed, 1 failed',
    failed: 1,
  });
});
