/** Handles `/channel`: POST publishes a message, and GET sends a subscription as server-sent events (C18, C31). */

import type { WatchRange } from '../client/watch/cursor.ts';
import { subscriptionUpdateToJson, type WatchJson } from '../documents/watch-json.ts';
import { usage } from '../errors.ts';
import { ATOMIC_LIMITS } from '../protocol/atomic-codec.ts';
import { type Call, requireChannelPermission } from './call.ts';
import { type FeedStart, serveFeed } from './feeds.ts';
import { sendJson } from './responses.ts';
import { bodyOf, fenceOf } from './writes.ts';

const KEY_HEADERS = ['if-match', 'if-none-match', 'x-ttl'];

export async function publishMessage(call: Call): Promise<void> {
  const { exchange, caller, key, clients } = call;
  const header = KEY_HEADERS.find((name) => exchange.header(name) !== undefined);
  if (header !== undefined) throw usage(`the ${header} header applies to keys, not to messages; omit it`);
  const message = await bodyOf(call, ATOMIC_LIMITS.valueBytes);
  // The client can check the hash tag of a fence only if it knows the number of partitions (C5).
  await clients.awaitRouting(clients.keys);
  requireChannelPermission(caller, 'write', key); // The permission may have been revoked while the body arrived.
  const revision = await clients.keys.publish(key, message, fenceOf(call, null));
  sendJson(exchange, 200, { revision: `${revision}` } satisfies WatchJson<'Published'>);
}

export function subscribeToChannel(call: Call): Promise<void> {
  return serveSubscription(call, { isPrefix: false, isChannel: true, bytes: call.key });
}

export function subscribeToPrefix(call: Call): Promise<void> {
  return serveSubscription(call, { isPrefix: true, isChannel: true, bytes: call.key });
}

function serveSubscription(call: Call, range: WatchRange): Promise<void> {
  const { key, clients } = call;
  return serveFeed(call, range, async function* ({ owner, ...start }: FeedStart) {
    const target = range.isPrefix ? { prefix: key } : { channel: key };
    await using subscription = await clients.watches.subscribeFor(owner, { ...target, ...start });
    // The first event confirms the subscription, and gives the reader a cursor before any message arrives.
    yield { type: 'live', cursor: subscription.cursor };
    for await (const update of subscription) yield subscriptionUpdateToJson(update);
  });
}
