/**
 * Suspends the heartbeats on links that neither end needs, so that idle traffic grows linearly with the cluster (H32).
 *
 * A link is dormant while the latest heartbeats in both directions have the flag `optional`. Either end wakes it with a
 * heartbeat without the flag, so the two need not have the same cluster map. The peer of a dormant link counts as
 * responsive, because the commander would otherwise mark it as down.
 */
import { VERSION_7 } from '../../base/versions.ts';
import { NO_MEMBER } from '../../cluster/cluster-map.ts';
import { areNeighbors } from '../../cluster/neighbors.ts';
import type { NodeContext } from '../context.ts';
import { HEARTBEAT_MS, type Peer, SILENCE_MS } from './peer.ts';

/** A peer or commander that is silent for this long may have failed. It leaves time to wake links before an election. */
const LATE_MS = 250;
/** A silence of this length means that one heartbeat is missing. */
const MISSED_MS: number = 1.5 * HEARTBEAT_MS;
/** A link stays awake for this long after a forwarded request, so that later ones are rejected if it has failed. */
const FORWARDING_MS = 60_000;

/** Returns true if the peer is a neighbor, or if the cluster map does not allow the link to be dormant. */
export function isAlwaysWatched({ clusterMap, members }: NodeContext, peer: Peer): boolean {
  if (clusterMap === null || members.self === NO_MEMBER || !peer.isNamed) return true;
  return areNeighbors(clusterMap, members.self, peer.slot) || clusterMap.settings.clusterVersion < VERSION_7;
}

/**
 * Returns true if a member has missed a heartbeat, and some members may not have noticed. A commander should then
 * postpone a planned transfer, because its successor would restart that member's timeout.
 */
export function hasUnnoticedSilence({ clusterMap, peers, nowMs }: NodeContext): boolean {
  if (clusterMap === null) return false;
  return peers.some(
    ({ slot, heardAtMs }) =>
      clusterMap.members[slot]?.health === 'up' &&
      nowMs - heardAtMs > MISSED_MS &&
      clusterMap.members.some((other) => other !== null && !areNeighbors(clusterMap, other.slot, slot)),
  );
}

/** Wakes the link that has been dormant the longest, which verifies its connections and measures its round trip. */
export function wakeLongestDormant(peers: readonly Peer[]): void {
  let oldest: Peer | null = null;
  for (const peer of peers)
    if (peer.isDormant && (oldest === null || peer.dormantFromMs < oldest.dormantFromMs)) oldest = peer;
  if (oldest !== null) oldest.isInUse = true;
}

/** Updates `peer.isDormant`. Call it on every tick, and then send a heartbeat unless the link is dormant. */
export function updateDormancy(context: NodeContext, peer: Peer): void {
  const { clusterMap, nowMs } = context;
  const wasDormant = peer.isDormant;
  peer.isNeeded = isAlwaysWatched(context, peer) || isNeededNow(context, peer) || !(wasDormant || isSound(peer, nowMs));
  peer.isInUse = false;
  peer.isDormant = !peer.isNeeded && peer.sentOptional && peer.receivedOptional;
  if (peer.isDormant) {
    if (!wasDormant) peer.dormantFromMs = nowMs;
    peer.heardAtMs = nowMs;
    // The gap must not count as a lapse of the lease or as a round trip.
    peer.lease.restart();
    peer.roundTrips.suspend();
  } else if (wasDormant) {
    peer.wokeAtMs = nowMs;
    if (peer.receivedOptional) peer.heardAtMs = timeoutStartMs(context, peer);
  }
  // Until the peer replies, the commander's verdict applies. A new commander must not mark it as up without evidence.
  const awaitsReply = peer.receivedOptional && peer.roundTrips.sampledAtMs < peer.wokeAtMs;
  if (awaitsReply && clusterMap?.members[peer.slot]?.health === 'down')
    peer.heardAtMs = Math.min(peer.heardAtMs, nowMs - SILENCE_MS - 1);
}

function isNeededNow({ clusterMap, control, memory, nowMs }: NodeContext, peer: Peer): boolean {
  if (peer.isInUse || peer.control === null || peer.sentMemoryFull !== memory.full) return true;
  if (clusterMap?.members[peer.slot]?.health !== 'up') return true;
  if (nowMs - control.commanderHeardMs >= wakeAfterMs(control, peer)) return true;
  if (nowMs - peer.forwardedAtMs < FORWARDING_MS) return true;
  if (control.isLeader || control.commanderAddress === peer.name) return true;
  return control.isVoter(control.nodeId) && control.isVoter(peer.nodeId);
}

/**
 * Returns the commander's silence that wakes the link. Its possible successors start sooner, because they cannot
 * distinguish a member that pauses before the link wakes from one that has failed with the commander.
 */
function wakeAfterMs(control: NodeContext['control'], peer: Peer): number {
  return control.isVoter(control.nodeId) || control.isVoter(peer.nodeId) ? MISSED_MS : LATE_MS;
}

/** Returns true if both connections have worked since the link was last dormant, and its round trip is known. */
function isSound({ roundTrips, bulk, healthy, wokeAtMs, dormantFromMs }: Peer, nowMs: number): boolean {
  const isMeasured = roundTrips.isSettled && roundTrips.sampledAtMs > Math.max(wokeAtMs, nowMs - LATE_MS);
  return healthy && isMeasured && bulk !== null && bulk.heardAtMs > dormantFromMs;
}

/**
 * Returns the time from which a peer's silence counts when this node wakes the link. A peer that has failed together
 * with the commander times out as early as if the link had been awake, apart from the round trip that a reply needs.
 */
function timeoutStartMs({ control, peers, nowMs }: NodeContext, peer: Peer): number {
  // The network may have become slower while the link was dormant.
  const commander = peers.find(({ name }) => name === control.commanderAddress);
  const roundTripMs = Math.max(peer.roundTrips.typicalMs, commander?.roundTrips.typicalMs ?? 0);
  const silentMs = nowMs - control.commanderHeardMs;
  const lateMs = wakeAfterMs(control, peer);
  return nowMs + roundTripMs - (silentMs < lateMs ? 0 : Math.min(silentMs, lateMs + HEARTBEAT_MS));
}
