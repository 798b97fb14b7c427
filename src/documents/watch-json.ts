/** The JSON form of a watch's updates, which server-sent events and `keyval watch` share. */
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
} as const;

type WatchJson<Name> = DocumentOf<typeof WATCH_SHAPES, Name>;

export function watchUpdateToJson(update: WatchUpdate<Uint8Array>): WatchJson<'WatchUpdate'> {
  return update.type === 'changes' ? { ...update, events: update.events.map(watchEventToJson) } : update;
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
