/**
 * Reduces a non-linearizable history to a small counterexample that a person can read. It works in three steps:
 *
 *   1. Find the shortest prefix of the history that is not linearizable.
 *   2. Find a short suffix of that prefix that is not linearizable for any initial value of the key.
 *   3. Disregard responses in ever smaller blocks while the rest remains non-linearizable (delta debugging,
 *      Zeller 1999). A disregarded read is ignored, and a disregarded write may or may not have taken effect.
 */

import type { Effort } from '../effort.ts';
import type { Operation } from '../history/operation.ts';
import { order } from '../prefix-best.ts';
import { RegisterHistory, type Relaxations } from './register-history.ts';
import type { RegisterOperation } from './register-operation.ts';
import { searchOrder } from './search.ts';

export interface Counterexample {
  /** The first operation whose response makes the history non-linearizable. */
  readonly last: RegisterOperation;
  /** The operations that form the counterexample, plus the writes of the values that they refer to. */
  readonly operations: readonly Operation[];
  /** True if the operations are non-linearizable regardless of the key's initial value. */
  readonly anyStart: boolean;
}

/**
 * The backtracking limit for checking one candidate counterexample. A candidate that exceeds it is treated as
 * linearizable.
 */
const TRIAL_STEPS = 10_000;

/** The number of operations in the first suffix of the history that is tried. Each further attempt doubles it. */
const WINDOW_LENGTH_MIN = 8;

/**
 * Returns a small counterexample from a non-linearizable history.
 * @param effort The work budget. Shrinking stops early when it is exhausted.
 */
export function shrink(history: RegisterHistory, effort: Effort): Counterexample {
  return new Shrinker(history, effort).run();
}

class Shrinker {
  readonly #history: RegisterHistory;
  readonly #effort: Effort;
  /** The operations of the current counterexample, sorted by invocation time. */
  #operations: readonly RegisterOperation[];
  #relaxed: ReadonlySet<Operation> = new Set();
  #start: Relaxations['start'];

  constructor(history: RegisterHistory, effort: Effort) {
    this.#history = history;
    this.#effort = effort;
    this.#operations = history.operations;
  }

  run(): Counterexample {
    const last = this.#findEnd();
    this.#findWindow(last);
    for (let size = this.#unrelaxed().length >>> 1; size >= 1; size >>>= 1) this.#relaxBlocks(size);
    return { last, operations: this.#withWriters(this.#unrelaxed()), anyStart: this.#start !== undefined };
  }

  /**
   * Uses binary search to find the first response that makes the history non-linearizable. Truncates the history there
   * and returns that operation.
   */
  #findEnd(): RegisterOperation {
    const answers = this.#operations.filter(({ certain }) => certain).sort((a, b) => order(a.ret, b.ret));
    let right = -1;
    let wrong = answers.length - 1;
    while (wrong - right > 1) {
      const middle = (right + wrong) >>> 1;
      if (this.#cutAfter(answers[middle] as RegisterOperation, false)) wrong = middle;
      else right = middle;
    }
    const last = answers[wrong] as RegisterOperation;
    this.#cutAfter(last, true);
    return last;
  }

  /**
   * Returns true if the history up to this operation's response is non-linearizable, treating operations that completed
   * later as pending. If `keep` is true, it instead truncates the history there and returns true.
   */
  #cutAfter({ ret: end }: RegisterOperation, keep: boolean): boolean {
    const beginning = this.#operations.filter(({ call }) => call <= end);
    const relaxed = sourcesOf(beginning.filter(({ ret }) => ret > end));
    if (!keep) return this.#fails(beginning, { relaxed });
    this.#operations = beginning;
    this.#relaxed = relaxed;
    return true;
  }

  #findWindow(last: RegisterOperation): void {
    const start = this.#operations.some(({ source }) => source.ttl !== undefined) ? 'any expiring' : 'any';
    for (let length = WINDOW_LENGTH_MIN; length < this.#operations.length; length *= 2) {
      const from = (this.#operations.at(-length) as RegisterOperation).call;
      const window = this.#operations.filter(({ ret }) => ret >= from);
      const relaxed = sourcesOf(window.filter(({ call, ret }) => call < from || ret > last.ret));
      if (!this.#fails(window, { relaxed, start })) continue;
      this.#operations = window;
      this.#relaxed = relaxed;
      this.#start = start;
      return;
    }
  }

  #relaxBlocks(size: number): void {
    const unrelaxed = this.#unrelaxed();
    for (let at = 0; at < unrelaxed.length; at += size) {
      const relaxed = new Set([...this.#relaxed, ...unrelaxed.slice(at, at + size)]);
      if (this.#fails(this.#operations, { relaxed, start: this.#start })) this.#relaxed = relaxed;
    }
  }

  /**
   * Returns true if a short search proves the operations non-linearizable. Returns false if the search is undecided or
   * the budget is exhausted.
   */
  #fails(operations: readonly RegisterOperation[], relaxations: Relaxations): boolean {
    if (!this.#effort.mayShrink) return false;
    const { key, meta } = this.#history;
    const sources = operations.map(({ source }) => source);
    const { verdict, steps } = searchOrder(
      new RegisterHistory(key, sources, meta, relaxations),
      TRIAL_STEPS + sources.length,
    );
    this.#effort.spendShrinking(steps + sources.length);
    return verdict === 'violation';
  }

  #unrelaxed(): readonly Operation[] {
    return this.#operations.map(({ source }) => source).filter((operation) => !this.#relaxed.has(operation));
  }

  #withWriters(core: readonly Operation[]): readonly Operation[] {
    const retained = new Set(core);
    const named = new Set(core.flatMap(({ found, expected }) => [found, expected]));
    return this.#history.sources.filter(
      (operation) => retained.has(operation) || (isWrite(operation) && named.has(operation.value)),
    );
  }
}

function sourcesOf(operations: readonly RegisterOperation[]): ReadonlySet<Operation> {
  return new Set(operations.map(({ source }) => source));
}

function isWrite({ kind, accepted }: Operation): boolean {
  return kind === 'put' || (kind === 'cas' && accepted !== false);
}
