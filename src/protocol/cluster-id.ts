/**
 * Parses cluster ids. An id looks like `0e0f101112131415`. A forced recovery adds a suffix with the number of
 * recoveries and a unique tag, as in `0e0f101112131415~1-4f2a90c3`.
 */

/** The separator between the original cluster id and the suffix that a forced recovery adds. */
export const RECOVERY_SEPARATOR = '~';

/** Returns whether two cluster ids descend from the same original cluster, ignoring any forced recoveries. */
export function haveSameOrigin(one: string, other: string): boolean {
  return one.split(RECOVERY_SEPARATOR)[0] === other.split(RECOVERY_SEPARATOR)[0];
}

/** Returns the number of forced recoveries that the cluster has been through. */
export function recoveriesOf(clusterId: string): number {
  return Number.parseInt(clusterId.split(RECOVERY_SEPARATOR)[1] ?? '0', 10);
}
