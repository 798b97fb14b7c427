/** Clients of a simulated cluster that make cached reads. */
import type { Client } from '../../../src/client/client.ts';
import type { ConnectOptions } from '../../../src/client/input/options.ts';
import type { HotKeys } from '../../../src/node/hot-keys/hot-keys.ts';
import type { Seat, SimClient } from '../../../src/testing/cluster/sim-cluster.ts';
import type { StoredCluster } from './stored-cluster.ts';

export function hotKeysAt({ node }: Seat): HotKeys {
  return node?.dataPlane.hotKeys as HotKeys;
}

export function holdersIn(c: StoredCluster): Seat[] {
  return c.seats.filter(
    (seat) =>
      seat.node &&
      hotKeysAt(seat)
        .borrower.borrowed.values()
        .some(({ copy }) => copy),
  );
}

/** Returns the number of reads that the nodes have received. */
export function readsAt(seats: readonly Seat[]): number {
  return seats.reduce((sum, { node }) => sum + (node?.requestStats.requests[0] ?? 0), 0);
}

/** Reads `key` about 500 times a second for `ms`. */
export async function readFor(c: StoredCluster, client: Client, ms: number, key = 'a'): Promise<void> {
  for (const untilMs = c.sim.world.nowMs + ms; c.sim.world.nowMs < untilMs; await c.sleep(20))
    await client.getMany(Array(10).fill(key));
}

/** Returns a client whose near cache has just requested `keys`. */
export async function nearClient(
  c: StoredCluster,
  keys: readonly string[] = ['a'],
  options: ConnectOptions = {},
): Promise<SimClient> {
  const sim = c.sim.addClient({ nearCache: true, ...options });
  for (let read = 0; read < 3; read += 1) await sim.client.getMany(keys);
  return sim;
}
