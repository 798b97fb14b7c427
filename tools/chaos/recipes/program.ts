/** The entry point of a client process in the recipes scenario. */
import { runClientProcess } from '../locks/client-process.ts';
import { Workload } from './workload.ts';

await runClientProcess((client, journal, task, control) => new Workload(client, journal, task, control).run());
