/**
 * The sequential model of one key, against which the search validates each operation. If a write did not return its
 * version, the version stays unknown until a read reveals it, and must then be newer than all earlier versions.
 *
 * A value may expire at any time after its TTL has elapsed, but never earlier. The model does not require it to expire,
 * because a key is removed only when its expiry has been committed (R23).
 */

import type { RegisterHistory } from './register-history.ts';
import { NONE, type RegisterOperation, VERSION_ABSENT } from './register-operation.ts';
import { ABSENT, UNKNOWN_VALUE } from './value-table.ts';

export interface Snapshot {
  readonly value: number;
  readonly version: number;
  readonly newest: number;
  readonly expiresAt: number;
  readonly now: number;
}

export class RegisterState {
  readonly #history: RegisterHistory;
  value: number;
  /** The rank of the current value's version, or NONE if the version is unknown. */
  version: number = NONE;
  /** The highest version rank seen so far. It is never less than `version`. */
  newest = 0;
  /** The earliest time at which the current value may expire. */
  expiresAt: number = Number.POSITIVE_INFINITY;
  /**
   * The earliest time at which the next operation can take effect. It is tracked only if the history has TTLs or
   * deadlines.
   */
  now: number = Number.NEGATIVE_INFINITY;

  constructor(history: RegisterHistory) {
    this.#history = history;
    this.value = history.initial;
    if (history.startExpires) this.expiresAt = this.now;
  }

  save(): Snapshot {
    const { value, version, newest, expiresAt, now } = this;
    return { value, version, newest, expiresAt, now };
  }

  restore(saved: Snapshot): void {
    this.value = saved.value;
    this.version = saved.version;
    this.newest = saved.newest;
    this.expiresAt = saved.expiresAt;
    this.now = saved.now;
  }

  /**
   * Applies an operation to the model.
   * @returns False if the operation is invalid in this state, or has an unknown outcome and would change nothing. The
   *   caller must then restore a saved state.
   */
  apply(operation: RegisterOperation): boolean {
    if (this.#history.timed && operation.call > this.now) this.now = operation.call;
    if (operation.needs !== NONE && this.value === UNKNOWN_VALUE) this.value = operation.needs;
    if (operation.needs !== NONE && operation.needs !== this.value) return false;
    if (operation.refused) return this.#applyFailedCas(operation);
    if (operation.renews) return this.value !== ABSENT && this.#setExpiry(operation);
    if (!operation.changes) return this.#observe(operation.version);
    if (operation.makes === ABSENT) return this.#remove(operation);
    if (operation.source.kind === 'incr') return this.#add(operation);
    if (operation.needsVersion > VERSION_ABSENT && !this.#hasVersion(operation.needsVersion)) return false;
    return this.#setExpiry(operation) && this.#write(operation.makes, operation.version);
  }

  /** Sets the current value's expiry time from the operation's TTL. */
  #setExpiry({ lifetime }: RegisterOperation): true {
    this.expiresAt = lifetime === Number.POSITIVE_INFINITY ? lifetime : this.now + lifetime;
    return true;
  }

  /** Expires the current value, and advances the model's clock to the expiry time if necessary. */
  expire(): void {
    this.now = Math.max(this.now, this.expiresAt);
    this.#clear();
  }

  #applyFailedCas(operation: RegisterOperation): boolean {
    if (operation.needsPresence && this.value === ABSENT) return false;
    return this.#observe(operation.version) && !this.#meetsCondition(operation);
  }

  /**
   * Returns true if the condition of a failed compare-and-set definitely holds in this state, so the operation cannot
   * have failed here.
   */
  #meetsCondition({ refusedValue, refusedVersion }: RegisterOperation): boolean {
    if (refusedValue !== NONE && refusedValue !== this.value) return false;
    if (refusedVersion === NONE) return true;
    if (refusedVersion === VERSION_ABSENT) return this.value === ABSENT;
    return this.value !== ABSENT && this.version === refusedVersion;
  }

  #hasVersion(rank: number): boolean {
    return this.value !== ABSENT && this.#observe(rank);
  }

  #observe(rank: number): boolean {
    if (rank === NONE) return true;
    if (rank === VERSION_ABSENT && this.value === UNKNOWN_VALUE) this.value = ABSENT;
    if (rank === VERSION_ABSENT) return this.value === ABSENT;
    if (this.value === ABSENT) return this.#raiseNewest(rank, rank >= this.newest);
    if (this.version !== NONE) return this.version === rank;
    this.version = rank;
    return this.#raiseNewest(rank, rank > this.newest);
  }

  #write(value: number, rank: number): boolean {
    this.value = value;
    this.version = rank;
    return rank === NONE || this.#raiseNewest(rank, rank > this.newest);
  }

  #remove(operation: RegisterOperation): boolean {
    const present = this.value !== ABSENT;
    if (!present && (operation.needsPresence || !operation.certain)) return false;
    this.#clear();
    const rank = operation.version;
    return rank === NONE || this.#raiseNewest(rank, present ? rank > this.newest : rank >= this.newest);
  }

  /**
   * Applies an increment and returns false if it is invalid in this state. The increment sets a TTL only if it creates
   * the key.
   */
  #add(operation: RegisterOperation): boolean {
    const { values } = this.#history;
    if (this.value === ABSENT) this.#setExpiry(operation);
    if (this.value === UNKNOWN_VALUE)
      return this.#write(operation.makes === NONE ? UNKNOWN_VALUE : operation.makes, operation.version);
    const base = values.integerOf(this.value);
    if (base === null) return false;
    const sum = values.intern(String(base + operation.by));
    if (operation.makes !== NONE && operation.makes !== sum) return false;
    return this.#write(sum, operation.version);
  }

  #clear(): void {
    this.value = ABSENT;
    this.version = NONE;
    this.expiresAt = Number.POSITIVE_INFINITY;
  }

  #raiseNewest(rank: number, legal: boolean): boolean {
    if (legal) this.newest = rank;
    return legal;
  }
}
