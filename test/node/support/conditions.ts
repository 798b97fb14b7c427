/** Adverse conditions under which a simulated scenario can be repeated. */
import { memberAt } from '../../../src/cluster/electorate.ts';
import { hostPairsOf, impair } from '../../../src/testing/cluster/lasting-faults.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import type { Setup, StoredCluster } from './stored-cluster.ts';

export const ROUND_TRIP_10_MS: Setup = {
  network: {
    quality: { delayMs: 5, jitterMs: 0.05, bytesPerMs: 100_000, tears: 0 },
    roomBytes: 2 ** 20,
    giveUpMs: 2000,
  },
};

/** Delays a node until it is out of sync, and returns the function that ends the delay. */
export async function setAside(c: StoredCluster, seat: Seat, roundTripMs = 100): Promise<() => void> {
  const heal = impair(c.sim.network, hostPairsOf(c.sim, seat.host), { roundTripMs });
  await c.until(() => {
    const member = memberAt(c.map, seat.address);
    return member?.aside !== undefined && !c.map.partitions.some(({ isr }) => isr.includes(member.slot));
  });
  return heal;
}
