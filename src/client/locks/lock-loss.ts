/** Describes the loss of a lock, and publishes losses on a `node:diagnostics_channel` for monitoring tools. */
import { channel } from 'node:diagnostics_channel';
import type { KeyvalError } from '../../errors.ts';
import type { Key } from '../input/key-buffer.ts';

/**
 * The reason why a lock was lost.
 *
 * - `lease`: the lease expired in the client before a renewal was acknowledged.
 * - `session`: the node ended the session because it received no renewal for a full lease.
 * - `hang`: the main thread was blocked for longer than `hangBudgetMs`.
 * - `broken`: an operator broke the lock.
 * - `closed`: the client was closed.
 * - `release`: the node rejected the release of the lock.
 *
 * A failed unconfirmed release is also reported as a loss. In that case, `session`, `broken` and `closed` name the
 * event that occurred before the release was acknowledged.
 */
export type LossCause = 'lease' | 'session' | 'hang' | 'broken' | 'closed' | 'release';

/** The payload of a lock's `lost` event and of the messages on {@link LOCK_LOST_CHANNEL}. */
export interface LockLoss {
  /** The key of the lost lock. */
  readonly key: Key;
  /** The fencing token with which the lock was held. */
  readonly token: bigint;
  /** The reason why the lock was lost. */
  readonly cause: LossCause;
  /** A KV_LOCK_LOST error whose message describes the loss. */
  readonly error: KeyvalError;
}

/**
 * The name of the `node:diagnostics_channel` on which every lock loss in this process is published as a {@link
 * LockLoss}.
 * @example
 * ```ts
 * diagnosticsChannel.subscribe(LOCK_LOST_CHANNEL, (loss) => console.error('lock lost', loss));
 * ```
 */
export const LOCK_LOST_CHANNEL = 'keyval:lock:lost';

const lost = channel(LOCK_LOST_CHANNEL);

export function publishLoss(loss: LockLoss): void {
  if (lost.hasSubscribers) lost.publish(loss);
}
