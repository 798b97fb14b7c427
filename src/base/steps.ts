/**
 * Long computations that can be paused. Such a computation is a generator that yields after each small amount of work.
 * `finish` runs it without a pause; `inSlices` (io/threads/threads.ts) lets the event loop run in between.
 */
export type Steps<T> = Generator<void, T, void>;

/** Runs all steps synchronously and returns the result. Exceptions from the computation propagate to the caller. */
export function finish<T>(steps: Steps<T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
  }
}

/** Calls `visit` for each item, and yields after every `itemsPerStep` of them. */
export function* inSteps<T>(items: Iterable<T>, itemsPerStep: number, visit: (item: T) => void): Steps<void> {
  let count = 0;
  for (const item of items) {
    visit(item);
    if (++count % itemsPerStep === 0) yield;
  }
}

const ITEMS_PER_STEP = 128;

/** Counts the items that a computation has processed, so that it yields once per step and not once per item. */
export class StepCounter {
  #items = 0;

  /** Counts one item. Returns true if the computation should yield now. */
  count(): boolean {
    this.#items += 1;
    return this.#items % ITEMS_PER_STEP === 0;
  }
}
