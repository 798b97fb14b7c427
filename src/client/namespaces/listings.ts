/** Gives the scans, watches and subscriptions of a namespace relative keys and validated values. */
import type { ScannedEntry } from '../requests/scan-entries.ts';
import { validationOf } from '../watch/large-value-check.ts';
import { messageOf, type Subscription, type SubscriptionUpdate } from '../watch/subscription.ts';
import type { WatchUpdate } from '../watch/updates.ts';
import type { Watch } from '../watch/watch.ts';
import type { Scope } from './scope.ts';

/** @internal */
export async function* scopeEntries<V>(
  scope: Scope<V>,
  entries: AsyncIterable<ScannedEntry<Uint8Array>>,
): AsyncGenerator<ScannedEntry<V>> {
  for await (const entry of entries) yield scope.present(entry);
}

/** @internal Converts a watch of bytes in place, before it is read. */
export function scopeWatch<V>(scope: Scope<V>, watch: Watch<unknown>): Watch<V> {
  watch.validate = scope.schema === null ? validationOf(scope.codec) : (key, value) => scope.decode(key, value);
  watch.convertWith(async (update: WatchUpdate<Uint8Array>) => {
    if (update.type !== 'changes') return update;
    return { ...update, events: await Promise.all(update.events.map((event) => scope.present(event))) };
  });
  return watch as Watch<V>;
}

/** @internal Converts a subscription to bytes in place, before it is read. */
export function scopeSubscription<V>(scope: Scope<V>, subscription: Subscription<unknown>): Subscription<V> {
  subscription.convertWith(async (update: SubscriptionUpdate<Uint8Array>) => {
    if (update.type !== 'message') return update;
    const { channel: key, channelBytes: keyBytes, value, revision, cursor } = update;
    return messageOf(await scope.present({ key, keyBytes, value, revision }), cursor);
  });
  return subscription as Subscription<V>;
}
