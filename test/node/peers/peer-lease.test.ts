/** R12: what two nodes grant each other, and until when. */
import test from 'ava';
import { grantorWaitMs } from '../../../src/base/clock-drift.ts';
import { GRACE_MS, LEASE_MS, PeerLease } from '../../../src/node/peers/peer-lease.ts';

test('R12: the grantor waits longer than the holder may believe, however long the answer took', (t) => {
  t.true(GRACE_MS >= grantorWaitMs(LEASE_MS));
  const [holder, grantor] = [new PeerLease(), new PeerLease()];
  holder.received(1000, 7, 7, 1000);
  grantor.granted(1003);
  t.is(holder.untilMs, 1000 + LEASE_MS);
  t.is(grantor.grantedUntilMs, 1003 + GRACE_MS);
  t.true(grantor.grantedUntilMs > holder.untilMs);
});

test('R12: a grant counts once the holder has applied the version that its grantor had', (t) => {
  const lease = new PeerLease();
  lease.received(1000, 8, 7, 1000);
  t.is(lease.untilMs, Number.NEGATIVE_INFINITY);
  lease.mapApplied(7, 1200);
  t.is(lease.untilMs, Number.NEGATIVE_INFINITY);
  lease.mapApplied(8, 1200);
  t.is(lease.untilMs, 1000 + LEASE_MS);
});

test('a grant that waits takes nothing away from the one that counts, and an old answer shortens nothing', (t) => {
  const lease = new PeerLease();
  lease.received(1000, 7, 7, 1000);
  lease.received(1100, 8, 7, 1100);
  t.is(lease.untilMs, 1000 + LEASE_MS);
  lease.received(900, 7, 7, 900);
  t.is(lease.untilMs, 1000 + LEASE_MS);
  lease.mapApplied(9, 1200);
  t.is(lease.untilMs, 1100 + LEASE_MS);
});

test('R12: what is void stays so until it is granted anew, what waits included', (t) => {
  const lease = new PeerLease();
  lease.received(1000, 7, 7, 1000);
  lease.received(1100, 8, 7, 1100);
  lease.void();
  lease.mapApplied(8, 1200);
  t.is(lease.untilMs, Number.NEGATIVE_INFINITY);
  lease.received(1200, 8, 8, 1200);
  t.is(lease.untilMs, 1200 + LEASE_MS);
});

test('R3, R12: another incarnation has been granted nothing, but what its former one was granted is waited for', (t) => {
  const lease = new PeerLease();
  lease.heardSent = 5;
  lease.granted(1000);
  lease.received(1000, 7, 7, 1000);
  lease.restart();
  t.deepEqual([lease.heardSent, lease.untilMs], [0, Number.NEGATIVE_INFINITY]);
  t.is(lease.grantedUntilMs, 1000 + GRACE_MS);
});

test('L3: since when a lease is held is known, whatever was lost in between', (t) => {
  const lease = new PeerLease();
  lease.received(1000, 7, 7, 1002);
  lease.received(1100, 7, 7, 1102);
  t.is(lease.fromMs, 1002);
  lease.received(1700, 7, 7, 1703);
  t.is(lease.fromMs, 1703, 'it had run out');
  lease.received(1800, 8, 7, 1801);
  lease.mapApplied(8, 2300);
  t.is(lease.fromMs, 2300, 'so it had before the cluster map came');
  lease.void();
  lease.received(2400, 8, 8, 2401);
  t.is(lease.fromMs, 2401);
});
