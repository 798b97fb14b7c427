import test from 'ava';
import { grantorWaitMs, holderLeaseMs } from '../../src/base/clock-drift.ts';

/** The default maximum rate at which chrony slews a clock. */
const SLEWED = 1 / 12;

test('a lease expires on its holder before it expires on the granting node, despite clock drift', (t) => {
  for (const leaseMs of [100, 458, 10_000, 60_000]) {
    const realMs = leaseMs / (1 - SLEWED);
    t.true(grantorWaitMs(leaseMs) / (1 + SLEWED) > realMs);
  }
});

test('holderLeaseMs(t) returns the longest lease that expires within t ms even if clocks drift', (t) => {
  for (const waitMs of [170, 600, 32_000]) {
    t.true(grantorWaitMs(holderLeaseMs(waitMs)) <= waitMs);
    t.true(grantorWaitMs(holderLeaseMs(waitMs) + 1) > waitMs);
  }
});
