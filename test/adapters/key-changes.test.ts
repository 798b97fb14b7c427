/** The changes that are reported for the updates of a watch, especially after a reset. */
import test from 'ava';
import { KeyChanges } from '../../src/adapters/key-changes.ts';
import type { ResetReason, WatchEvent, WatchUpdate } from '../../src/client.ts';

const synced: WatchUpdate<string> = { type: 'synced', cursor: '' };
const reset = (reason: ResetReason): WatchUpdate<string> => ({ type: 'reset', reason, cursor: '' });

/** Returns an update that puts each key with its revision, or deletes it if the revision is null. */
function changed(revisions: Record<string, bigint | null>): WatchUpdate<string> {
  const events = Object.entries(revisions).map(
    ([key, revision]) => ({ type: revision === null ? 'delete' : 'put', key, revision }) as WatchEvent<string>,
  );
  return { type: 'changes', events, cursor: '' };
}

/** Returns the reports for updates that follow a start with the keys a, b and c. */
function reported(...updates: WatchUpdate<string>[]): string[] {
  const changes = new KeyChanges();
  const all = [reset('start'), changed({ a: 1n, b: 2n, c: 3n }), synced, ...updates];
  return all.flatMap((update) => changes.apply(update)).map((change) => change.join(' '));
}

test("KeyChanges converts the events of a key watch to 'update' and 'remove' notifications, but not for the keys that existed at the start", (t) => {
  t.deepEqual(reported({ type: 'stale', cursor: '' }, synced, changed({ a: 4n, b: null })), ['update a', 'remove b']);
});

test('KeyChanges reports only the keys that changed while a watch fell behind and had to reload all keys', (t) => {
  t.deepEqual(reported(changed({ a: 4n }), reset('lagged'), changed({ a: 4n, b: 5n, d: 6n }), synced), [
    'update a',
    'remove c',
    'update b',
    'update d',
  ]);
});

test('when a watch reloads its keys after the cluster lost data, KeyChanges reports every key as updated or removed', (t) => {
  const updates = [reset('data-loss'), changed({ c: 3n }), reset('lagged'), changed({ a: 1n, b: 2n }), synced];
  const unchanged = [reset('lagged'), changed({ a: 1n, b: 2n }), synced];
  t.deepEqual(reported(...updates, ...unchanged), ['remove c', 'update a', 'update b']);
});
