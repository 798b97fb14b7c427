/**
 * Searches for a linearization of one key's operations: a sequential order that explains every response and respects
 * real-time order (Herlihy and Wing 1990).
 *
 * It is a depth-first search with backtracking that never visits a configuration twice, following Wing and Gong (1993)
 * and Lowe ("Testing for linearizability", 2017). Three optimizations make it fast:
 *
 *   - It prunes candidates and tries the most promising first (candidates.ts, value-order.ts).
 *   - It does not overwrite a value that a pending operation must still read, unless the value can be written again.
 *   - Versions only increase, so it never places an operation before a pending one with a lower version.
 */

import { Candidates, type Choice } from './candidates.ts';
import { ConfigurationSet } from './configuration-set.ts';
import { PendingList } from './pending-list.ts';
import type { RegisterHistory } from './register-history.ts';
import { NONE, type RegisterOperation, VERSION_ABSENT } from './register-operation.ts';
import { RegisterState, type Snapshot } from './register-state.ts';
import { ValueOrder } from './value-order.ts';
import { ABSENT } from './value-table.ts';

export interface SearchResult {
  readonly verdict: 'linearizable' | 'violation' | 'undecided';
  /** The number of operations that the search linearized, including those undone by backtracking. */
  readonly steps: number;
}

interface Taken {
  readonly choice: Choice;
  readonly before: Snapshot;
  readonly oldestVersion: number;
}

/** A backtracking point in the search, with its alternatives and the index of the next one to try. */
interface Branch {
  readonly depth: number;
  readonly choices: readonly Choice[];
  next: number;
}

/**
 * Searches for a linearization of one key's history.
 * @param maxSteps The number of steps, including backtracked ones, after which the search returns `undecided`.
 */
export function searchOrder(history: RegisterHistory, maxSteps: number): SearchResult {
  return new Search(history, maxSteps).run();
}

class Search {
  readonly #history: RegisterHistory;
  readonly #maxSteps: number;
  readonly #state: RegisterState;
  readonly #pending: PendingList;
  readonly #order: ValueOrder;
  readonly #candidates: Candidates;
  readonly #seen = new ConfigurationSet();
  /**
   * The completed operations that returned a version, in ascending version order. All those before index
   * `#oldestVersion` have been linearized.
   */
  readonly #versioned: readonly RegisterOperation[];
  #oldestVersion = 0;
  readonly #isTaken: Uint8Array;
  readonly #trail: Taken[] = [];
  readonly #branches: Branch[] = [];
  #steps = 0;

  constructor(history: RegisterHistory, maxSteps: number) {
    this.#history = history;
    this.#maxSteps = maxSteps;
    this.#state = new RegisterState(history);
    this.#pending = new PendingList(history.operations, history.meta.skewNs > 0);
    this.#order = new ValueOrder(history);
    this.#candidates = new Candidates(history, this.#state, this.#pending, this.#order);
    this.#versioned = history.operations.filter(hasVersion).sort((a, b) => a.version - b.version);
    this.#isTaken = new Uint8Array(history.operations.length);
  }

  run(): SearchResult {
    for (;;) {
      const choices = this.#settle();
      if (this.#pending.barrier === Number.POSITIVE_INFINITY) return this.#result('linearizable');
      const only = choices.length === 1 ? choices[0] : undefined;
      if (only !== undefined && this.#take(only)) continue;
      if (choices.length > 1 && this.#isNew()) this.#branches.push({ depth: this.#trail.length, choices, next: 0 });
      if (!this.#advance()) return this.#result(this.#steps > this.#maxSteps ? 'undecided' : 'violation');
    }
  }

  #result(verdict: SearchResult['verdict']): SearchResult {
    return { verdict, steps: this.#steps };
  }

  /**
   * Takes the next untried alternative, backtracking as far as necessary. Returns false if none is left or the step
   * limit is reached.
   */
  #advance(): boolean {
    for (let branch = this.#branches.at(-1); branch !== undefined; branch = this.#branches.at(-1)) {
      this.#undoTo(branch.depth);
      while (branch.next < branch.choices.length) {
        if (this.#steps > this.#maxSteps) return false;
        if (this.#take(branch.choices[branch.next++] as Choice)) return true;
      }
      this.#branches.pop();
    }
    return false;
  }

  /**
   * Linearizes all reads that need no branching, then returns the possible next steps with the most promising first.
   */
  #settle(): readonly Choice[] {
    for (;;) {
      const enabled = this.#pending.enabled();
      const observers = this.#candidates.observers(enabled).filter((observer) => this.#take(observer));
      if (observers.length === 0) return this.#candidates.choices(enabled);
    }
  }

  /** Appends a step to the linearization. Returns false and leaves the state unchanged if the step is invalid. */
  #take(choice: Choice): boolean {
    const before = this.#state.save();
    const oldestVersion = this.#oldestVersion;
    if (choice === null) this.#state.expire();
    else if (!this.#takeOperation(choice, before)) {
      this.#state.restore(before);
      return false;
    }
    this.#steps++;
    this.#trail.push({ choice, before, oldestVersion });
    return true;
  }

  #takeOperation(operation: RegisterOperation, before: Snapshot): boolean {
    if (!this.#state.apply(operation) || !this.#isVersionDue(operation)) return false;
    this.#order.take(operation);
    if (this.#state.value !== before.value && this.#order.isNeededLast(before.value)) {
      this.#order.putBack(operation);
      return false;
    }
    this.#pending.remove(operation.index);
    this.#seen.toggle(operation.index);
    this.#isTaken[operation.index] = 1;
    while (this.#isVersionTaken()) this.#oldestVersion++;
    return true;
  }

  #isVersionDue(operation: RegisterOperation): boolean {
    if (!hasVersion(operation)) return true;
    const oldest = this.#versioned[this.#oldestVersion];
    return oldest === undefined || operation.version <= oldest.version;
  }

  #isVersionTaken(): boolean {
    const oldest = this.#versioned[this.#oldestVersion];
    return oldest !== undefined && this.#isTaken[oldest.index] === 1;
  }

  #undoTo(depth: number): void {
    while (this.#trail.length > depth) {
      const { choice, before, oldestVersion } = this.#trail.pop() as Taken;
      this.#state.restore(before);
      this.#oldestVersion = oldestVersion;
      if (choice === null) continue;
      this.#isTaken[choice.index] = 0;
      this.#seen.toggle(choice.index);
      this.#pending.putBack(choice.index);
      this.#order.putBack(choice);
    }
  }

  #isNew(): boolean {
    const { value, version, newest, expiresAt, now } = this.#state;
    return this.#seen.add([value, version, newest, expiresAt, this.#history.timed ? now : 0]);
  }
}

/**
 * Returns true if the operation's version constrains its position in the linearization. This excludes reads that found
 * the key absent.
 */
function hasVersion({ certain, version, changes, needs }: RegisterOperation): boolean {
  return certain && version > VERSION_ABSENT && version !== NONE && (changes || needs !== ABSENT);
}
