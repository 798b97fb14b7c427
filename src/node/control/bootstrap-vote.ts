/**
 * Implements `--expect N`, with which nodes that have no fixed peer list agree on one new cluster using Paxos
 * (ballots.ts). Nodes without a state directory do not take part, because they would forget their votes. All nodes that
 * promised the winning ballot, N or more, become the initial members, and any N of them form a Raft majority.
 */

import { ByteWriter } from '../../base/byte-writer.ts';
import type { BootstrapSet, Founder } from '../../protocol/control-codec.ts';
import * as op from '../../protocol/opcode.ts';
import { type Ballot, encodeVote, encodeVoteMessage, type Vote, type VoteMessage } from '../../protocol/vote-codec.ts';
import { decidedSet, mergeVote, nextBallot, noVote, proposal, type Votes } from './ballots.ts';
import { differingSettings, proposedSettings, randomClusterId, settingsOf } from './bootstrap-set.ts';
import type { ControlPlane } from './control-plane.ts';

const RESEND_MS = 500;
/**
 * A node whose ballot was superseded waits for a random time between one and two times this value before it starts
 * another.
 */
const BALLOT_RETRY_MS = 1000;

export class BootstrapVote {
  readonly #host: ControlPlane;
  readonly #candidates: ReadonlyMap<string, Founder>;
  readonly #found: (set: BootstrapSet) => void;
  #vote: Vote;
  /** The latest vote message from each peer that has no cluster yet, by address. */
  readonly #peerVotes = new Map<string, VoteMessage>();
  /** The ID of the cluster that the nodes agreed on, or '' until this node has learned the decision. */
  #decidedId = '';
  #sentMs = Number.NEGATIVE_INFINITY;
  #nextBallotMs = Number.NEGATIVE_INFINITY;

  /**
   * @param vote the vote saved in the state directory, or null if there is none
   * @param found called with the agreed bootstrap set to create the cluster
   */
  constructor(
    host: ControlPlane,
    vote: Vote | null,
    candidates: ReadonlyMap<string, Founder>,
    found: (set: BootstrapSet) => void,
  ) {
    this.#host = host;
    this.#vote = vote ?? noVote;
    this.#candidates = candidates;
    this.#found = found;
  }

  onVote(address: string, message: VoteMessage): void {
    const peer = this.#host.peers.at(address);
    if (peer === null || message.self.nodeId !== peer.nodeId || message.self.isVolatile) return;
    this.#peerVotes.set(address, message);
  }

  unlinked(address: string): void {
    this.#peerVotes.delete(address);
  }

