/** The restart policy of `npm start`, with stand-ins for the nodes. */

import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { freeAddresses } from '../../../tools/cluster/addresses.ts';
import type { ClusterNode } from '../../../tools/cluster/cluster-node.ts';
import { supervise } from '../../../tools/start/supervisor.ts';
import { until } from '../../../tools/until.ts';
import { clusterFor } from '../../helpers/process-cluster.ts';
import { freePortFor } from './ports.ts';

const entry = fileURLToPath(new URL('../cluster/fake-node.ts', import.meta.url));

async function startSupervised(t: ExecutionContext, nodes: number, delayMs = 1) {
  delete process.env.FAKE_NODE;
  const cluster = clusterFor(t, { entry, addresses: await freeAddresses(nodes, await freePortFor(nodes)) });
  const controller = new AbortController();
  t.teardown(() => controller.abort());
  await cluster.start();
  const reports: string[] = [];
  const done = supervise(cluster, { delayMs, signal: controller.signal, report: (text) => reports.push(text) });
  const first = (): ClusterNode => cluster.node(0);
  /** Signals the first node and returns the next `count` reports. */
  const kill = async (signal: NodeJS.Signals, count: number): Promise<string[]> => {
    process.kill(first().pid, signal);
    await until(() => reports.length >= count);
    return reports.splice(0);
  };
  return { cluster, controller, done, first, kill };
}

test.serial(
  'the supervisor restarts a node every time that the user kills it, and appends to the same log file',
  async (t) => {
    const { cluster, first, kill } = await startSupervised(t, 2);
    const other = cluster.node(1).pid;
    for (const signal of ['SIGKILL', 'SIGTERM', 'SIGKILL', 'SIGKILL'] as const) {
      const how = signal === 'SIGKILL' ? 'signal SIGKILL' : 'exit code 0';
      t.deepEqual(await kill(signal, 2), [
        `Node ${first().address} exited with ${how}. Restarting it in 0.001 s.`,
        `Node ${first().address} is ready again as process ${first().pid}.`,
      ]);
    }
    t.is(first().logTail().split('\n').length, 5);
    t.is(cluster.node(1).pid, other);
  },
);

test.serial('a node that cannot start stays down after three attempts, and the others keep running', async (t) => {
  const { done, first, kill } = await startSupervised(t, 2);
  process.env.FAKE_NODE = `${first().address}=refuses`;
  const [, second = '', third = '', last = ''] = await kill('SIGKILL', 4);
  t.regex(second, /could not start .*no such peer.*Restarting it in 0.002 s/s);
  t.regex(third, /Restarting it in 0.004 s/);
  t.regex(last, /no such peer.*failed 3 times in a row and will not be restarted/s);
  t.is(await Promise.race([done, delay(50, 'still supervising')]), 'still supervising');
});

test.serial('the supervisor gives up on a node that keeps crashing, and ends when no node is left', async (t) => {
  const { done, kill } = await startSupervised(t, 1);
  await kill('SIGUSR2', 2);
  await kill('SIGUSR2', 2);
  t.regex((await kill('SIGUSR2', 1)).join(), /signal SIGUSR2.*will not be restarted/s);
  await done;
});

test.serial('stopping the supervisor cancels a pending restart', async (t) => {
  const { controller, done, first, kill } = await startSupervised(t, 1, 600_000);
  const killed = first().pid;
  await kill('SIGKILL', 1);
  controller.abort();
  await done;
  await delay(10);
  t.is(first().pid, killed);
});
