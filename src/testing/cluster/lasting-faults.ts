/** Faults that make a node or a link slow instead of dead. Each lasts until the function that it returns is called. */
import type { Impairment } from '../world/sim-link.ts';
import type { SimNetwork } from '../world/sim-network.ts';
import type { World } from '../world/world.ts';
import type { Seat, SimCluster } from './sim-cluster.ts';

/** Pairs of host names. A fault affects both directions between the hosts of each pair. */
export type HostPairs = readonly (readonly [string, string])[];

/** Returns all pairs of the cluster's current node and client machines, or only the pairs that include `host`. */
export function hostPairsOf({ seats, clients }: SimCluster, host?: string): HostPairs {
  const hosts = [...seats, ...clients.map(({ process }) => process)].map((machine) => machine.host);
  const pairs = hosts.flatMap((a, at) => hosts.slice(at + 1).map((b) => [a, b] as const));
  return pairs.filter((pair) => host === undefined || pair.includes(host));
}

/** Adds delay or packet loss to links. */
export function impair(network: SimNetwork, pairs: HostPairs, impairment: Impairment): () => void {
  const links = pairs.flatMap(([a, b]) => [network.link(a, b), network.link(b, a)]);
  for (const link of links) link.impairments = [...link.impairments, impairment];
  return () => {
    for (const link of links) link.impairments = link.impairments.filter((other) => other !== impairment);
  };
}

/** Cuts links for the first `downMs` of every period. */
export function flap(network: SimNetwork, pairs: HostPairs, downMs: number, periodMs: number): () => void {
  const routes = [...pairs, ...pairs.map(([a, b]) => [b, a] as const)];
  return repeat(network.world, downMs, periodMs, () => {
    for (const [from, to] of routes) network.cut(from, to);
    return () => {
      for (const [from, to] of routes) network.heal(from, to);
    };
  });
}

/** Pauses a machine's node for the first `frozenMs` of every period. */
export function freeze(world: World, seat: Seat, frozenMs: number, periodMs: number): () => void {
  return repeat(world, frozenMs, periodMs, () => {
    const { process } = seat;
    process?.pause();
    return () => process?.resume(true);
  });
}

/** Adds `syncMs` to every sync of the machines' state directories and local stores. Infinity makes the disks hang. */
export function delaySyncs(seats: readonly Seat[], syncMs: number): () => void {
  for (const { disk } of seats) disk.syncMs = syncMs;
  return () => {
    for (const { disk } of seats) disk.syncMs = 0;
  };
}

function repeat(world: World, forMs: number, periodMs: number, inject: () => () => void): () => void {
  let undo: (() => void) | null = inject();
  let next = world.schedule(null, forMs, toggle);
  function toggle(): void {
    undo?.();
    undo = undo === null ? inject() : null;
    next = world.schedule(null, undo === null ? periodMs - forMs : forMs, toggle);
  }
  return () => {
    next.cancel();
    undo?.();
    undo = null;
  };
}
