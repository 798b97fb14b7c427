/** Divides the test files between `.ci/run`, which tests the product within a CPU budget, and `.ci/run --full`. */
import type { Times } from '../test/times.ts';

/** The limit for the recorded CPU time of the files of `.ci/run`. A test enforces it. */
export const BUDGET_CPU_SECONDS = 3600;

/** The starts of the paths in test/tools/ whose tests concern the product more than the tool. */
export const PRODUCT_PATHS: readonly string[] = [
  'test/tools/chaos/bad-disk.',
  'test/tools/chaos/durability.',
  'test/tools/chaos/full-disk.',
  'test/tools/chaos/service-run.',
  'test/tools/chaos/stalled-syncs.',
  'test/tools/counts/',
  'test/tools/incidents/',
  'test/tools/package.',
  'test/tools/simulate/',
  'test/tools/upgrade-beside-old-nodes.',
  'test/tools/upgrade-from-newest-release.',
];

/** The slow files that only `--full` runs. The first matching pattern names the subject. */
const FULL_ONLY: readonly (readonly [subject: string, pattern: RegExp])[] = [
  ['benchmarks', /^test\/(tools\/bench|native-free-bench\/)/],
  ['other upgrade tests', /^test\/(tools\/upgrade|examples\/released-manual)/],
  ['other chaos scenarios', /^test\/tools\/chaos\//],
  ['other ways to install and run the package', /^test\/tools\/package/],
  ['launchers', /^test\/tools\/(launchers|start)/],
  ['hostile traffic and fuzzing', /^test\/(hostile|tools\/fuzz)\//],
  ['other tools', /^test\/tools\//],
];

function subjectOf(file: string): string | undefined {
  if (!file.endsWith('.slow.test.ts') || PRODUCT_PATHS.some((path) => file.startsWith(path))) return undefined;
  return FULL_ONLY.find(([, pattern]) => pattern.test(file))?.[0];
}

export function isFullOnly(file: string): boolean {
  return subjectOf(file) !== undefined;
}

/** Adds up the recorded CPU times. A file without a time counts as zero. */
export function cpuSecondsOf(files: readonly string[], times: Times): number {
  return Math.round(files.reduce((sum, file) => sum + (times[file]?.[1] ?? 0), 0));
}

/** Describes how much of the budget `.ci/run` uses, which slow files have no time, and what it leaves out. */
export function describeScope(files: readonly string[], times: Times): string {
  const included = files.filter((file) => !isFullOnly(file));
  const untimed = included.filter((file) => file.endsWith('.slow.test.ts') && times[file] === undefined);
  return [
    `The files of this run use ${cpuSecondsOf(included, times)} of ${BUDGET_CPU_SECONDS} recorded CPU seconds.`,
    ...untimed.map((file) => `  ${file} has no time in tools/test/times.json`),
    'Left out, for .ci/run --full:',
    ...Array.from(
      Map.groupBy(files.filter(isFullOnly), subjectOf),
      ([subject, own]) => `  ${subject} (files: ${own.length}, CPU seconds: ${cpuSecondsOf(own, times)})`,
    ),
    '  the slice of the mutants',
  ].join('\n');
}
