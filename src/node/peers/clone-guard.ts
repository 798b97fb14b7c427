/**
 * Keeps a node that was started from a copy of a state directory from replacing its original (H37). A starting node
 * watches for signs that its identity is serving elsewhere, and a member remembers the clones that it has rejected. A
 * process that learns that it was itself replaced, for example while its machine was frozen, exits like a clone.
 */
import { type ClusterMap, type MapMember, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { allMembers, dataMembers, memberOf } from '../../cluster/electorate.ts';
import { isAdopting } from '../../cluster/map-store.ts';
import { type KeyvalError, reasonOf } from '../../errors.ts';
import type { CloneFacts } from '../../protocol/node-facts.ts';
import type { NodeContext } from '../context.ts';
import type { Peer } from './peer.ts';

/** How long the original must serve beside a starting node. A shorter overlap is taken for a move. */
const OVERLAP_MS = 10_000;
/** The overlap starts again after this long without a sign of the original, because older signs may be outdated. */
const GAP_MS = 5000;
/** A process that has received a message from a commander within this time ignores a claim that it was replaced. */
const NO_COMMANDER_MS = 1000;
/** How long a member reports a clone after its last login. The clone exits, so the report must outlast it. */
const REPORT_MS = 3_600_000;

export class CloneGuard {
  readonly #context: NodeContext;
  /** The member that had this node's ID in the cluster map before this process joined. */
  #predecessor: MapMember | null = null;
  #hasJoined = false;
  /** The address of the process that has replaced this one, '' if it is unknown, or null if there is no such process. */
  #successor: string | null = null;
  #original = '';
  #firstSeenMs = 0;
  #lastSeenMs: number = Number.NEGATIVE_INFINITY;
  /** The clones that have tried to log in, by address. */
  readonly #rejected: Map<string, { readonly original: string; readonly atMs: number }> = new Map();

  constructor(context: NodeContext) {
    this.#context = context;
  }

  clusterMapChanged(clusterMap: ClusterMap): void {
    const { control, incarnation, members, settings } = this.#context;
    this.#successor ??= control.successorOf(control.nodeId, incarnation, settings.address);
    this.#hasJoined ||= members.self !== NO_MEMBER;
    if (!this.#hasJoined) this.#predecessor = memberOf(clusterMap, control.nodeId);
  }

  tick(): void {
    if (this.#successor !== null) this.#context.control.failAsClone(this.#successor, true);
  }

  // ---- on the clone

  /** True if this node has just seen its identity serving elsewhere. */
  get seesOriginal(): boolean {
    return this.#context.nowMs - this.#lastSeenMs <= GAP_MS;
  }

  /** Handles the rejection of this node's login by the node at `from`. */
  onRejected(from: string, error: KeyvalError): void {
    const { control, nowMs, settings } = this.#context;
    const reason = reasonOf(error);
    // A member that follows a commander would find its replacement in the cluster map.
    if (this.#hasJoined && nowMs - control.commanderHeardMs <= NO_COMMANDER_MS) return;
    if (reason?.kind === 'replaced') this.#successor ??= reason.successor;
    if (reason?.kind !== 'same-identity' || !reason.isServing) return;
    // A thawed process reports itself as serving, so its own claim does not count against the node that replaced it.
    const wasListedHere = this.#hasJoined || this.#predecessor?.address === settings.address;
    if (from !== reason.original || !wasListedHere) this.#onOriginalSeen(reason.original, this.#hasJoined);
  }

  /**
   * Handles another process's claim of a partition that this node had claimed in the shared store. If this node is the
   * only member and has not reached that epoch, the claim comes from a copy that has replaced it.
   */
  onClaimLost(partition: number, epoch: number): void {
    const { clusterMap, control } = this.#context;
    if (clusterMap === null || !control.isMember || allMembers(clusterMap).length > 1) return;
    if (epoch > (clusterMap.partitions[partition]?.epoch ?? epoch)) this.#successor ??= '';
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
    const address = this.#predecessor?.address;
    const isMajority = 2 * addresses.length > dataMembers(clusterMap).length;
    const original = addresses.find((one) => one === address) ?? (isMajority ? addresses[0] : undefined);
    if (original !== undefined) this.#onOriginalSeen(original, false);
  }

  #onOriginalSeen(original: string, wasReplaced: boolean): void {
    const { control, log, nowMs, isStopRequested } = this.#context;
    if (control.keeper.isVolatile || isStopRequested) return;
    if (!this.seesOriginal) {
      this.#firstSeenMs = nowMs;
      const effect = `unless the original stops within ${OVERLAP_MS / 1000} s, this node exits as a clone`;
      log.write('warn', 'identity is serving elsewhere', { original, effect });
    }
    this.#original = original;
    this.#lastSeenMs = nowMs;
    if (nowMs - this.#firstSeenMs >= OVERLAP_MS) control.failAsClone(original, wasReplaced);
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
