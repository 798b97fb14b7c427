/**
 * Implements `.ci/run` after the installation; that script describes and validates the options. Results are saved in
 * .cache/ci/ under the hash of the working tree. The last line is `N passed, N failed`, and the exit code is 1 if
 * anything failed.
 */
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describeScope, isFullOnly } from './ci/scope.ts';
import { runStages, type Stage, summarize } from './ci/stages.ts';
import { failureReport, type Tally, tallyMutants, tallySmoke } from './ci/tally.ts';
import { treeHash } from './ci/tree-hash.ts';
import { root } from './cluster/checkout.ts';
import { saveResult } from './test/results.ts';
import { interruptionSignal, runScript } from './test/run-script.ts';
import { testFiles } from './test/selection.ts';
import { recordedTimes } from './test/times.ts';

const has = (option: string): boolean => process.argv.includes(option);
const [isFull, resume, failed] = [has('--full'), has('--resume'), has('--failed')];
const signal = interruptionSignal();
const folder = join(root, '.cache', 'ci');
const tree = treeHash(root);
const log = join(folder, `${tree}.ndjson`);
/** Lines that are repeated before the summary. */
const closing: string[] = [];

const stages: Stage[] = [
  { ...checkStage('build, lint and types', 'npm test -- --checks-only', tallyExit), isPrerequisite: true },
  testStage('npm test', false),
  testStage('npm run test:slow', true),
  checkStage('smoke run', 'node tools/smoke.ts', tallySmoke),
  ...(isFull ? [checkStage('mutants', 'npm run --silent mutants:slice', tallyMutants)] : []),
];

mkdirSync(folder, { recursive: true });
if (!isFull) closing.push(describeScope([...testFiles(false), ...testFiles(true)], recordedTimes()));
if (resume || failed)
  closing.push(
    existsSync(log)
      ? `The summary includes the saved results of tree ${tree}.`
      : `No results were saved for tree ${tree}. Results apply only until a file changes.`,
  );
await runStages(stages, { log, resume, failed, signal });
const summary = summarize(stages, log);
if (signal.aborted) closing.push(`The run was stopped by ${signal.reason}.`);
if (treeHash(root) !== tree) {
  rmSync(log, { force: true });
  closing.push('Files changed during the run, so its results were not saved.');
}
console.log(['', ...closing, '', summary.text].join('\n'));
process.exitCode = summary.failed === 0 ? 0 : 1;

function testStage(title: string, isSlow: boolean): Stage {
  return {
    title,
    names: testFiles(isSlow).filter((file) => isFull || !isFullOnly(file)),
    async run(files) {
      const list = join(folder, 'files.txt');
      writeFileSync(list, files.join('\n'));
      const { output, exitCode } = await execute(title, [...title.split(' '), '--', '--list', list, '--results', log]);
      closing.push(...failureReport(output));
      return exitCode;
    },
  };
}

/** Returns a stage that has one result, which `tally` reads from the command's output. */
function checkStage(name: string, command: string, tally: (output: string, exitCode: number) => Tally): Stage {
  return {
    title: name,
    names: [name],
    async run() {
      const { output, exitCode } = await execute(name, command.split(' '));
      const counts = tally(output, exitCode);
      const marked = output.match(/(?<=^ *✘ ).*/gm) ?? [];
      const failures = Array.from({ length: counts.failed }, (_, index) => marked[index] ?? `'${command}' failed`);
      if (!signal.aborted) saveResult(log, { name, passed: counts.passed, failures });
      closing.push(...counts.closing);
      return exitCode;
    },
  };
}

function tallyExit(_output: string, exitCode: number): Tally {
  return { passed: 0, failed: exitCode === 0 ? 0 : 1, closing: [] };
}

async function execute(title: string, [program, ...args]: string[]): Promise<{ output: string; exitCode: number }> {
  console.log(`\n══ ${title} ══\n`);
  const startMs = performance.now();
  const lines: string[] = [];
  const onLine = (line: string): void => {
    lines.push(line);
    console.log(line);
  };
  const exitCode = await runScript(args, { program, signal, onLine });
  closing.push(`The stage '${title}' took ${Math.round((performance.now() - startMs) / 1000)} s.`);
  return { output: lines.join('\n'), exitCode };
}
