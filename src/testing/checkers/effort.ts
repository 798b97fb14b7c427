/**
 * The work budget for the linearizability search. A search needs one step per operation, plus extra steps for
 * backtracking. All keys of a history share one backtracking budget, so that checking finishes even if many keys are
 * hard.
 */

/** The number of backtracking steps that each key gets even if the shared budget is exhausted. */
const STEPS_PER_KEY_MIN = 10_000;

/** The fraction of the remaining budget that one key may use, so that one hard key cannot starve the others. */
const BUDGET_SHARE_PER_KEY = 1 / 4;

/**
 * The total number of steps for minimizing counterexamples, across all keys. It amounts to a few seconds of CPU time.
 */
const SHRINK_STEPS_MAX = 1_000_000;

export class Effort {
  #stepsLeft: number;
  #shrinkStepsLeft: number = SHRINK_STEPS_MAX;

  /** @param maxSteps The approximate number of backtracking steps allowed for all keys together. */
  constructor(maxSteps: number) {
    this.#stepsLeft = maxSteps;
  }

  /** Returns the step limit for searching a key that has the given number of operations. */
  stepsFor(operations: number): number {
    return operations + Math.max(STEPS_PER_KEY_MIN, Math.floor(this.#stepsLeft * BUDGET_SHARE_PER_KEY));
  }

  spend(operations: number, steps: number): void {
    this.#stepsLeft -= Math.max(0, steps - operations);
  }

  get mayShrink(): boolean {
    return this.#shrinkStepsLeft > 0;
  }

  spendShrinking(operations: number): void {
    this.#shrinkStepsLeft -= operations;
  }
}
