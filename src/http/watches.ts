/** Handles `GET /kv/KEY?watch` and `GET /kv/PREFIX/?watch`, which send a watch as server-sent events (C18). */

import type { WatchRange } from '../client/watch/cursor.ts';
import { watchUpdateToJson } from '../documents/watch-json.ts';
import type { Call } from './call.ts';
import { type FeedStart, serveFeed } from './feeds.ts';

export function watchKey(call: Call): Promise<void> {
  return serveWatch(call, { isPrefix: false, bytes: call.key });
}

export function watchPrefix(call: Call): Promise<void> {
  return serveWatch(call, { isPrefix: true, bytes: call.key });
}

function serveWatch(call: Call, range: WatchRange): Promise<void> {
  const { key, query, clients } = call;
  query.flag('watch'); // Rejects an invalid value.
  const values = query.text('values') === undefined || query.flag('values');
  return serveFeed(call, range, async function* ({ owner, ...start }: FeedStart) {
    const watch = clients.watches.watchFor(owner, {
      ...(range.isPrefix ? { prefix: key } : { key }),
      ...start,
      values,
    });
    for await (const update of watch) yield watchUpdateToJson(update);
  });
}
