/** Estimates whether the nodes have the memory for their replicas after a removal or a change of `replicas` (H10). */
import { replicaCountsByZone } from '../../base/zone-shares.ts';
import { KeyvalError } from '../../errors.ts';
import type { MemberFacts, PartitionFacts } from '../../protocol/cluster-facts.ts';
import type { MemoryFacts } from '../../protocol/node-facts.ts';

/** The share of its memory limit at which a node starts to reject writes. */
const FULL_SHARE = 0.99;

export interface MemoryInfo {
  readonly members: readonly Pick<
    MemberFacts,
    'slot' | 'zone' | 'address' | 'role' | 'health' | 'replicas' | 'leavesWith'
  >[];
  readonly partitions: readonly Pick<PartitionFacts, 'target' | 'inSync'>[];
  /** The memory of the nodes that have replied, by address. */
  readonly memory: ReadonlyMap<string, Pick<MemoryFacts, 'usedBytes' | 'maxBytes' | 'eviction' | 'unevictableBytes'>>;
}

export interface PlacementChange {
  /** The address of the member to remove. */
  readonly removed?: string;
  readonly replicas?: number;
}

/** A node that a change can fill. */
export interface Shortage {
  readonly address: string;
  readonly neededBytes: number;
  readonly maxBytes: number;
}

/** Returns the nodes that gain replicas and stay full even after the cluster has rebalanced and evicted what it can. */
export function lastingShortages({ members, partitions, memory }: MemoryInfo, change: PlacementChange): Shortage[] {
  const staying = members.filter(
    ({ address, role, health, leavesWith }) =>
      address !== change.removed &&
      role === 'data' &&
      leavesWith === null &&
      (health !== 'down' || partitions.some(({ target }) => target.includes(address))),
  );
  const currentCopies = partitions.reduce((most, { target }) => Math.max(most, target.length), 0);
  const copies = Math.min(change.replicas ?? currentCopies, staying.length);
  if (change.removed === undefined && copies <= currentCopies) return [];
  let [totalBytes, totalReplicas] = [0, 0];
  for (const { address, replicas } of members) {
    const own = memory.get(address);
    if (own === undefined || replicas === 0) continue;
    const bytes = own.eviction === 'none' ? own.usedBytes : own.unevictableBytes;
    totalBytes += bytes ?? 0;
    totalReplicas += bytes === undefined ? 0 : replicas;
  }
  const counts = replicaCountsByZone(staying, copies, partitions.length);
  return staying.flatMap(({ address, slot, replicas }) => {
    const count = counts.get(slot) ?? 0;
    const neededBytes = Math.round((count * totalBytes) / Math.max(1, totalReplicas));
    return count > replicas ? shortageOf(memory, address, neededBytes) : [];
  });
}

/** Returns the shortage of the node at `address` if `neededBytes` would fill it, and otherwise an empty list. */
export function shortageOf(memory: MemoryInfo['memory'], address: string, neededBytes: number): Shortage[] {
  const maxBytes = memory.get(address)?.maxBytes ?? 0;
  return maxBytes > 0 && neededBytes >= maxBytes * FULL_SHARE ? [{ address, neededBytes, maxBytes }] : [];
}

/**
 * Checks that the nodes have enough memory for a change.
 * @throws KeyvalError KV_OUT_OF_MEMORY if a node would stay full after the change.
 */
export function requireCapacity(info: MemoryInfo, change: PlacementChange): void {
  const [shortage] = lastingShortages(info, change);
  if (shortage === undefined) return;
  const what = change.removed === undefined ? `with replicas=${change.replicas}` : `without ${change.removed}`;
  const percent = Math.round((100 * shortage.neededBytes) / shortage.maxBytes);
  throw new KeyvalError(
    'KV_OUT_OF_MEMORY',
    `${what}, ${shortage.address} would need about ${percent} % of its memory limit and reject writes; add a node, delete keys or raise --max-memory first, or continue anyway with --force (force: true in a program)`,
  );
}
