/**
 * Reads the persistent keys of a changing table in byte order, for a comparison (S3). It retains no old values, so its
 * rows form one state only together with the changes after `since`.
 */
import type { ChangeTracker } from '../../keyspace/change-tracker.ts';
import { KeyRange } from '../../keyspace/key-range.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { type EntrySink, emitSlot } from '../../keyspace/table-snapshot.ts';

/** The maximum number of keys that one page visits. It limits the time that is spent on skipping keys. */
const VISITS_PER_PAGE_MAX = 10_000;

export class LiveWalk {
  readonly keys: KeyTable;
  readonly notes: ChangeTracker;
  /** The log position up to which every page includes the changes. It is set by the first page. */
  since: number = Number.POSITIVE_INFINITY;
  readonly #remaining: KeyRange = new KeyRange();

  constructor(keys: KeyTable) {
    this.keys = keys;
    this.notes = keys.notes as ChangeTracker;
  }

  /** Passes the next keys to `sink`. Returns true once no key remains. */
  page(sink: EntrySink): boolean {
    const { keys, notes } = this;
    this.since = Math.min(this.since, Math.max(notes.since, notes.lastChange));
    let visits = 0;
    for (let slot = this.#remaining.first(keys, false); slot >= 0; slot = this.#remaining.next(keys, false)) {
      visits += 1;
      // Leaving written keys to the difference lets the walk end even if keys are added faster than they are stored.
      const isSkipped = keys.isEphemeral(slot) || notes.isWrittenAfter(this.since, slot);
      if ((isSkipped || emitSlot(keys, slot, sink)) && visits < VISITS_PER_PAGE_MAX) continue;
      this.#remaining.limitAfter(keys, slot);
      return false;
    }
    return true;
  }
}
