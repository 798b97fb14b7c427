/** The names of keyval's own keys, which are protected from eviction (C33) or belong to another name. */

/** A key that ends with this text is never evicted. The recipes use it for their state. */
export const KEEP_SUFFIX = '/.keep';

/** The prefix of the keys that hold the votes of elections. These keys do not end with `KEEP_SUFFIX`. */
export const ELECTION_PREFIX = 'vine/elections/';

/** The prefix of the index of schedules. The permissions for a name also apply to this prefix followed by the name. */
export const SCHEDULE_INDEX_PREFIX = '.schedules/';

/** The last parts of a schedule's state key and control key. A full node lets an operator change them (C50). */
export const SCHEDULE_LABELS = { state: 'state', control: 'schedule{control}/state' } as const;

/** The prefix of the records that hold the previous values of keys. */
export const HISTORY_PREFIX = '.keyval-history/';
