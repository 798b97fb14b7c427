/** The program that the guard runs when `keyval lock` has died. It ends the job before the lease expires. */
import { errorsWritten, note, surviveClosedPipes } from '../shared/streams.ts';
import { describeProcesses, type JobIdentity, JobProcesses } from './job-processes.ts';
import { FORWARDED } from './signals.ts';

surviveClosedPipes();
// The sender that killed keyval may keep signalling its process group.
for (const signal of FORWARDED) process.on(signal, () => undefined);

const job = new JobProcesses(JSON.parse(process.argv[2] ?? '') as JobIdentity);
if (!job.isGone()) {
  const survivors = await job.terminate();
  if (survivors.length === 0) note('keyval lock was killed while its job was running, so the job has been ended');
  else note(`keyval lock was killed, and ${describeProcesses(survivors)} of its job could not be ended`);
  await errorsWritten();
}