  /**
   * Returns the bootstrap proposal from which the cluster `clusterId` was created. Returns null if this node has not
   * seen the proposal or is not one of its initial members.
   */
  setOf(clusterId: string): BootstrapSet | null {
    const votes = [this.#vote, ...[...this.#peerVotes.values()].map(({ vote }) => vote)];
    const set = votes.find((vote) => vote.accepted?.set.clusterId === clusterId)?.accepted?.set;
    return set !== undefined && this.#isFounderOf(set) ? set : null;
  }

  #isFounderOf({ founders }: BootstrapSet): boolean {
    return founders.some(({ nodeId }) => nodeId === this.#host.keeper.nodeId);
  }

  /** Advances the vote and broadcasts it. Called only while no connected peer belongs to a cluster. */
  consider(): void {
    const { keeper, peers, waiting } = this.#host;
    if (keeper.clusterId !== '' || keeper.isBusy) return;
    const others = [...this.#peerVotes.values()].filter(({ self }) => peers.at(self.address)?.clusterId === '');
    const blockingReason = this.#blockingReason(others);
    if (blockingReason === '') this.#step(others);
    else waiting.for(blockingReason);
    this.#broadcast();
  }

  /** Returns why this node cannot safely bootstrap a cluster with these peers, or '' if it can. */
  #blockingReason(others: readonly VoteMessage[]): string {
    const { identity } = this.#host;
    const { expect } = identity;
    for (const { expected, self, settings } of others) {
      if (expected !== expect)
        return `all nodes to use the same --expect: ${self.address} was started with --expect ${expected}, this node with ${expect}`;
      const differing = differingSettings({ settings }, identity);
      if (differing !== '') return `${self.address} to be started with the same options: ${differing}`;
    }
    const nodes = others.length + 1;
    if (nodes < 2 * expect) return '';
    const enough = Math.floor(nodes / 2) + 1;
    return (
      `fewer nodes, or a higher --expect: ${nodes} nodes with --expect ${expect} could bootstrap two separate clusters; ` +
      `start all with --expect ${enough}, or start at most ${2 * expect - 1} of them until the cluster exists`
    );
  }

  #step(others: readonly VoteMessage[]): void {
    const { keeper, identity, waiting } = this.#host;
    const vote = others.reduce((own, message) => mergeVote(own, message.vote), this.#vote);
    if (vote !== this.#vote) return this.#persist(vote);
    const votes: Votes = new Map([
      [keeper.nodeId, vote],
      ...others.map((message) => [message.self.nodeId, message.vote] as const),
    ]);
    const decided =
      decidedSet(votes, identity.expect) ?? others.find((message) => message.isDecided)?.vote.accepted?.set;
    if (decided !== undefined) return this.#onDecided(decided);
    if (others.length + 1 < identity.expect) return waiting.for(this.#missingText(others));
    if (others.every(({ self }) => self.role === 'witness') && identity.role === 'witness')
      return waiting.for('a node that is started without --witness, because witnesses store no keys');
    waiting.for('the other nodes to agree on one cluster');
    this.#propose(votes, others);
  }

  #onDecided(set: BootstrapSet): void {
    if (this.#decidedId === '') this.#sentMs = Number.NEGATIVE_INFINITY;
    this.#decidedId = set.clusterId;
    if (this.#isFounderOf(set)) return this.#found(set);
    const founders = set.founders.map(({ address }) => address).join(', ');
    this.#host.waiting.for(`${founders} to bootstrap cluster ${set.clusterId}, as agreed`);
  }

  #missingText(others: readonly VoteMessage[]): string {
    const { identity, searchReport } = this.#host;
    const missing = identity.expect - others.length - 1;
    const there = others.map(({ self }) => self.address).join(', ');
    const text = `${missing} more ${missing === 1 ? 'node' : 'nodes'} with --expect ${identity.expect}`;
    const found = there === '' ? '' : `, besides ${there}`;
    return searchReport === '' ? text + found : `${text}${found}; ${searchReport}`;
  }

  /**
   * Proposes a cluster if this node leads a ballot that a quorum has promised. Otherwise starts a new ballot if this
   * node has the lowest address.
   */
  #propose(votes: Votes, others: readonly VoteMessage[]): void {
    const { keeper, identity, ports } = this.#host;
    const { nodeId } = keeper;
    const { promised, accepted } = this.#vote;
    const newSet = (nodes: readonly number[]): BootstrapSet => this.#newSet(promised, nodes, others);
    const proposed = proposal(votes, nodeId, identity.expect, newSet);
    if (proposed !== null) return this.#persist(proposed);
    const nowMs = ports.clock.monotonicMs();
    const isFirst = others.every(({ self }) => identity.address < self.address);
    if (!isFirst || promised.nodeId === nodeId || nowMs < this.#nextBallotMs) return;
    this.#nextBallotMs = nowMs + BALLOT_RETRY_MS * (1 + ports.random.u32() / 2 ** 32);
    this.#persist({ promised: nextBallot(this.#vote, nodeId), accepted });
  }

  #newSet({ round }: Ballot, nodes: readonly number[], others: readonly VoteMessage[]): BootstrapSet {
    const { self, identity, ports } = this.#host;
    const founders = [self, ...others.map((message) => message.self)].filter(({ nodeId }) => nodes.includes(nodeId));
    return {
      clusterId: randomClusterId(ports.random),
      attempt: round,
      foundedAtSeconds: Math.floor(ports.clock.unixMs() / 1000) + 1,
      settings: proposedSettings(identity, founders, this.#candidates),
      founders: founders.sort((one, other) => (one.address < other.address ? -1 : 1)),
    };
  }

  /** Persists a new vote. The vote takes effect and is sent to the peers only once it is on disk. */
  #persist(vote: Vote): void {
    const writer = new ByteWriter();
    encodeVote(writer, vote);
    this.#host.keeper.savePromise(writer.finish(), () => {
      this.#vote = vote;
      this.#sentMs = Number.NEGATIVE_INFINITY;
      this.consider();
    });
  }

  #broadcast(): void {
    const { keeper, peers, identity, ports, self } = this.#host;
    const nowMs = ports.clock.monotonicMs();
    if (keeper.clusterId !== '' || keeper.isBusy || nowMs - this.#sentMs < RESEND_MS) return;
    this.#sentMs = nowMs;
    const settings = settingsOf(identity);
    const isDecided = this.#vote.accepted?.set.clusterId === this.#decidedId;
    const message = { expected: identity.expect, isDecided, self, settings, vote: this.#vote };
    for (const { address, clusterId } of peers.all) {
      if (clusterId !== '') continue;
      this.#host.send(address, op.FNDV, (frames) => encodeVoteMessage(frames, message));
    }
  }
}
