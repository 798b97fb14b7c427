/** The common parts of the store benchmark's groups: their settings, their results and the alternating rounds. */
import { digits, spreadOf, spreadText, table } from '../../figures.ts';
import type { DataSet } from './data-set.ts';

export interface Settings {
  readonly data: DataSet;
  /** A temporary folder for the files of all systems, so that they use the same disk. */
  readonly folder: string;
  readonly port: number;
  readonly rounds: number;
  /** The duration of one round of repeated requests. */
  readonly roundMs: number;
  /** Another built checkout, or null. */
  readonly against: string | null;
}

/** One row of the report. Both arrays have one figure per round. */
export interface Comparison {
  readonly measure: string;
  readonly keyval: readonly number[];
  readonly reference: string;
  readonly referenceFigures: readonly number[];
}

/** Formats the medians of each comparison, and the median and range of its ratios. */
export function comparisonTable(comparisons: readonly Comparison[]): string {
  return table(['measure', 'keyval', 'compared with', 'its figure', 'ratio'], comparisons.map(rowOf));
}

function rowOf({ measure, keyval, reference, referenceFigures }: Comparison): string[] {
  const ratios = keyval.map((figure, round) => figure / (referenceFigures[round] as number));
  const median = (figures: readonly number[]): string => digits(spreadOf(figures).median);
  return [measure, median(keyval), reference, median(referenceFigures), spreadText(spreadOf(ratios))];
}

/**
 * Runs each measurement once per round, starting each round with a different one, so that a change in the machine's
 * speed affects all of them. Returns the results of each measurement in round order.
 */
export async function alternate<Name extends string, Result>(
  rounds: number,
  measurements: Readonly<Record<Name, () => Promise<Result>>>,
): Promise<Record<Name, Result[]>> {
  const names = Object.keys(measurements) as Name[];
  const results = Object.fromEntries(names.map((name) => [name, [] as Result[]])) as Record<Name, Result[]>;
  for (let round = 0; round < rounds; round++) {
    for (let step = 0; step < names.length; step++) {
      const name = names[(round + step) % names.length] as Name;
      results[name].push(await measurements[name]());
    }
  }
  return results;
}

/** Like `alternate`, but starts with an additional round whose results are discarded. */
export async function alternateAfterWarmUp<Name extends string, Result>(
  rounds: number,
  measurements: Readonly<Record<Name, () => Promise<Result>>>,
): Promise<Record<Name, Result[]>> {
  await alternate(1, measurements);
  return await alternate(rounds, measurements);
}

/** Returns the wall-clock time that `work` takes, in seconds. */
export async function secondsFor(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return (performance.now() - startMs) / 1000;
}
