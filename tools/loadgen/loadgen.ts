/**
 * `npm run loadgen`: sends a random mix of operations to a cluster, and reports throughput and latency. Ctrl-C, SIGTERM
 * and SIGHUP stop the run early and print the results so far.
 */
import { runTool } from '../options.ts';
import { checkOptions, loadTool } from './options.ts';
import { exitCodeOf, reportText } from './report.ts';
import { runLoad } from './run.ts';

/** If this variable is 1, increments skip their lock, so that a test can show that `--verify` detects lost updates. */
const SKIP_LOCK_VARIABLE = 'KEYVAL_LOADGEN_SKIP_LOCK';

/** Returns an AbortSignal that aborts on the first OS signal. Later ones are ignored, because npm sends duplicates. */
function stopSignal(): AbortSignal {
  const controller = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => controller.abort());
  return controller.signal;
}

await runTool(loadTool, async (options) => {
  checkOptions(options);
  const skipLock = process.env[SKIP_LOCK_VARIABLE] === '1';
  const report = await runLoad(options, { stop: stopSignal(), terminal: process.stderr, skipLock });
  process.stdout.write(`${options.output === 'json' ? JSON.stringify(report, null, 2) : reportText(report)}\n`);
  return exitCodeOf(report);
});
