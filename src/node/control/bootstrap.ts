/**
 * Bootstraps a cluster exactly once from the nodes listed in `--peers`. Only nodes that have never belonged to a
 * cluster take part.
 *
 *     proposer (lowest address)                     other nodes
 *     all peers connected, none in a cluster
 *     builds a proposal and persists it
 *                       FNDQ proposal ──────────►   same peers and options, no other promise: persist the promise
 *                       ◄─────────────── FNDA
 *     all have promised: creates the cluster
 *                       FNDC cluster ID ────────►   create the same cluster from the promise
 *
 * Any message may be lost and any node may crash between two steps, so each step is persisted before it is announced.
 * The proposer creates the cluster first, and the other nodes do so only after they have seen a member of that cluster.
 * As long as the proposer has not created the cluster, no node has. That is why the proposer, and only the proposer,
 * may replace its proposal.
 */

import { ByteWriter } from '../../base/byte-writer.ts';
import type { TimerHandle } from '../../base/ports.ts';
import { usage } from '../../errors.ts';
import * as codec from '../../protocol/control-codec.ts';
import * as op from '../../protocol/opcode.ts';
import { decodeVote, type VoteMessage } from '../../protocol/vote-codec.ts';
import { IDENTITY_FILE } from '../../raft/identity.ts';
import { damaged } from '../../raft/state-errors.ts';
import {
  canSupersede,
  isCurrent,
  isVoid,
  type Own,
  proposedSettings,
  randomClusterId,
  rejectionReason,
} from './bootstrap-set.ts';
import { BootstrapVote } from './bootstrap-vote.ts';
import type { ControlPlane } from './control-plane.ts';
import type { LinkedPeer } from './linked-peers.ts';

type BootstrapSet = codec.BootstrapSet;

const RESEND_MS = 500;
const MS_PER_SECOND = 1000;

export class Bootstrap {
  readonly #host: ControlPlane;
  #promise: BootstrapSet | null;
  /** The Paxos vote for `--expect`. Null if the node bootstraps from a `--peers` list or only joins. */
  readonly #vote: BootstrapVote | null;
  /** The addresses of the peers that have accepted this node's current bootstrap proposal. */
  readonly #promised = new Set<string>();
  /** The identity and options that each peer without a cluster has reported, by address. */
  readonly #candidates = new Map<string, codec.Founder>();
  /** The reason that each peer gave for rejecting the current proposal, by address. */
  readonly #refused = new Map<string, string>();
  #askedMs = Number.NEGATIVE_INFINITY;
  #loggedObjection = '';
  /** The timer that resumes the bootstrap once the wall clock reaches the proposed start time. */
  #timer: TimerHandle | null = null;

  /**
   * @throws KeyvalError if the bootstrap promise in the state directory is damaged or conflicts with the node's
   *   options.
   */
  constructor(host: ControlPlane) {
    this.#host = host;
    const { promise, path } = host.keeper;
    const { founders, expect } = host.identity;
    const vote = decodeVote(promise);
    this.#promise = promise.length === 0 || vote !== null ? null : codec.decodeBootstrapSet(promise);
    if (promise.length > 0 && vote === null && this.#promise === null) {
      throw damaged(path, IDENTITY_FILE, 0, 'the bootstrap promise cannot be decoded');
    }
    if (vote !== null && founders.length > 0) {
      const text = `${path} contains a bootstrap vote from a start with --expect; start the node with --expect again, or move the directory away`;
      throw usage(text);
    }
    this.#vote =
      expect === 0 ? null : new BootstrapVote(host, vote, this.#candidates, (set) => this.#createWhenDue(set));
  }

  get #own(): Own {
    const { identity, keeper } = this.#host;
    return { identity, nodeId: keeper.nodeId, isVolatile: keeper.isVolatile };
  }

