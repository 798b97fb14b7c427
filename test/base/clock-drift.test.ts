import test from 'ava';
import { grantorWaitMs, holderLeaseMs } from '../../src/base/clock-drift.ts';

/** By how much chrony slews a clock by default. */
const SLEWED = 1 / 12;

test('whoever grants waits longer than the holder counts, where one clock is slewed back and the other one forward', (t) => {
  for (const leaseMs of [100, 458, 10_000, 60_000]) {
    const realMs = leaseMs / (1 - SLEWED);
    t.true(grantorWaitMs(leaseMs) / (1 + SLEWED) > realMs);
  }
});

test('what a holder may count is outlasted by the wait it comes from, and nothing is given away', (t) => {
  for (const waitMs of [170, 600, 32_000]) {
    t.true(grantorWaitMs(holderLeaseMs(waitMs)) <= waitMs);
    t.true(grantorWaitMs(holderLeaseMs(waitMs) + 1) > waitMs);
  }
});
