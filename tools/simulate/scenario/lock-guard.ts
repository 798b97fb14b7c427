/**
 * Checks mutual exclusion in the simulator by acting as a resource protected by fencing tokens. When a client learns
 * that it holds a lock, no client may already have held that lock with a newer token (L2, L4).
 */
import type { World } from '../../../src/testing/world/world.ts';

export class LockGuard {
  readonly #world: World;
  readonly #newest: Map<string, { token: bigint; who: string }> = new Map();

  constructor(world: World) {
    this.#world = world;
  }

  /** Checks the grant of the lock on `key` with `token`, which the loop `who` has just received or confirmed. */
  holds(key: string, token: bigint, who: string): void {
    const newest = this.#newest.get(key);
    if (newest === undefined || token > newest.token) {
      this.#newest.set(key, { token, who });
      return;
    }
    if (newest.token === token && newest.who === who) return;
    const text = `${who} holds '${key}' under token ${token}, but ${newest.who} held it under ${newest.token} before`;
    this.#world.fail('two holders', text);
  }
}
