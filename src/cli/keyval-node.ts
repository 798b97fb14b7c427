/** The entry point of the `keyval-node` executable, which runs one cluster node. */
import { restartWithTuning } from '../io/process/tuned-restart.ts';
import { watchParentProcess } from './shared/parent-process.ts';
import { exitOnEarlySignal } from './shared/stop-signals.ts';

restartWithTuning();
watchParentProcess();
exitOnEarlySignal();
// The program is imported only after `watchParentProcess` has recorded the parent processes, because a parent could
// exit during the slow import.
const { program } = await import('./node/program.ts');
process.exit(await program(process.argv.slice(2)));
