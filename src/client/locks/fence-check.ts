/**
 * Checks locally, before a fenced write is sent, whether the client still holds the lock that guards the write (L4,
 * L9).
 */
import { KeyvalError } from '../../errors.ts';
import type { Fence } from '../input/fence.ts';
import type { HeldLock } from './held-lock.ts';
import { Lock } from './lock.ts';
import { Permit } from './permit.ts';

/**
 * Returns the lock that a fence refers to: the grant of a `Lock` or `Permit`, or the lock with the fence's key and token in
 * one of `sessions`. Returns null if there is no match.
 */
export function heldUnder(
  fence: Fence,
  sessions: Iterable<{ heldUnder(fence: Fence): HeldLock | null }>,
): HeldLock | null {
  if (fence instanceof Lock || fence instanceof Permit) return fence.grant;
  for (const session of sessions) {
    const held = session.heldUnder(fence);
    if (held !== null) return held;
  }
  return null;
}

/**
 * Checks the lease and the hang budget of the lock that guards a write, and releases the lock if either has expired
 * (L4). If the lock belongs to the session that sends the write, the release precedes the write and the node rejects
 * the write. Another session's release uses other connections and could be overtaken, so the write is rejected here.
 * @throws KeyvalError KV_FENCED if the lock belongs to another session and is no longer held.
 */
export function checkFenceLock(held: HeldLock, sender: HeldLock['owner']): void {
  const { owner, name } = held;
  const isHeld = owner.leaseHolds(held) && (held.state === 'held' || held.state === 'storing');
  if (isHeld || owner === sender) return;
  const how = held.loss === null ? `the lock on ${name} was already released` : held.loss.error.message;
  throw new KeyvalError('KV_FENCED', `the write was not sent: ${how}`, { cause: held.loss?.error });
}
