/** Lets a scenario start from the state directories that an earlier release has left. */
import { drawOldDirectories } from '../../../tools/simulate/worlds/old-directories.ts';
import type { Setup } from './stored-cluster.ts';

export function storedAt(version: number): Setup {
  return { prepare: ({ sim }) => drawOldDirectories({ pick: () => version } as never, sim, []) };
}
