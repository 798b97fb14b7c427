/** The entry point of the `keyval` executable, the command-line client. */
import { rememberInheritedDescriptors } from '../io/process/inherited-descriptors.ts';
import { keepTerminalSettings } from '../io/process/terminal.ts';
import { watchParentProcess } from './shared/parent-process.ts';

rememberInheritedDescriptors();
watchParentProcess();
// All other modules are loaded after the descriptors are recorded. Merely importing node:util, node:process or yargs
// opens the standard streams, and their new descriptors would pass for inherited ones.
const { reportFailure } = await import('./shared/failure.ts');
const { flushStderr, surviveClosedPipes } = await import('./shared/streams.ts');
surviveClosedPipes();
process.on('uncaughtException', (error) => process.exit(reportFailure('keyval', error)));
const { program } = await import('./program.ts');
const exitCode = await program(process.argv.slice(2)).catch((error: unknown) => reportFailure('keyval', error));
await flushStderr();
keepTerminalSettings();
// Exit explicitly, so that pending connection attempts do not keep the process alive.
process.exit(exitCode);
