/** Counts and logs deadlock searches that may have missed a deadlock (L17). */
import type { Log } from '../../base/ports.ts';
import { VICTIMS_MAX } from '../../lock/deadlock.ts';
import { ROUND_ENTRIES_MAX } from './report-round.ts';

/** Why a search is incomplete. */
export type SearchGap = 'unavailable' | 'too-many-waits' | 'too-many-deadlocks';

const explanations: Readonly<Record<SearchGap, string>> = {
  unavailable: 'the primaries of some partitions did not report their lock waits; check them with keyval status',
  'too-many-waits': `more than ${ROUND_ENTRIES_MAX} holders and waits could be part of a deadlock; set waitMs to limit how long lock requests wait`,
  'too-many-deadlocks': `one search aborts at most ${VICTIMS_MAX} lock requests, and fewer if their cycles overlap; the next search handles the remaining deadlocks`,
};

/**
 * The number of consecutive incomplete deadlock searches after which the cause is logged. A failover normally causes
 * one or two, which are only counted.
 */
const LOGGED_AFTER = 3;

export class SearchGaps {
  /** The number of incomplete searches so far. */
  total = 0;
  readonly #log: Log;
  readonly #logged: Set<SearchGap> = new Set();
  #consecutive = 0;

  constructor(log: Log) {
    this.#log = log;
  }

  /** Records the end of a search. `gaps` is empty if the search was complete. */
  record(gaps: ReadonlySet<SearchGap>): void {
    if (gaps.size === 0) {
      if (this.#logged.size > 0) this.#log.write('info', 'deadlock detection is complete again', {});
      this.#logged.clear();
      this.#consecutive = 0;
      return;
    }
    this.total += 1;
    this.#consecutive += 1;
    if (this.#consecutive < LOGGED_AFTER) return;
    for (const reason of gaps) {
      if (this.#logged.has(reason)) continue;
      this.#logged.add(reason);
      this.#log.write('warn', 'deadlock detection is incomplete', { reason, why: explanations[reason] });
    }
  }
}
