/** Handles, on the Raft leader, the requests of nodes to join the cluster or to become voters. */

import type { Clock, Log } from '../../base/ports.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import type { Command } from '../../cluster/commands.ts';
import { isTooOld } from '../../cluster/old-versions.ts';
import { applyCommand } from '../../cluster/reducer.ts';
import type { Founder } from '../../protocol/control-codec.ts';
import type { NodeId } from '../../raft/messages.ts';
import type { ControlPorts } from './host.ts';
import type { LinkedPeers } from './linked-peers.ts';

/** A join proposal that has not been applied within this time is assumed to be lost. */
const PROPOSE_AGAIN_MS = 1000;
/** How long a node's request to become a voter stays valid. The node repeats it every two seconds. */
const VOTE_REQUEST_MS = 10_000;
/** The maximum number of replaced incarnations to remember. */
const PREVIOUS_MAX = 1000;

export class JoinRequests {
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #peers: LinkedPeers;
  readonly #propose: (command: Command) => void;
  /** The incarnation and time of the last join proposal for each node. */
  readonly #proposed = new Map<NodeId, { readonly incarnation: string; readonly atMs: number }>();
  readonly #voteAskedMs = new Map<NodeId, number>();
  /**
   * The incarnations that have been replaced or removed. A delayed join request from one of them must not reinstate it.
   */
  readonly #previous = new Set<string>();

  /** The last logged reason for deferring each node's join, by address. */
  readonly #loggedWhy = new Map<string, string>();

  constructor({ clock, log }: ControlPorts, peers: LinkedPeers, propose: (command: Command) => void) {
    this.#clock = clock;
    this.#log = log;
    this.#peers = peers;
    this.#propose = propose;
  }

  /** Forgets all pending requests after a leader change, because their proposals may have been lost. */
  reset(): void {
    this.#proposed.clear();
    this.#loggedWhy.clear();
    this.#voteAskedMs.clear();
  }

  onRequest(
    { nodeId: id, incarnation, address, zone, role, mayVote, protocolVersion }: Founder,
    clusterMap: ClusterMap | null,
  ): void {
    if (clusterMap !== null && isTooOld(clusterMap)) return; // The node repeats its request after the raise (H38).
    const linked = this.#peers.at(address);
    const isOther = linked !== null && (linked.incarnation !== incarnation || linked.nodeId !== id);
    if (isOther || this.#previous.has(incarnation)) return; // The request is from a previous incarnation.
    // A member that has lost contact with the original may have forwarded the request of a clone (H37).
    if (linked === null && this.#peers.withNode(id) !== null) return;
    const nowMs = this.#clock.monotonicMs();
    if (mayVote) this.#voteAskedMs.set(id, nowMs);
    const member = clusterMap?.members.find((one) => one?.id === id);
    if (member?.incarnation === incarnation && member.address === address) return;
    const proposed = this.#proposed.get(id);
    if (proposed?.incarnation === incarnation && nowMs - proposed.atMs < PROPOSE_AGAIN_MS) return;
    const command = {
      kind: 'join',
      id,
      incarnation,
      address,
      zone,
      role,
      nowMs: Math.floor(this.#clock.unixMs()),
      protocolVersion,
    } as const;
    // Try the command locally first, so that repeated requests do not fill the Raft log with rejected entries.
    const why = clusterMap === null ? 'there is no cluster map yet' : (applyCommand(clusterMap, command).refused ?? '');
    this.#logDeferral(address, why);
    if (why !== '') return;
    this.#proposed.set(id, { incarnation, atMs: nowMs });
    this.#propose(command);
  }

  #logDeferral(address: string, why: string): void {
    if (this.#loggedWhy.get(address) === why) return;
    this.#loggedWhy.set(address, why);
    if (why !== '') this.#log.write('info', 'join put off', { node: address, why });
  }

  wantsVote(id: NodeId): boolean {
    return this.#clock.monotonicMs() - (this.#voteAskedMs.get(id) ?? Number.NEGATIVE_INFINITY) < VOTE_REQUEST_MS;
  }

  /** Returns true if an earlier cluster map has listed `incarnation`, as far as this process has seen. */
  isPrevious(incarnation: string): boolean {
    return this.#previous.has(incarnation);
  }

  clusterMapChanged(clusterMap: ClusterMap, before: ClusterMap | null): void {
    if (before === null) return;
    for (const [slot, member] of before.members.entries()) {
      if (member === null || clusterMap.members[slot]?.incarnation === member.incarnation) continue;
      if (member.former !== '') this.#previous.add(member.former);
      this.#previous.add(member.incarnation);
    }
    for (const incarnation of this.#previous) {
      if (this.#previous.size <= PREVIOUS_MAX) break;
      this.#previous.delete(incarnation);
    }
  }
}
