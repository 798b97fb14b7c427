/** The lasting faults of `npm run simulate -- --sick`, and what clients may expect while each of them lasts. */
import { delaySyncs, flap, freeze, hostPairsOf, impair } from '../../../src/testing/cluster/lasting-faults.ts';
import type { Seat, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { pick } from '../../../src/testing/cluster/swarm.ts';

export const sicknessKinds = [
  'delay',
  'loss',
  'freeze',
  'link',
  'hang',
  'disk',
  'disks',
  'flap',
  'forget',
  'uniform',
  'zones',
] as const;
export type SicknessKind = (typeof sicknessKinds)[number];

/** The machines that a fault affects. `peer` is at the other end of a single faulty link. */
export interface Site {
  readonly cluster: SimCluster;
  readonly victim: Seat;
  readonly peer: Seat;
}

export interface Sickness {
  /** The sizes that a seed chooses from: a percentage for `loss`, and otherwise milliseconds. */
  readonly sizes: readonly number[];
  /** The nodes that the cluster may set aside. */
  readonly suspects: readonly ('victim' | 'peer')[];
  /** The time after which puts must be fast again, by the role of the victim. */
  readonly fastAfterMs?: { readonly backup: number; readonly primary: number };
  /** The longest gap in a partition's service. If it is absent, no call may fail. */
  readonly gapMs?: { readonly memory: number; readonly through: number };
  /** The time after which the limits on gaps and failed calls apply. The default is 0. */
  readonly graceMs?: number;
  /** Returns the victim's round-trip or sync time. Only faults that define it are combined with a node's death. */
  roundTripMs?(size: number): number;
  /** Starts the fault and returns the function that ends it. */
  inject(site: Site, size: number): () => void;
}

const SLOW_NODE = { suspects: ['victim'], fastAfterMs: { backup: 5000, primary: 8000 } } as const;
export const FREEZE_PERIOD_MS = 1000;
export const FLAP_PERIOD_MS = 3000;

export const SICKNESSES: Readonly<Record<SicknessKind, Sickness>> = {
  delay: {
    ...SLOW_NODE,
    sizes: [50, 100, 200, 500, 1000],
    roundTripMs: (size) => size,
    inject: ({ cluster, victim }, size) =>
      impair(cluster.network, hostPairsOf(cluster, victim.host), { roundTripMs: 0.95 * size, jitterMs: 0.1 * size }),
  },
  loss: {
    ...SLOW_NODE,
    sizes: [5, 20],
    inject: ({ cluster, victim }, size) =>
      impair(cluster.network, hostPairsOf(cluster, victim.host), { loss: size / 100 }),
  },
  freeze: {
    ...SLOW_NODE,
    sizes: [300],
    roundTripMs: (size) => size,
    inject: ({ cluster, victim }, size) => freeze(cluster.world, victim, size, FREEZE_PERIOD_MS),
  },
  link: {
    sizes: [100, 500],
    suspects: ['victim', 'peer'],
    inject: ({ cluster, victim, peer }, size) =>
      impair(cluster.network, [[victim.host, peer.host]], { roundTripMs: size }),
  },
  hang: {
    sizes: [0],
    suspects: ['victim'],
    gapMs: { memory: 2000, through: 5000 },
    roundTripMs: () => 0,
    inject: ({ victim }) => delaySyncs([victim], Number.POSITIVE_INFINITY),
  },
  disk: { sizes: [100, 500], suspects: ['victim'], inject: ({ victim }, size) => delaySyncs([victim], size) },
  disks: {
    sizes: [100, 500],
    suspects: [],
    roundTripMs: (size) => size,
    inject: ({ cluster }, size) => delaySyncs(cluster.seats, size),
  },
  flap: {
    sizes: [1000],
    suspects: ['victim'],
    gapMs: { memory: 150, through: 150 },
    graceMs: 3 * FLAP_PERIOD_MS,
    inject: ({ cluster, victim }, size) =>
      flap(cluster.network, hostPairsOf(cluster, victim.host), size, FLAP_PERIOD_MS),
  },
  forget: {
    sizes: [0],
    suspects: [],
    gapMs: { memory: 4000, through: 4000 },
    inject: ({ cluster: { seats, network } }) => {
      for (const a of seats) for (const b of seats) if (a.index < b.index) network.forget(a.host, b.host);
      return () => undefined;
    },
  },
  uniform: {
    sizes: [20, 100, 250, 500],
    suspects: [],
    inject: ({ cluster }, size) => {
      const jitterMs = size * pick(cluster.world.random('jitter'), [0, 0.3]);
      return impair(cluster.network, hostPairsOf(cluster), { roundTripMs: size - jitterMs, jitterMs });
    },
  },
  zones: {
    sizes: [3],
    suspects: [],
    // The victim's zone is three times as far from the other zones as they are from each other.
    inject: ({ cluster: { seats, network }, victim }, size) => {
      const ends = seats.flatMap((a) =>
        seats
          .filter((b) => a.zone < b.zone)
          .map((b) => {
            const roundTripMs = [a.zone, b.zone].includes(victim.zone) ? size : size / 3;
            return impair(network, [[a.host, b.host]], { roundTripMs });
          }),
      );
      return () => {
        for (const end of ends) end();
      };
    },
  },
};
