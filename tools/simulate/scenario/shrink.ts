/**
 * Minimizes a failing simulation run. It removes faults, shortens the remaining ones and ends the run soon after the
 * violation, as long as the same invariant still fails. This is delta debugging (Zeller and Hildebrandt, 2002) with a
 * limit on the number of runs.
 */

import { KeyvalError } from '../../../src/errors.ts';
import type { Fault } from '../../../src/testing/cluster/faults.ts';
import { type RunOptions, type RunResult, runScenario } from './scenario.ts';

export interface Shrunk {
  /** The smallest run found that violates the same rule, with its full trace. */
  readonly result: RunResult;
  readonly untilSeconds: number;
  readonly runs: number;
}

const RUNS_MAX = 60;
const MARGIN_SECONDS = 1;

/** Minimizes `failing`, which was run with `options`, in at most `runsMax` further runs. */
export async function shrink(failing: RunResult, options: RunOptions, runsMax: number = RUNS_MAX): Promise<Shrunk> {
  const shrinker = new Shrinker(failing, options, runsMax);
  await shrinker.endSooner();
  await shrinker.leaveOut();
  await shrinker.shorten();
  return shrinker.smallest();
}

class Shrinker {
  readonly #options: RunOptions;
  readonly #rule: string;
  readonly #runsMax: number;
  #faults: readonly Fault[];
  #untilSeconds: number;
  #breachAtMs: number;
  #runs = 0;

  constructor(failing: RunResult, options: RunOptions, runsMax: number) {
    this.#options = options;
    this.#rule = failing.breach?.rule ?? '';
    this.#breachAtMs = failing.breach?.atMs ?? 0;
    this.#runsMax = runsMax;
    this.#faults = failing.faults;
    this.#untilSeconds = failing.untilSeconds;
  }

  async #stillFails(faults: readonly Fault[], untilSeconds: number): Promise<boolean> {
    if (this.#runs >= this.#runsMax) return false;
    this.#runs += 1;
    const { breach } = await runScenario({ ...this.#options, faults, untilSeconds, trace: false });
    if (breach?.rule !== this.#rule) return false;
    this.#faults = faults;
    this.#untilSeconds = untilSeconds;
    this.#breachAtMs = breach.atMs;
    return true;
  }

  async endSooner(): Promise<void> {
    const soon = Math.ceil(this.#breachAtMs / 1000) + MARGIN_SECONDS;
    if (soon < this.#untilSeconds) {
      const started = this.#faults.filter(({ atMs }) => atMs < soon * 1000);
      if (await this.#stillFails(started, soon)) return;
    }
    // A violation that the final checks detect may have been caused early in the run.
    for (let seconds = this.#untilSeconds / 2; seconds >= 2; seconds /= 2) {
      const started = this.#faults.filter(({ atMs }) => atMs < seconds * 1000);
      if (!(await this.#stillFails(started, Math.ceil(seconds)))) return;
    }
  }

  /** Removes groups of faults, halving the group size in each pass. */
  async leaveOut(): Promise<void> {
    for (let size = Math.ceil(this.#faults.length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
      for (let from = 0; from < this.#faults.length; ) {
        const fewer = [...this.#faults.slice(0, from), ...this.#faults.slice(from + size)];
        if (!(await this.#stillFails(fewer, this.#untilSeconds))) from += size;
      }
    }
  }

  async shorten(): Promise<void> {
    for (let index = 0; index < this.#faults.length; index += 1) {
      for (;;) {
        const fault = this.#faults[index] as Fault;
        if (fault.forMs < 100) break;
        const shorter = this.#faults.with(index, { ...fault, forMs: Math.round(fault.forMs / 2) });
        if (!(await this.#stillFails(shorter, this.#untilSeconds))) break;
      }
    }
  }

  async smallest(): Promise<Shrunk> {
    const untilSeconds = this.#untilSeconds;
    const result = await runScenario({ ...this.#options, faults: this.#faults, untilSeconds, trace: true });
    return { result, untilSeconds, runs: this.#runs };
  }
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
