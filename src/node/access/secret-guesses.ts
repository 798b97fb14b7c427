/**
 * Rate-limits failed logins with the cluster secret by source address. Each address has separate budgets for known,
 * previously failed and new callers, so an attacker or a client with an outdated secret cannot lock out others at the
 * same address. Callers are distinguished by the random id in their login request, which is never revealed to
 * unauthenticated clients.
 */
import { hexOf } from '../../base/bytes.ts';
import type { Clock } from '../../base/ports.ts';
import type { Hello } from '../../protocol/hello-codec.ts';
import { wrongSecret } from '../../protocol/login.ts';
import { Budgets, GUESSES_PER_SOURCE, remember, SOURCE_REFILL_MS, sourceOf, tooManyGuesses } from './guesses.ts';

export class SecretGuesses {
  readonly #clock: Clock;
  readonly #budgets: Budgets = new Budgets(GUESSES_PER_SOURCE, SOURCE_REFILL_MS);
  /**
   * The callers that have authenticated successfully. They have their own table so that failed attempts cannot evict
   * them.
   */
  readonly #proven: Map<string, true> = new Map();
  readonly #failed: Map<string, true> = new Map();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Runs `verify`, which must throw for a wrong proof, unless the caller is rate-limited. `from` is the caller's
   * `host:port`, and `clusterId` is this node's cluster id.
   * @throws KeyvalError KV_UNAUTHORIZED if the secret is wrong, or KV_OVERLOADED if the rate limit is exceeded.
   */
  attempt<T>(from: string, { owner, peer }: Hello, clusterId: string, verify: () => T): T {
    const source = sourceOf(from);
    const id = peer?.incarnation ?? owner;
    const caller = id === null ? null : `${source} ${hexOf(id)}`;
    const standing = this.#standingOf(caller, clusterId !== '' && peer?.clusterId === clusterId);
    const budget = `${source} ${standing}`;
    const nowMs = this.#clock.monotonicMs();
    // A caller never changes its secret without changing its id, so a caller that failed before still gets the more
    // useful "wrong secret" error.
    if (this.#budgets.isSpent(budget, nowMs)) throw standing === 'failed' ? wrongSecret() : tooManyGuesses();
    try {
      const result = verify();
      if (caller !== null) remember(this.#proven, caller, true);
      return result;
    } catch (error) {
      this.#budgets.spend(budget, 1, nowMs);
      if (caller !== null) remember(this.#failed, caller, true);
      throw error;
    }
  }

  #standingOf(caller: string | null, knowsCluster: boolean): 'known' | 'failed' | 'new' {
    if (caller !== null && this.#proven.has(caller)) return 'known';
    if (caller !== null && this.#failed.has(caller)) return 'failed';
    return knowsCluster ? 'known' : 'new';
  }
}
