/**
 * Suspends the heartbeats on links that neither end needs, so that idle traffic grows linearly with the cluster (H32).
 *
 * A link is dormant while the latest heartbeats in both directions have the flag `optional`. Either end wakes it with a
 * heartbeat without the flag, so the two need not have the same cluster map. The peer of a dormant link counts as
 * responsive, because the commander would otherwise mark it as down.
 *
 * A voter can become the commander at any time, and must then know how long each member has been silent. Heartbeats
 * therefore report silent peers, and a voter adopts the reported time if the peer does not reply to it either.
 */
import { NO_MEMBER } from '../../cluster/cluster-map.ts';
import { areNeighbors } from '../../cluster/neighbors.ts';
import type { NodeContext } from '../context.ts';
import { HEARTBEAT_MS, type Peer, SILENCE_MS } from './peer.ts';

/** The silence after which a peer or the commander may have failed. It leaves time to wake links before an election. */
const LATE_MS = 250;
/** A silence of this length means that one heartbeat is missing. */
const MISSED_MS: number = 1.5 * HEARTBEAT_MS;
/**
 * The least time that a peer gets to reply on a woken link, beyond the round trip. A reporter's own link may be faulty.
 */
const REPLY_MS: number = 2.5 * HEARTBEAT_MS;
/** A link stays awake for this long after a forwarded request, so that later ones are rejected if it has failed. */
const FORWARDING_MS = 60_000;

/** Returns true if the peer is a neighbor, or if the cluster map does not list both nodes. */
export function isAlwaysWatched({ clusterMap, members }: NodeContext, peer: Peer): boolean {
  if (clusterMap === null || members.self === NO_MEMBER || !peer.isNamed) return true;
  return areNeighbors(clusterMap, members.self, peer.slot);
}

/** Returns the silence that this node has observed itself and should report for the peer, or 0 if there is none. */
export function silenceToReportMs({ clusterMap, nowMs }: NodeContext, peer: Peer): number {
  // A peer that has set the flag `optional` may have stopped its heartbeats on purpose.
  if (peer.receivedOptional || clusterMap?.members[peer.slot]?.health === 'down') return 0;
  return nowMs - peer.heardAtMs > MISSED_MS ? nowMs - peer.heardAtMs : 0;
}

/** Handles another node's report that the member in `slot` has been silent for `silentMs`. */
export function onSilenceReported({ control, members, nowMs }: NodeContext, slot: number, silentMs: number): void {
  const peer = members.peerOf(slot);
  if (peer === null || !control.isVoter(control.nodeId)) return;
  peer.isInUse = true;
  peer.reportedHeardAtMs = Math.max(peer.reportedHeardAtMs, nowMs - silentMs);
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
  const { nowMs } = context;
  const wasDormant = peer.isDormant;
  peer.isNeeded = isAlwaysWatched(context, peer) || isNeededNow(context, peer) || !(wasDormant || isSound(peer, nowMs));
  peer.isInUse = false;
  peer.isDormant = !peer.isNeeded && peer.sentOptional && peer.receivedOptional;
  if (peer.isDormant) {
    if (!wasDormant) peer.dormantFromMs = nowMs;
    peer.excusedUntilMs = nowMs;
    peer.reportedHeardAtMs = Number.NEGATIVE_INFINITY;
    // The gap must not count as a lapse of the lease or as a round trip.
    peer.lease.restart();
    peer.roundTrips.suspend();
  } else {
    if (wasDormant) wake(context, peer);
    if (awaitsReply(peer)) peer.excusedUntilMs = timeoutStartMs(context, peer);
  }
}

function wake({ control, peers, nowMs }: NodeContext, peer: Peer): void {
  // The network may have become slower while the link was dormant.
  const commander = peers.find(({ name }) => name === control.commanderAddress);
  peer.wakeRoundTripMs = Math.max(peer.roundTrips.typicalMs, commander?.roundTrips.typicalMs ?? 0);
  peer.wokeAtMs = nowMs;
}

/** Returns true if this node has woken the link and has received nothing since. */
function awaitsReply(peer: Peer): boolean {
  return peer.receivedOptional && peer.heardAtMs <= peer.wokeAtMs;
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
 * Returns the commander's silence that wakes the link. Its possible successors start sooner, so that the
 * members' replies and reports arrive before the election.
 */
function wakeAfterMs(control: NodeContext['control'], peer: Peer): number {
  return control.isVoter(control.nodeId) || control.isVoter(peer.nodeId) ? MISSED_MS : LATE_MS;
}

/** Returns true if both connections have worked since the link was last dormant, and its round trip is known. */
function isSound({ roundTrips, bulk, healthy, wokeAtMs, dormantFromMs }: Peer, nowMs: number): boolean {
  const isMeasured = roundTrips.isSettled && roundTrips.sampledAtMs > Math.max(wokeAtMs, nowMs - LATE_MS);
  return healthy && isMeasured && bulk !== null && bulk.heardAtMs > dormantFromMs;
}

/** Returns the time from which the silence of a peer counts while this node awaits its reply. */
function timeoutStartMs({ clusterMap }: NodeContext, peer: Peer): number {
  // A new commander must not mark the peer as up without evidence.
  if (clusterMap?.members[peer.slot]?.health === 'down') return peer.wokeAtMs - SILENCE_MS - 1;
  const reachedMs = peer.wokeAtMs + peer.wakeRoundTripMs;
  if (peer.reportedHeardAtMs === Number.NEGATIVE_INFINITY) return reachedMs;
  return Math.max(Math.min(peer.reportedHeardAtMs, reachedMs), reachedMs + REPLY_MS - SILENCE_MS);
}
