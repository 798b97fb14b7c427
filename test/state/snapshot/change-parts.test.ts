/** S37: a snapshot carries the sender's unsettled changes, and the loader rejects inconsistent ones. */
import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { ChangedPrefixes } from '../../../src/keyspace/changed-prefixes.ts';
import type { UnsettledChanges } from '../../../src/state/snapshot/change-parts.ts';
import { StateLoader } from '../../../src/state/snapshot/state-loader.ts';
import { StateSnapshot } from '../../../src/state/snapshot/state-snapshot.ts';
import { emptyState, History } from './support/history.ts';

const prefixes = new ChangedPrefixes();
for (let index = 0; index < 2500; index += 1) {
  const key = Buffer.from(`key/${index}`);
  prefixes.add(key, 0, key.length, 11 + (index % 80));
}

const CHANGES: UnsettledChanges = {
  settled: 10,
  ageMs: 60_000,
  knownSince: 10,
  lastChange: 90,
  hashes: Array.from({ length: 2500 }, (_, index) => Math.imul(index, 0x9e37_79b1)),
  positions: Array.from({ length: 2500 }, (_, index) => 11 + (index % 80)),
  prefixes,
};

/** Sends `changes` in a snapshot at log position 100, and returns what the receiver has decoded. */
function transfer(changes: UnsettledChanges | null): UnsettledChanges | null {
  const { state, head } = new History();
  const snapshot = new StateSnapshot(state, { ...head, position: 100 }, () => true, null, changes);
  const loader = new StateLoader(new Arena(), emptyState);
  for (let slice = snapshot.next(1000); slice !== null; slice = snapshot.next(1000)) loader.take(slice);
  return loader.unsettled;
}

test('a snapshot carries the list of keys whose changes are not yet persisted, and the receiver restores that list even if it spans several chunks', (t) => {
  const received = transfer(CHANGES);
  t.deepEqual(received, CHANGES);
  t.deepEqual(received?.prefixes.listAfter(0), prefixes.listAfter(0));
});

test('a snapshot loads even if it omits the optional list of keys whose changes are not yet persisted', (t) => {
  t.is(transfer(null), null);
});

test('a snapshot is rejected if the log positions in its list of changes that are not yet persisted contradict each other', (t) => {
  for (const wrong of [
    { settled: 101 },
    { lastChange: 101 },
    { knownSince: 91 },
    { knownSince: 11 },
    { lastChange: 89 },
  ])
    t.throws(() => transfer({ ...CHANGES, ...wrong }), { code: 'KV_BAD_FRAME' }, JSON.stringify(wrong));
});
