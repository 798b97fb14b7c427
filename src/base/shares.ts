/**
 * Divides a limit among the users of a cluster, so that no user can lock the others out. A user may hold at most seven
 * times as much as remains free. One user can therefore take seven eighths of a limit, the next seven eighths of the
 * rest, and so on. A user that holds nothing is admitted whenever its request fits.
 *
 * Users are identified by `User.id`. NO_USER stands for every caller that may use the entire limit.
 */

export const NO_USER = 0;
const HELD_PER_FREE_MAX = 7;
/** The largest fraction of a limit that one user can hold. */
export const SHARE_MAX: number = HELD_PER_FREE_MAX / (HELD_PER_FREE_MAX + 1);

/** Returns whether a user that holds `held` of a limit may take more, if `free` remains afterwards. */
export function isWithinShare(held: number, free: number): boolean {
  return held <= HELD_PER_FREE_MAX * free;
}

/** Like `Shares.admits` for one more item, for a limit so small that the items in use can be counted each time. */
export function admitsAnother(
  { isShared }: { readonly isShared: boolean },
  user: number,
  usersOfItems: readonly number[],
  limit: number,
): boolean {
  const held = isShared && user !== NO_USER ? usersOfItems.filter((other) => other === user).length : 0;
  return isWithinShare(held, limit - usersOfItems.length - 1);
}

/** Counts how much of one limit each user holds. */
export class Shares {
  /** The total of all callers. */
  used = 0;
  readonly #held: Map<number, number> = new Map();
  readonly #users: { readonly isShared: boolean };

  /** While `users.isShared` is false, the cluster has at most one user, which may use the entire limit. */
  constructor(users: { readonly isShared: boolean } = { isShared: true }) {
    this.#users = users;
  }

  /** What each user holds, without the callers that have no user. */
  get holdings(): ReadonlyMap<number, number> {
    return this.#held;
  }

  heldBy(user: number): number {
    return user === NO_USER ? 0 : (this.#held.get(user) ?? 0);
  }

  /** Returns whether `user` may take `amount` more of `limit`. The caller then counts it with `add`. */
  admits(user: number, amount: number, limit: number): boolean {
    return isWithinShare(this.#users.isShared ? this.heldBy(user) : 0, limit - this.used - amount);
  }

  /** Counts `amount` for `user`. A negative amount releases what was counted earlier. */
  add(user: number, amount: number): void {
    this.used += amount;
    if (user === NO_USER) return;
    // An entry stays when it reaches 0, so that counting a request allocates nothing. There is one for each user.
    this.#held.set(user, this.heldBy(user) + amount);
  }

  clear(): void {
    this.used = 0;
    if (this.#held.size > 0) this.#held.clear();
  }
}
