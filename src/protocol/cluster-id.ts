/** What the id of a cluster tells: `0e0f101112131415`, and `0e0f101112131415~1-4f2a90c3` once it was recovered by force. */

/** Between the id of the first cluster and what tells its forced recoveries apart. */
export const RECOVERY_MARK = '~';

/** Whether one of the two was recovered from the other, or both from a third. */
export function areOfOneCluster(one: string, other: string): boolean {
  return one.split(RECOVERY_MARK)[0] === other.split(RECOVERY_MARK)[0];
}

/** How often it was recovered by force. */
export function recoveriesOf(clusterId: string): number {
  return Number.parseInt(clusterId.split(RECOVERY_MARK)[1] ?? '0', 10);
}
