/**
 * Orders one client's requests, releases, cancellations and queries in a scope (C29). The dispatcher retries each
 * request on its own, so requests that are in flight together can reach a new primary in any order. A step therefore
 * starts only when the previous step for the same key has been acknowledged. Steps for different keys run concurrently.
 */
import type { Clock } from '../../base/ports.ts';
import { hasTrait, KeyvalError } from '../../errors.ts';

/**
 * Sends a request, and settles when the cluster has acknowledged it or it has failed. `outage` is null unless an
 * earlier step found the partition unavailable when this one had already waited a complete timeout. A step should then
 * fail with that error, or the timeouts of all waiting steps would add up.
 */
export type Step<T> = (outage: KeyvalError | null) => Promise<T>;

interface Scope {
  /** The last unfinished step of each key. None of the promises in a scope rejects. */
  readonly lastOfKey: Map<string, Promise<void>>;
  lastQuery: Promise<void>;
  /** Resolves when all steps that have been added so far have finished. */
  all: Promise<void>;
  unfinished: number;
  /** The last failure of a step that was caused by an unavailable partition, with its monotonic time. */
  outage: { readonly error: KeyvalError; readonly atMs: number } | null;
}

const FINISHED: Promise<void> = Promise.resolve();

export class StepOrder {
  /** The scopes that have unfinished steps, by prefix. */
  readonly #scopes: Map<string, Scope> = new Map();
  readonly #clock: Clock;
  readonly #timeoutMs: number;

  constructor(clock: Clock, timeoutMs: number) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
  }

  /** Resolves when all steps that have been added to the scope so far have finished. */
  finished(prefix: string): Promise<void> {
    return this.#scopes.get(prefix)?.all ?? FINISHED;
  }

  /** Runs `step` after the earlier steps for `key`. With a null key, it runs after all earlier steps and alone. */
  run<T>(prefix: string, key: string | null, step: Step<T>): Promise<T> {
    const scope = this.#open(prefix);
    const dueMs = this.#clock.monotonicMs() + this.#timeoutMs;
    const ready = key === null ? scope.all : Promise.all([scope.lastQuery, scope.lastOfKey.get(key)]);
    const result = ready.then(() =>
      step(scope.outage !== null && scope.outage.atMs >= dueMs ? scope.outage.error : null),
    );
    const finish = (error: unknown): void => {
      // The loss of one lock does not show that the other steps would fail.
      if (error instanceof KeyvalError && hasTrait(error.code, 'unavailable') && error.code !== 'KV_LOCK_LOST')
        scope.outage = { error, atMs: this.#clock.monotonicMs() };
      if (key !== null && scope.lastOfKey.get(key) === finished) scope.lastOfKey.delete(key);
      scope.unfinished -= 1;
      if (scope.unfinished === 0) this.#scopes.delete(prefix);
    };
    const finished = result.then(() => finish(null), finish);
    if (key === null) scope.lastQuery = finished;
    else scope.lastOfKey.set(key, finished);
    scope.all = scope.all.then(() => finished);
    scope.unfinished += 1;
    return result;
  }

  #open(prefix: string): Scope {
    let scope = this.#scopes.get(prefix);
    if (scope === undefined) {
      scope = { lastOfKey: new Map(), lastQuery: FINISHED, all: FINISHED, unfinished: 0, outage: null };
      this.#scopes.set(prefix, scope);
    }
    return scope;
  }
}
