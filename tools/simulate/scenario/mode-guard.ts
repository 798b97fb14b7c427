/**
 * The simulator's checks of locks from the clients' point of view: concurrent holders must have compatible modes,
 * fencing tokens must increase, and the nodes must record the mode that the holder expects.
 */
import { isCompatible, isDownward, LOCK_MODE_NAMES } from '../../../src/base/lock-mode.ts';
import { modeOf } from '../../../src/client/input/lock-options.ts';
import type { Lock } from '../../../src/client/locks/lock.ts';
import type { SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { settledStateOf } from '../../../src/testing/observers/newest-state.ts';
import type { World } from '../../../src/testing/world/world.ts';

export interface Belief {
  readonly who: string;
  readonly mode: number;
  readonly token: bigint;
  /**
   * Returns whether the client still reports the lock as held. The simulator must not check the lease itself, because
   * that would hide a client that overlooks an expiry (L4).
   */
  holds(): boolean;
}

/** Returns an object that reports whether, and in which mode, the holder `who` believes that it holds `lock`. */
export function beliefIn(lock: Lock, who: string): Belief {
  return {
    who,
    get mode(): number {
      return modeOf(lock.mode);
    },
    get token(): bigint {
      return lock.token;
    },
    holds: () => !lock.signal.aborted,
  };
}

/**
 * Checks lock mode compatibility (L7). When a client is granted a lock, no other client may still consider itself a
 * holder in a conflicting mode, according to its own clock and lease (L4).
 */
export class ModeGuard {
  readonly #world: World;
  readonly #beliefs: Map<string, Set<Belief>> = new Map();

  constructor(world: World) {
    this.#world = world;
  }

  /**
   * Records that a client has been granted the lock on `key`, and checks that no other holder has a conflicting mode.
   */
  begin(key: string, belief: Belief): void {
    const beliefs = this.#beliefs.get(key) ?? new Set();
    this.#beliefs.set(key, beliefs.add(belief));
    this.check(key, belief);
  }

  /** Checks that a holder's current lock mode is compatible with the modes of all other clients that hold the lock. */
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

/**
 * Checks mutual exclusion in the simulator by acting as a resource protected by fencing tokens. When a client learns
 * that it holds a lock, no client may already have held that lock with a newer token (L2, L4).
 */
export class LockGuard {
  readonly #world: World;
  readonly #newest: Map<string, { token: bigint; who: string }> = new Map();

  constructor(world: World) {
    this.#world = world;
  }

  /**
   * Records that the client `who` holds the lock on `key` with the fencing token `token`. Fails the run if the lock has
   * already been held with a newer token, or by another client with the same token.
   */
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

const encoder = new TextEncoder();

/**
 * Checks that the simulated nodes record each lock in the mode that its holder expects (L7). While a mode conversion is
 * unacknowledged, the recorded mode may be stronger, but never so weak that a conflicting lock could be granted.
 *
 * `session` is the hex ID of a session that considers the lock held and is not converting it at the moment.
 */
export function checkRecordedMode(cluster: SimCluster, key: string, lock: Lock, session: string): void {
  const recorded = recordedMode(cluster, key, lock, session);
  const believed = modeOf(lock.mode);
  const isSettled = lock.grant.unsettled === null;
  if (recorded === null || (isSettled ? recorded === believed : isDownward(recorded, believed))) return;
  const text = `'${key}' is held in mode ${lock.mode} under ${lock.token}, but recorded in mode ${LOCK_MODE_NAMES[recorded]}`;
  cluster.world.fail('L7', text);
}

/**
 * Returns the lock mode in which `session` holds the lock according to the nodes' replicated state. Returns null if
 * that is unknown, for example because the session has ended or several grants match the fencing token.
 */
function recordedMode(cluster: SimCluster, key: string, { partition, token }: Lock, session: string): number | null {
  const state = settledStateOf(cluster, partition);
  if (state === null) return null;
  const { locks, attachments } = state;
  const bytes = encoder.encode(key);
  const slot = locks.find(bytes, 0, bytes.length);
  const epoch = Number(token >> 32n);
  const operation = Number(BigInt.asIntN(32, token));
  const modes: number[] = [];
  for (let held = slot < 0 ? -1 : locks.firstGranted(slot); held >= 0; held = locks.grantedAfter(held)) {
    const previous = locks.previousGrantOf(held);
    const isNamed =
      locks.requests.hasToken(held, epoch, operation) ||
      (previous?.epoch === epoch && previous.operation === operation);
    if (isNamed && attachments.atSlot(locks.requests.attachment(held))?.session === session)
      modes.push(locks.requests.mode(held));
  }
  return modes.length === 1 ? (modes[0] as number) : null;
}
