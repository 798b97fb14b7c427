/**
 * A compacted log of changes to the gossiped map: the latest change of each key, in the order in which this node
 * received them. Each client tracks its own cursor, so a slow client costs the node no memory and sees only the newest
 * value of a key (V19).
 */
import type { Connection } from '../../node/connection/connection.ts';
import { type ChangePage, toBase64, type WireChange } from '../../protocol/vine-codec.ts';
import type { Change } from '../core/ports.ts';
import { isReserved } from '../vine/keys.ts';

export const DELETIONS_RETAINED = 10_000;
/** How many superseded log entries are tolerated, beyond one per key, before the log is compacted. */
const SLACK = 1000;

export interface FeedEntry {
  readonly cursor: number;
  /** The change, or null if a later change superseded it or it is a deletion that was evicted. */
  change: Change | null;
}

export class ChangeFeed {
  readonly id: string;
  /** The cursor of the newest change. */
  cursor = 0;
  /** The cursor of the last evicted deletion. A client whose cursor is lower may have missed deletions. */
  floor = 0;
  #entries: FeedEntry[] = [];
  readonly #byKey: Map<string, FeedEntry> = new Map();
  /** The retained deletions by key, oldest first. */
  readonly #deletions: Map<string, FeedEntry> = new Map();

  constructor(id: string) {
    this.id = id;
  }

  add(change: Change): void {
    this.#forget(change.key);
    this.cursor += 1;
    const entry = { cursor: this.cursor, change };
    this.#entries.push(entry);
    this.#byKey.set(change.key, entry);
    if (change.value === null) this.#deletions.set(change.key, entry);
    if (this.#deletions.size > DELETIONS_RETAINED) {
      const [key, oldest] = this.#deletions.entries().next().value as [string, FeedEntry];
      this.floor = oldest.cursor;
      this.#forget(key);
    }
    if (this.#entries.length > 2 * this.#byKey.size + SLACK) this.#entries = [...this.#byKey.values()];
  }

  #forget(key: string): void {
    const entry = this.#byKey.get(key);
    if (entry !== undefined) entry.change = null;
    this.#byKey.delete(key);
    this.#deletions.delete(key);
  }

  entryOf(key: string): FeedEntry | undefined {
    return this.#byKey.get(key);
  }

  /** Returns up to `count` log entries that follow `cursor`, including superseded ones. */
  after(cursor: number, count: number): FeedEntry[] {
    let low = 0;
    for (let high = this.#entries.length; low < high;) {
      const middle = (low + high) >>> 1;
      if ((this.#entries[middle] as FeedEntry).cursor <= cursor) low = middle + 1;
      else high = middle;
    }
    return this.#entries.slice(low, low + count);
  }
}

const PAGE_ENTRIES = 500;
const PAGE_BYTES: number = 128 * 1024;

const utf8 = new TextEncoder();

export function maySee({ user }: Connection, key: string): boolean {
  return !isReserved(key) && (user === null || user.may('read', utf8.encode(key)));
}

export function wireChange(change: Change, keysOnly = false): WireChange {
  const { key, value, origin, timeMs, counter, writer, number } = change;
  return { key, value: value && (keysOnly ? '' : toBase64(value)), origin, stamp: [timeMs, counter, writer, number] };
}

export function pageOfKey(feed: ChangeFeed, after: number, key: string): ChangePage {
  const entry = feed.entryOf(key);
  return page(feed, feed.cursor, entry?.change && entry.cursor > after ? [wireChange(entry.change)] : []);
}

/** Returns a size-limited page of the changes that follow `after`, with only the keys that the client's user may read. */
export function pageOfAll(feed: ChangeFeed, after: number, to: Connection, keysOnly: boolean): ChangePage {
  const changes: WireChange[] = [];
  let bytes = 0;
  let reached = feed.cursor;
  for (const { cursor, change } of feed.after(after, PAGE_ENTRIES)) {
    reached = cursor;
    to.units += 1;
    if (change === null || !maySee(to, change.key)) continue;
    const sent = wireChange(change, keysOnly);
    changes.push(sent);
    bytes += sent.key.length + (sent.value?.length ?? 0);
    if (bytes >= PAGE_BYTES) break;
  }
  return page(feed, reached, changes);
}

function page(feed: ChangeFeed, cursor: number, changes: readonly WireChange[]): ChangePage {
  return { feed: feed.id, cursor, floor: feed.floor, hasMore: cursor < feed.cursor, changes };
}
