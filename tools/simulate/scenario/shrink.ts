/**
 * Minimizes a failing simulation run. It removes faults, shortens the remaining ones and ends the run soon after the
 * violation, as long as the same invariant still fails. This is delta debugging (Zeller and Hildebrandt, 2002) with a
 * limit on the number of runs.
 */

import { KeyvalError } from '../../../src/errors.ts';
import type { Fault } from '../../../src/testing/cluster/faults.ts';
import { type RunOptions, type RunResult, runScenario } from './scenario.ts';

export interface Shrunk {
  /** The smallest run found that violates the same invariant as the original run, with its full trace. */
  readonly result: RunResult;
  readonly untilSeconds: number;
  readonly runs: number;
}

const RUNS_MAX = 60;
const MARGIN_SECONDS = 1;

/** Minimizes `failing`, which was run with `options`, in at most `runsMax` further runs. */
export async function shrink(failing: RunResult, options: RunOptions, runsMax: number = RUNS_MAX): Promise<Shrunk> {
  let { faults, untilSeconds } = failing;
  let runs = 0;

  /** Reruns the seed with fewer faults or a shorter duration. If the same invariant fails, continues from that run. */
  async function stillFails(fewer: readonly Fault[], seconds: number = untilSeconds): Promise<boolean> {
    if (runs >= runsMax) return false;
    runs += 1;
    const { breach } = await runScenario({ ...options, faults: fewer, untilSeconds: seconds, trace: false });
    if (breach === null || breach.rule !== failing.breach?.rule) return false;
    [faults, untilSeconds] = [fewer, seconds];
    return true;
  }

  // First try to end the run sooner. Even a violation that only the final checks detect may have an early cause.
  const startedBy = (seconds: number): Fault[] => faults.filter(({ atMs }) => atMs < seconds * 1000);
  const soon = Math.ceil((failing.breach?.atMs ?? 0) / 1000) + MARGIN_SECONDS;
  if (soon >= untilSeconds || !(await stillFails(startedBy(soon), soon))) {
    for (let seconds = untilSeconds / 2; seconds >= 2; seconds /= 2) {
      if (!(await stillFails(startedBy(seconds), Math.ceil(seconds)))) break;
    }
  }

  // Remove groups of faults, halving the group size in each pass.
  for (let size = Math.ceil(faults.length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
    for (let from = 0; from < faults.length;) {
      if (!(await stillFails(faults.toSpliced(from, size)))) from += size;
    }
  }

  // Halve the duration of each remaining fault as often as possible.
  for (const index of faults.keys()) {
    for (let fault = faults[index] as Fault; fault.forMs >= 100;) {
      fault = { ...fault, forMs: Math.round(fault.forMs / 2) };
      if (!(await stillFails(faults.with(index, fault)))) break;
    }
  }

  return { result: await runScenario({ ...options, faults, untilSeconds, trace: true }), untilSeconds, runs };
}

// Converts a subset of a seed's faults to and from the `--only` syntax, so that a minimized run can be replayed from
// the command line. For example, `--only 3,7:250` selects faults 3 and 7, and shortens fault 7 to 250 ms.

/** Formats `selected` as indexes into `planned`, with the duration of each shortened fault, such as `3,7:250`. */
export function faultsAsText(selected: readonly Fault[], planned: readonly Fault[]): string {
  const unused = new Set(planned.keys());
  const parts = selected.map((fault) => {
    const index = planned.findIndex((other, at) => unused.has(at) && isSame(fault, other));
    unused.delete(index);
    const forMs = planned[index]?.forMs === fault.forMs ? '' : `:${fault.forMs}`;
    return `${index}${forMs}`;
  });
  return parts.join(',');
}

function isSame(a: Fault, b: Fault): boolean {
  return a.kind === b.kind && a.atMs === b.atMs && a.target === b.target && a.peer === b.peer;
}

/** Parses the result of `faultsAsText`. @throws KeyvalError KV_USAGE if the text names no fault of `planned` */
export function faultsOfText(text: string, planned: readonly Fault[]): Fault[] {
  if (text === '') return [];
  return text.split(',').map((part) => {
    const match = /^(\d+)(?::(\d+))?$/.exec(part);
    const fault = match === null ? undefined : planned[Number(match[1])];
    if (match === null || fault === undefined) {
      throw new KeyvalError('KV_USAGE', `--only: '${part}' names none of the ${planned.length} faults of this seed`);
    }
    return match[2] === undefined ? fault : { ...fault, forMs: Number(match[2]) };
  });
}
