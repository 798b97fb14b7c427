/** The names of the keys that are never evicted, although they have a TTL (C33). */

/** A key that ends with this text is never evicted. The recipes use it for their state. */
export const KEEP_SUFFIX = '/.keep';

/** The prefix of the keys that hold the votes of elections. Released clients write them without `KEEP_SUFFIX`. */
export const ELECTION_PREFIX = 'vine/elections/';

/** The prefix of the index of schedules. The permissions for a name also apply to this prefix followed by the name. */
export const SCHEDULE_INDEX_PREFIX = '.schedules/';

/** The last parts of a schedule's state key and control key. A full node lets an operator change them (C50). */
export const SCHEDULE_LABELS = { state: 'state', control: 'schedule{control}/state' } as const;
