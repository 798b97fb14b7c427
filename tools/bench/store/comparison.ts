/** The common parts of the benchmarks that run groups of measurements and print one report. */
import { spawnSync } from 'node:child_process';
import { isEtcdInstalled } from '../../etcd.ts';
import { currentMachine, digits, machineText, medianOf, ratiosOf, spreadOf, spreadText, table } from '../../figures.ts';
import { postgresProgram } from '../../postgres-program.ts';
import { isRedisInstalled } from '../../redis.ts';
import type { DataSet } from './data-set.ts';

export interface Settings {
  readonly data: DataSet;
  /** A temporary folder for the files of all systems, so that they use the same disk. */
  readonly folder: string;
  readonly port: number;
  readonly rounds: number;
  /** The benchmarks repeat each measurement in several rounds. This is how long one round sends requests. */
  readonly roundMs: number;
}

/** A row of the report that compares keyval with another system. Both arrays have one value per round. */
export type Comparison = readonly [measure: string, keyval: number[], reference: string, referenceFigures: number[]];

/**
 * A row of the benchmark report that shows keyval alone, without another system. It holds one value for each round
 * (repetition) of the benchmark.
 */
export interface Measurement {
  readonly measure: string;
  readonly figures: readonly number[];
}

/** The results of one round (one repetition) of a benchmark, keyed by the titles of their rows in the report. */
export type Figures = Record<string, number>;

/**
 * Converts the results of a benchmark's rounds into report rows. Each row holds the values of one metric from all
 * rounds.
 */
export function byMeasure(rounds: readonly Figures[]): Measurement[] {
  return Object.keys(rounds[0] ?? {}).map((measure) => ({
    measure,
    figures: rounds.map((round) => round[measure] as number),
  }));
}

export type Row = Comparison | Measurement;

type Requirement = 'redis' | 'etcd' | 'postgres';

export interface Group<S> {
  readonly requires?: readonly Requirement[];
  /** Runs the group's measurements. A long group yields its results in parts, which are rows or finished text. */
  run(settings: S): Promise<Row[]> | AsyncIterable<Row[] | string>;
}

/** Runs the named groups of measurements and prints the results. Skips a group whose requirements are not met. */
export async function measureGroups<S>(
  groups: Readonly<Record<string, Group<S>>>,
  names: readonly string[],
  settings: S,
  title: string,
): Promise<void> {
  console.log(`${machineText(currentMachine())}\n${title}`);
  for (const name of names) {
    const { requires = [], run } = groups[name] as Group<S>;
    const missing = requires.flatMap((requirement) => whyMissing(requirement) ?? []);
    if (missing.length > 0) {
      console.log(`\n${name} was not measured: ${missing.join(', and ')}.`);
      continue;
    }
    process.stderr.write(`Measuring ${name} …\n`);
    const parts = await run(settings);
    for await (const part of Array.isArray(parts) ? [parts] : parts)
      console.log(`\n${typeof part === 'string' ? part : tablesOf(part)}`);
  }
}

function tablesOf(rows: readonly Row[]): string {
  const comparisons = rows.flatMap((row) => ('figures' in row ? [] : [cellsOf(row)]));
  const measurements = rows.flatMap((row) =>
    'figures' in row ? [[row.measure, spreadText(spreadOf(row.figures))]] : [],
  );
  const sections = [
    table(['measure', 'keyval', 'compared with', 'its figure', 'ratio'], comparisons),
    table(['measure', 'keyval'], measurements),
  ];
  return sections.filter((section) => section !== '').join('\n\n');
}

/**
 * Returns the reason why a measurement cannot run because Redis, etcd or PostgreSQL is missing, or null if it
 * can run.
 */
export function whyMissing(requirement: Requirement): string | null {
  if (requirement === 'postgres')
    return spawnSync(postgresProgram('initdb'), ['--version']).status === 0
      ? null
      : 'PostgreSQL is not installed (apt-get install postgresql)';
  if (requirement === 'redis' ? isRedisInstalled() : isEtcdInstalled()) return null;
  return `${requirement} is not installed (apt-get install ${requirement}-server)`;
}

/** Formats a row: the medians of keyval and of the other system, and the median and range of their ratios. */
function cellsOf([measure, keyval, reference, referenceFigures]: Comparison): string[] {
  // A round that is shorter than the stores' delay may write no bytes.
  const ratios = referenceFigures.includes(0) ? 'none' : spreadText(spreadOf(ratiosOf(keyval, referenceFigures)));
  return [measure, digits(medianOf(keyval)), reference, digits(medianOf(referenceFigures)), ratios];
}
