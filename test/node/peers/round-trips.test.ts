import test from 'ava';
import { RoundTrips } from '../../../src/node/peers/round-trips.ts';

/** Returns a link after heartbeats that took `steadyMs` and one that took `lastMs`, which arrives at 3,000 ms. */
function measured({ steadyMs = 1, lastMs = 1, peerBusyMs = 0, ownDelayMs = 0, fromMs = 1000 }) {
  const link = new RoundTrips();
  for (let nowMs = fromMs; nowMs <= 3000; nowMs += 50) {
    link.onHeartbeat(1, (nowMs - (nowMs < 3000 ? steadyMs : lastMs)) * 1000, peerBusyMs, nowMs);
    link.tick(ownDelayMs, 1, nowMs);
  }
  return link;
}

test('H27: a probe excludes the time for which the peer held it, and describes the slowest heartbeat', (t) => {
  const [here, there] = [new RoundTrips(), new RoundTrips()];
  there.onHeartbeat(1_000_000, 0, 0, 50_205);
  there.onHeartbeat(1_200_000, 0, 0, 50_205);
  here.onHeartbeat(1, there.takeProbe(50_275), 0, 1280);
  t.is(here.typicalMs, 210);
  t.is(there.takeProbe(50_375), 0);
});

test('H27: a stall is remembered for 32 steps, and does not change the typical round trip', (t) => {
  const link = measured({ lastMs: 100 });
  t.deepEqual(
    [3000, 3400, 9400].map((nowMs) => link.stalls.bitsAt(nowMs)),
    [1, 4, 0],
  );
  t.like(link, { typicalMs: 1, floorMs: 1, stallMs: 100 });
});

test('H27: a delay that work, a start or a local pause explains is not a fault', (t) => {
  t.is(measured({ lastMs: 100, fromMs: 2000 }).stalls.bitsAt(3000), 0);
  t.is(measured({ lastMs: 100, peerBusyMs: 70 }).stalls.bitsAt(3000), 0);
  t.is(measured({ lastMs: 900, peerBusyMs: 100 }).stalls.bitsAt(3000), 0);
  t.is(measured({ lastMs: 900, ownDelayMs: 800 }).stalls.bitsAt(3000), 0);
  t.is(measured({ steadyMs: 60, lastMs: 60, peerBusyMs: 100 }).floorMs, 0);
  t.is(measured({ steadyMs: 60, lastMs: 60, peerBusyMs: 50 }).floorMs, 60);
});

test('H27: a link flaps from its third outage within five minutes', (t) => {
  const link = measured({});
  const flaps = [10_000, 200_000, 400_000, 410_000].map((nowMs) => {
    link.observeSilence(true, nowMs);
    link.observeSilence(true, nowMs + 100);
    link.onHeartbeat(1, (nowMs + 199) * 1000, 0, nowMs + 200);
    return link.isFlapping(nowMs + 300);
  });
  t.deepEqual(flaps, [false, false, false, true]);
});

test('H27: a lapse of the lease is a fault only if another link is much faster', (t) => {
  const lapsesWith = (bestMs: number) => {
    const link = measured({ steadyMs: 500, lastMs: 500 });
    link.onHeartbeat(1, 2_600_000, 0, 3600);
    link.onLapse();
    link.tick(0, bestMs, 3600);
    return link.lapses.bitsAt(3600);
  };
  t.deepEqual([lapsesWith(1), lapsesWith(500)], [1, 0]);
});

test('H27: a stall counts even if the heartbeats that it has delayed raise the median', (t) => {
  const link = measured({});
  for (let sentMs = 3000; sentMs < 4000; sentMs += 100) link.onHeartbeat(1, sentMs * 1000, 0, 4000);
  link.tick(0, 1, 4000);
  t.is(link.stalls.bitsAt(4000), 1);
});
