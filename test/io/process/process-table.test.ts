/** The process table, read from /proc and from `ps`. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { findProcess, listProcesses, listProcessesWithPs } from '../../../src/io/process/process-table.ts';
import { needs } from '../../helpers/needs.ts';

for (const [source, list, check] of [
  ['/proc', listProcesses, needs('linux')],
  ['ps', listProcessesWithPs, needs('ps')],
] as const) {
  check(
    `the process table (read from ${source}) lists a child's parent, group and state until the child exits`,
    async (t) => {
      const child = spawn('sleep', ['60'], { detached: true, stdio: 'ignore' });
      t.teardown(() => child.kill('SIGKILL'));
      const find = (pid = child.pid) => list().find((info) => info.pid === pid);
      t.like(find(), { parent: process.pid, group: child.pid, session: child.pid, isStopped: false });
      t.true((find()?.started ?? Number.NaN) >= (find(process.pid)?.started ?? Number.NaN));
      child.kill('SIGSTOP');
      while (!find()?.isStopped) await delay(10);
      child.kill('SIGKILL');
      await once(child, 'exit');
      t.is(find(), undefined);
    },
  );
}

needs('linux')('findProcess parses the /proc entry of a process whose name has spaces and parentheses', async (t) => {
  const script = "printf 'a) b (c' >/proc/$$/comm; trap '' INT; echo ready; read line";
  const child = spawn('sh', ['-c', script]);
  t.teardown(() => child.kill('SIGKILL'));
  await once(child.stdout, 'data');
  t.like(findProcess(child.pid as number), { parent: process.pid, ignoredSignals: 0b10 });
});
