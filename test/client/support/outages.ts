/** The ways in which a simulated cluster can become unavailable to a client. */
import type { SimClient } from '../../../src/testing/cluster/sim-cluster.ts';
import type { StoredCluster } from '../../node/support/stored-cluster.ts';

/** Starts an outage, and returns a function that ends it and resolves when the cluster serves again. */
type Outage = (c: StoredCluster, client: SimClient) => Promise<() => Promise<void>>;

/** Outages in which no node responds. */
export const FULL_OUTAGES: Readonly<Record<string, Outage>> = {
  'all nodes are killed': async (c) => {
    c.kill();
    return () => c.start();
  },
  'all nodes are stopped': async (c) => {
    await c.stop();
    return () => c.start();
  },
  'all machines lose power': async (c) => {
    for (const seat of c.seats) c.sim.crashNode(seat, true);
    return () => c.start();
  },
  'the network drops all packets': async (c, { process }) => {
    const set = (change: 'cut' | 'heal'): void => {
      for (const { host } of c.seats) {
        c.sim.network[change](process.host, host);
        c.sim.network[change](host, process.host);
      }
    };
    set('cut');
    return async () => set('heal');
  },
};

/** Outages in which the client is still connected to a node. */
export const PARTIAL_OUTAGES: Readonly<Record<string, Outage>> = {
  'only the primary survives': async (c) => {
    c.kill(c.backups);
    return () => c.start();
  },
  'only a backup survives': async (c) => {
    c.kill([c.primary, c.backups[0]]);
    return () => c.start();
  },
  'the nodes cannot reach each other': async (c) => {
    const ends = c.seats.map((seat) => c.cutOff(seat));
    return async () => {
      for (const end of ends) end();
      await c.served();
    };
  },
};

export const OUTAGES: Readonly<Record<string, Outage>> = { ...FULL_OUTAGES, ...PARTIAL_OUTAGES };

/** Returns the error code of a call, or 'ok', and how much simulated time the call took. */
export async function timed(c: StoredCluster, call: () => Promise<unknown>): Promise<{ code: string; ms: number }> {
  const startMs = c.sim.world.nowMs;
  const code = await call().then(
    () => 'ok',
    (error) => error.code,
  );
  return { code, ms: c.sim.world.nowMs - startMs };
}
