/** The entry point of the `keyval` executable, the command-line client. */
import { rememberInheritedDescriptors } from '../io/process/inherited-descriptors.ts';
import { keepTerminalSettings } from '../io/process/terminal.ts';
import { reportFailure } from './shared/failure.ts';
import { watchParentProcess } from './shared/parent-process.ts';
import { flushStderr, surviveClosedPipes } from './shared/streams.ts';

rememberInheritedDescriptors();
watchParentProcess();
surviveClosedPipes();
process.on('uncaughtException', (error) => process.exit(reportFailure('keyval', error)));
// Loaded after the descriptors are recorded, because yargs opens the standard streams when it is imported.
const { program } = await import('./program.ts');
const exitCode = await program(process.argv.slice(2)).catch((error: unknown) => reportFailure('keyval', error));
await flushStderr();
keepTerminalSettings();
// Exit explicitly, so that pending connection attempts do not keep the process alive.
process.exit(exitCode);
