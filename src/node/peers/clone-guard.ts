/**
 * Keeps a node that was started from a copy of a state directory from replacing its original (H37). A starting node
 * watches for signs that its identity is serving elsewhere, and a member remembers the clones that it has rejected.
 */
import { parseAddress } from '../../base/address.ts';
import { holdOf } from '../../base/version-hold.ts';
import { STOPPING_HEARTBEATS_VERSION } from '../../base/versions.ts';
import { type ClusterMap, type MapMember, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { dataMembers, memberOf } from '../../cluster/electorate.ts';
import { isAdopting } from '../../cluster/map-store.ts';
import { type KeyvalError, reasonOf } from '../../errors.ts';
import type { CloneFacts } from '../../protocol/node-facts.ts';
import type { Connections } from '../connection/connections.ts';
import type { NodeContext } from '../context.ts';
import type { Peer } from './peer.ts';
import { probeAddress } from './probe.ts';

/** How long the original must serve beside a starting node. A shorter overlap is taken for a move. */
const OVERLAP_MS = 10_000;
/** The overlap for a predecessor that may be stopping. It exceeds the hand-overs and the final flush of a shutdown. */
const DOUBTFUL_OVERLAP_MS = 40_000;
/** The overlap starts again after this long without a sign of the original, because older signs may be outdated. */
const GAP_MS = 5000;
/** How long a member reports a clone after its last login. The clone exits, so the report must outlast it. */
const REPORT_MS = 3_600_000;

export class CloneGuard {
  /** The node's connections, for probes. They are created after the context. */
  connections: Connections | null = null;
  readonly #context: NodeContext;
  /** The member that had this node's ID in the cluster map before this process joined. */
  #predecessor: MapMember | null = null;
  #isProbing = false;
  #hasJoined = false;
  #original = '';
  #firstSeenMs = 0;
  #lastSeenMs: number = Number.NEGATIVE_INFINITY;
  /** The clones that have tried to log in, by address. */
  readonly #rejected: Map<string, { readonly original: string; readonly atMs: number }> = new Map();

  constructor(context: NodeContext) {
    this.#context = context;
  }

  clusterMapChanged(clusterMap: ClusterMap): void {
    const { control, members } = this.#context;
    this.#hasJoined ||= members.self !== NO_MEMBER;
    if (!this.#hasJoined) this.#predecessor = memberOf(clusterMap, control.nodeId);
  }

  // ---- on the clone

  /** True if this node has just seen its identity serving elsewhere. */
  get seesOriginal(): boolean {
    return this.#context.nowMs - this.#lastSeenMs <= GAP_MS;
  }

  /** Handles a peer's rejection of this node's login. */
  onRejected(peer: Peer, error: KeyvalError): void {
    const reason = reasonOf(error);
    if (this.#hasJoined || reason?.kind !== 'same-identity') return;
    // A release before 0.5.0 does not report whether the original is stopping, but a stopping node accepts no logins.
    const isOriginal = reason.original === peer.name && peer.name === this.#predecessor?.address;
    if (reason.isServing ?? isOriginal) this.#onOriginalSeen(reason.original, true);
  }

  /**
   * Handles the addresses of non-members that serve from the shared store, from which this node has never served. They
   * belong to the original cluster if this cluster serves nothing, and they are more than one removed member.
   */
  onForeignHeartbeats(addresses: readonly string[]): void {
    const { clusterMap, control, nowMs } = this.#context;
    // An outdated cluster map would make the restarted members of this very cluster look foreign.
    if (clusterMap === null || !control.isMember || nowMs - control.commanderHeardMs > GAP_MS) return;
    if (clusterMap.partitions.some(({ primary }) => primary !== NO_MEMBER)) return;
    // A new cluster that waits to adopt the store of a running one is not a copy of it (S29).
    if (clusterMap.store?.partitions.every(isAdopting) !== false) return;
    const { address, incarnation = '', protocolVersion = 0 } = this.#predecessor ?? {};
    const marksStop = protocolVersion >= STOPPING_HEARTBEATS_VERSION || Number.isFinite(holdOf(incarnation));
    const isMajority = 2 * addresses.length > dataMembers(clusterMap).length;
    const original = addresses.find((one) => one === address) ?? (isMajority ? addresses[0] : undefined);
    if (original !== undefined) this.#onOriginalSeen(original, marksStop);
  }

  /** @param isServing false if the original may be stopping, because its release does not report that */
  #onOriginalSeen(original: string, isServing: boolean): void {
    const { control, log, nowMs, isStopRequested } = this.#context;
    if (control.keeper.isVolatile || isStopRequested) return;
    if (!this.seesOriginal) {
      this.#firstSeenMs = nowMs;
      const effect = `unless the original stops within ${OVERLAP_MS / 1000} s, this node exits as a clone`;
      log.write('warn', 'identity is serving elsewhere', { original, effect });
    }
    this.#original = original;
    this.#lastSeenMs = nowMs;
    const overlapMs = nowMs - this.#firstSeenMs;
    if (overlapMs >= (isServing ? OVERLAP_MS : DOUBTFUL_OVERLAP_MS)) control.failAsClone(original);
    else if (overlapMs >= OVERLAP_MS) void this.#probe(original);
  }

  /** Logs in at the original's address. A reply shows that it serves, because a stopping node has closed its port. */
  async #probe(original: string): Promise<void> {
    const { control, settings } = this.#context;
    const address = parseAddress(original);
    if (this.#isProbing || this.connections === null || address === null || original === settings.address) return;
    this.#isProbing = true;
    const reply = await probeAddress(address, this.#context, this.connections).catch(() => null);
    this.#isProbing = false;
    // The address may now lead to this very node, for example if it is a loopback address.
    const isOriginal = reply?.address === original && reply.clusterId === control.clusterId;
    if (isOriginal && this.seesOriginal) this.#onOriginalSeen(original, true);
  }

  // ---- on the members

  /** Returns true if `peer`, or this node for null, is a member that serves and is not about to stop. */
  isServing(peer: Peer | null): boolean {
    const { clusterMap, control, isStopRequested } = this.#context;
    if (peer === null) return control.isMember && !isStopRequested;
    // Without a commander, the cluster map cannot show that a member is leaving.
    return peer.isNamed && control.commanderAddress !== null && clusterMap?.members[peer.slot]?.health === 'up';
  }

  /** Records that the node at `address` was rejected for having the identity of the serving member `original`. */
  onCloneRejected(address: string, original: string): void {
    this.#dropExpired();
    this.#rejected.set(address, { original, atMs: this.#context.nowMs });
  }

  /** Forgets a clone at `address`, because a node there has logged in with an identity of its own. */
  onAccepted(address: string): void {
    this.#rejected.delete(address);
  }

  /** Returns the clones that this node has recently rejected, and this node itself while it sees its original. */
  facts(): CloneFacts[] {
    this.#dropExpired();
    const own = this.seesOriginal ? [{ address: this.#context.settings.address, original: this.#original }] : [];
    return [...own, ...[...this.#rejected].map(([address, { original }]) => ({ address, original }))];
  }

  #dropExpired(): void {
    for (const [address, { atMs }] of this.#rejected)
      if (this.#context.nowMs - atMs > REPORT_MS) this.#rejected.delete(address);
  }
}
