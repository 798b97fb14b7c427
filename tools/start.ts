/**
 * `npm start`: three nodes as three processes on this machine, until Ctrl-C. A node that ends is restarted.
 * Exit codes: 0 stopped on request (Ctrl-C, SIGTERM, SIGHUP, the end of npm), 1 the cluster could not start or
 * no node is left, 2 wrong options.
 */
import { fileURLToPath } from 'node:url';
import { runTool } from './options.ts';
import { startTool } from './start/options.ts';
import { run } from './start/run.ts';
import { stopSignal } from './start/stop-signal.ts';

const root = fileURLToPath(new URL('..', import.meta.url));
await runTool(startTool, (options) => run(root, options, stopSignal()));
