/**
 * Plans how to move all primaries off one node so that the remaining nodes end up with about the same number of
 * primaries.
 */
import type { MemberFacts, PartitionFacts } from '../../protocol/cluster-facts.ts';
import { usage } from '../shared/values.ts';

export interface Move {
  readonly partition: number;
  readonly to: string;
}

export interface TransferPlan {
  readonly moves: readonly Move[];
  /** The partitions that no other node can take over at the moment, each with the reason. */
  readonly stuck: readonly { readonly partition: number; readonly reason: string }[];
}

/**
 * Chooses a new primary for each partition whose primary is `from`. The candidates are the in-sync replicas that are
 * up, and the one with the fewest primaries wins. If `to` is set, it is the only candidate.
 * @throws KeyvalError KV_USAGE if an address is not a cluster member, or if `to` equals `from`.
 */
export function planTransfers(
  members: readonly MemberFacts[],
  partitions: readonly PartitionFacts[],
  from: string,
  to?: string,
): TransferPlan {
  for (const address of [from, ...(to === undefined ? [] : [to])]) checkMember(members, address);
  if (from === to) throw usage('--to is the same node as --all-from');
  const load = new Map(members.filter((one) => one.health === 'up').map((one) => [one.address, one.primaries]));
  const moves: Move[] = [];
  const stuck: { partition: number; reason: string }[] = [];
  for (const { partition, primary, inSync } of partitions) {
    if (primary !== from) continue;
    const candidates = inSync.filter((address) => address !== from && load.has(address) && (to ?? address) === address);
    const target = candidates.reduce<string | null>((best, one) => lessLoaded(load, best, one), null);
    if (target === null) {
      const reason = to === undefined ? 'no other in-sync replica is up' : `${to} is down or is not an in-sync replica`;
      stuck.push({ partition, reason });
      continue;
    }
    load.set(target, (load.get(target) as number) + 1);
    moves.push({ partition, to: target });
  }
  return { moves, stuck };
}

function checkMember(members: readonly MemberFacts[], address: string): void {
  if (members.some((one) => one.address === address)) return;
  const known = members.map((one) => one.address).join(', ');
  throw usage(`${address} is not a member of the cluster; the members are ${known}`);
}

function lessLoaded(load: ReadonlyMap<string, number>, best: string | null, one: string): string {
  if (best === null) return one;
  return (load.get(one) as number) < (load.get(best) as number) ? one : best;
}
