/**
 * Polls a cluster until a membership change has completed. Each function returns null on success, or the blocking
 * reason if it times out.
 */

import { type Client, KeyvalError } from '../../src/index.ts';
import { poll } from '../until.ts';

function untilUnblocked(timeoutMs: number, findBlocker: () => Promise<string | null>): Promise<string | null> {
  const read = (): Promise<string | null> =>
    findBlocker().catch((error: unknown) => {
      if (error instanceof KeyvalError) return error.message;
      throw error;
    });
  return poll(read, (blocker) => blocker === null, { timeoutMs, intervalMs: 200 });
}

export function untilMember(client: Client, address: string, waitMs: number): Promise<string | null> {
  return untilUnblocked(waitMs, async () => {
    const { members } = await client.admin().members();
    return members.some((member) => member.address === address) ? null : `${address} is no member`;
  });
}

/** Removes a node from the cluster, and waits until it is no longer listed as a member. */
export function untilRemoved(client: Client, address: string, isLost: boolean, waitMs: number): Promise<string | null> {
  return untilUnblocked(waitMs, async () => {
    const { members } = await client.admin().members();
    const member = members.find((one) => one.address === address);
    if (member === undefined) return null;
    if (member.leavesWith == null) await client.admin().removeMember(address, { isLost });
    return `${address} is a member still`;
  });
}

/** Waits until every partition is in sync on its target nodes, and exactly the nodes at `addresses` hold replicas. */
export function untilReplicatedOn(
  client: Client,
  addresses: readonly string[],
  waitMs: number,
): Promise<string | null> {
  const nameOf = (some: readonly string[]): string => [...new Set(some)].sort().join(', ');
  return untilUnblocked(waitMs, async () => {
    const partitions = await client.admin().partitions();
    const open = partitions.filter(({ state, inSync, target }) => state !== 'ok' || nameOf(inSync) !== nameOf(target));
    if (open.length > 0) return `${open.length} partitions are not in place, the first: ${JSON.stringify(open[0])}`;
    const keepers = nameOf(partitions.flatMap(({ inSync }) => inSync));
    return keepers === nameOf(addresses) ? null : `the copies lie on ${keepers}`;
  });
}
