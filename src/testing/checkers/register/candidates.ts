/**
 * Selects the operations that the linearizability search must try next, and prunes the rest:
 *
 *   - A read that is valid in the current state is linearized immediately. It changes nothing, so delaying it
 *     cannot help.
 *   - An operation with an unknown outcome is tried only directly before an operation that depends on its effect.
 *     Among several with the same effect, only the first is tried.
 *   - The expiry of a value is likewise tried only directly before an operation that depends on it.
 */

import type { PendingList } from './pending-list.ts';
import type { RegisterHistory } from './register-history.ts';
import { NONE, type RegisterOperation } from './register-operation.ts';
import type { RegisterState, Snapshot } from './register-state.ts';
import type { ValueOrder } from './value-order.ts';
import { ABSENT } from './value-table.ts';

/** The next step of a linearization: an operation, or null for the expiry of the current value. */
export type Choice = RegisterOperation | null;

export class Candidates {
  readonly #history: RegisterHistory;
  readonly #state: RegisterState;
  readonly #pending: PendingList;
  readonly #order: ValueOrder;

  /** The search owns all the arguments, and mutates them between calls to this object. */
  constructor(history: RegisterHistory, state: RegisterState, pending: PendingList, order: ValueOrder) {
    this.#history = history;
    this.#state = state;
    this.#pending = pending;
    this.#order = order;
  }

  /** Returns the read-only operations among `enabled` that can be linearized immediately, in any order. */
  observers(enabled: readonly RegisterOperation[]): RegisterOperation[] {
    const until = this.#freeUntil(enabled);
    // An operation that sets the current TTL again is no read, because it could also apply to a later value.
    return enabled.filter(
      (operation) =>
        !operation.changes && !operation.renews && operation.call <= until && this.#changesNothing(operation),
    );
  }

  /** Returns the next steps that the search must try, with the most promising first. */
  choices(enabled: readonly RegisterOperation[]): Choice[] {
    const uncertain = new Set<number>();
    const choices: Choice[] = [];
    for (const operation of enabled) {
      if (operation.certain) choices.push(operation);
      else if (this.#state.now <= operation.ret && !uncertain.has(operation.signature)) {
        uncertain.add(operation.signature);
        if (this.#isEffectNeeded(operation, enabled)) choices.push(operation);
      }
    }
    if (this.#mayExpire(enabled)) choices.push(null);
    if (choices.length < 2) return choices;
    this.#order.rate(enabled, this.#state.value, this.#pending.barrier);
    return choices.sort((a, b) => this.#order.compare(a, b));
  }

  /**
   * Returns the latest time to which linearizing a read may advance the model's clock without ruling out other orders.
   * It is bounded by the deadlines of operations with unknown outcomes and by the start of any TTL.
   */
  #freeUntil(enabled: readonly RegisterOperation[]): number {
    let until = Number.POSITIVE_INFINITY;
    if (!this.#history.timed) return until;
    const { now } = this.#state;
    for (const { certain, call, ret, lifetime } of enabled) {
      if (!certain && ret >= now) until = Math.min(until, ret);
      if (lifetime < Number.POSITIVE_INFINITY) until = Math.min(until, Math.max(now, call));
    }
    return until;
  }

  /** Returns true if the operation is valid in the current state and leaves the state unchanged. */
  #changesNothing(operation: RegisterOperation): boolean {
    const before = this.#state.save();
    const legal = this.#state.apply(operation);
    const { value, version, newest, expiresAt } = this.#state;
    const isKept = value === before.value && expiresAt === before.expiresAt;
    const same = isKept && version === before.version && newest === before.newest;
    this.#state.restore(before);
    return legal && same;
  }

  /**
   * Returns true if a possible next step depends on the effect of `uncertain`, an operation with an unknown outcome.
   */
  #isEffectNeeded(uncertain: RegisterOperation, enabled: readonly RegisterOperation[]): boolean {
    const before = this.#state.save();
    const possible = this.#state.apply(uncertain);
    const after = this.#state.save();
    // An earlier expiry permits more orders, so an operation that shortens the TTL is always worth trying.
    const vanishesEarlier = uncertain.renews && after.expiresAt < before.expiresAt;
    const noticed =
      possible &&
      (vanishesEarlier ||
        this.#mayExpire(enabled) ||
        enabled.some((other) => other !== uncertain && this.#dependsOnChange(other, before, after)));
    this.#state.restore(before);
    return noticed;
  }

  /**
   * Returns true if the current value can expire next and a possible next operation depends on the key being absent.
   */
  #mayExpire(enabled: readonly RegisterOperation[]): boolean {
    const { value, expiresAt } = this.#state;
    if (value === ABSENT || expiresAt > this.#pending.barrier) return false;
    const before = this.#state.save();
    this.#state.expire();
    const after = this.#state.save();
    const noticed = enabled.some((other) => this.#dependsOnChange(other, before, after));
    this.#state.restore(before);
    return noticed;
  }

  /**
   * Returns true if the operation may depend on the state change from `before` to `after`. In general, this means that
   * it is valid after the change but not before.
   */
  #dependsOnChange(operation: RegisterOperation, before: Snapshot, after: Snapshot): boolean {
    if (operation.blind) return false;
    this.#state.restore(after);
    if (!this.#state.apply(operation)) return false;
    // In these cases the change can matter even to an operation that is valid in both states, for example by affecting
    // later deadlines.
    if (!operation.certain || this.#history.timed || returnsVersionOnly(operation)) return true;
    this.#state.restore(before);
    return !this.#state.apply(operation);
  }
}

/**
 * Returns true for a failed compare-and-set that returned a version but no value. Which value has that version depends
 * on the linearization order.
 */
function returnsVersionOnly({ changes, needs, version }: RegisterOperation): boolean {
  return !changes && needs === NONE && version !== NONE;
}
