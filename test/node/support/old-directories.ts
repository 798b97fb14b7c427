/** Lets a scenario start from the state directories that an earlier release has left. */
import { defaultSettings } from '../../../src/node/settings.ts';
import { writeOldDirectories } from '../../../tools/simulate/worlds/old-directories.ts';
import type { Setup } from './stored-cluster.ts';

/** The cluster has no store, so it accepts the loss of its empty partitions. */
export function storedAt(version: number): Setup {
  const own = { ...defaultSettings.own, onLoss: 'empty' } as const;
  return {
    clusterMap: { ...defaultSettings, maxLeaseMs: 10_000, onLoss: 'empty', own },
    prepare: ({ sim }) => writeOldDirectories(sim, version, sim.world.random('old directories')),
  };
}
