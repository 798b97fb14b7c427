/**
 * `npm run bench -- deadlock`: measures the latency and CPU cost of deadlock detection on three real nodes while many
 * lock requests are waiting.
 *
 * All requests wait in one partition. Times are in periods of the detector, which last 1 s. CPU time is the sum over
 * the nodes' main threads, including idle work. The stall is the most CPU time that a node used between two 10 ms
 * timers. A chain is the worst case: every request could be part of a cycle, so each full search transfers all of them.
 */

import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../src/index.ts';
import { DEFAULT_DEADLOCK_PERIOD_MS as PERIOD_MS } from '../../src/node/settings.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { currentMachine, digits, machineText, table } from '../figures.ts';
import { integer, integers, runTool, someOf } from '../options.ts';
import { until } from '../until.ts';
import { loadBetween, probeArguments } from './loop-probe.ts';
import { type CrowdShape, crowdKey, crowdShapes, deadlockPair, formCrowd } from './wait-crowds.ts';

const PERIODS_MAX = 3;
/** The number of periodic deadlock scans over which the benchmark measures CPU usage while there is no deadlock. */
const QUIET_PERIODS = 5;
const GIVE_UP_MS = 30_000;
const COLUMNS = [
  'shape',
  'waits',
  'unrelated (periods)',
  'through (periods)',
  'CPU ms/period',
  'stall ms',
  'stall CPU ms',
];

await runTool(
  {
    name: 'bench -- deadlock',
    about:
      'Measures deadlock detection in a partition with many waiting lock requests, for deadlocks that do and do not involve them.',
    options: {
      shapes: someOf('shapes of the wait-for graph', crowdShapes),
      waits: integers('numbers of waiting lock requests', [10_000, 100_000], 130_000),
      port: integer('the first port to try', 25_700, 1, 65_000),
    },
    notes: `CPU time is the sum over the main threads of the three nodes. A stall is the longest pause of an event loop on any node.
The exit code is 1 if an unrelated deadlock lasts more than ${PERIODS_MAX} periods or a wait outside a deadlock fails.`,
  },
  async ({ shapes, waits, port }) => {
    const rows: string[][] = [];
    let isPassed = true;
    for (const shape of shapes) {
      for (const count of waits) {
        const { figures, isRight } = await measure(shape, count, port);
        rows.push([shape, `${count}`, ...figures.map(digits)]);
        isPassed &&= isRight;
        process.stderr.write(`measured: ${rows.at(-1)?.join(' ')}\n`);
      }
    }
    process.stdout.write(`${table(COLUMNS, rows)}\n${machineText(currentMachine())}\n`);
    return isPassed ? 0 : 1;
  },
);

async function measure(
  shape: CrowdShape,
  waits: number,
  port: number,
): Promise<{ figures: number[]; isRight: boolean }> {
  await using stack = new AsyncDisposableStack();
  const folder = stack.use(mkdtempDisposableSync(join(tmpdir(), 'keyval-probe-'))).path;
  const cluster = stack.use(await startBuiltCluster({ port, execArgv: probeArguments(folder) }));
  const open = async (name: string): Promise<Client> =>
    stack.use(await cluster.connect({ name, leaseMs: 60_000, timeoutMs: 60_000 }));
  const client = await open('pair');
  const untilWaiting = (count: number): Promise<void> =>
    until(async () => (await waitsAt(client)) >= count, { timeoutMs: 120_000 });
  const crowd = await cluster.whileServing(formCrowd({ connect: open, untilWaiting }, shape, waits));
  await sleep(2 * PERIOD_MS);
  const quietFromMs = Date.now();
  await sleep(QUIET_PERIODS * PERIOD_MS);
  const quietUntilMs = Date.now();
  const unrelated = await periodsUntilDeadlock(
    deadlockPair(client, [crowdKey('a'), crowdKey('b')]).then(([error]) => error),
  );
  const through = await periodsUntilDeadlock(crowd.blocker.waitFor(crowd.lastKey));
  const { cpuMs } = loadBetween(folder, quietFromMs, quietUntilMs);
  const { stallMs, stallCpuMs } = loadBetween(folder, quietFromMs, Date.now());
  return {
    figures: [unrelated, through, cpuMs / QUIET_PERIODS, stallMs, stallCpuMs],
    isRight: unrelated <= PERIODS_MAX && Number.isFinite(through) && crowd.errors.length === 0,
  };
}

async function waitsAt(client: Client): Promise<number> {
  const { nodes } = await client.status();
  return nodes.reduce((sum, node) => sum + (node.state === 'up' ? node.waiters : 0), 0);
}

/** Returns the time until a lock request fails with KV_DEADLOCK, in scan intervals, or Infinity if it does not. */
async function periodsUntilDeadlock(outcome: Promise<{ code: string } | null | undefined>): Promise<number> {
  const startMs = performance.now();
  const error = await Promise.race([outcome, sleep(GIVE_UP_MS, null, { ref: false })]);
  return error?.code === 'KV_DEADLOCK' ? (performance.now() - startMs) / PERIOD_MS : Number.POSITIVE_INFINITY;
}
