/** Counts the requests and errors of each user over all protocols, for a bounded number of metric series. */
import { SCHEDULE_INDEX_PREFIX } from '../../base/protected-keys.ts';
import { SUPERUSER } from '../access/access.ts';
import { ALL_KEYS, type User } from '../access/user.ts';

const NAMED_USERS_MAX = 100;
/** The label of all further users, and of those that a viewer may not see. It is not a valid user name. */
const OTHER_USERS = '(other)';

export class UserCounts {
  requests = 0;
  errors = 0;
}

export class UserStats {
  readonly #counts: Map<string, UserCounts> = new Map([[SUPERUSER.name, new UserCounts()]]);

  /** Returns the counters of a user, which stay the same while the node runs. */
  of({ name }: User): UserCounts {
    return this.#counts.get(name) ?? this.#create(this.#counts.size > NAMED_USERS_MAX ? OTHER_USERS : name);
  }

  #create(label: string): UserCounts {
    const counts = this.#counts.get(label) ?? new UserCounts();
    this.#counts.set(label, counts);
    return counts;
  }

  /**
   * Returns the label's name, and the count for each of its values. The users whose names `viewer` may not see are added
   * to `OTHER_USERS`, so every viewer gets the same total.
   */
  series(field: keyof UserCounts, viewer: User | null): [string, Record<string, number>] {
    const seesAll = viewer === null || maySeeAllNames(viewer);
    const series = new Map<string, number>();
    for (const [name, counts] of this.#counts) {
      const label = seesAll || name === viewer.name ? name : OTHER_USERS;
      series.set(label, (series.get(label) ?? 0) + counts[field]);
    }
    return ['user', Object.fromEntries(series)];
  }
}

/** A scraper qualifies by reading the index of schedules, which reveals names across all users but no values. */
export function maySeeAllNames(viewer: User): boolean {
  return viewer.may('admin', ALL_KEYS) || viewer.may('read', Buffer.from(SCHEDULE_INDEX_PREFIX));
}
