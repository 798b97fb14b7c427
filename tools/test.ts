/**
 * Implements `npm test` and, with `--slow`, `npm run test:slow`. Runs the stages (such as build, lint, type check and
 * tests) in order, and exits with the code of the first one that fails. Other arguments select test files by the start
 * of their paths, and skip the lint and type checks. `--shard I/N` selects one of N parts of the files.
 */
import { globSync, mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import { root } from './cluster/checkout.ts';
import { BATCH_MARK, type Group, planRounds } from './test/groups.ts';
import { precompile } from './test/precompile.ts';
import { saveResult } from './test/results.ts';
import { interruptionSignal, runScript } from './test/run-script.ts';
import { selectTests } from './test/selection.ts';
import { describeSkips, findSkips, skipFailures, skippedTitle } from './test/skips.ts';
import { describeSlowest, measuredTimes, recordedTimes, saveTimes } from './test/times.ts';
import { ownThreadDetector, realTimeDetector } from './test/traits.ts';

type Stage = readonly [title: string, run: () => Promise<number>];

const COLOR = process.stdout.isTTY && process.stdout.hasColors() ? ['--color'] : [];
const AVA = ['node_modules/ava/entrypoints/cli.js', '--config=tools/test/ava.config.ts', ...COLOR];
const CONFIG_NOTICE = /⚠ (Using configuration from|Experiments are enabled)/;
const BATCH_PREFIX = new RegExp(`(\\S+ › )*\\S*${BATCH_MARK}`);
/** The compiler's default number of type checkers. */
const CHECKERS_MAX = 4;

const selection = await selectTests(process.argv.slice(2)).catch((error: Error) => {
  console.error(error.message);
  process.exit(2);
});
const { isSlow, hasChecks, hasTests, files, skipped, resultLog } = selection ?? process.exit(0);

// On macOS, the temporary directory is behind a symbolic link, and tests compare its paths with resolved ones.
process.env.TMPDIR = realpathSync(tmpdir());
const folder = mkdtempSync(join(tmpdir(), 'keyval-test-run-'));
process.once('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));
process.env.NODE_COMPILE_CACHE = join(folder, 'compiled');
process.env.TEST_RUN_FOLDER = folder;
process.env.TEST_BUILT_CHECKOUT = root;
const signal = interruptionSignal();
const compiled = hasTests ? precompile(root, files) : null;

const checks = [
  scriptStage('Format and lint (biome)', 'node_modules/@biomejs/biome/bin/biome', 'check', '--error-on-warnings'),
  scriptStage('Unused code (knip)', 'node_modules/knip/bin/knip.js', '--config', '.knip.ts', '--no-progress'),
  typeStage('Types (tsc)', 'tsconfig.json'),
  typeStage('Types of the dashboard (tsc)', 'src/ui'),
];
const stages: Stage[] = [
  // The build comes first, because knip reads .dist/, and no test may rebuild it while another reads it.
  scriptStage('Build', 'tools/build.ts'),
  ...(hasChecks ? checks : []),
];
if (hasTests) stages.push([isSlow ? 'Slow tests (ava)' : 'Tests (ava)', runTests]);

for (const [index, [title, run]] of stages.entries()) {
  console.log(`\n── ${index + 1}/${stages.length}: ${title} ──\n`);
  process.exitCode = await run();
  if (process.exitCode !== 0) {
    console.error(`\nFailed: ${title} (exit code ${process.exitCode}).`);
    break;
  }
}

function scriptStage(title: string, ...command: string[]): Stage {
  return [title, () => runScript(command, { signal, onLine: console.log })];
}

/**
 * Returns a stage that checks the types of a project. Each checker repeats part of the others' work, so there is at
 * most one per core. GOGC saves garbage collections.
 */
function typeStage(title: string, project: string): Stage {
  const checkers = Math.min(availableParallelism(), CHECKERS_MAX);
  const command = ['node_modules/typescript/bin/tsc', '-p', project, '--checkers', `${checkers}`];
  return [title, () => runScript(command, { signal, onLine: console.log, env: { GOGC: '200' } })];
}

/** Runs the test files, and then prints the slowest ones, ava's reports and the skipped tests. Returns an exit code. */
async function runTests(): Promise<number> {
  await Promise.all([compiled, precompile(root, globSync(['.dist/**/*.js', 'src/**/worker.ts'], { cwd: root }))]);
  const facts = {
    isSlow,
    cores: availableParallelism(),
    times: recordedTimes(),
    usesRealTime: realTimeDetector(root),
    needsOwnThread: ownThreadDetector(root),
  };
  for (const { title, missing } of skipped) console.log(`  - [skip] ${skippedTitle(title, missing)}`);
  if (resultLog !== null)
    for (const skip of skipped) saveResult(resultLog, { name: skip.title, passed: 0, failures: skipFailures([skip]) });
  const runs: Promise<GroupResult>[] = [];
  const directoriesBefore = defaultDirectories();
  for (const groups of planRounds(files, facts)) {
    const started = groups.map(runGroup);
    runs.push(...started);
    // The computing files use only idle time, so they continue during the next round.
    await Promise.all(started.filter((_, index) => groups[index]?.name !== 'computing'));
  }
  const results = await Promise.all(runs);
  const times = measuredTimes(folder);
  saveTimes(times);
  console.log(`\n${describeSlowest(times)}`);
  // CI repeats the start of the first report, so failed groups come first.
  results.sort((one, other) => other.exitCode - one.exitCode);
  for (const { report } of results) console.log(`\n${report.join('\n')}`);
  const skips = [...skipped, ...findSkips(results.flatMap(({ progress }) => progress).join('\n'))];
  if (skips.length > 0) console.log(`\n${describeSkips(skips)}`);
  const leftovers = [...defaultDirectories().difference(directoriesBefore)];
  if (leftovers.length > 0)
    console.log(`\n  ✘ A test has left ${leftovers.join(', ')} behind. Give its node a data option, or data: 'none'.`);
  return (results[0]?.exitCode ?? (skipped.length > 0 ? 0 : 1)) || Math.min(leftovers.length, 1);
}

/** Returns the checkout's default state directories. A test that gets the same port later would load their keys. */
function defaultDirectories(): Set<string> {
  return new Set(globSync('keyval-data/*', { cwd: root }));
}

interface GroupResult {
  readonly exitCode: number;
  /** The lines that ava printed while the tests ran. */
  readonly progress: readonly string[];
  /** ava's closing report, which is held back so that the other groups' output does not bury it. */
  readonly report: readonly string[];
}

async function runGroup(group: Group): Promise<GroupResult> {
  const startMs = performance.now();
  const progress: string[] = [];
  const report: string[] = [];
  const onLine = (printed: string): void => {
    const line = printed.replace(BATCH_PREFIX, '');
    if (CONFIG_NOTICE.test(line)) return;
    const isReport = report.length > 0 || stripVTControlCharacters(line) === '  ─';
    (isReport ? report : progress).push(line);
    if (!isReport) console.log(line);
  };
  const env = { TEST_GROUP: JSON.stringify({ ...group, resultLog }) };
  const exitCode = await runScript(AVA, { signal, onLine, env, nice: group.nice });
  const seconds = Math.round((performance.now() - startMs) / 1000);
  return {
    exitCode,
    progress,
    report: [`The ${group.name} files (${group.batches.flat().length}) took ${seconds} s.`, ...report],
  };
}
