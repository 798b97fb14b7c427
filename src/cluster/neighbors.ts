/**
 * Chooses the pairs of members that always exchange heartbeats (H32). Two members are neighbors if they share a
 * partition. So that enough members can observe a sick one (H28), each also has six neighbors on a ring of all members:
 * the four nearest, and two that are a third of the ring away, where its copyset usually is (group-placement.ts).
 */
import type { ClusterMap } from './cluster-map.ts';
import { allMembers } from './electorate.ts';

const RING_NEIGHBORS = 6;

const matrices: WeakMap<ClusterMap, Uint8Array> = new WeakMap();

/** Returns true if the members in two different slots are neighbors. */
export function areNeighbors(clusterMap: ClusterMap, one: number, other: number): boolean {
  const { length } = clusterMap.members;
  if (length <= RING_NEIGHBORS + 1) return true;
  if (!matrices.has(clusterMap)) matrices.set(clusterMap, matrixOf(clusterMap));
  return matrices.get(clusterMap)?.[one * length + other] === 1;
}

function matrixOf(clusterMap: ClusterMap): Uint8Array {
  const { length } = clusterMap.members;
  const matrix = new Uint8Array(length * length);
  const connect = (slots: readonly number[]): void => {
    for (const one of slots) for (const other of slots) matrix[one * length + other] = 1;
  };
  const ring = allMembers(clusterMap).map(({ slot }) => slot);
  for (const distance of [1, 2, Math.max(3, Math.floor(ring.length / 3))])
    for (const [at, slot] of ring.entries()) connect([slot, ring[(at + distance) % ring.length] as number]);
  for (const { target, isr, eligible } of clusterMap.partitions) connect([...target, ...isr, ...eligible]);
  return matrix;
}
