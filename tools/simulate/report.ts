/** Formats the results of `npm run simulate`: tables of event counts, and the details of a failing run. */

import { countedKinds, faultText } from '../../src/testing/cluster/faults.ts';
import { type Counters, type Happening, happenings } from '../../src/testing/world/counters.ts';
import { tableText } from '../figures.ts';
import type { RunResult } from './scenario/scenario.ts';

/** When a run fails, the report prints this many lines from the end of its trace. */
const TRACE_LINES = 60;
/**
 * If at least this many seeds run with the default options, every expected kind of event must occur at least once.
 * Otherwise the simulator exits with an error, because it has left something untested.
 */
export const SEEDS_FOR_ALL = 100;

/**
 * Formats the statistics of all simulated runs. `times` is 2 if each seed ran twice to check determinism, or else 1.
 */
export function formatCounters(counters: Counters, cpuSeconds: number, times: number): string {
  const hours = counters.virtualMs / 3_600_000;
  const rate = Math.round((counters.events * times) / cpuSeconds);
  const speed = Math.round((counters.virtualMs * times) / 1000 / cpuSeconds);
  const totals = [
    `${counters.runs} seeds, ${hours.toFixed(2)} simulated hours, ${counters.operationCount} operations, ${counters.faultCount} faults, ${counters.events} events, each seed run ${times === 1 ? 'once' : 'twice'}`,
    `${cpuSeconds.toFixed(1)} s of processor time: ${rate} events and ${speed} simulated seconds per second`,
  ];
  const table = (heads: string[], rows: (string | number)[][]): string =>
    tableText(
      heads,
      rows.map((row) => row.map(String)),
    );
  const operations = [...counters.operations].sort().map(([kind, { ok, fail, unknown }]) => [kind, ok, fail, unknown]);
  const events = Object.entries(happenings).map(([name, text]) => [text, counters.happened[name as Happening]]);
  const faults = countedKinds.map((kind) => [kind, counters.faults[kind]]);
  return [
    totals.join('\n'),
    table(['operation', 'ok', 'fail', 'unknown'], operations),
    table(['error', 'times'], [...counters.errors].sort()),
    table(['fault', 'times'], faults),
    table(['what happened', 'times'], events),
  ].join('\n\n');
}

/**
 * Returns what should have happened in the runs but did not. Every selection of seeds needs a successful operation,
 * because an empty history is not checked. If `isComplete` is true, every kind of fault and event is needed too.
 */
export function findUntried(counters: Counters, isComplete: boolean): string[] {
  const hasSuccess = counters.operations.values().some(({ ok }) => ok > 0);
  return [...(hasSuccess ? [] : ['a successful operation']), ...(isComplete ? counters.missing : [])];
}

/** Returns a line with the value of each dimension that the seed drew, or no line if it drew none. */
export function formatWorld({ drawn }: RunResult): string[] {
  const values = Object.entries(drawn).map(([dimension, value]) => `${dimension}=${value}`);
  return values.length === 0 ? [] : [`world: ${values.join(' ')}`];
}

/** Formats a failed run: the violated rule, the faults, the end of the trace and the command that replays it. */
export function formatFailure(result: RunResult, replay: string): string {
  const { breach, cluster, load, faults, trace, ingredients } = result;
  const store = cluster.store === undefined ? [] : [`${cluster.store.kind}-${cluster.store.mode} store`];
  const about = `${cluster.nodes} nodes, ${cluster.partitions} partitions, ${cluster.replicas} replicas, ${load.clients} clients, lease ${load.leaseMs} ms`;
  return [
    `seed ${result.seed} broke '${breach?.rule}' at ${((breach?.atMs ?? 0) / 1000).toFixed(4)} s (${[about, ...store, ...ingredients].join(', ')})`,
    ...formatWorld(result),
    '',
    breach?.text ?? '',
    '',
    `faults: ${faults.length}`,
    ...faults.map((fault) => `  ${faultText(fault, cluster.nodes)}`),
    '',
    `the last ${Math.min(TRACE_LINES, trace.length)} lines of ${trace.length}:`,
    ...trace.slice(-TRACE_LINES).map((line) => line.slice(0, 300)),
    '',
    `again: ${replay}`,
  ].join('\n');
}
