/**
 * Implements `npm test` and, with `--slow`, `npm run test:slow`. Runs the stages (such as lint, type check, build and
 * tests) in order, and exits with the code of the first one that fails. At the end it lists the tests that were skipped
 * because a program is missing.
 */
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { availableParallelism, constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describeSkips, findSkips } from './test/skips.ts';

type Stage = readonly [title: string, script: string, ...args: string[]];

const SLOW_FILES = 'test/**/*.slow.test.ts';
/**
 * These tests expect that no request fails, which requires that the nodes respond within keyval's own timeouts. They
 * run alone, because other tests can starve their processes for seconds.
 */
const SOLITARY_FILES = ['test/hostile/attacks.slow.test.ts', 'test/tools/chaos/service-run.slow.test.ts'];
const IS_SLOW = process.argv.includes('--slow');
/** Fast tests mostly wait, so two files run per core. Slow tests start many processes, so one file runs per core. */
const CONCURRENCY = Math.min((IS_SLOW ? 1 : 2) * availableParallelism(), 8);
const COLOR = process.stdout.isTTY && process.stdout.hasColors() ? ['--color'] : [];
const AVA = ['node_modules/ava/entrypoints/cli.js', ...COLOR] as const;
const PARALLEL_AVA = [...AVA, `--concurrency=${CONCURRENCY}`] as const;
/** The build stage. It runs before the tests that need .dist/, so that no test rebuilds it while another reads it. */
const BUILD: Stage = ['Build', 'tools/build.ts'];

const FAST_STAGES: readonly Stage[] = [
  ['Format and lint (biome)', 'node_modules/@biomejs/biome/bin/biome', 'check', '--error-on-warnings'],
  ['Unused code (knip)', 'node_modules/knip/bin/knip.js', '--config', '.knip.ts', '--no-progress'],
  ['Types (tsc)', 'node_modules/typescript/bin/tsc', '-p', 'tsconfig.json'],
  ['Types of the dashboard (tsc)', 'node_modules/typescript/bin/tsc', '-p', 'src/ui'],
  BUILD,
  ['Tests (ava)', ...PARALLEL_AVA, 'test/**/*.test.ts', `!${SLOW_FILES}`],
];
const SLOW_STAGES: readonly Stage[] = [
  BUILD,
  ['Slow tests (ava)', ...PARALLEL_AVA, SLOW_FILES, ...SOLITARY_FILES.map((file) => `!${file}`)],
  ['Slow tests that run alone (ava)', ...AVA, '--concurrency=1', ...SOLITARY_FILES],
];

const root = fileURLToPath(new URL('..', import.meta.url));
const stages = IS_SLOW ? SLOW_STAGES : FAST_STAGES;
// With a shared compile cache, each process that a test starts needs a third of the CPU time.
const compileCache = mkdtempSync(join(tmpdir(), 'keyval-compiled-'));
process.env.NODE_COMPILE_CACHE = compileCache;

for (const [index, [title, ...command]] of stages.entries()) {
  console.log(`\n── ${index + 1}/${stages.length}: ${title} ──\n`);
  const { exitCode, output } = await run(command);
  const skips = findSkips(output);
  if (skips.length > 0) console.log(`\n${describeSkips(skips)}`);
  if (exitCode !== 0) {
    console.error(`\nFailed: ${title} (exit code ${exitCode}).`);
    process.exitCode = exitCode;
    break;
  }
}
rmSync(compileCache, { recursive: true, force: true });

/** Runs a Node.js script, and both prints and returns its standard output. The exit code is 128 + n after signal n. */
function run(command: readonly string[]): Promise<{ exitCode: number; output: string }> {
  const child = spawn(process.execPath, command, { cwd: root, stdio: ['inherit', 'pipe', 'inherit'] });
  let output = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    output += text;
    process.stdout.write(text);
  });
  const forward = (signal: NodeJS.Signals): boolean => child.kill(signal);
  process.on('SIGINT', forward).on('SIGTERM', forward);
  return new Promise<{ exitCode: number; output: string }>((resolve, reject) => {
    child.once('error', reject);
    child.once('close', (code, signal) => {
      resolve({ exitCode: code ?? (signal === null ? 1 : 128 + constants.signals[signal]), output });
    });
    // Closes the output pipe 5 s after the child exits, because a process that a test left running may hold it open.
    child.once('exit', () => setTimeout(() => child.stdout.destroy(), 5000).unref());
  }).finally(() => process.off('SIGINT', forward).off('SIGTERM', forward));
}
