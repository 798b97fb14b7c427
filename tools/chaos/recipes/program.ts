/** The entry point of a client process in the recipes scenario. It is controlled like those of the lock scenario. */
import { clockFrom } from '../../loadgen/clock.ts';
import { connectFrom } from '../client.ts';
import { Journal } from '../locks/journal.ts';
import type { ProgramAnswer, ProgramRequest, ProgramTask } from '../locks/program.ts';
import { retryUntil } from '../retry.ts';
import { Workload } from './workload.ts';

const CONNECT_MS_MAX = 120_000;
const CONNECT_AGAIN_MS = 200;

function reply(answer: ProgramAnswer): void {
  process.send?.(answer);
}

const task = JSON.parse(process.argv[2] as string) as ProgramTask;
const { endpoints, host, name, life, leaseMs, login } = task;
process.once('disconnect', () => process.exit());
const journal = new Journal({ path: task.journal, life, nowNs: clockFrom(BigInt(task.originNs)) });
const connect = (): ReturnType<typeof connectFrom> => connectFrom(host, endpoints, name, { leaseMs, login });
const client = await retryUntil(connect, performance.now() + CONNECT_MS_MAX, CONNECT_AGAIN_MS);
if (client === null) throw new Error('no node accepted the connection');
const workload = new Workload(client, journal, task);
process.on('message', (request: ProgramRequest) => {
  if (request === 'end') workload.stop();
  else workload.onNextGrant(() => reply('holding'));
});
reply('connected');
await workload.run();
await client.close();
journal.close();
reply('ended');
process.disconnect();
