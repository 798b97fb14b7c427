import type { Draws } from '../../../tools/simulate/worlds/draws.ts';
import { drawOldDirectories } from '../../../tools/simulate/worlds/old-directories.ts';
import type { StoredCluster } from './stored-cluster.ts';

/** Gives the machines the state directories of a stopped cluster of the first release. Call it before the first start. */
export function writeOldDirectories({ sim }: StoredCluster): void {
  drawOldDirectories({ pick: () => 1 } as unknown as Draws, sim, []);
}
