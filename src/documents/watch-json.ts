/** The JSON form of the updates of watches and subscriptions. `keyval watch` shares the former with HTTP. */

import * as v from 'valibot';
import type { SubscriptionUpdate } from '../client/watch/subscription.ts';
import type { EventCause, WatchEvent, WatchUpdate } from '../client/watch/updates.ts';
import { bytesField } from './key-json.ts';
import { count, type DocumentOf, digits, flag, text, textOrBase64 } from './schema.ts';

const event = v.object({
  type: v.picklist(['put', 'delete']),
  ...textOrBase64('key'),
  ...textOrBase64('value'),
  size: v.exactOptional(count),
  revision: digits,
  cause: v.picklist(['write', 'list', 'delete', 'expire', 'evict', 'release']),
});

export const WATCH_SCHEMAS = {
  WatchUpdate: v.object({
    type: v.picklist(['reset', 'changes', 'synced', 'stale']),
    cursor: text,
    reason: v.exactOptional(v.picklist(['start', 'lagged', 'data-loss'])),
    isLagging: v.exactOptional(flag),
    events: v.exactOptional(v.array(event)),
  }),
  event,
  SubscriptionUpdate: v.object({
    type: v.picklist(['live', 'message', 'gap', 'stale']),
    cursor: text,
    reason: v.exactOptional(v.picklist(['lagged', 'data-loss'])),
    ...textOrBase64('channel'),
    ...textOrBase64('value'),
    revision: v.exactOptional(digits),
  }),
  Published: v.object({ revision: digits }),
};

export type WatchJson<Name extends keyof typeof WATCH_SCHEMAS> = DocumentOf<(typeof WATCH_SCHEMAS)[Name]>;

export function watchUpdateToJson(update: WatchUpdate<Uint8Array>): WatchJson<'WatchUpdate'> {
  return update.type === 'changes' ? { ...update, events: update.events.map(watchEventToJson) } : update;
}

export function subscriptionUpdateToJson(update: SubscriptionUpdate<Uint8Array>): WatchJson<'SubscriptionUpdate'> {
  if (update.type !== 'message') return update;
  const { type, channelBytes, value, revision, cursor } = update;
  return {
    type,
    ...bytesField('channel', channelBytes),
    ...bytesField('value', value),
    revision: `${revision}`,
    cursor,
  };
}

export function watchEventToJson(event: WatchEvent<Uint8Array>): WatchJson<'event'> {
  const { type, keyBytes, value, size, revision, cause } = event;
  return {
    type,
    ...bytesField('key', keyBytes),
    ...(value !== null && bytesField('value', value)),
    ...(size !== null && { size }),
    revision: `${revision}`,
    cause: cause as Exclude<EventCause, 'reset'>, // Only a mirror creates events with the cause `reset`.
  };
}
