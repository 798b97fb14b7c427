/**
 * `npm run loadgen`: sends a random mix of operations to a cluster, and reports throughput and latency. Ctrl-C, SIGTERM
 * and SIGHUP stop the run early and print the results so far.
 */
import { runTool } from '../options.ts';
import { checkOptions, loadTool } from './options.ts';
import { exitCodeOf, reportText } from './report.ts';
import { runLoad } from './run.ts';

/** Set to 1, increments leave their lock out, so that a test sees `--verify` find lost updates. */
const SKIP_LOCK_VARIABLE = 'KEYVAL_LOADGEN_SKIP_LOCK';

/** Aborts with the first signal. Stopping takes bounded time, and npm forwards signals that came already: later ones change nothing. */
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
