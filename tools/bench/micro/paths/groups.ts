/** Groups the microbenchmarks by the component that they measure. */
import { MapKeyspace, TableKeyspace } from '../keyspace.ts';
import type { HotPath } from './path.ts';
import { decoderPaths, hashSlotPaths, writerPaths } from './request.ts';
import { keyspacePaths, lockTablePaths } from './tables.ts';

const PARTITIONS = 256;

export type PathGroup = 'decoder' | 'writer' | 'hash-slot' | 'key-table' | 'lock-table' | 'map';

const makers: Readonly<Record<PathGroup, (keys: number) => HotPath[]>> = {
  decoder: decoderPaths,
  writer: writerPaths,
  'hash-slot': hashSlotPaths,
  'key-table': (keys) => keyspacePaths('', new TableKeyspace(PARTITIONS), keys),
  'lock-table': lockTablePaths,
  map: (keys) => keyspacePaths('Map: ', new MapKeyspace(), keys),
};

export const pathGroups: readonly PathGroup[] = Object.keys(makers) as PathGroup[];

/** Returns the benchmarks of a group. Those that use a key table fill it with `keys` keys. */
export function pathsOf(group: PathGroup, keys: number): HotPath[] {
  return makers[group](keys);
}
