/** Snapshots of the volumes of simulated machines. */
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';

/** Copies the state directories and stores of `seats`. Returns a function that restores them while their nodes are down. */
export function snapshotVolumes(seats: readonly Seat[]): () => void {
  const restores = seats.flatMap((seat) => [snapshotDirectory(seat), seat.store.database.backUp()]);
  return () => {
    for (const restore of restores) restore();
  };
}

/** Does the same for one state directory, without the store. */
export function snapshotDirectory({ disk }: Seat): () => void {
  const files = [...disk.files].map(([name, bytes]) => [name, bytes.slice()] as const);
  return () => {
    disk.wipe();
    for (const [name, bytes] of files) disk.files.set(name, bytes.slice());
  };
}

/** Truncates the Raft log of a node that is down to `share` of its length. */
export function truncateLog({ disk }: Seat, share: number): void {
  for (const [name, bytes] of disk.files) {
    if (name.startsWith('log-')) disk.files.set(name, bytes.slice(0, Math.floor(bytes.length * share)));
  }
}
