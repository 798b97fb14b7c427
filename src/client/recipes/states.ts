/** Turns the updates of a watch into states, so that the waiters of recipes need not care about resets. */
import type { WatchEvent } from '../watch/updates.ts';
import type { Watch } from '../watch/watch.ts';

/** The latest put of each key that exists. */
export type State<V> = ReadonlyMap<string, WatchEvent<V>>;

/**
 * Yields the state when the watch has synced, and after each later revision. The watch must cover one partition, so
 * that every state has existed. The same map is yielded each time.
 * @param onSyncChange Receives true when the watch has synced, and false when it is stale or starts again.
 */
export async function* statesOf<V>(
  watch: Watch<V>,
  onSyncChange?: (isSynced: boolean) => void,
): AsyncGenerator<State<V>, void, undefined> {
  const state = new Map<string, WatchEvent<V>>();
  let isComplete = false;
  for await (const update of watch) {
    if (update.type !== 'changes') onSyncChange?.(update.type === 'synced');
    if (update.type === 'reset') {
      state.clear();
      isComplete = false;
    } else if (update.type === 'synced' && !isComplete) {
      isComplete = true;
      yield state;
    } else if (update.type === 'changes') {
      for (const [index, event] of update.events.entries()) {
        if (event.type === 'put') state.set(event.key, event);
        else state.delete(event.key);
        if (isComplete && update.events[index + 1]?.revision !== event.revision) yield state;
      }
    }
  }
}
