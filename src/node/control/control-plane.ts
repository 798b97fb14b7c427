/**
 * A node's control plane. It bootstraps a new cluster with its peers or joins an existing one, maintains a copy of the
 * cluster map by following the Raft log, and acts as the Raft leader if elected.
 *
 *     no cluster yet ── Bootstrap ── all peers have agreed ────► ClusterMember: Raft, cluster map
 *            └───────── JOIN ─────── the leader sends entries ──►      ▲
 *     state directory of an existing member ───────────────────────────┘
 */

import { hexOf } from '../../base/bytes.ts';
import { grantorWaitMs } from '../../base/clock-drift.ts';
import { formatStoreMerge } from '../../base/merge-delay.ts';
import { origins } from '../../base/origins.ts';
import type { Disk } from '../../base/ports.ts';
import { firstMap } from '../../cluster/bootstrap-map.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { decodeMap, encodeMap } from '../../cluster/cluster-map-codec.ts';
import type { Command } from '../../cluster/commands.ts';
import { isTooOld, raiseOf } from '../../cluster/old-versions.ts';
import { KeyvalError } from '../../errors.ts';
import * as codec from '../../protocol/control-codec.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import * as op from '../../protocol/opcode.ts';
import { decodeRaftMessage, type RaftMessageType } from '../../protocol/raft-codec.ts';
import { decodeVoteMessage } from '../../protocol/vote-codec.ts';
import { noMembers } from '../../raft/configuration.ts';
import type { Message, Snapshot } from '../../raft/messages.ts';
import { Bootstrap } from './bootstrap.ts';
import { firstConfiguration, founderOf } from './bootstrap-set.ts';
import { ClusterMember } from './cluster-member.ts';
import { nextClusterId, obstacleToRecovery, readyOf, recoveredMap, recoveredState } from './forced-recovery.ts';
import type { ControlHost, ControlIdentity, ControlPorts, ControlStatus, PeerFacts } from './host.ts';
import { LinkedPeers } from './linked-peers.ts';
import { removalError } from './removal-notices.ts';
import { type Opened, StateKeeper, stateError } from './state-keeper.ts';
import { VersionFloor } from './version-floor.ts';
import { Waiting } from './waiting.ts';

/** The interval at which a node without a cluster resends its identity and options to its peers. */
const INTRODUCE_AGAIN_MS = 500;

const FOUNDED = 'cluster founded';

const COPY_EFFECT = 'if all nodes have restarted, locks wait for 1.2 times --max-lease';

export class ControlPlane {
  readonly ports: ControlPorts;
  readonly identity: ControlIdentity;
  readonly keeper: StateKeeper;
  readonly peers: LinkedPeers = new LinkedPeers();
  readonly waiting: Waiting;
  /** This node's identity, as sent to the other initial members of a new cluster. */
  readonly self: codec.Founder;
  /** This node's identity in a request to join an existing cluster, whose version may be above this node's hold. */
  readonly joiner: codec.Founder;
  /**
   * A message for operators about what prevents the discovery of other nodes, or '' if nothing does. Peer discovery
   * updates it.
   */
  searchReport = '';
  /**
   * True if the state directory is a copy or its log ends in a torn record, so that the cluster map may be out of date
   * (L15).
   */
  mayBeRestored = false;
  readonly #host: ControlHost;
  readonly #bootstrap: Bootstrap;
  readonly #floor: VersionFloor;
  #member: ClusterMember | null = null;
  #opened: Opened | null = null;
  readonly #startedMs: number;
  /** The last time at which this node was connected to another member of its cluster. */
  #linkedMs = Number.NEGATIVE_INFINITY;
  /** The ID of the cluster that this node is trying to join, or '' if there is none. */
  #joiningClusterId = '';
  #introducedMs = Number.NEGATIVE_INFINITY;
  #isStopped = false;
  #hasFailed = false;