  /**
   * Takes the next step towards bootstrapping or joining a cluster. Called on every tick and after every relevant
   * event.
   */
  consider(): void {
    const { keeper, peers, waiting } = this.#host;
    if (keeper.clusterId !== '' || keeper.isBusy) return;
    const { clusters } = peers;
    const [cluster] = clusters;
    const promise = this.#promise;
    if (promise !== null && clusters.includes(promise.clusterId)) return this.#host.found(promise);
    if (cluster === undefined) return this.#tryBootstrap();
    const agreed = clusters.map((id) => this.#vote?.setOf(id) ?? null).find((set) => set !== null);
    if (agreed !== undefined) return this.#host.found(agreed);
    if (clusters.length > 1) return waiting.for(`the other nodes to belong to one cluster: ${this.#clustersText()}`);
    if (promise !== null && !isVoid(promise, this.#own, peers)) return waiting.for(this.#boundText(promise, cluster));
    this.#host.join(cluster);
  }

  #clustersText(): string {
    const members = this.#host.peers.all.filter(({ clusterId }) => clusterId !== '');
    const list = members.map(({ address, clusterId }) => `${address} belongs to ${clusterId}`).join(', ');
    return `${list}; check --peers and --join of this node`;
  }

  #boundText({ clusterId, founders }: BootstrapSet, cluster: string): string {
    const asker = founders[0]?.address;
    return (
      `${asker}, because this node agreed to bootstrap cluster ${clusterId} with it and cannot join ${cluster} until that is resolved; ` +
      `if ${asker} is permanently gone, stop this node, move its state directory away and start it again`
    );
  }

  // ── proposer ──

  #tryBootstrap(): void {
    const { identity, peers, waiting } = this.#host;
    if (identity.founders.length === 0) {
      if (this.#promise !== null) return waiting.for(otherPromiseText(this.#promise));
      return this.#vote === null ? waiting.for(this.#searchText()) : this.#vote.consider();
    }
    if (!this.#host.self.mayVote) {
      return waiting.for(
        'a member of an existing cluster, because a node without a state directory (--data) bootstraps a cluster only with --new',
      );
    }
    const others = identity.founders.filter((address) => address !== identity.address);
    const missing = others.filter((address) => peers.at(address) === null);
    if (missing.length > 0)
      return waiting.for(
        `${missing.join(', ')} to connect, because all nodes in --peers are needed to bootstrap the cluster`,
      );
    const asker = identity.founders[0] as string;
    if (asker !== identity.address) return waiting.for(this.#proposerText(asker));
    const silent = others.filter((address) => !this.#candidates.has(address));
    if (silent.length > 0) return waiting.for(`${silent.join(', ')} to report startup options`);
    const areAllWitnesses = [...this.#candidates.values(), this.#host.self].every(({ role }) => role === 'witness');
    if (areAllWitnesses)
      return waiting.for('a node in --peers that is started without --witness, because witnesses store no keys');
    this.#requestPromises();
  }

  /**
   * Describes what a node is waiting for if it was started with `--join` only, and therefore never bootstraps a
   * cluster.
   */
  #searchText(): string {
    const { peers, searchReport } = this.#host;
    const found = peers.all.map(({ address }) => address).join(', ');
    const text = found === '' ? 'a member of an existing cluster' : `${found} to belong to a cluster`;
    return searchReport === '' ? text : `${text}; ${searchReport}`;
  }

  #proposerText(asker: string): string {
    const promise = this.#promise;
    if (promise === null) return `${asker} to propose the cluster bootstrap`;
    return `${promise.founders[0]?.address} to bootstrap cluster ${promise.clusterId}, as agreed`;
  }

  #requestPromises(): void {
    const promise = this.#promise;
    const own = this.#own;
    const { peers, identity, waiting, ports } = this.#host;
    if (promise === null) return this.#propose(1);
    if (promise.founders[0]?.nodeId !== own.nodeId) return waiting.for(otherPromiseText(promise));
    const { storeMergeMs } = proposedSettings(identity, promise.founders, this.#candidates);
    if (!isCurrent(promise, own, peers) || storeMergeMs !== promise.settings.storeMergeMs)
      return this.#propose(promise.attempt + 1);
    const open = identity.founders.filter((address) => address !== identity.address && !this.#promised.has(address));
    if (open.length === 0) return this.#createWhenDue(promise);
    const nowMs = ports.clock.monotonicMs();
    if (nowMs - this.#askedMs >= RESEND_MS) {
      this.#askedMs = nowMs;
      for (const address of open)
        this.#host.send(address, op.FNDQ, (frames) => codec.encodeBootstrapSet(frames, promise));
    }
    const texts = open.map((address) => `${address} (${this.#refused.get(address) ?? 'no reply yet'})`);
    waiting.for(`the bootstrap proposal to be accepted by ${texts.join(', ')}`);
  }

  /**
   * Creates the cluster once the wall clock has reached the proposal's start second. The first epoch equals that
   * second, so without the wait, two clusters bootstrapped within one second would issue the same fencing tokens (L2).
   */
  #createWhenDue(promise: BootstrapSet): void {
    const { timers, clock } = this.#host.ports;
    const earlyMs = promise.foundedAtSeconds * MS_PER_SECOND - clock.unixMs();
    // A longer wait means that the clock was set back.
    if (earlyMs <= 0 || earlyMs > MS_PER_SECOND) return this.#host.found(promise);
    this.#timer?.cancel();
    this.#timer = timers.after(earlyMs, () => this.consider());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Creates a new bootstrap proposal, which takes effect once it has been persisted. */
  #propose(attempt: number): void {
    const { identity, ports } = this.#host;
    const founders = identity.founders.map((address) => this.#candidates.get(address) ?? this.#host.self);
    const foundedAtSeconds = Math.floor(ports.clock.unixMs() / MS_PER_SECOND) + 1;
    const clusterId = randomClusterId(ports.random);
    const settings = proposedSettings(identity, founders, this.#candidates);
    const set = { clusterId, attempt, foundedAtSeconds, settings, founders };
    this.#persist(set, () => this.consider());
  }

  #persist(set: BootstrapSet, done: () => void): void {
    const writer = new ByteWriter();
    codec.encodeBootstrapSet(writer, set);
    this.#host.keeper.savePromise(writer.finish(), () => {
      this.#promise = set;
      // Replies received in the meantime refer to the previous proposal.
      this.#promised.clear();
      this.#refused.clear();
      this.#askedMs = Number.NEGATIVE_INFINITY;
      done();
    });
  }

  /** Records the identity and options that a peer without a cluster has reported. */
  onCandidate(address: string, founder: codec.Founder): void {
    const peer = this.#host.peers.at(address);
    if (peer === null || founder.address !== address || founder.nodeId !== peer.nodeId) return;
    this.#candidates.set(address, founder);
    this.consider();
  }

  /** Handles a bootstrap vote from a peer that was started with `--expect`. */
  onVote(address: string, message: VoteMessage): void {
    this.#vote?.onVote(address, message);
    this.consider();
  }

  /** Forgets a peer's bootstrap state because its connection was closed or it has restarted. */
  unlinked(address: string): void {
    this.#vote?.unlinked(address);
    this.#candidates.delete(address);
  }

  onProposalReply(address: string, { clusterId, isPromised, why }: codec.BootstrapAnswer): void {
    if (clusterId !== this.#promise?.clusterId) return; // The reply is for an earlier proposal.
    if (isPromised) this.#promised.add(address);
    else this.#refused.set(address, why);
    this.consider();
  }

  // ── acceptors ──

  onProposal(address: string, set: BootstrapSet): void {
    const { keeper, peers } = this.#host;
    const asker = peers.at(address);
    if (asker === null || keeper.clusterId !== '' || keeper.isBusy) return; // The proposer will retry.
    const why = this.#objection(set, asker);
    if (why !== '') return this.#reject(address, set, why);
    if (set.clusterId === this.#promise?.clusterId) return this.#reply(address, set, true, '');
    this.#persist(set, () => this.#reply(address, set, true, ''));
  }

  #objection(set: BootstrapSet, asker: LinkedPeer): string {
    const own = this.#own;
    const { peers } = this.#host;
    const promise = this.#promise;
    if (promise?.clusterId === set.clusterId) return '';
    const member = peers.all.find(({ clusterId }) => clusterId !== '');
    if (member !== undefined) return `${member.address} already belongs to cluster ${member.clusterId}`;
    if (promise !== null && !canSupersede(promise, set, own))
      return `it has accepted a different proposal and is waiting for ${otherPromiseText(promise)}`;
    return rejectionReason(set, asker, own);
  }

  #reject(address: string, set: BootstrapSet, why: string): void {
    const { log } = this.#host.ports;
    if (this.#loggedObjection !== why) log.write('warn', 'bootstrap refused', { asker: address, why });
    this.#loggedObjection = why;
    this.#reply(address, set, false, why);
  }

  #reply(address: string, { clusterId }: BootstrapSet, isPromised: boolean, why: string): void {
    this.#host.send(address, op.FNDA, (frames) => codec.encodeBootstrapAnswer(frames, { clusterId, isPromised, why }));
  }
}

function otherPromiseText({ clusterId, founders }: BootstrapSet): string {
  const list = founders.map(({ address }) => address).join(',');
  return (
    `${founders[0]?.address}, with which this node agreed to bootstrap cluster ${clusterId} of ${list}; ` +
    'to cancel that, stop this node, move its state directory away and start it again'
  );
}
