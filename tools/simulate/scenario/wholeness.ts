/**
 * Checks whether a simulated cluster is available and fully replicated. The checks use the processes that are actually
 * running, instead of the cluster's own view of which nodes are up.
 */
import { hexOf } from '../../../src/base/bytes.ts';
import type { Seat, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';

/** With fewer voters, Raft cannot tolerate a failure. */
const VOTERS_MIN = 3;

/** Returns the Raft leader with the highest term, because a deposed leader may still consider itself the leader. */
export function commanderOf({ seats }: SimCluster): Seat | null {
  const termOf = ({ node }: Seat): number => node?.context.control.status.term ?? 0;
  const commanders = seats.filter(({ node }) => node?.context.control.isCommander);
  return commanders.sort((one, other) => termOf(other) - termOf(one))[0] ?? null;
}

/** Describes a partition that cannot commit writes, or returns null if all can. */
export function writeProblemOf(cluster: SimCluster): string | null {
  const clusterMap = commanderOf(cluster)?.node?.clusterMap ?? null;
  if (clusterMap === null) return 'there is no commander';
  const running = new Map(
    cluster.seats.flatMap(({ node }) => (node === null ? [] : [[hexOf(node.context.incarnation), node] as const])),
  );
  const nodes = clusterMap.members.map((member) => running.get(member?.incarnation ?? ''));
  for (const [id, { primary, isr }] of clusterMap.partitions.entries()) {
    if (isr.some((slot) => nodes[slot] === undefined)) return `partition ${id} waits for a replica that is gone`;
    if (nodes[primary]?.context.primaries[id]?.writable !== true) return `partition ${id} takes no writes`;
  }
  return null;
}

/**
 * Describes why the cluster is not fully healthy, or returns null if it is: all nodes serve requests, every partition
 * is in sync on exactly its assigned replicas, and all Raft voters are running and known to all nodes.
 */
export function healthProblemOf(cluster: SimCluster): string | null {
  const commander = commanderOf(cluster)?.node ?? null;
  if (commander === null || commander.clusterMap === null) return 'there is no commander';
  const { seats, addresses, settings } = cluster;
  const { partitions, unplacedSince } = commander.clusterMap;
  const idle = seats.find(({ node }) => node?.isServing !== true);
  if (idle !== undefined) return `${idle.host} does not serve`;
  if (unplacedSince !== 0) return 'partitions are not placed';
  for (const [id, { target, isr }] of partitions.entries()) {
    if (isr.length !== settings.replicas || target.some((slot) => !isr.includes(slot)))
      return `partition ${id} is to be in slots ${target.join()} and is in sync in ${isr.join()}`;
  }
  const { voters } = commander.context.control.status;
  if (voters.length < VOTERS_MIN || voters.some((voter) => !addresses.includes(voter)))
    return `the voters are ${voters.join(', ')}`;
  // The commander uses a configuration before it has replicated it.
  const unaware = seats.find(({ node }) => voters.some((voter) => !node?.controlStatus().voters.includes(voter)));
  if (unaware !== undefined) return `${unaware.host} does not know all of the voters ${voters.join(', ')}`;
  return writeProblemOf(cluster);
}

/**
 * Describes an availability zone that has too many replicas or Raft voters, or returns null if the cluster can survive
 * the loss of any one zone (H15). Assumes three zones and three replicas.
 */
export function zoneProblemOf(cluster: SimCluster): string | null {
  const commander = commanderOf(cluster)?.node ?? null;
  if (commander === null || commander.clusterMap === null) return 'there is no commander';
  const { members, partitions } = commander.clusterMap;
  for (const [id, { isr }] of partitions.entries()) {
    const zones = isr.map((slot) => members[slot]?.zone);
    if (new Set(zones).size < zones.length) return `the replicas of partition ${id} are in zones ${zones.join()}`;
  }
  const { voters } = commander.context.control.status;
  const zones = voters.map((voter) => members.find((member) => member?.address === voter)?.zone);
  const isCrowded = zones.some((zone) => 2 * zones.filter((other) => other === zone).length >= zones.length);
  return isCrowded ? `the voters are in zones ${zones.join()}` : null;
}
