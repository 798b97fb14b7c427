/** The JSON form of a watch's updates, which server-sent events and `keyval watch` share. */
import type { WatchEvent, WatchUpdate } from '../client/watch/updates.ts';
import { bytesField } from './bytes-field.ts';

/**
 * Returns `{type, cursor}`, with the `reason` of a reset or the `events` of a change. The result can be passed to
 * `JSON.stringify`.
 */
export function watchUpdateToJson(update: WatchUpdate<Uint8Array>): object {
  return update.type === 'changes' ? { ...update, events: update.events.map(watchEventToJson) } : update;
}

/**
 * Returns `{type, key, value, size, revision, cause}`, with `key64` or `value64` for bytes that are not valid UTF-8. It
 * omits `value` and `size` if the event has none.
 */
export function watchEventToJson({ type, keyBytes, value, size, revision, cause }: WatchEvent<Uint8Array>): object {
  return {
    type,
    ...bytesField('key', keyBytes),
    ...(value !== null && bytesField('value', value)),
    ...(size !== null && { size }),
    revision: `${revision}`,
    cause,
  };
}
