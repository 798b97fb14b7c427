/**
 * Terminates the command started by `keyval lock`, and its descendants, before the lock's lease expires. The guard
 * process (guard.ts) runs this script if `keyval lock` itself has died.
 */
import { flushStderr, note, surviveClosedPipes } from '../shared/streams.ts';
import { describeProcesses, type JobIdentity, JobProcesses } from './job-processes.ts';
import { FORWARDED } from './signals.ts';

surviveClosedPipes();
// Ignore signals: the process that killed keyval may keep signalling its process group.
for (const signal of FORWARDED) process.on(signal, () => undefined);

const job = new JobProcesses(JSON.parse(process.argv[2] ?? '') as JobIdentity);
if (!job.isGone()) {
  const survivors = await job.terminate();
  if (survivors.length === 0) note('keyval lock was killed while its job was running, so the job has been ended');
  else note(`keyval lock was killed, and ${describeProcesses(survivors)} of its job could not be ended`);
  await flushStderr();
}
