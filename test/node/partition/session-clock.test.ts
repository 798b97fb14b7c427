import test from 'ava';
import { grantorWaitMs } from '../../../src/base/clock-drift.ts';
import { isLeaseExpired, SessionClock } from '../../../src/node/partition/session-clock.ts';

const ALWAYS = Number.POSITIVE_INFINITY;

test('L3: the primary expires a lease only after the margin for clock drift has passed', (t) => {
  for (const leaseMs of [100, 10_000, 60_000]) {
    const endMs = grantorWaitMs(leaseMs);
    const renewedAtMs = 123_456;
    t.false(isLeaseExpired(leaseMs, renewedAtMs, renewedAtMs));
    t.false(isLeaseExpired(leaseMs, renewedAtMs, renewedAtMs + endMs));
    t.true(isLeaseExpired(leaseMs, renewedAtMs, renewedAtMs + endMs + 0.5));
  }
});

test('L3: session leases count down only while the primary is able to renew them', (t) => {
  const clock = new SessionClock(1000);
  clock.advance(1100, 0, ALWAYS);
  t.is(clock.nowMs, 100);
  clock.advance(1200, 0, 1140);
  t.is(clock.nowMs, 140, 'the lease ran out between two looks');
  clock.advance(1300, 0, 1140);
  t.is(clock.nowMs, 140);
  clock.advance(1400, 1370, ALWAYS);
  t.is(clock.nowMs, 170, 'it was granted anew between two looks');
  clock.advance(1400, 1370, ALWAYS);
  t.is(clock.nowMs, 170);
});

test("L3: when a node's process is paused for a minute, at most 500 ms of the pause count against session leases", (t) => {
  const clock = new SessionClock(0);
  clock.advance(60_000, 0, ALWAYS);
  t.true(clock.nowMs > 0);
  t.true(clock.nowMs <= 500);
});
