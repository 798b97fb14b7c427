/**
 * The in-memory Raft log, which holds all entries after the last compaction.
 *
 *       base │ base+1 …        applied        committed          stable               lastIndex
 *     ───────┼───────────────────┴────────────────┴─────────────────┴─────────────────────┴──
 *     dropped│                                    (stable may also be less than committed)
 *
 * Entries after `stable` have not been persisted yet. Committed entries are never truncated. After a conflict, the
 * follower uses terms to report the last index at which the logs may match (end of Raft §5.3), so the leader needs only
 * one round trip per conflicting term.
 */

import { assert } from '../base/assert.ts';
import type { Entry, Snapshot } from './messages.ts';

/** The approximate size of a log entry excluding its data, in memory, on the wire and on disk. */
export const ENTRY_OVERHEAD_BYTES = 64;

/** Returned by `termAt` for an index that has been compacted or is beyond the end of the log. */
export const UNKNOWN_TERM = -1;

export interface LogPosition {
  readonly index: number;
  readonly term: number;
}

export function bytesOf(entry: Entry): number {
  return entry.data.length + ENTRY_OVERHEAD_BYTES;
}

export class RaftLog {
  #base: LogPosition;
  #entries: Entry[]; // #entries[i].index === #base.index + 1 + i
  #stable: number; // base.index <= stable <= lastIndex
  #committed: number; // base.index <= committed <= lastIndex; grows only
  #applied: number; // base.index <= applied <= committed; grows only
  #bytes = 0;

  constructor(base: LogPosition, entries: readonly Entry[], committed: number) {
    this.#base = { index: base.index, term: base.term };
    this.#entries = [];
    for (const entry of entries) this.#push(entry);
    this.#stable = this.lastIndex;
    this.#committed = Math.max(base.index, Math.min(committed, this.lastIndex));
    this.#applied = base.index;
  }

  get baseIndex(): number {
    return this.#base.index;
  }

  get lastIndex(): number {
    return this.#base.index + this.#entries.length;
  }

  get lastTerm(): number {
    return this.#entries.at(-1)?.term ?? this.#base.term;
  }

  get stable(): number {
    return this.#stable;
  }

  get committed(): number {
    return this.#committed;
  }

  get applied(): number {
    return this.#applied;
  }

  /** The approximate memory used by all entries, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  termAt(index: number): number {
    if (index === this.#base.index) return this.#base.term;
    return this.#entries[index - this.#base.index - 1]?.term ?? UNKNOWN_TERM;
  }

  has({ index, term }: LogPosition): boolean {
    return this.termAt(index) === term;
  }

  /** Returns true if a log that ends at `last` is at least as up to date as this log (Raft §5.4.1). */
  isCoveredBy(last: LogPosition): boolean {
    return last.term > this.lastTerm || (last.term === this.lastTerm && last.index >= this.lastIndex);
  }

  /** Appends an entry that this node created as leader. */
  append(entry: Entry): void {
    this.#push(entry);
  }

  /**
   * Merges entries received from the leader, which must not leave a gap in this log. Matching entries are retained. The
   * first conflicting entry and all later entries are replaced.
   * @returns the index of the first new entry, or 0 if the log already contained all of them.
   */
  merge(entries: readonly Entry[]): number {
    const fresh = entries.findIndex((entry) => !this.has(entry));
    if (fresh < 0) return 0;
    const first = (entries[fresh] as Entry).index;
    assert(first > this.#committed, 'a committed entry must never be replaced');
    assert(first <= this.lastIndex + 1, 'new entries must not leave a gap in the Raft log');
    if (first <= this.lastIndex) this.#truncate(first);
    for (const entry of entries.slice(fresh)) this.#push(entry);
    return first;
  }

  #truncate(first: number): void {
    for (const entry of this.#entries.splice(first - this.#base.index - 1)) this.#bytes -= bytesOf(entry);
    this.#stable = Math.min(this.#stable, first - 1);
  }

  #push(entry: Entry): void {
    assert(entry.index === this.lastIndex + 1, 'entries must be appended without a gap');
    assert(entry.term >= this.lastTerm, 'Raft terms must not decrease');
    this.#entries.push(entry);
    this.#bytes += bytesOf(entry);
  }

  /**
   * Returns the last position at or before `index` whose term is at most `term`. This is the last position at which
   * this log can match a log that has `term` at `index`.
   */
  lastNotAbove(index: number, term: number): LogPosition {
    let at = Math.min(index, this.lastIndex);
    while (at > this.#base.index && this.termAt(at) > term) at -= 1;
    at = Math.max(at, this.#base.index);
    return { index: at, term: this.termAt(at) };
  }

  /**
   * Returns the entries from index `first` to `last`, up to a total of `bytesMax` bytes. The first entry is returned
   * even if it exceeds that limit.
   */
  from(first: number, bytesMax: number, last: number = this.lastIndex): Entry[] {
    const found: Entry[] = [];
    let left = bytesMax;
    for (let index = first; index <= last; index += 1) {
      const entry = this.#entries[index - this.#base.index - 1] as Entry;
      left -= bytesOf(entry);
      if (left < 0 && found.length > 0) break;
      found.push(entry);
    }
    return found;
  }

  /** Returns the entries that have not been persisted yet. */
  unstable(): Entry[] {
    return this.#entries.slice(this.#stable - this.#base.index);
  }

  /** Marks the log as persisted up to the given position, unless that entry has been replaced in the meantime. */
  stableTo(position: LogPosition): void {
    if (this.has(position) && position.index > this.#stable) this.#stable = position.index;
  }

  commitTo(index: number): boolean {
    if (index <= this.#committed) return false;
    assert(index <= this.lastIndex, 'an index beyond the end of the Raft log cannot be committed');
    this.#committed = index;
    return true;
  }

  /** Returns the committed entries that have not been applied yet, up to about `bytesMax` bytes. */
  toApply(bytesMax: number): Entry[] {
    return this.from(this.#applied + 1, bytesMax, this.#committed);
  }

  appliedTo(index: number): void {
    assert(
      index >= this.#applied && index <= this.#committed,
      'applied index must not decrease or exceed the committed index',
    );
    this.#applied = index;
  }

  /** Discards the entries up to and including `index`, which must already be applied and persisted. */
  compact(index: number): void {
    if (index <= this.#base.index) return;
    assert(index <= this.#applied && index <= this.#stable, 'only applied and persisted entries can be compacted');
    const term = this.termAt(index);
    for (const entry of this.#entries.splice(0, index - this.#base.index)) this.#bytes -= bytesOf(entry);
    this.#base = { index, term };
  }

  /** Discards all entries and restarts the log at the snapshot's index. */
  restore({ index, term }: Snapshot): void {
    assert(index > this.#committed, 'a snapshot must be newer than the last committed entry');
    this.#base = { index, term };
    this.#entries = [];
    this.#bytes = 0;
    this.#stable = index;
    this.#committed = index;
    this.#applied = index;
  }
}
