/** The first cluster map, which every initial member derives from the agreed bootstrap set. */
import test from 'ava';
import { firstMap } from '../../../src/cluster/bootstrap-map.ts';
import type { Founder } from '../../../src/protocol/control-codec.ts';
import { peer, setOf } from './support/scripted-plane.ts';

function locksFromMs(isNew: boolean, third: Partial<Founder>): number | undefined {
  const set = setOf([peer(1), peer(2), peer(3, third)], 'c1');
  return firstMap({ ...set, settings: { ...set.settings, isNew } }).partitions[0]?.locksFromMs;
}

test('R9: a new cluster delays its first lock grants unless it is certain that no client still holds a lock from an earlier cluster', (t) => {
  const afterMaxLease = 61_000;
  t.is(locksFromMs(false, {}), 0);
  t.is(locksFromMs(true, { isVolatile: true }), 0);
  t.is(
    locksFromMs(false, { isVolatile: true }),
    afterMaxLease,
    'a node without a state directory cannot rule out earlier locks',
  );
  t.is(locksFromMs(false, { protocolVersion: 1 }), afterMaxLease, 'a released node makes the same cluster map');
  t.is(locksFromMs(true, { protocolVersion: 1 }), 0);
});
