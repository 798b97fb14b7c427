/** The JSON form of the updates of watches and subscriptions. `keyval watch` shares the former with HTTP. */
import type { SubscriptionUpdate } from '../client/watch/subscription.ts';
import type { EventCause, WatchEvent, WatchUpdate } from '../client/watch/updates.ts';
import { bytesField } from './key-json.ts';
import type { DocumentOf } from './schema.ts';

export const WATCH_SHAPES = {
  WatchUpdate: {
    type: ['reset', 'changes', 'synced', 'stale'],
    cursor: 'text',
    'reason?': ['start', 'lagged', 'data-loss'],
    'isLagging?': 'flag',
    'events?': 'event[]',
  },
  event: {
    type: ['put', 'delete'],
    'key?': 'text',
    'key64?': 'base64',
    'value?': 'text',
    'value64?': 'base64',
    'size?': 'count',
    revision: 'digits',
    cause: ['write', 'list', 'delete', 'expire', 'evict', 'release'],
  },
  SubscriptionUpdate: {
    type: ['live', 'message', 'gap', 'stale'],
    cursor: 'text',
    'reason?': ['lagged', 'data-loss'],
    'channel?': 'text',
    'channel64?': 'base64',
    'value?': 'text',
    'value64?': 'base64',
    'revision?': 'digits',
  },
  Published: { revision: 'digits' },
} as const;

export type WatchJson<Name> = DocumentOf<typeof WATCH_SHAPES, Name>;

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
