/**
 * Checks whether a simulated cluster is available and fully replicated. The checks use the processes that are actually
 * running, rather than the cluster's own view of which nodes are up.
 */
import { hexOf } from '../../../src/base/bytes.ts';
import type { Seat, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';

/** Fewer voters survive no loss. */
const VOTERS_MIN = 3;

/** Of the nodes that take themselves for the commander, the one of the latest term. */
export function commanderOf({ seats }: SimCluster): Seat | null {
  const termOf = ({ node }: Seat): number => node?.context.control.status.term ?? 0;
  const commanders = seats.filter(({ node }) => node?.context.control.isCommander);
  return commanders.sort((one, other) => termOf(other) - termOf(one))[0] ?? null;
}

/** Why some partition commits no writes; null: all do. */
export function unservedOf(cluster: SimCluster): string | null {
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

/** What is missing; null: every node serves, every partition has all its replicas and no others, every voter runs. */
export function flawOf(cluster: SimCluster): string | null {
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
  return unservedOf(cluster);
}

/** H15, for three zones and three replicas: what a zone has too much of; null: any one may fail. */
export function crowdedZoneOf(cluster: SimCluster): string | null {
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
