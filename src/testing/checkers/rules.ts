/**
 * The consistency rules that a history can violate, with a description of each. Tools match on the rule IDs, so the IDs
 * must not change.
 */

export const rules = {
  // Registers: get, put, del, cas, incr.
  'phantom-value': 'A value was read that no client had written.',
  'fail-took-effect': 'An operation took effect although it was reported as failed or rejected.',
  'future-read': 'A value was read before any client had sent a write of it.',
  'stale-read': 'A value was read although it had been overwritten before the read began.',
  'resurrected-delete': 'A value was read although it had been deleted, or found expired, before the read began.',
  'lost-write': 'An acknowledged write was lost: the key was read as absent although nothing had removed it.',
  'early-expiry': 'A key expired before its TTL had elapsed.',
  'lost-update': 'Two updates succeeded from the same state, so one of them was lost.',
  'doubled-write': 'One write took effect more than once.',
  'cas-wrong-match': 'A compare-and-set succeeded although its condition did not hold.',
  'cas-wrong-refusal': 'A compare-and-set was rejected although its condition held.',
  'wrong-found': 'A delete or expire operation incorrectly reported whether the key existed.',
  'version-reused': 'Two writes were given the same version.',
  'version-mismatch': 'The same version was returned for two different values.',
  'version-went-back': 'An operation returned an older version than an earlier operation did.',
  'monotonic-read': 'A monotonic read returned an older version than the same client had already read.',
  'not-linearizable': 'No sequential order of these operations is consistent with all of their responses.',
  // Locks: acquire, renew, release, keepalive, close, holder.
  'two-holders': 'A lock was granted while an earlier grant of the lock was still held.',
  'token-reused': 'Two grants of a lock have the same fencing token.',
  'token-back': 'A later grant of a lock has a lower fencing token than an earlier grant.',
  'release-not-held': 'A release was accepted from a session that did not hold the lock.',
  'renew-not-held': 'A renewal was accepted from a session that did not hold the lock.',
  'refused-while-free': 'A lock request was rejected although the lock was free throughout the request.',
  'wrong-holder': 'A query returned the wrong holder for a lock.',
  // Fenced writes: fwrite.
  'fence-broken': 'A write with an old fencing token was accepted after a write with a newer token.',
  // Sets: sadd, sread.
  'phantom-element': 'An element was read that no client had added.',
  'lost-element': 'An element is missing from a read although its addition had been acknowledged.',
  'vanished-element': 'An element that one read returned is missing from a later read.',
} as const;

export type Rule = keyof typeof rules;
