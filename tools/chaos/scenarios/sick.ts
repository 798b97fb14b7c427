/**
 * `npm run chaos -- sick`: applies lasting faults to nodes on simulated hosts, and checks that the cluster keeps
 * serving while they last. sick/faults.ts has the faults and their targets, and sick/trial.ts the steps of a case.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Child } from '../../child.ts';
import { buildEntry } from '../../cluster/checkout.ts';
import { STORE_MODES } from '../../cluster/store.ts';
import { count, digits, table } from '../../figures.ts';
import { isolation } from '../../hosts/system.ts';
import { forEachItem } from '../../load.ts';
import { bytes, flag, integer, integers, someOf, type Tool, text, usage } from '../../options.ts';
import { REQUIREMENTS } from '../../test/requirements.ts';
import { ONE_PARTITION_HELP, titleWith } from '../one-partition.ts';
import type { Outcome } from '../report.ts';
import { GROUPS, labelsOf, ROLES, type Selection, SYSTEMS, selectCases } from '../sick/cases.ts';
import { FAULTS } from '../sick/faults.ts';
import { FIGURE_HEADS, type Verdict } from '../sick/judge.ts';
import type { CatchUpTrial, FaultTrial } from '../sick/trial.ts';

interface SickOptions extends Selection {
  readonly seconds: number | null;
  readonly onePartition: boolean;
  readonly ignoreGaps: boolean;
  readonly jobs: number;
  readonly catchUp: boolean;
  readonly size: number;
  readonly logs: boolean;
}

const CATCH_UP_ROUND_TRIP_MS = 80;
const HEADS = ['fault'.padEnd(22), 'sick node'.padEnd(17), 'nodes', 'store  ', 'result', ...FIGURE_HEADS];

const NOTES = `Faults:
${Object.entries(FAULTS)
  .map(([name, { about }]) => `  ${name.padEnd(14)}${about}`)
  .join('\n')}
Append +kill-primary or +kill-backup to kill a second node when the sick one has been set aside.

Groups:
${Array.from(GROUPS, ([name, faults]) => `  ${name.padEnd(14)}${faults.join(', ')}`).join('\n')}

Times are in ms. A gap is the longest wait for a partition to complete a call. Latency targets need an idle machine.
Each case has its own network, so runs can overlap. It needs Linux, cc, ip, user namespaces and /dev/net/tun.`;

export const sickTool: Tool<SickOptions> = {
  name: 'chaos -- sick',
  about: 'Makes a node or the network slow or unreliable under a steady load, and checks what the client notices.',
  notes: NOTES,
  options: {
    faults: text('faults or groups of faults (comma-separated)', 'slow,disks,links,kills'),
    roles: someOf('roles of the sick node', ROLES),
    nodes: integers('cluster sizes', [3, 5], 9),
    storeModes: someOf('modes of the default store', STORE_MODES),
    onePartition: flag(ONE_PARTITION_HELP),
    systems: someOf('systems to run, of which only keyval has targets', SYSTEMS, ['keyval']),
    seconds: integer('duration of each fault; by default 600 for false-alarms, and under 30 for the others', null),
    ignoreGaps: flag('accept read and write gaps of any length, for a busy machine'),
    jobs: integer('number of cases that run at the same time', 1),
    catchUp: flag(
      `instead of faults, check that one of three nodes catches up as fast as in etcd when it is ${CATCH_UP_ROUND_TRIP_MS} ms away`,
    ),
    size: bytes('amount of data for --catch-up', 1e9, 4e9),
    logs: flag('also retain the logs of cases that pass'),
  },
};

export async function runSick(options: SickOptions): Promise<Outcome> {
  const cases = selectCases(options);
  if ((options.catchUp || options.systems.includes('etcd')) && !REQUIREMENTS.etcd.isMet())
    throw usage('the comparison needs etcd; install it with apt-get install etcd-server');
  const wrapper = isolation();
  await buildEntry();
  if (options.catchUp) return await compareCatchUp(options, wrapper);

  const failures: string[] = [];
  printRow(HEADS);
  await forEachItem(cases, options.jobs, async (tested) => {
    const folder = newFolder();
    const { seconds, onePartition, ignoreGaps } = options;
    const trial: FaultTrial = { ...tested, seconds, onePartition, ignoreGaps };
    const { figures, misses } = await runTrial<Verdict>(trial, folder, wrapper).catch(
      (error: Error): Verdict => ({ figures: [], misses: [error.message] }),
    );
    const labels = labelsOf(tested);
    const success = tested.system === 'etcd' ? '' : 'ok';
    printRow([...labels, misses.length > 0 ? 'MISS' : success, ...figures]);
    if (misses.length > 0) failures.push(`${labels.join(' ')}: ${misses.join('; ')}`);
    finishFolder(folder, misses.length > 0 || options.logs);
  });
  const title = titleWith(`sick: ${count(cases.length, 'case')}`, options);
  return { title, text: `${failures.length} missed their target.`, failures };
}

async function compareCatchUp({ size, logs, onePartition }: SickOptions, wrapper: readonly string[]): Promise<Outcome> {
  const seconds = { keyval: 0, etcd: 0 };
  for (const system of SYSTEMS) {
    const folder = newFolder();
    const trial: CatchUpTrial = { system, nodes: 3, mode: 'behind', bytes: size, roundTripMs: CATCH_UP_ROUND_TRIP_MS };
    try {
      seconds[system] = await runTrial({ ...trial, onePartition }, folder, wrapper);
    } finally {
      finishFolder(folder, seconds[system] === 0 || logs);
    }
  }
  const rows = SYSTEMS.map((system) => [system, digits(seconds[system]), digits(size / 1e6 / seconds[system])]);
  return {
    title: titleWith(
      `sick: a node that is ${CATCH_UP_ROUND_TRIP_MS} ms away restarts and catches up on ${digits(size / 1e6)} MB`,
      { onePartition },
    ),
    text: table(['system', 'seconds', 'MB/s'], rows),
    failures: seconds.keyval > seconds.etcd ? ['keyval caught up more slowly than etcd'] : [],
  };
}

async function runTrial<T>(trial: FaultTrial | CatchUpTrial, folder: string, wrapper: readonly string[]): Promise<T> {
  await using child = new Child(new URL('../sick/trial.ts', import.meta.url), { wrapper });
  return await child.ask<T>({ trial, folder });
}

function newFolder(): string {
  return mkdtempSync(join(tmpdir(), 'keyval-sick-'));
}

function finishFolder(folder: string, isRetained: boolean): void {
  if (isRetained) console.log(`  logs: ${folder}`);
  else rmSync(folder, { recursive: true });
}

function printRow(cells: readonly string[]): void {
  console.log(
    cells
      .map((cell, column) => cell.padEnd(HEADS[column]?.length ?? 0))
      .join('  ')
      .trimEnd(),
  );
}
