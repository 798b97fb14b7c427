/** Turns the updates of a watch into changes of single keys, for a library that has no concept of a reset. */
import type { WatchUpdate } from '../client/watch/updates.ts';

export type KeyChange = readonly [event: 'update' | 'remove', key: string];

/** Remembers the revision of every key, so that it can report what changed while the watch was interrupted. */
export class KeyChanges {
  /** The revisions as of the last reported change, or null until the first listing is complete. */
  #known: Map<string, bigint> | null = null;
  /** The revisions since a reset, or null if no reset is in progress. */
  #listed: Map<string, bigint> | null = null;
  /** After a data loss, an equal revision does not prove an equal value. */
  #hasLostData = false;

  /** Returns the changes to report for an update. The keys that exist when the watch starts are not changes. */
  apply(update: WatchUpdate<unknown>): KeyChange[] {
    if (update.type === 'reset') {
      this.#listed = new Map();
      this.#hasLostData ||= update.reason === 'data-loss';
    }
    if (update.type === 'synced') return this.#finishReset();
    if (update.type !== 'changes') return [];
    const revisions = this.#listed ?? this.#known;
    for (const { type, key, revision } of update.events) {
      if (type === 'put') revisions?.set(key, revision);
      else revisions?.delete(key);
    }
    if (this.#listed !== null) return [];
    return update.events.map(({ type, key }) => [type === 'put' ? 'update' : 'remove', key]);
  }

  #finishReset(): KeyChange[] {
    const [before, after] = [this.#known, this.#listed];
    if (after === null) return [];
    const changes: KeyChange[] = [];
    if (before !== null) {
      for (const key of before.keys()) if (!after.has(key)) changes.push(['remove', key]);
      for (const [key, revision] of after) {
        if (this.#hasLostData || before.get(key) !== revision) changes.push(['update', key]);
      }
    }
    this.#known = after;
    this.#listed = null;
    this.#hasLostData = false;
    return changes;
  }
}
