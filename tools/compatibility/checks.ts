/** Runs the compiler and ava in a prepared copy of a release. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CONCURRENT_FILES } from '../test/groups.ts';
import { type Difference, type Output, readTestResults, readTypeErrors, type TestResults } from './differences.ts';

const TIMEOUT_MS = 600_000;

/** Compiles the files and their helpers against the published declarations, with the release's settings. */
export async function checkTypes(root: string, files: readonly string[]): Promise<Difference[]> {
  const project = join(root, 'tsconfig.tests.json');
  writeFileSync(project, JSON.stringify({ extends: './tsconfig.json', files, include: [] }));
  return readTypeErrors(await run(root, 'typescript/bin/tsc', ['-p', project, '--pretty', 'false']));
}

export async function runTests(root: string, file: string): Promise<TestResults> {
  const serial = CONCURRENT_FILES.includes(file) ? [] : ['--serial'];
  return readTestResults(file, await run(root, 'ava/entrypoints/cli.js', ['--tap', ...serial, file]));
}

function run(root: string, program: string, args: readonly string[]): Promise<Output> {
  const env = { ...process.env, TEST_BUILT_CHECKOUT: `${root}/` };
  const options = { cwd: root, env, timeout: TIMEOUT_MS, maxBuffer: 2 ** 26 };
  return new Promise((resolve) => {
    execFile(process.execPath, [join('node_modules', program), ...args], options, (error, stdout, stderr) =>
      resolve({ hasFailed: error !== null, text: `${stdout}\n${stderr}` }),
    );
  });
}
