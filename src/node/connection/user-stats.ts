/** Counts the requests and errors of each user over all protocols, for a bounded number of metric series. */
import { SUPERUSER } from '../access/access.ts';
import type { User } from '../access/user.ts';

const NAMED_USERS_MAX = 100;
/** The label of all further users. It is not a valid user name. */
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

  /** Returns the label's name, and the count for each of its values. */
  series(field: keyof UserCounts): [string, Record<string, number>] {
    return ['user', Object.fromEntries([...this.#counts].map(([name, counts]) => [name, counts[field]]))];
  }
}
