/** `npm run bench -- schedules`: the memory of idle schedules and the CPU time of a run, here and in two releases. */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Child } from '../child.ts';
import { root } from '../cluster/checkout.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { digits, table } from '../figures.ts';
import { decimal, flag, integer, runTool } from '../options.ts';
import { extract, NEWEST_RELEASE } from '../upgrade/versions.ts';
import { agentArg, settlingArgs, type Usage } from './gc-watch.ts';

const PROCESSES = 3;
const YEAR_MS = 365 * 86_400_000;
/** The number of periods in which the CPU time is measured. As many precede them as a warm-up. */
const PERIODS = 3;

type Process = Pick<Child, 'ask'>;

interface Settings {
  readonly schedules: number;
  readonly seconds: number;
  readonly port: number;
}

async function sumOf<T>(processes: readonly Process[], question: string, read: (answer: T) => number): Promise<number> {
  const answers = await Promise.all(processes.map((one) => one.ask<T>(question)));
  return answers.reduce((sum, answer) => sum + read(answer), 0);
}

/** Returns the average memory of the processes after a garbage collection, in MiB. */
async function memoryOf(processes: readonly Process[]): Promise<number> {
  const bytes = await sumOf<Usage>(processes, 'memory', (usage) => usage.heapBytes + usage.arrayBufferBytes);
  return bytes / processes.length / 2 ** 20;
}

function cpuMsOf(processes: readonly Process[]): Promise<number> {
  return sumOf<NodeJS.CpuUsage>(processes, 'cpu', ({ user, system }) => (user + system) / 1000);
}

/** Returns the cells of one row of the report. */
async function measure(checkout: string, { schedules: count, seconds, port }: Settings): Promise<string[]> {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await startBuiltCluster({ port, checkout, execArgv: [...settlingArgs, agentArg] }));
  const options = { args: [join(checkout, '.dist', 'index.js'), ...cluster.endpoints], execArgv: settlingArgs };
  const entry = new URL('./schedule-process.ts', import.meta.url);
  const clients = Array.from({ length: PROCESSES }, () => stack.use(new Child(entry, options)));
  const everyMs = seconds * 1000;
  const start = async (question: object, periods: number): Promise<void> => {
    await Promise.all(clients.map((client) => client.ask(question)));
    await sleep(periods * everyMs);
  };
  const memory = (): Promise<[number, number]> => Promise.all([memoryOf(clients), memoryOf(cluster.nodes)]);
  const work = async (): Promise<number[]> => [
    await sumOf<number>(clients, 'runs', Number),
    await cpuMsOf(clients),
    await cpuMsOf(cluster.nodes),
  ];

  // The warm-up loads the code, and attaches the sessions to all partitions.
  await start({ prefix: 'warm-up', count: Math.min(count, 100), everyMs: YEAR_MS }, 1);
  await start({ prefix: 'none', count: 0, everyMs }, 1);
  const empty = await memory();
  await start({ prefix: 'idle', count, everyMs: YEAR_MS }, PERIODS);
  const idle = await memory();
  await start({ prefix: 'busy', count, everyMs }, PERIODS);
  const before = await work();
  await sleep(PERIODS * everyMs);
  const [runs = 0, ...cpuMs] = (await work()).map((figure, index) => figure - (before[index] as number));
  return [
    ...idle.map((mib, index) => `${digits(mib)} (${digits(mib - (empty[index] as number))})`),
    ...cpuMs.map((ms) => digits(ms / runs)),
    `${runs}`,
  ];
}

await runTool(
  {
    name: 'bench -- schedules',
    about: `Runs the same schedules in ${PROCESSES} processes on three nodes. The comparison with the newest release needs the git history.`,
    options: {
      schedules: integer('the number of schedules', 1000),
      seconds: decimal('the interval of the schedules that run', 8),
      alone: flag('measure only this checkout'),
      port: integer('the first port to try', 25_660, 1, 65_000),
    },
  },
  async (settings) => {
    const rows = [['this checkout', ...(await measure(root, settings))]];
    if (!settings.alone) {
      await using release = await extract(NEWEST_RELEASE, tmpdir(), ['.']);
      rows.push([NEWEST_RELEASE, ...(await measure(release.root, settings))]);
    }
    const memory = ['client', 'node'].map((role) => `idle ${role}, MiB (for schedules)`);
    console.log(table(['version', ...memory, 'clients, ms per run', 'nodes, ms per run', 'runs'], rows));
    return 0;
  },
);
