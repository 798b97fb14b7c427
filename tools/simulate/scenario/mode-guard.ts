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
  /** Whether the holder would still say that it holds the lock; asks nothing of it. */
  holds(): boolean;
}

/** What `who`, a loop of `client`, believes of a lock that it was granted. */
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

  /** Somebody has been told that it holds the lock of `key`. */
  begin(key: string, belief: Belief): void {
    const beliefs = this.#beliefs.get(key) ?? new Set();
    this.#beliefs.set(key, beliefs.add(belief));
    this.look(key, belief);
  }

  /** It was told so again, in another mode perhaps. */
  look(key: string, belief: Belief): void {
    for (const other of this.#beliefs.get(key) ?? []) {
      if (other === belief || isCompatible(other.mode, belief.mode)) continue;
      if (!other.holds() || !belief.holds()) continue;
      const text = `${belief.who} holds '${key}' in mode ${belief.mode} under ${belief.token}, and ${other.who} in mode ${other.mode} under ${other.token}`;
      this.#world.fail('modes that do not go together', text);
    }
  }

  end(key: string, belief: Belief): void {
    this.#beliefs.get(key)?.delete(belief);
  }
}
