/** The two measurements of the scale benchmark: many keys, and many clients that hold locks. */
import { setTimeout as delay } from 'node:timers/promises';
import { Child } from '../../child.ts';
import { digits, exceeds } from '../../figures.ts';
import { startLoops } from '../../load.ts';
import { processCpuMs, processUsage, untilIdle } from '../../proc.ts';
import { secondsFor } from '../sampling.ts';
import type { Figures } from '../store/comparison.ts';
import type { DataSet } from '../store/data-set.ts';
import type { HoldersRequest } from './holders.ts';
import type { System } from './system.ts';

const MIB = 1024 * 1024;
const PROBE_INTERVAL_MS = 10;
/** A keyval client can have six sockets, so this many clients stay below common limits on open files. */
const CLIENTS_PER_PROCESS = 1250;

/** The rows whose growth with the size is limited, and the smallest cost in each that is not noise. */
const COSTS: readonly (readonly [row: RegExp, resolution: number])[] = [
  [/^memory growth/, 4],
  [/^CPU time of/, 0.1],
];
const GROWTH_MAX = 12;

/** Returns the lost locks of two measurements, and the costs that grew faster than their tenfold size allows. */
export function faultsOf([small = {}, large = {}]: readonly Figures[]): string[] {
  const losses = [small, large].flatMap(({ 'lost locks': lost = 0 }) => (lost === 0 ? [] : `${lost} locks were lost`));
  const excesses = Object.entries(large).flatMap(([row, cost]) => {
    const [, resolution] = COSTS.find(([pattern]) => pattern.test(row)) ?? [];
    const before = small[row] as number;
    if (resolution === undefined || !exceeds(cost, GROWTH_MAX * Math.max(before, resolution))) return [];
    return `'${row}' grew from ${digits(before)} to ${digits(cost)}`;
  });
  return [...losses, ...excesses];
}

/** Fills the system, and then times a failover, the rebuilding of a replica and a restart. */
export async function measureKeys(system: System, data: DataSet): Promise<Figures> {
  // Writing the files would otherwise count as part of the import.
  if (system.name === 'keyval') data.ndjsonFile();
  if (system.name === 'redis') data.redisCommandsFile();
  const startMs = Date.now();
  const figures = await measureCost(system, 'the import', () => system.fill(data));
  figures['memory per key: bytes'] = ((figures['memory growth of a server: MiB'] as number) * MIB) / data.size;
  if (system.failOver !== undefined) figures['failover: s'] = await secondsFor(system.failOver.bind(system));
  figures['rebuilt replica: s'] = await secondsFor(() => system.rebuild());
  if (system.longestStepMs !== undefined) figures['longest step of a node: CPU ms'] = system.longestStepMs(startMs);
  await system.stop();
  figures['restart of all servers: s'] = await secondsFor(async () => {
    await system.start();
    await data.verifySample((key) => system.get(key));
  });
  figures['CPU time of the restart: s'] = processCpuMs(system.pids) / 1000;
  data.verifyCount(system.name, await system.countKeys());
  return figures;
}

export interface Crowd {
  readonly clients: number;
  readonly locksEach: number;
  /** How long the clients hold their locks before the failover, and again after it. */
  readonly holdMs: number;
}

/** Lets clients acquire and hold locks, and counts the locks that a failover loses. */
export async function measureHolders(system: System, { clients, locksEach, holdMs }: Crowd): Promise<Figures> {
  await using stack = new AsyncDisposableStack();
  const children = Array.from({ length: Math.ceil(clients / CLIENTS_PER_PROCESS) }, () =>
    stack.use(new Child(new URL('holders.ts', import.meta.url))),
  );
  const askAll = (request: HoldersRequest): Promise<number[]> =>
    Promise.all(children.map((child) => child.ask<number>(request)));
  await askAll({ type: 'count lost' });
  const startMs = Date.now();
  const figures = await measureCost(system, 'acquiring', async () => {
    for (const [index, child] of children.entries()) {
      const share = Math.min(CLIENTS_PER_PROCESS, clients - index * CLIENTS_PER_PROCESS);
      await child.ask({ type: 'acquire', system: system.name, endpoints: system.endpoints, clients: share, locksEach });
    }
  });
  const cpuMs = processCpuMs(system.pids);
  await delay(holdMs);
  figures['CPU time of holding: % of a core'] = (100 * (processCpuMs(system.pids) - cpuMs)) / holdMs;
  if (system.failOver !== undefined) {
    const startedMs = performance.now();
    figures['failover: s'] = await secondsFor(system.failOver.bind(system));
    await askAll({ type: 'write' });
    figures['until every client has written: s'] = (performance.now() - startedMs) / 1000;
    await delay(holdMs);
    figures['rebuilt replica: s'] = await secondsFor(() => system.rebuild());
  }
  if (system.longestStepMs !== undefined) figures['longest step of a node: CPU ms'] = system.longestStepMs(startMs);
  const noticed = (await askAll({ type: 'count lost' })).reduce((sum, count) => sum + count);
  figures['lost locks'] = Math.max(noticed, clients * locksEach - (await system.countLocks()));
  return figures;
}

/** Runs `work` beside a client that reads one key, and returns what the work costs the servers and that client. */
async function measureCost(system: System, title: string, work: () => Promise<void>): Promise<Figures> {
  const { pids } = system;
  await untilIdle(pids);
  const before = pids.map(processUsage);
  let longestMs = 0;
  const probe = startLoops(1, async () => {
    longestMs = Math.max(longestMs, 1000 * (await secondsFor(() => system.get('probe'))));
    await delay(PROBE_INTERVAL_MS);
  });
  const seconds = await secondsFor(work).finally(probe.stop);
  const growths = pids.map((pid, index) => processUsage(pid).residentBytes - (before[index]?.residentBytes ?? 0));
  return {
    [`${title}: s`]: seconds,
    [`CPU time of ${title}: s`]: (processCpuMs(pids) - before.reduce((sum, { cpuMs }) => sum + cpuMs, 0)) / 1000,
    [`longest read during ${title}: ms`]: longestMs,
    'memory growth of a server: MiB': Math.max(...growths) / MIB,
  };
}
