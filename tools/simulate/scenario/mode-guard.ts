/**
 * Checks lock mode compatibility in the simulator (L7). When a client is granted a lock, no other client may still
 * consider itself a holder in a conflicting mode, according to its own clock and lease (L4).
 */
import { isCompatible } from '../../../src/base/lock-mode.ts';
import { modeOf } from '../../../src/client/input/lock-options.ts';
import type { Lock } from '../../../src/client/locks/lock.ts';
import type { SimClient } from '../../../src/testing/cluster/sim-cluster.ts';
import type { World } from '../../../src/testing/world/world.ts';

export interface Belief {
  readonly who: string;
  readonly mode: number;
  readonly token: bigint;
  /** Returns whether the holder still considers the lock held. It has no effect on the client. */
  holds(): boolean;
}

/** Returns a live view of a granted lock, as the loop `who` of `client` sees it. */
export function beliefIn(lock: Lock, who: string, { client, process }: SimClient): Belief {
  const { session } = client.dispatcher;
  return {
    who,
    get mode(): number {
      return modeOf(lock.mode);
    },
    get token(): bigint {
      return lock.token;
    },
    holds: () => !lock.signal.aborted && process.clock.monotonicMs() < session.at(lock.partition).leaseUntilMs,
  };
}

export class ModeGuard {
  readonly #world: World;
  readonly #beliefs: Map<string, Set<Belief>> = new Map();

  constructor(world: World) {
    this.#world = world;
  }

  /** Registers and checks a new grant of the lock on `key`. */
  begin(key: string, belief: Belief): void {
    const beliefs = this.#beliefs.get(key) ?? new Set();
    this.#beliefs.set(key, beliefs.add(belief));
    this.check(key, belief);
  }

  /** Checks that a grant, whose mode may have changed, is compatible with all other grants that are still held. */
  check(key: string, belief: Belief): void {
    for (const other of this.#beliefs.get(key) ?? []) {
      if (other === belief || isCompatible(other.mode, belief.mode)) continue;
      if (!other.holds() || !belief.holds()) continue;
      const text = `${belief.who} holds '${key}' in mode ${belief.mode} under ${belief.token}, and ${other.who} in mode ${other.mode} under ${other.token}`;
      this.#world.fail('incompatible modes', text);
    }
  }

  end(key: string, belief: Belief): void {
    this.#beliefs.get(key)?.delete(belief);
  }
}
