/** Builds the result of a load generator run, both as the object that `--output json` prints and as a table. */
import { digits, rounded, table } from '../figures.ts';
import type { IncrementReport } from './increments.ts';
import { type Kind, kinds } from './mix.ts';
import type { LoadOptions } from './options.ts';
import { type Counts, type ErrorCount, Tally } from './tally.ts';

/** The statistics of one operation type. With `--rate`, latencies are measured from the scheduled start. */
export interface KindReport {
  readonly kind: Kind;
  /** The number of operations that received a reply, including rejections but not errors. */
  readonly operations: number;
  readonly perSecond: number;
  /** The number of operations whose condition failed or whose lock was busy. They are included in `operations`. */
  readonly refused: number;
  readonly meanMicros: number;
  readonly p50Micros: number;
  readonly p99Micros: number;
  readonly p999Micros: number;
  readonly maxMicros: number;
}

export interface Report {
  readonly seed: number;
  readonly threads: number;
  readonly loops: number;
  /** The time from the start of the run to the last reply. */
  readonly seconds: number;
  readonly operations: number;
  readonly perSecond: number;
  readonly kinds: readonly KindReport[];
  readonly errors: readonly ErrorCount[];
  /**
   * The CPU time per operation, or null if it is unknown. A counter increment of `--verify` counts as one operation,
   * although it takes several requests.
   */
  readonly cpuMicrosPerOperation: { readonly client: number | null; readonly nodes: number | null };
  /**
   * The result of the check for lost updates, which compares counter keys with the increments made to them. It is null
   * unless `--verify` is set.
   */
  readonly increments: IncrementReport | null;
  readonly history: string | null;
}

export interface ReportSources {
  readonly options: LoadOptions;
  readonly seconds: number;
  /** The statistics of each thread. */
  readonly counts: readonly Counts[];
  readonly cpu: { readonly client: number; readonly nodes: number | null };
  readonly increments: IncrementReport | null;
}

export function reportOf({ options, seconds, counts, cpu, increments }: ReportSources): Report {
  const tally = new Tally();
  for (const own of counts) tally.add(own);
  const { operations } = tally;
  const perOperation = (micros: number | null): number | null =>
    micros === null || operations === 0 ? null : micros / operations;
  return {
    seed: options.seed,
    threads: options.threads,
    loops: options.loops,
    seconds,
    operations,
    perSecond: operations / seconds,
    kinds: kinds.flatMap((kind) => kindReport(kind, tally.counts, seconds) ?? []),
    errors: tally.counts.errors.toSorted((a, b) => b.count - a.count),
    cpuMicrosPerOperation: { client: perOperation(cpu.client), nodes: perOperation(cpu.nodes) },
    increments,
    history: options.history,
  };
}

/** Returns the statistics of one operation type, or null if no operation of this type received a reply. */
function kindReport(kind: Kind, counts: Counts, seconds: number): KindReport | null {
  const own = counts.kinds[kind];
  if (own === undefined) return null;
  const { times, refused } = own;
  return {
    kind,
    operations: times.count,
    perSecond: times.count / seconds,
    refused,
    meanMicros: times.mean / 1000,
    p50Micros: times.percentile(50) / 1000,
    p99Micros: times.percentile(99) / 1000,
    p999Micros: times.percentile(99.9) / 1000,
    maxMicros: times.max / 1000,
  };
}

/**
 * Returns the exit code. It is 1 if no operation succeeded, and with `--verify` if no increment succeeded, updates were
 * lost or duplicated, or a counter was unreadable.
 */
export function exitCodeOf({ increments, operations }: Report): 0 | 1 {
  if (operations === 0) return 1;
  if (increments === null) return 0;
  const { underLock, byCas, lost, surplus, unread } = increments;
  return underLock + byCas === 0 || lost + surplus + unread > 0 ? 1 : 0;
}

const columns = ['operation', 'count', 'ops/s', 'p50 ms', 'p99 ms', 'p99.9 ms', 'max ms', 'refused'];

export function reportText(report: Report): string {
  const { operations, perSecond, errors, increments, history, seconds, threads, loops, seed } = report;
  const rows = report.kinds.map((kind) => [
    kind.kind,
    ...[kind.operations, kind.perSecond].map(rounded),
    ...[kind.p50Micros, kind.p99Micros, kind.p999Micros, kind.maxMicros].map((micros) => digits(micros / 1000)),
    rounded(kind.refused),
  ]);
  const failed = errors.map(
    ({ kind, code, count, message }) => `\n  ${rounded(count)} × ${code} on ${kind}, first message: ${message}`,
  );
  const { client, nodes } = report.cpuMicrosPerOperation;
  const lines = [
    `errors: ${rounded(errors.reduce((sum, { count }) => sum + count, 0))}${failed.join('')}`,
    `CPU per operation: client ${micros(client)}, nodes ${micros(nodes)}`,
    `${seconds.toFixed(1)} s, threads: ${threads}, loops per thread: ${loops}, seed ${seed}`,
    ...(history === null ? [] : [`history: ${history}`]),
    ...(increments === null ? [] : incrementLines(increments)),
  ];
  return `${table(columns, [...rows, ['all', rounded(operations), rounded(perSecond)]])}\n\n${lines.join('\n')}`;
}

function incrementLines({ underLock, byCas, unknown, lost, surplus, unread }: IncrementReport): string[] {
  return [
    `increments: ${rounded(underLock + byCas)} acknowledged (${rounded(underLock)} under a lock, ${rounded(byCas)} by compare-and-set), ${rounded(unknown)} of unknown outcome`,
    `lost updates: ${rounded(lost)}`,
    ...(surplus === 0 ? [] : [`surplus increments (stored but never sent): ${rounded(surplus)}`]),
    ...(unread === 0 ? [] : [`unreadable counters (not checked): ${rounded(unread)}`]),
  ];
}

function micros(number: number | null): string {
  return number === null ? 'unknown' : `${digits(number)} µs`;
}
