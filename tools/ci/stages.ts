/** Runs the stages of `.ci/run` whose results are due, and summarizes all saved results. */
import { rmSync } from 'node:fs';
import { type Result, readResults, saveResult } from '../test/results.ts';

export interface Stage {
  readonly title: string;
  /** The names of the stage's results: its test files, or only its title. */
  readonly names: readonly string[];
  /** Whether the later stages run only if this one has passed. */
  readonly isPrerequisite?: boolean;
  /** Runs some of the names, saves the result of each that ends, and returns an exit code. */
  run(names: readonly string[]): Promise<number>;
}

export interface StageOptions {
  /** The path of the log of results. */
  readonly log: string;
  /** Runs what has no saved result. */
  readonly resume: boolean;
  /** Repeats what has failed. Without either option, the saved results are deleted and everything runs. */
  readonly failed: boolean;
  readonly signal: AbortSignal;
}

export async function runStages(
  stages: readonly Stage[],
  { log, resume, failed, signal }: StageOptions,
): Promise<void> {
  if (!resume && !failed) rmSync(log, { force: true });
  let results = readResults(log);
  const isPassed = (name: string): boolean => results.get(name)?.at(-1)?.failures.length === 0;
  const isDue = (name: string): boolean => (results.has(name) ? failed && !isPassed(name) : resume || !failed);
  for (const { title, names, isPrerequisite, run } of stages) {
    const due = names.filter(isDue);
    const exitCode = due.length === 0 ? 0 : await run(due);
    if (signal.aborted) return;
    results = readResults(log);
    // If no result explains the exit code, none of them can be trusted.
    if (exitCode !== 0 && due.every(isPassed))
      for (const name of due) saveResult(log, { name, passed: 0, failures: [`${title} exited with ${exitCode}`] });
    if (isPrerequisite && (exitCode !== 0 || !names.every(isPassed))) return;
  }
}

/** Returns the report, whose last line is `N passed, N failed`. An empty or incomplete stage counts as a failure. */
export function summarize(stages: readonly Stage[], log: string): { text: string; failed: number } {
  const results = readResults(log);
  const lines: string[] = [];
  let [passed, failed] = [0, 0];
  for (const { title, names } of stages) {
    const failedBefore = failed;
    const details: string[] = [];
    const finished = names.filter((name) => results.has(name));
    for (const name of finished) {
      const attempts = results.get(name) as Result[];
      const last = attempts.at(-1) as Result;
      passed += last.passed;
      failed += last.failures.length;
      details.push(...last.failures.map((failure) => `  ✘ ${name}: ${failure}`));
      const earlier = attempts.slice(0, -1).flatMap(({ failures }) => failures);
      details.push(...earlier.map((failure) => `  --failed repeated ${name} after this failure: ${failure}`));
    }
    if (names.length === 0) {
      failed += 1;
      details.push('  ✘ the stage has no test files');
    }
    if (finished.length < names.length) {
      failed += 1;
      details.push(
        `  ✘ ${names.length - finished.length} of ${names.length} results are missing; continue with --resume`,
      );
    }
    lines.push(`${title}: ${failed === failedBefore ? 'ok' : 'FAILED'}`, ...details);
  }
  return { text: [...lines, `${passed} passed, ${failed} failed`].join('\n'), failed };
}
