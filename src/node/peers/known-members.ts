/**
 * Maps the members of the cluster map to this node's peers. It tracks which peer is in which slot, whether each peer is
 * the incarnation listed in the map (R3), and this node's own slot.
 */
import { hexOf } from '../../base/bytes.ts';
import { isNeeded } from '../../cluster/aside.ts';
import { type ClusterMap, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { memberOf } from '../../cluster/electorate.ts';
import { isTooOld } from '../../cluster/old-versions.ts';
import type { NodeContext } from '../context.ts';
import type { Peer } from './peer.ts';

export class KnownMembers {
  /** This node's slot, or NO_MEMBER if the cluster map does not list its current incarnation or is too old (H38). */
  self: number = NO_MEMBER;
  /** True if the last cluster map update changed this node's slot. */
  changedSelf = false;
  readonly #context: NodeContext;
  readonly #incarnation: string;
  #bySlot: (Peer | null)[] = [];
  #incarnations: string[] = [];
  /** For each partition, the slots of the members that are set aside and that its in-sync set does not need. */
  #unneeded: (readonly number[])[] = [];

  constructor(context: NodeContext) {
    this.#context = context;
    this.#incarnation = hexOf(context.incarnation);
  }

  /** Updates the peers from a new cluster map. Connects to all members and stops dialing removed ones. */
  clusterMapChanged(clusterMap: ClusterMap, links: { to(name: string): Peer; forget(name: string): void }): void {
    const { control, settings } = this.#context;
    const own = memberOf(clusterMap, control.nodeId);
    const self = own !== null && own.incarnation === this.#incarnation && !isTooOld(clusterMap) ? own.slot : NO_MEMBER;
    this.changedSelf = self !== this.self;
    this.self = self;
    const gone = new Set(this.#bySlot.filter((peer) => peer !== null));
    this.#bySlot = clusterMap.members.map((member) =>
      // This node's address may still be listed under the ID that it had before it lost its state directory.
      member === null || member.address === settings.address ? null : links.to(member.address),
    );
    this.#incarnations = clusterMap.members.map((member) => member?.incarnation ?? '');
    this.#bySlot.forEach((peer, slot) => {
      if (peer === null) return;
      gone.delete(peer);
      peer.slot = slot;
      this.checkIncarnation(peer);
      peer.lease.mapApplied(clusterMap.version);
    });
    for (const peer of gone) this.#leave(peer, links);
    const aside = clusterMap.members.flatMap((member) => (member?.aside ? [member.slot] : []));
    const partitions = aside.length > 0 ? clusterMap.partitions : [];
    this.#unneeded = partitions.map((partition) => aside.filter((slot) => !isNeeded(clusterMap, partition, slot)));
  }

  #leave(peer: Peer, links: { forget(name: string): void }): void {
    peer.slot = NO_MEMBER;
    peer.isNamed = false;
    // Nodes in --peers are always dialed.
    if (!this.#context.settings.members.includes(peer.name)) links.forget(peer.name);
  }

  /** Returns false if the member in `slot` is set aside, and the partition's in-sync set does not need it (H29). */
  isNeededIn(partition: number, slot: number): boolean {
    return !this.#unneeded[partition]?.includes(slot);
  }

  /** Checks a peer against the cluster map. Call it when the peer has logged in with a new incarnation. */
  checkIncarnation(peer: Peer): void {
    const { slot, incarnation } = peer;
    peer.isNamed = slot !== NO_MEMBER && incarnation !== null && hexOf(incarnation) === this.#incarnations[slot];
  }

  /** Returns the peer in `slot` if it is the incarnation that the cluster map lists, and null otherwise. */
  peerOf(slot: number): Peer | null {
    const peer = this.#bySlot[slot] ?? null;
    return peer?.isNamed ? peer : null;
  }

  /** Returns the peer in `slot` regardless of its incarnation, or null if there is none. */
  anyPeerOf(slot: number): Peer | null {
    return this.#bySlot[slot] ?? null;
  }

  /** Returns the time until which the member in `slot` may rely on the read lease that this node granted to it. */
  grantedUntilMs(slot: number): number {
    return this.#bySlot[slot]?.lease.grantedUntilMs ?? Number.NEGATIVE_INFINITY;
  }

  /** Returns the latest expiry time of any read lease that this node has granted to a peer. */
  latestGrantMs(): number {
    return this.#context.peers.reduce(
      (latest, { lease }) => Math.max(latest, lease.grantedUntilMs),
      Number.NEGATIVE_INFINITY,
    );
  }

  /** Returns the expiry time of the read lease that the member in `slot` has granted to this node. */
  leaseUntilMs(slot: number): number {
    const peer = this.#bySlot[slot];
    return peer?.isNamed ? peer.lease.untilMs : Number.NEGATIVE_INFINITY;
  }

  /** Returns the time since which the member in `slot` has continuously been in contact (`PeerLease`). */
  contactFromMs(slot: number): number {
    return this.#bySlot[slot]?.lease.contactFromMs ?? Number.POSITIVE_INFINITY;
  }

  /** Returns the time until which the member in `slot` counts as being in contact. */
  contactUntilMs(slot: number): number {
    return this.peerOf(slot)?.lease.contactUntilMs ?? Number.NEGATIVE_INFINITY;
  }

  /** Returns the typical round-trip time to the member in `slot`, or 0 if it is unknown. */
  roundTripMs(slot: number): number {
    return this.#bySlot[slot]?.roundTrips.typicalMs ?? 0;
  }
}