  /**
   * @param disk the state directory, or null if the node persists nothing and gets a new node ID at every start
   * @throws KeyvalError if the state directory is damaged, was written by a newer version, or belongs to another
   *   cluster.
   */
  constructor(ports: ControlPorts, disk: Disk | null, identity: ControlIdentity, host: ControlHost) {
    this.#host = host;
    this.ports = ports;
    this.#startedMs = ports.clock.monotonicMs();
    this.identity = identity;
    this.keeper = new StateKeeper(disk, ports, (error) => this.failed(error));
    this.waiting = new Waiting(ports.clock, ports.log);
    this.self = founderOf({ identity, nodeId: this.keeper.nodeId, isVolatile: this.keeper.isVolatile });
    this.joiner = { ...this.self, protocolVersion: identity.own.protocolVersion };
    this.#bootstrap = new Bootstrap(this);
    this.#floor = new VersionFloor(this.peers, identity.address);
    if (this.keeper.clusterId === '') return;
    const opened = this.keeper.open();
    this.#member = this.#open(opened);
    this.mayBeRestored = disk?.wasCopied === true || opened.tornBytes > 0;
    if (disk?.wasCopied)
      ports.log.write('warn', 'state directory is a copy', { directory: disk.path, effect: COPY_EFFECT });
  }

