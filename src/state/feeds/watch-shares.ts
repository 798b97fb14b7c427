/**
 * Divides the limits for watches among users (C32). They follow the rule of base/shares.ts, but a limit is what one user
 * can hold, so that all users together can hold a seventh more. Callers without a user count as one user.
 */
import { isWithinShare, NO_USER, Shares } from '../../base/shares.ts';

/** Stands for `NO_USER`, whose part `Shares` does not count. */
const ANONYMOUS = -1;

/** Returns whether one user may hold `held` of `used`. This is always true if `used` is within the limit. */
export function isFairShare(held: number, used: number, limit: number): boolean {
  return isWithinShare(held - limit, limit - used);
}

export class WatchShares extends Shares {
  override heldBy(user: number): number {
    return super.heldBy(user === NO_USER ? ANONYMOUS : user);
  }

  override add(user: number, amount: number): void {
    super.add(user === NO_USER ? ANONYMOUS : user, amount);
  }

  /** Adds what each user holds in `other`, multiplied by `factor`. */
  addAll(other: WatchShares, factor = 1): void {
    for (const [user, amount] of other.holdings) this.add(user, factor * amount);
  }

  /** Returns whether `user` may take `amount` more. `pending` is what has been admitted but is not counted here yet. */
  override admits(user: number, amount: number, limit: number, pending?: WatchShares): boolean {
    const held = this.heldBy(user) + (pending?.heldBy(user) ?? 0) + amount;
    return isFairShare(held, this.used + (pending?.used ?? 0) + amount, limit);
  }

  /** Returns the total of the users that hold at most `limit`. */
  usedUpTo(limit: number): number {
    let used = 0;
    for (const amount of this.holdings.values()) if (amount <= limit) used += amount;
    return used;
  }
}
