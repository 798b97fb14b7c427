import test from 'ava';
import type { GossipContext } from '../../../../src/gossip/core/context.ts';
import { ClusterTime } from '../../../../src/gossip/core/map/cluster-time.ts';

/** Returns the correction after two samples of a peer whose clock is `aheadMs` ahead. */
function correctionOf(aheadMs: number, roundTripMs: number) {
  const context = { nowMs: 0, ports: { clock: { unixMs: () => 100_000 } }, randomBelow: () => 1 };
  const time = new ClusterTime(context as unknown as GossipContext);
  for (const _ of [1, 2]) time.sample(100_000 + aheadMs - roundTripMs / 2, -roundTripMs);
  return time.nowMs - 100_000;
}

test('V13: samples from a long link correct only the error that the round trip cannot explain', (t) => {
  t.is(correctionOf(3000, 100), 3000);
  t.is(correctionOf(3000, 500), 2750);
  t.is(correctionOf(-3000, 500), -2750);
  t.is(correctionOf(200, 500), 0);
});
