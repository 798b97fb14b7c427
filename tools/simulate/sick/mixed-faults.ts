/** Adds lasting faults to a run with ordinary random faults. Such a run checks safety, and progress only at its end. */
import type { SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { pick } from '../../../src/testing/cluster/swarm.ts';
import { SICKNESSES, sicknessKinds } from './sicknesses.ts';

/**
 * The kinds of faults to draw from. Delays are the most frequent, because they make primaries serve without a read
 * lease.
 */
const KINDS = [...sicknessKinds.filter((kind) => kind !== 'zones'), 'delay', 'delay', 'uniform', 'link'] as const;
const PAUSE_MS_MAX = 3000;
const DURATIONS_MS = [3000, 8000, 20_000];

/** Injects one random lasting fault after another, and ends the last one at `untilMs`. */
export function mixLastingFaults(cluster: SimCluster, untilMs: number): void {
  const { world } = cluster;
  const random = world.random('lasting faults');
  const scheduleNext = (): void => void world.schedule(null, random.float() * PAUSE_MS_MAX, inject);
  function inject(): void {
    const forMs = Math.min(pick(random, DURATIONS_MS), Math.floor(untilMs - world.nowMs));
    if (forMs <= 0 || cluster.seats.length < 2) return;
    const kind = pick(random, KINDS);
    const size = pick(random, SICKNESSES[kind].sizes);
    const victim = pick(random, cluster.seats);
    const peer = pick(
      random,
      cluster.seats.filter((seat) => seat !== victim),
    );
    world.trace.line('fault', `${kind} ${size} starts at ${victim.host} for ${forMs} ms`);
    const end = SICKNESSES[kind].inject({ cluster, victim, peer }, size);
    world.schedule(null, forMs, () => {
      end();
      scheduleNext();
    });
  }
  scheduleNext();
}
