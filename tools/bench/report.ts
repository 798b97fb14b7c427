/**
 * Formats the results of the cluster benchmark as a Markdown table, with one row per benchmark case and measured system
 * (such as keyval or Redis). The systems take turns in rounds, and each sample of another system is compared with the
 * keyval sample of the same round.
 */
import {
  digits,
  type Machine,
  machineText,
  medianOf,
  ratiosOf,
  rounded,
  spreadOf,
  spreadText,
  table,
} from '../figures.ts';
import type { Measurement } from './measure.ts';

export interface Result {
  readonly case: string;
  readonly contender: string;
  /** One measurement per round. The array is empty for a Redis-based system if Redis is not installed. */
  readonly slices: readonly Measurement[];
}

export interface Report {
  readonly startedAt: string;
  readonly machine: Machine;
  readonly seconds: number;
  readonly pairs: number;
  readonly keys: number;
  readonly isProfiled: boolean;
  /** One result for each benchmark case and system. Within a case, keyval's result comes first. */
  readonly results: readonly Result[];
}

/** Joins the results of the same case and system. The samples stay in order, so that their rounds still correspond. */
export function pooled(results: readonly Result[]): Result[] {
  const groups = Map.groupBy(results, (result) => `${result.case} ${result.contender}`);
  return Array.from(groups.values(), (group) => ({
    ...(group[0] as Result),
    slices: group.flatMap(({ slices }) => slices),
  }));
}

const columns = ['case', 'who', 'a second', 'keyval ÷ it', 'processor time, µs: client + servers', 'keyval ÷ it'];

export function toMarkdown({ machine, seconds, pairs, keys, isProfiled, results }: Report): string {
  const slices = results.flatMap((result) => result.slices);
  const others = spreadOf(slices.map(({ othersCores }) => othersCores));
  const stolen = spreadOf(slices.map(({ stolenCores }) => stolenCores));
  const rows = results.map((result) => rowOf(result, results.find((one) => one.case === result.case) as Result));
  return `${machineText(machine)}
Other processes kept ${spreadText(others)} of the cores busy meanwhile, the host took ${spreadText(stolen)}.
3 nodes, ${keys.toLocaleString('en')} keys, ${pairs} slices of ${seconds} s in turn: medians (least–greatest); ratios within a turn.
${isProfiled ? '**Profiled: these figures do not count.**\n' : ''}
${table(columns, rows)}

A case ends in the number of loops on one client; a lock counts with its release. One loop that gets or puts: the median
round trip. The raw echo moves frames of the same mean size, as many at a time, on one connection.
`;
}

function rowOf(result: Result, keyval: Result): string[] {
  if (result.slices.length === 0) return [result.case, result.contender, 'not measured: redis-server is not installed'];
  const compared = (figure: (one: Measurement) => number): string =>
    result === keyval ? '' : spreadText(spreadOf(ratiosOf(keyval.slices.map(figure), result.slices.map(figure))));
  const cpu = [clientOf, serverOf].map((figure) => digits(medianOf(result.slices.map(figure)))).join(' + ');
  return [
    result === keyval ? result.case : '',
    result.contender,
    speedText(result),
    compared(({ perSecond }) => perSecond),
    cpu,
    compared((one) => clientOf(one) + serverOf(one)),
  ];
}

const clientOf = ({ clientMicros }: Measurement): number => clientMicros;
const serverOf = ({ serverMicros }: Measurement): number => serverMicros;

function speedText({ slices }: Result): string {
  const perSecond = spreadText(spreadOf(slices.map((one) => one.perSecond)), rounded);
  const trips = slices.flatMap(({ roundTrip }) => roundTrip ?? []);
  if (trips.length === 0) return perSecond;
  return `${digits(medianOf(trips.map(({ p50 }) => p50)))} µs (p99 ${digits(medianOf(trips.map(({ p99 }) => p99)))})`;
}
