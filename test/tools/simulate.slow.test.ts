import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import test from 'ava';

const PROGRAM = fileURLToPath(new URL('../../tools/simulate/simulate.ts', import.meta.url));

interface Ended {
  readonly code: number;
  readonly output: string;
  readonly errors: string;
}

function simulate(...args: readonly string[]): Promise<Ended> {
  return new Promise((resolve) => {
    execFile(process.execPath, [PROGRAM, ...args], { maxBuffer: 2 ** 26 }, (error, output, errors) => {
      resolve({ code: error === null ? 0 : Number(error.code), output, errors });
    });
  });
}

test('simulate --jobs splits the seeds across processes and prints their combined statistics', async (t) => {
  const { code, output } = await simulate('--seeds', '3', '--seconds', '2', '--jobs', '2', '--once');
  t.is(code, 0);
  t.regex(output, /^3 seeds, /);
  t.regex(output, /^put +\d+/m);
  t.regex(output, /^entries applied +[1-9]/m);
});

test('simulate --replay prints the event trace of one seed and a hash that identifies the run', async (t) => {
  const { code, output } = await simulate('--replay', '4', '--seconds', '2', '--only', '0', '--until', '1');
  t.is(code, 0);
  t.regex(output, /seed 4 passes\nhash \d+, \d+ events\n$/);
  t.regex(output, / s {2}c1\/1 /);
});

test('simulate exits with 2 and names an invalid option', async (t) => {
  const { code, errors } = await simulate('--seeds', '0');
  t.is(code, 2);
  t.regex(errors, /simulate: KV_USAGE: --seeds must be an integer of at least 1, got '0'/);
});
