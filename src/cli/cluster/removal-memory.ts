/** Estimates whether the remaining nodes have the memory for the replicas of a member that is about to be removed (H10). */
import type { Client } from '../../client/client.ts';
import { memoryLimitsOf } from '../../node/memory-limits.ts';
import type { MemberFacts, PartitionFacts } from '../../protocol/cluster-facts.ts';
import type { MemoryFacts } from '../../protocol/node-facts.ts';
import { note } from '../shared/streams.ts';
import { bytesText } from '../shared/table.ts';

/** A node that does not report its memory within this time is left out of the estimate. */
const STATUS_TIMEOUT_MS = 3000;

export interface RemovalFacts {
  readonly members: readonly Pick<MemberFacts, 'address' | 'role' | 'health' | 'replicas' | 'leavesWith'>[];
  readonly partitions: readonly Pick<PartitionFacts, 'target' | 'inSync'>[];
  /** The memory of the nodes that have replied, by address. */
  readonly memory: ReadonlyMap<string, Pick<MemoryFacts, 'usedBytes' | 'maxBytes' | 'eviction'>>;
}

/** A node that a removal can fill. */
export interface Shortage {
  readonly address: string;
  readonly neededBytes: number;
  readonly maxBytes: number;
  /**
   * True if the node ends up full even if the replicas are spread evenly. It is false if the node is full only until the
   * cluster has rebalanced them, or if it can evict keys.
   */
  readonly isLasting: boolean;
}

/**
 * Warns on standard error about the nodes that removing `address` can fill. `to` is the successor, if one was named. It
 * prints nothing if the cluster does not report its memory, because the removal does not depend on that.
 */
export async function warnOfShortages(client: Client<unknown>, address: string, to: string | undefined): Promise<void> {
  const info = await readMemoryInfo(client).catch(() => null);
  for (const shortage of info === null ? [] : shortagesAfterRemoval(info, address, to)) {
    const effect = shortage.isLasting
      ? `it will reject writes; add a node, delete keys, raise --max-memory, or cancel with 'keyval cluster remove ${address} --keep'`
      : 'it may reject writes or evict keys during the move';
    note(`warning: ${shortageText(shortage)}, so ${effect}`);
  }
}

async function readMemoryInfo(client: Client<unknown>): Promise<RemovalFacts> {
  const admin = client.admin();
  const [{ members }, partitions, { nodes }] = await Promise.all([
    admin.members(),
    admin.partitions(),
    client.status({ timeoutMs: STATUS_TIMEOUT_MS }),
  ]);
  const memory = new Map(nodes.flatMap((node) => (node.state === 'up' ? [[node.address, node.memory] as const] : [])));
  return { members, partitions, memory };
}

function shortageText({ address, neededBytes, maxBytes, isLasting }: Shortage): string {
  return `${address} needs ${isLasting ? 'about' : 'up to'} ${bytesText(neededBytes)} and has a limit of ${bytesText(maxBytes)}`;
}

/** Returns the nodes that can reach their limit when they take over the replicas of `address`. */
export function shortagesAfterRemoval(info: RemovalFacts, address: string, to?: string): Shortage[] {
  const { members, partitions, memory } = info;
  if (members.find((member) => member.address === address)?.leavesWith != null) return [];
  const isStaying = ({ address: own, role, health, leavesWith }: RemovalFacts['members'][number]): boolean =>
    own !== address && role === 'data' && health !== 'down' && leavesWith == null;
  // For each staying node, what it receives if the replicas are spread evenly, and the most that it can receive.
  const growth = new Map(members.filter(isStaying).map((member) => [member.address, { even: 0, most: 0 }]));
  const replicaBytes = bytesPerReplica(info);
  for (const { target, inSync } of partitions) {
    // A replica of a member that is down may have been reassigned already, and wait for memory.
    const waiting = target.filter((one) => growth.has(one) && !inSync.includes(one));
    const free = target.includes(address) ? [...growth.keys()].filter((one) => !target.includes(one)) : [];
    const receivers = to !== undefined && free.includes(to) ? [to] : free;
    const sizes = inSync.flatMap((one) => replicaBytes.get(one) ?? []);
    const bytes = sizes.reduce((sum, size) => sum + size / sizes.length, 0);
    for (const [one, added] of growth) {
      if (!waiting.includes(one) && !receivers.includes(one)) continue;
      added.even += waiting.includes(one) ? bytes : bytes / receivers.length;
      added.most += bytes;
    }
  }
  return [...growth].flatMap(([one, { even, most }]) => {
    const { usedBytes = 0, maxBytes = 0, eviction = 'none' } = memory.get(one) ?? {};
    const { full } = memoryLimitsOf(maxBytes);
    if (most === 0 || usedBytes + most < full) return [];
    const isLasting = eviction === 'none' && usedBytes + even >= full;
    return { address: one, neededBytes: Math.round(usedBytes + (isLasting ? even : most)), maxBytes, isLasting };
  });
}

/** Returns the average size of a replica on each node that holds any. */
function bytesPerReplica({ members, memory }: RemovalFacts): Map<string, number> {
  const sizes = new Map<string, number>();
  for (const { address, replicas } of members) {
    const usedBytes = memory.get(address)?.usedBytes;
    if (usedBytes !== undefined && replicas > 0) sizes.set(address, usedBytes / replicas);
  }
  return sizes;
}
