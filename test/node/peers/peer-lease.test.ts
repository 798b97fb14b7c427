/** R12: the read leases that two nodes grant each other, and when they end. */
import test from 'ava';
import { grantorWaitMs } from '../../../src/base/clock-drift.ts';
import { GRACE_MS, LEASE_MS, PeerLease } from '../../../src/node/peers/peer-lease.ts';

test('R12: a read lease expires on the node that holds it before it expires on the node that granted it', (t) => {
  t.true(GRACE_MS >= grantorWaitMs(LEASE_MS));
  const [holder, grantor] = [new PeerLease(), new PeerLease()];
  holder.received(1000, 7, 7, 1000);
  grantor.granted(1003);
  t.is(holder.untilMs, 1000 + LEASE_MS);
  t.is(grantor.grantedUntilMs, 1003 + GRACE_MS);
  t.true(grantor.grantedUntilMs > holder.untilMs);
});

test('R12: when a peer with a newer cluster configuration grants a read lease, the lease is valid only once the recipient has applied that configuration', (t) => {
  const lease = new PeerLease();
  lease.received(1000, 8, 7, 1000);
  t.is(lease.untilMs, Number.NEGATIVE_INFINITY);
  lease.mapApplied(7);
  t.is(lease.untilMs, Number.NEGATIVE_INFINITY);
  lease.mapApplied(8);
  t.is(lease.untilMs, 1000 + LEASE_MS);
});

test('a read lease is not shortened by a renewal that arrives out of order or that comes from a peer with a newer cluster configuration', (t) => {
  const lease = new PeerLease();
  lease.received(1000, 7, 7, 1000);
  lease.received(1100, 8, 7, 1100);
  t.is(lease.untilMs, 1000 + LEASE_MS);
  lease.received(900, 7, 7, 900);
  t.is(lease.untilMs, 1000 + LEASE_MS);
  lease.mapApplied(9);
  t.is(lease.untilMs, 1100 + LEASE_MS);
});

test('R12: an invalidated read lease becomes valid again only when a peer grants it again', (t) => {
  const lease = new PeerLease();
  lease.received(1000, 7, 7, 1000);
  lease.received(1100, 8, 7, 1100);
  lease.void();
  lease.mapApplied(8);
  t.is(lease.untilMs, Number.NEGATIVE_INFINITY);
  lease.received(1200, 8, 8, 1200);
  t.is(lease.untilMs, 1200 + LEASE_MS);
});

test('R3, R12: when a peer restarts, a node discards the read lease that it got from the peer, but still honors the lease that it granted to the peer', (t) => {
  const lease = new PeerLease();
  lease.heardSent = 5;
  lease.granted(1000);
  lease.received(1000, 7, 7, 1000);
  lease.restart();
  t.deepEqual([lease.heardSent, lease.untilMs], [0, Number.NEGATIVE_INFINITY]);
  t.is(lease.grantedUntilMs, 1000 + GRACE_MS);
});

test('L3: the period of contact restarts after a gap in the grants', (t) => {
  const lease = new PeerLease();
  lease.received(1000, 7, 7, 1002);
  lease.received(1100, 7, 7, 1102);
  t.is(lease.contactFromMs, 1002);
  lease.received(1700, 7, 7, 1703);
  t.is(lease.contactFromMs, 1703);
  lease.void();
  lease.received(1800, 7, 7, 1801);
  t.is(lease.contactFromMs, 1801);
});

test('R10: grants that are too late or need a newer cluster map maintain the contact, but give no lease', (t) => {
  const lease = new PeerLease();
  lease.received(1000, 7, 7, 2000);
  t.true(lease.hasLapsed(2100));
  lease.received(2100, 8, 7, 2101);
  t.false(lease.hasLapsed(2200));
  t.like(lease, { contactFromMs: 2000, contactUntilMs: 2558, untilMs: 1458 });
});

test('R12: a normal lease does not shorten an earlier long one at either end', (t) => {
  const lease = new PeerLease();
  lease.granted(1000, true);
  lease.received(1000, 7, 7, 1001, true);
  lease.granted(1100);
  lease.received(1100, 7, 7, 1101);
  t.like(lease, { grantedUntilMs: 2000, untilMs: 1791 });
});
