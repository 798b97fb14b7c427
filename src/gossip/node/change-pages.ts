/**
 * Builds the replies to clients that poll for changes to the gossiped map. Each reply is a size-limited page of the
 * change feed, filtered to the keys that the client's user may read.
 */

import type { Connection } from '../../node/connection/connection.ts';
import { type ChangePage, toBase64, type WireChange } from '../../protocol/vine-codec.ts';
import type { Change } from '../core/ports.ts';
import { isReserved } from '../vine/keys.ts';
import type { ChangeFeed } from './change-feed.ts';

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