  #open(opened: Opened): ClusterMember {
    const { keeper, ports, identity } = this;
    const { tornBytes } = opened;
    if (tornBytes > 0) ports.log.write('info', 'torn record dropped', { directory: keeper.path, bytes: tornBytes });
    const member = new ClusterMember(this, opened);
    const { clusterName: name = identity.cluster, clusterId = keeper.clusterId } = member.clusterMap?.settings ?? {};
    keeper.belongsTo(clusterId);
    this.#opened = opened;
    if (name === identity.cluster) return member;
    throw new KeyvalError(
      'KV_WRONG_CLUSTER',
      `${keeper.path} belongs to cluster '${name}', but this node was started for '${identity.cluster}'; ` +
        'specify another directory with --data, or the correct cluster with --cluster',
    );
  }

  start(): void {
    this.keeper.start(() => this.#consider());
    this.#member?.start(false);
    this.tick();
  }

  /**
   * Runs the periodic work, which includes Raft's heartbeats. The host must call it once per heartbeat interval.
   * @param checksMembership false to skip the search for changes of the Raft configuration on this tick
   */
  tick(checksMembership = true): void {
    this.#enforceFloor();
    if (this.#isStopped) return;
    this.#consider();
    this.#introduce();
    if (this.peers.hasMemberOf(this.clusterId)) this.#linkedMs = this.ports.clock.monotonicMs();
    this.#member?.tick(checksMembership);
  }

  get #isBelowFloor(): boolean {
    return this.clusterMap === null || isTooOld(this.clusterMap);
  }

  /**
   * While the cluster map is missing or too old, fails beside a running node that needs an unsupported version, and
   * otherwise proposes to raise the map's version (H38).
   */
  #enforceFloor(): void {
    if (!this.#isBelowFloor) return;
    const { clusterMap } = this;
    const raft = this.#member?.raft;
    // The committed entries that are still to be applied may raise the version.
    if (raft !== undefined && raft.applied < raft.commit) return;
    const conflict = this.#floor.conflict(clusterMap);
    if (conflict !== null) return this.failed(conflict);
    if (clusterMap === null || raft === undefined || raft.commit < raft.lastIndex) return;
    if (this.#floor.mayRaise(clusterMap, raft.mayAct)) this.propose(raiseOf(clusterMap, this.identity.own));
  }

  // ── links ──

  /** Handles a dial of this node that has failed, with the error if the node at `address` has rejected it. */
  dialFailed(address: string, error: KeyvalError | null): void {
    if (!this.#isBelowFloor) return;
    this.#floor.onDialFailed(address, error);
    this.#enforceFloor();
  }

  /** Handles a new or re-established control connection to `address`. */
  linked(address: string, info: PeerFacts): void {
    this.#bootstrap.unlinked(address);
    const peer = this.peers.add(address, info);
    const { clusterId } = this.keeper;
    if (peer.nodeId === this.keeper.nodeId) return this.#onDuplicateNodeId(address);
    this.#enforceFloor();
    if (clusterId !== '') this.#announce(address);
    if (clusterId !== '' && peer.clusterId !== '' && peer.clusterId !== clusterId) {
      const fields = { peer: address, theirs: peer.clusterId, ours: clusterId };
      this.ports.log.write('error', 'peer of another cluster', fields);
    }
    this.#introducedMs = Number.NEGATIVE_INFINITY;
    this.#consider();
    this.#introduce();
    this.#member?.linked(peer.nodeId);
  }

  /**
   * Handles a peer that has this node's ID, which means that a state directory was copied. Two nodes with one ID could
   * vote twice, so this node fails unless the cluster map lists it at its own address.
   */
  #onDuplicateNodeId(address: string): void {
    this.peers.remove(address);
    const entitled = this.clusterMap?.members.find((member) => member?.id === this.nodeId)?.address;
    if (entitled === this.identity.address)
      return this.ports.log.write('error', 'peer with a copied directory', { address });
    this.failed(
      new KeyvalError(
        'KV_STATE',
        `${address} has the same node id as this node (${this.keeper.path}), so one state directory is a copy of the other; ` +
          'move the copy away and start that node with an empty directory',
      ),
    );
  }

  /**
   * Leaves the cluster, records durably that the node at `original` has this node's identity, and then fails (H37). It
   * has no effect during a write to the state directory, so the caller must repeat it.
   * @param wasReplaced true if this process was the member before that node
   */
  failAsClone(original: string, wasReplaced: boolean): void {
    if (this.#isStopped || this.keeper.isBusy) return;
    this.#member?.stop();
    this.keeper.markAsClone(original, wasReplaced, (error) => this.failed(error));
  }

  /** Returns the address of the member that has replaced this earlier member process, or null if none has (H37). */
  successorOf(nodeId: number, incarnation: Uint8Array, address: string): string | null {
    return this.#member?.successorOf(nodeId, hexOf(incarnation), address) ?? null;
  }

  unlinked(address: string): void {
    this.peers.remove(address);
    this.#bootstrap.unlinked(address);
  }

  #announce(address: string): void {
    this.send(address, op.FNDC, (frames) => codec.encodeClusterId(frames, this.keeper.clusterId));
  }

  /**
   * While this node has no cluster, sends its identity and options to the peers it may bootstrap with, or to the
   * members of the cluster that it is joining.
   */
  #introduce(): void {
    const { keeper, ports, peers, self } = this;
    const nowMs = ports.clock.monotonicMs();
    if (keeper.clusterId !== '' || nowMs - this.#introducedMs < INTRODUCE_AGAIN_MS) return;
    this.#introducedMs = nowMs;
    for (const { address, clusterId, protocolVersion } of peers.all) {
      if (clusterId !== this.#joiningClusterId) continue;
      // A proposer of an older release would propose forever if a member reported a higher version than their link has.
      const founder = { ...self, protocolVersion: Math.min(self.protocolVersion, protocolVersion) };
      this.send(address, op.JOIN, (frames) => {
        codec.encodeFounder(frames, clusterId === '' ? founder : this.joiner);
        codec.writeStoreMerge(frames, this.identity.own.storeMergeMs);
      });
    }
  }

  // ── frames ──

  /** Handles a control plane frame from the peer at `address`. Returns false if the frame is malformed. */
  frame(address: string, opcode: number, bytes: Uint8Array, start: number, end: number): boolean {
    if (this.#isStopped) return true;
    const type = codec.raftTypes.get(opcode);
    if (type !== undefined) return this.#onRaftFrame(address, type, bytes.subarray(start, end));
    switch (opcode) {
      case op.FNDQ:
        return ifPresent(codec.decodeBootstrapSet(bytes, start, end), (set) =>
          this.#bootstrap.onProposal(address, set),
        );
      case op.FNDA:
        return ifPresent(codec.decodeBootstrapAnswer(bytes, start, end), (answer) =>
          this.#bootstrap.onProposalReply(address, answer),
        );
      case op.FNDC:
        return ifPresent(codec.decodeClusterId(bytes, start, end), (clusterId) =>
          this.#onClusterAnnounced(address, clusterId),
        );
      case op.FNDV:
        return ifPresent(decodeVoteMessage(bytes, start, end), (vote) => this.#bootstrap.onVote(address, vote));
      case op.JOIN:
        return ifPresent(codec.decodeFounder(bytes, start, end), (founder) => this.#onJoinRequest(address, founder));
      case op.GONE:
        return ifPresent(decodeMap(bytes.subarray(start, end)), (clusterMap) => this.#onRemoved(address, clusterMap));
      case op.PROP:
        return this.#onProposal(address, bytes.slice(start, end));
      default:
        return false;
    }
  }

  #onRaftFrame(address: string, type: RaftMessageType, body: Uint8Array): boolean {
    const peer = this.peers.at(address);
    let message: Message;
    try {
      message = decodeRaftMessage(type, body);
    } catch (error) {
      if (error instanceof KeyvalError) return false;
      throw error;
    }
    if (peer === null || message.from !== peer.nodeId || message.to !== this.nodeId || peer.clusterId === '')
      return true;
    if (peer.clusterId === this.keeper.clusterId) this.#member?.step(message);
    else if (peer.clusterId === this.#joiningClusterId) this.#onAdmitted(peer.clusterId);
    return true;
  }

  #onProposal(address: string, command: Uint8Array): boolean {
    const isSameCluster = this.clusterId !== '' && this.peers.at(address)?.clusterId === this.clusterId;
    return !isSameCluster || this.#member === null || this.#member.onProposal(command);
  }

  #onRemoved(address: string, clusterMap: ClusterMap): void {
    const { clusterId, partitions } = clusterMap.settings;
    if (!clusterMap.removed.includes(this.nodeId) || this.peers.at(address)?.clusterId !== clusterId) return;
    if (clusterId === this.#joiningClusterId) return this.failed(removalError(this.keeper.path));
    const fits = clusterId === this.clusterId && partitions === (this.clusterMap?.settings.partitions ?? partitions);
    if (fits) this.#member?.onRemoved(clusterMap);
  }

  #onClusterAnnounced(address: string, clusterId: string): void {
    const peer = this.peers.at(address);
    if (peer === null) return;
    peer.clusterId = clusterId;
    this.#introducedMs = Number.NEGATIVE_INFINITY;
    this.#consider();
    this.#introduce();
  }

  #onJoinRequest(address: string, founder: codec.Founder): void {
    const theirs = this.peers.at(address)?.clusterId ?? '';
    // The peer is in another cluster, or a forced recovery has separated it from this one.
    if (theirs !== '' && theirs !== this.clusterId) return;
    if (this.#member === null) this.#bootstrap.onCandidate(address, founder);
    else this.#member.onJoinRequest(address, founder);
  }

  // ── bootstrap and joining ──

  #consider(): void {
    if (this.#isStopped || this.keeper.clusterId !== '') return;
    this.#joiningClusterId = '';
    this.#bootstrap.consider();
  }

  /** Requests to join an existing cluster. Called when this node is connected to one of its members. */
  join(clusterId: string): void {
    this.#joiningClusterId = clusterId;
    this.waiting.for(`the commander of cluster ${clusterId} to admit this node`);
  }

  /**
   * Creates the cluster. Called once all initial members have accepted the proposal, or another node has created the
   * cluster.
   */
  found(set: codec.BootstrapSet): void {
    const { clusterId } = set;
    const configuration = firstConfiguration(set);
    // The snapshot has index 1 because an empty log is at index 0, and a joining node must notice that it lacks the
    // snapshot.
    const clusterMap = firstMap(set);
    const snapshot = { index: origins.raftIndex, term: origins.raftTerm, configuration, data: encodeMap(clusterMap) };
    const founders = set.founders.map(({ address }) => address);
    const locksAfterMs =
      clusterMap.partitions[0]?.locksFromMs === 0 ? 0 : grantorWaitMs(clusterMap.settings.maxLeaseMs);
    this.#enterCluster(clusterId, snapshot, FOUNDED, { founders, locksAfterMs });
  }

  /**
   * Records that this node has joined the cluster. Called on the first Raft message from that cluster, which only
   * members receive.
   */
  #onAdmitted(clusterId: string): void {
    if (this.keeper.isBusy) return; // Raft will resend the message.
    const snapshot = { index: 0, term: 0, configuration: noMembers, data: new Uint8Array(0) };
    this.#enterCluster(clusterId, snapshot, 'cluster joined', {});
  }

  #enterCluster(clusterId: string, snapshot: Snapshot, event: string, fields: Record<string, unknown>): void {
    this.keeper.found(clusterId, snapshot, (opened) => {
      this.#joiningClusterId = '';
      this.waiting.over();
      this.ports.log.write('info', event, { clusterId, ...fields });
      const member = this.#open(opened);
      this.#member = member;
      const { all } = this.peers;
      for (const { address } of all) this.#announce(address);
      member.start(event === FOUNDED && !all.some((peer) => peer.clusterId === clusterId));
    });
  }

  // ── forced recovery ──

  /**
   * Starts a forced recovery, which makes this node the only Raft voter under a new cluster ID (forced-recovery.ts).
   * Returns an error message if the recovery is not allowed, or null if it has started.
   * @param done called once the new state is durable; all existing connections then still use the old cluster ID
   */
  recover(done: () => void): string | null {
    const member = this.#member;
    const why = this.obstacleToRecovery();
    if (why !== null || member === null || this.#opened === null || member.clusterMap === null) {
      this.ports.log.write('warn', 'forced recovery refused', { why });
      return why ?? 'this node has no cluster map yet';
    }
    const { keeper, ports, clusterId: former, nodeId: self } = this;
    const { raft, unapplied, lastTerm, clusterMap: before } = member;
    const clusterId = nextClusterId(former, ports.random);
    const clusterMap = recoveredMap(before, unapplied, { self, clusterId, unixMs: ports.clock.unixMs() });
    if (clusterMap === null) return 'the Raft log has entries from a newer version of keyval; upgrade this node';
    member.stop();
    const forgotten = member.configuration.voters.filter((id) => id !== self).map((id) => member.nameOf(id));
    const { lastIndex: entry, commit } = raft;
    ports.log.write('warn', 'forced recovery begun', {
      former,
      clusterId,
      forgotten,
      book: clusterMap.version,
      entry,
      commit,
    });
    const { storage } = this.#opened;
    const state = recoveredState(clusterMap, raft, lastTerm, self);
    storage.persist(readyOf(state), (error) => {
      if (error !== null) return this.failed(stateError(error, keeper.path));
      if (this.#isStopped) return;
      ports.log.write('warn', 'cluster recovered by force', { former, clusterId, voters: [this.identity.address] });
      const recovered = this.#open({ storage, state, tornBytes: 0 });
      this.#member = recovered;
      for (const { address } of this.peers.all) this.#announce(address);
      recovered.start(false, before);
      done();
    });
    return null;
  }

  /** Returns why a forced recovery cannot start now, or null if it can. */
  obstacleToRecovery(): string | null {
    const { keeper, ports, peers, commanderHeardMs } = this;
    if (this.#isStopped) return 'this node is stopping';
    if (this.clusterMap === null) return 'this node has no cluster map yet';
    if (this.#member?.isRemoved) return 'an operator has removed this node; run the command on a current member';
    if (keeper.isVolatile) return 'this node has no state directory (--data none)';
    if (keeper.isBusy) return 'this node is writing to its state directory; try again';
    const linked = peers.membersOf(this.clusterId).map(({ address }) => address);
    const contactMs = Math.max(this.#startedMs, commanderHeardMs, this.#linkedMs);
    return obstacleToRecovery(linked, ports.clock.monotonicMs() - contactMs);
  }

  // ── interface for the rest of the node ──

  send(address: string, opcode: number, encode: (frames: FrameWriter) => void): boolean {
    return !this.#isStopped && this.#host.send(address, opcode, encode);
  }

  roundTripMs(address: string): number {
    return this.#host.roundTripMs(address);
  }

  clusterMapChanged(clusterMap: ClusterMap, before: ClusterMap | null): void {
    if (before?.settings !== clusterMap.settings && !isTooOld(clusterMap)) this.#compareOptions(clusterMap);
    this.#host.clusterMapChanged(clusterMap, before);
  }

  /** Logs a warning for each command-line option that is ignored because it differs from the cluster's setting. */
  #compareOptions({ settings, store }: ClusterMap): void {
    const { partitions, replicas, maxLeaseMs, own } = this.identity;
    // The option still takes effect when the cluster gets its store.
    const storeMerge =
      own.storeMergeMs === undefined || store === undefined ? null : formatStoreMerge(own.storeMergeMs);
    const options = [
      ['--partitions', partitions, settings.partitions],
      ['--replicas', replicas, settings.replicas],
      ['--max-lease', maxLeaseMs, settings.maxLeaseMs],
      ['--min', own.min, settings.min === 0 ? 'auto' : settings.min],
      ['--on-loss', own.onLoss, settings.onLoss],
      ['--replace-after', settings.replaceAfterMs === 0 ? null : (own.replaceAfterMs ?? null), settings.replaceAfterMs],
      ['--eviction', settings.eviction === undefined ? null : (own.eviction ?? null), settings.eviction],
      ['--store-merge', storeMerge, formatStoreMerge(settings.storeMergeMs)],
    ] as const;
    for (const [option, given, kept] of options)
      if (given !== null && given !== kept) this.ports.log.write('warn', 'option ignored', { option, given, kept });
    if (own.holdVersion !== undefined && own.holdVersion < settings.clusterVersion) {
      const effect = `the cluster stays at version ${settings.clusterVersion}, because a hold cannot lower it`;
      this.ports.log.write('warn', 'hold is below the cluster version', { given: own.holdVersion, effect });
    }
  }

  failed(error: KeyvalError): void {
    if (this.#isStopped) return;
    this.#hasFailed = true;
    void this.stop();
    this.#host.failed(error);
  }

  /**
   * Proposes a change to the cluster map. The proposal is silently lost if there is no leader or the leader changes, so
   * callers must retry until they see its effect.
   */
  propose(command: Command): void {
    if (!this.#isStopped) this.#member?.propose(command);
  }

  /**
   * Transfers Raft leadership to the most suitable voter, if this node is the leader. The transfer has taken effect
   * once `isCommander` is false.
   */
  transferLeadership(): void {
    if (!this.#isStopped) this.#member?.transferLeadership();
  }

  get nodeId(): number {
    return this.keeper.nodeId;
  }

  /** The ID of this node's cluster, or '' if it has none yet. */
  get clusterId(): string {
    return this.keeper.clusterId;
  }

  get clusterMap(): ClusterMap | null {
    return this.#member?.clusterMap ?? null;
  }

  /**
   * True if the local cluster map lists this node's current incarnation. Until then, the node does not reply to
   * replication requests from peers (R3).
   */
  get isMember(): boolean {
    return this.#member?.hasJoined ?? false;
  }

  /** True if the latest change of the cluster map comes from an entry that was applied before this node restarted. */
  get isReplaying(): boolean {
    return this.#member?.isReplaying ?? false;
  }

  /**
   * True if this node is the Raft leader, a majority of the voters has confirmed its leadership, and the cluster map has
   * a supported version.
   */
  get isCommander(): boolean {
    return !this.#isStopped && this.#member?.raft.mayAct === true && !this.#member.isTooOld;
  }

  /** Like `isCommander`, but also true while the leader waits for a majority to confirm it after a process pause. */
  get isLeader(): boolean {
    return !this.#isStopped && this.#member?.raft.role === 'leader';
  }

  isVoter(nodeId: number): boolean {
    return this.#member?.configuration.voters.includes(nodeId) ?? false;
  }

  get commanderAddress(): string | null {
    const address = this.#member?.leaderAddress ?? '';
    return address === '' ? null : address;
  }

  /**
   * The monotonic time of the last contact with a commander, which may be this node itself. −Infinity if there has been
   * none.
   */
  get commanderHeardMs(): number {
    return this.#member?.commanderHeardMs ?? Number.NEGATIVE_INFINITY;
  }

  /** How long the current write to the state directory has been waiting for the disk, or 0 if there is none. */
  get syncWaitMs(): number {
    return this.keeper.syncWaitMs;
  }

  get status(): ControlStatus {
    const { keeper, waiting } = this;
    const member = this.#member;
    const raft = member?.raft;
    const names = (ids: readonly number[] = []): string[] => ids.map((id) => member?.nameOf(id) ?? '');
    const stateOfMember = member?.hasJoined ? 'member' : 'joining';
    return {
      nodeId: keeper.nodeId,
      clusterId: keeper.clusterId,
      state: this.#hasFailed ? 'failed' : member === null ? 'founding' : stateOfMember,
      waitsFor: waiting.cause,
      directory: keeper.path,
      role: raft?.role ?? 'none',
      term: raft?.term ?? 0,
      leader: raft?.isLeaderSilent ? '' : (member?.leaderAddress ?? ''),
      voters: names(member?.configuration.voters),
      learners: names(member?.configuration.learners),
      bookVersion: member?.clusterMap?.version ?? 0,
      commit: raft?.commit ?? 0,
      applied: raft?.applied ?? 0,
      lastIndex: raft?.lastIndex ?? 0,
      lastTerm: member?.lastTerm ?? 0,
      logBytes: raft?.logBytes ?? 0,
      leaderChanges: member?.leadership.changes ?? 0,
      withoutLeaderMs: member?.leadership.withoutLeaderMs ?? 0,
    };
  }

  /** Stops the control plane. Resolves when no disk write is in progress. */
  stop(): Promise<void> {
    this.#isStopped = true;
    this.#bootstrap.stop();
    this.#member?.stop();
    return this.keeper.stop();
  }
}

/** Calls `take` with the value unless it is null. Returns true if it was called. */
function ifPresent<T>(value: T | null, take: (value: T) => void): boolean {
  if (value === null) return false;
  take(value);
  return true;
}
