/** Configures ava for the group of files that tools/test.ts passes in `TEST_GROUP`. `npx ava` uses package.json. */
import { relative } from 'node:path';
import type { Group } from './groups.ts';
import { type AvaEvent, ThreadObserver } from './observer.ts';
import { saveResult } from './results.ts';

/** The time that a test file has to exit. It is shorter than every group's idle limit. */
const EXIT_LIMIT_MS = 150_000;

const group: Group & { resultLog: string | null } = JSON.parse(process.env.TEST_GROUP as string);
const { batches, serialFiles, concurrency, idleLimit, resultLog } = group;
// The list is long, and the tests' processes would inherit it.
delete process.env.TEST_GROUP;

const threads = new Map(batches.map((batch) => [batch[0], new ThreadObserver(batch)]));

/** Saves the result of each file that ends. If the run is stopped, it names the files that have not ended. */
async function observeRun({ events }: { events: AsyncIterable<AvaEvent> }): Promise<void> {
  process.once('SIGTERM', () => {
    for (const [file, { isRunning }] of threads)
      if (isRunning) console.log(`  ✘ ${file} had not ended when the run was stopped`);
    process.kill(process.pid, 'SIGTERM');
  });
  for await (const event of events) {
    const results = threads.get(relative('.', event.testFile ?? ''))?.onEvent(event) ?? [];
    if (resultLog !== null) for (const result of results) saveResult(resultLog, result);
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
    ['./tools/test/loop-delay.ts', Object.fromEntries([...threads].map(([file, { delay }]) => [file, delay.memory]))],
    ['./tools/test/serial.ts', serialFiles],
    ['./tools/test/batch.ts', batches],
  ],
  nonSemVerExperiments: { observeRunsFromConfig: true },
  observeRun,
};

export default config;
