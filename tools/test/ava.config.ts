/** Configures ava for the group of files that tools/test.ts passes in `TEST_GROUP`. `npx ava` uses package.json. */
import { relative } from 'node:path';
import type { ObservedRun } from 'ava/internal';
import { BATCH_MARK, type Group } from './groups.ts';

/** The time that a test file has to exit. It is shorter than every group's idle limit. */
const EXIT_LIMIT_MS = 150_000;

const { batches, concurrency, idleLimit }: Group = JSON.parse(process.env.TEST_GROUP as string);
// The list is long, and the tests' processes would inherit it.
delete process.env.TEST_GROUP;

/**
 * Prints the details of each failed test immediately, because ava prints them only after the last file. If the run is
 * stopped, it names the files that have not ended.
 */
async function printFailures({ events }: ObservedRun): Promise<void> {
  const running = new Set<string>();
  process.once('SIGTERM', () => {
    for (const file of running) console.log(`  ✘ ${relative('.', file)} had not ended when the run was stopped`);
    process.kill(process.pid, 'SIGTERM');
  });
  for await (const event of events) {
    if (event.type === 'selected-test') running.add(event.testFile);
    // ava's types omit the file of a failed worker.
    if (/^worker-(finished|failed)$/.test(event.type)) running.delete((event as { testFile: string }).testFile);
    if (event.type !== 'test-failed') continue;
    const { err, testFile, title } = event;
    const details = (err.type === 'ava' ? err.formattedDetails : []) as { label: string; formatted: string }[];
    const lines = [
      title.startsWith(BATCH_MARK) ? title : `${relative('.', testFile)}: ${title}`,
      ...details.flatMap(Object.values),
      err.stack,
    ];
    console.log(lines.join('\n').replace(/^/gm, '    │ '));
  }
}

const files = batches.map(([file]) => file);
const indexOf = (path: string): number => files.indexOf(relative('.', path));

const config: object = {
  extensions: ['ts'],
  files,
  concurrency,
  timeout: idleLimit,
  sortTestFiles: (one: string, other: string) => indexOf(one) - indexOf(other),
  require: [
    './tools/test/resolver.ts',
    ['./tools/test/stopwatch.ts', process.env.TEST_RUN_FOLDER, new Int32Array(new SharedArrayBuffer(4))],
    ['./tools/test/exit-watch.ts', EXIT_LIMIT_MS],
    ['./tools/test/batch.ts', batches],
  ],
  nonSemVerExperiments: { observeRunsFromConfig: true },
  observeRun: printFailures,
};

export default config;
