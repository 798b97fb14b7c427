/** Warns about the nodes that can run out of memory while they take over the replicas of a removed member (H10). */

import { bytesText } from '../../base/quantities.ts';
import { lastingShortages, type MemoryInfo, type Shortage, shortageOf } from '../../client/admin/memory-forecast.ts';
import { note } from '../shared/streams.ts';

/**
 * Warns on standard error about the nodes that removing `address` can fill. `to` is the successor, if one was named.
 */
export function warnOfShortages(info: MemoryInfo, address: string, to: string | undefined): void {
  const lasting = lastingShortages(info, { removed: address });
  const remedy = `add a node, delete keys, raise --max-memory, or cancel with 'keyval cluster remove ${address} --keep'`;
  for (const shortage of lasting) warn(shortage, 'about', `it will reject writes; ${remedy}`);
  for (const shortage of lasting.length > 0 ? [] : shortagesDuringRemoval(info, address, to))
    warn(shortage, 'up to', 'it may reject writes or evict keys during the move');
}

function warn({ address, neededBytes, maxBytes }: Shortage, bound: string, effect: string): void {
  note(
    `warning: ${address} needs ${bound} ${bytesText(neededBytes)} and has a limit of ${bytesText(maxBytes)}, so ${effect}`,
  );
}

/** Returns the nodes that can reach their limit when they take over the replicas of `address`. */
export function shortagesDuringRemoval(info: MemoryInfo, address: string, to?: string): Shortage[] {
  const { members, partitions, memory } = info;
  if (members.find((member) => member.address === address)?.leavesWith != null) return [];
  const isStaying = ({ address: own, role, health, leavesWith }: MemoryInfo['members'][number]): boolean =>
    own !== address && role === 'data' && health !== 'down' && leavesWith === null;
  // For each staying node, the most that it can receive.
  const growth = new Map(members.filter(isStaying).map((member) => [member.address, 0]));
  const replicaBytes = bytesPerReplica(info);
  for (const { target, inSync } of partitions) {
    // A replica of a member that is down may have been reassigned already, and wait for memory.
    const waiting = target.filter((one) => growth.has(one) && !inSync.includes(one));
    const free = target.includes(address) ? [...growth.keys()].filter((one) => !target.includes(one)) : [];
    const receivers = to !== undefined && free.includes(to) ? [to] : free;
    const sizes = inSync.flatMap((one) => replicaBytes.get(one) ?? []);
    const bytes = sizes.reduce((sum, size) => sum + size / sizes.length, 0);
    for (const one of [...waiting, ...receivers]) growth.set(one, (growth.get(one) ?? 0) + bytes);
  }
  return [...growth].flatMap(([one, bytes]) =>
    bytes === 0 ? [] : shortageOf(memory, one, Math.round((memory.get(one)?.usedBytes ?? 0) + bytes)),
  );
}

/** Returns the average size of a replica on each node that holds any. */
function bytesPerReplica({ members, memory }: MemoryInfo): Map<string, number> {
  const sizes = new Map<string, number>();
  for (const { address, replicas } of members) {
    const usedBytes = memory.get(address)?.usedBytes;
    if (usedBytes !== undefined && replicas > 0) sizes.set(address, usedBytes / replicas);
  }
  return sizes;
}
