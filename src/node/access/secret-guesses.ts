/**
 * Limits wrong proofs of the secret by where they come from. An address has three budgets, so that a guesser, or a program with
 * an outdated secret, does not use up that of the nodes and clients beside it. Callers are told apart by the random id in
 * their HELO, which no stranger is told.
 */
import { hexOf } from '../../base/bytes.ts';
import type { Clock } from '../../base/ports.ts';
import type { Hello } from '../../protocol/hello-codec.ts';
import { wrongSecret } from '../../protocol/login.ts';
import { Budgets, GUESSES_PER_SOURCE, remember, SOURCE_REFILL_MS, sourceOf, tooManyGuesses } from './guesses.ts';

export class SecretGuesses {
  readonly #clock: Clock;
  readonly #budgets: Budgets = new Budgets(GUESSES_PER_SOURCE, SOURCE_REFILL_MS);
  /** Apart, so that guessers cannot push the proven callers out. */
  readonly #proven: Map<string, true> = new Map();
  readonly #failed: Map<string, true> = new Map();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Runs `verify`, which throws for a wrong proof, if the caller's budget has room. `from`: `host:port`; `clusterId`: this node's.
   * @throws KeyvalError KV_OVERLOADED, KV_UNAUTHORIZED
   */
  attempt<T>(from: string, { owner, peer }: Hello, clusterId: string, verify: () => T): T {
    const source = sourceOf(from);
    const id = peer?.incarnation ?? owner;
    const caller = id === null ? null : `${source} ${hexOf(id)}`;
    const standing = this.#standingOf(caller, clusterId !== '' && peer?.clusterId === clusterId);
    const budget = `${source} ${standing}`;
    const nowMs = this.#clock.monotonicMs();
    // A caller has one secret for as long as it has its id: one that has failed keeps hearing what to mend.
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
