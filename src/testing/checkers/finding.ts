/**
 * Collects the violations that the history checks find. A finding consists of the violated rule, the operations that
 * prove the violation, and an explanation.
 */

import { type Operation, spanOf } from './history/operation.ts';
import type { Rule } from './rules.ts';

export interface Finding {
  readonly rule: Rule;
  /** A short explanation of why these operations violate the rule. */
  readonly why: string;
  /** The operations that contradict each other, sorted by invocation time. */
  readonly operations: readonly Operation[];
}

/** The number of violations on one key after which a check may stop searching. */
const FINDINGS_MAX = 100;

/**
 * Collects the violations that one check finds on one key, and retains only the one that spans the shortest time. A
 * faulty system may violate a rule thousands of times, and the shortest example is the easiest to understand.
 */
export class Findings {
  #count = 0;
  /** The shortest violation so far, or null if there is none. */
  best: Finding | null = null;
  #bestSpan = Number.POSITIVE_INFINITY;

  /** True if so many violations were found that searching for a shorter example is not worthwhile. */
  get enough(): boolean {
    return this.#count >= FINDINGS_MAX;
  }

  add(rule: Rule, operations: readonly Operation[], why: string): void {
    this.#count++;
    const span = spanOf(operations);
    if (this.best !== null && span >= this.#bestSpan) return;
    const sorted = [...new Set(operations)].sort((a, b) => a.sentAt - b.sentAt || a.id - b.id);
    this.best = { rule, why, operations: sorted };
    this.#bestSpan = span;
  }
}
