/**
 * `npm start`: runs a local cluster, by default three node processes, until Ctrl-C. A node that exits is restarted.
 *
 * Exit codes: 0 after a requested stop (Ctrl-C, SIGTERM, SIGHUP, or npm exiting); 1 if the cluster could not start or
 * all nodes failed; 2 for invalid options.
 */
import { fileURLToPath } from 'node:url';
import { runTool } from './options.ts';
import { startTool } from './start/options.ts';
import { run } from './start/run.ts';
import { stopSignal } from './start/stop-signal.ts';

const root = fileURLToPath(new URL('..', import.meta.url));
await runTool(startTool, (options) => run(root, options, stopSignal()));
