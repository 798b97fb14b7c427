/** Determines the role of a node for a partition, and remembers which roles have changed recently. */
import type { PartitionDocument } from '../../documents/status-json.ts';

export const ROLE_LABELS = {
  primary: 'primary',
  'in-sync': 'in sync',
  'catching-up': 'catching up',
  missing: 'missing',
} as const;

export type Role = keyof typeof ROLE_LABELS;

/** How long a change stays marked. */
export const RECENT_MS = 15_000;

/** Returns the role of each node that hosts the partition or should host it. */
function rolesOf({ primary, inSync, catchingUp, missing }: PartitionDocument): Map<string, Role> {
  const roles = new Map<string, Role>();
  for (const address of missing) roles.set(address, 'missing');
  for (const address of catchingUp) roles.set(address, 'catching-up');
  for (const address of inSync) roles.set(address, 'in-sync');
  if (primary !== null) roles.set(primary, 'primary');
  return roles;
}

export interface Placement {
  readonly roles: ReadonlyMap<string, Role>;
  /** The time at which each node's role was last seen to change. */
  readonly changedAtMs: ReadonlyMap<string, number>;
}

/** Returns the placements of `partitions` by partition number. A partition that `previous` lacks has no changes. */
export function trackPlacements(
  previous: ReadonlyMap<number, Placement>,
  partitions: readonly PartitionDocument[],
  nowMs: number,
): Map<number, Placement> {
  return new Map(
    partitions.map((partition) => {
      const roles = rolesOf(partition);
      const before = previous.get(partition.partition) ?? { roles, changedAtMs: [] };
      const changedAtMs = new Map(before.changedAtMs);
      for (const address of [...roles.keys(), ...before.roles.keys()])
        if (roles.get(address) !== before.roles.get(address)) changedAtMs.set(address, nowMs);
      return [partition.partition, { roles, changedAtMs }];
    }),
  );
}
