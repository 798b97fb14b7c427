/**
 * The node's role as a cluster member. It runs the Raft node and applies the log to the cluster map. On the leader, it
 * also admits joining nodes and maintains the set of Raft voters and learners.
 */

import { haveSameItems } from '../../base/arrays.ts';
import { assert } from '../../base/assert.ts';
import { Absences } from '../../cluster/absence.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { decodeCommand, decodeMap, encodeCommand, encodeMap } from '../../cluster/cluster-map-codec.ts';
import { type Command, isPartitionCommand, type PartitionCommand } from '../../cluster/commands.ts';
import { allMembers, memberAt, memberOf } from '../../cluster/electorate.ts';
import { isAwayFor, URGENT_FRACTION } from '../../cluster/healing.ts';
import { isTooOld } from '../../cluster/old-versions.ts';
import { applyCommand } from '../../cluster/reducer.ts';
import { KeyvalError } from '../../errors.ts';
import { encodeFounder, type Founder, raftOpcodes } from '../../protocol/control-codec.ts';
import * as op from '../../protocol/opcode.ts';
import { encodeRaftMessage } from '../../protocol/raft-codec.ts';
import { type Entry, EntryKind, type Message, NO_NODE, type NodeId, type Snapshot } from '../../raft/messages.ts';
import type { RaftStatus } from '../../raft/raft.ts';
import { defaultRaftSettings } from '../../raft/settings.ts';
import type { ControlPlane } from './control-plane.ts';
import { mapAfter } from './forced-recovery.ts';
import type { ControlPorts } from './host.ts';
import { JoinRequests } from './join-requests.ts';
import { Joining } from './joining.ts';
import { Leadership } from './leadership.ts';
import { nextChange } from './membership.ts';
import { RaftDriver } from './raft-driver.ts';
import { RemovalNotices, removalError, removalText } from './removal-notices.ts';
import { type Opened, stateError } from './state-keeper.ts';

/** The most commands that wait for the confirmation of a leader. The senders of further ones retry. */
const UNCONFIRMED_MAX = 256;

/** The maximum number of commands in one entry. It bounds the entry's size and the time that a member takes to apply it. */
const BATCH_COMMANDS_MAX = 1024;
/** The longest round trip by which Raft's timeouts are extended. A longer one is the result of an outage. */
const ALLOWANCE_MS_MAX = 1500;

export class ClusterMember {
  readonly ports: ControlPorts;
  readonly #host: ControlPlane;
  readonly #driver: RaftDriver;
  readonly #joining: Joining;
  readonly #absences: Absences = new Absences();
  readonly #joinRequests: JoinRequests;
  readonly #queue: CommandQueue = new CommandQueue();
  /**
   * The commands that wait until a majority has confirmed this leader after a pause. They must not be dropped, because
   * a leader that pauses regularly receives each retry right after a pause too.
   */
  readonly #unconfirmed: Command[] = [];
  readonly #notices: RemovalNotices;
  /** True once this node has been removed from the cluster and has stopped following the Raft log. */
  #hasLeft = false;
  readonly leadership: Leadership;
  #seniority: readonly NodeId[] = [];
  #leader: NodeId = NO_NODE;
  /** The last time at which this node acted as commander. Raft itself records only messages from other leaders. */
  #actedMs = Number.NEGATIVE_INFINITY;
  /** The commit index in the state directory at startup. A previous process applied the entries up to it. */
  readonly #storedCommit: number;
  /** True if the latest change of the cluster map comes from an entry that was applied before this node restarted. */
  isReplaying = false;
  clusterMap: ClusterMap | null = null;

  /** @throws KeyvalError KV_VERSION if the cluster map in the state directory was written by a newer version. */
  constructor(host: ControlPlane, opened: Opened) {
    const { ports, keeper, peers, self } = host;
    this.ports = ports;
    this.#host = host;
    this.#storedCommit = opened.state.hardState.commit;
    const { data } = opened.state.snapshot;
    if (data.length > 0) this.clusterMap = this.#decodeSupportedMap(data);
    if (data.length > 0 && this.clusterMap === null) throw newerVersionError('the cluster map');
    this.#driver = new RaftDriver(this, keeper.nodeId, opened);
    this.#notices = new RemovalNotices(peers);
    this.#joining = new Joining(peers, self);
    this.#joinRequests = new JoinRequests(ports, peers, (command) => this.#propose(command));
    const nameOf = (id: NodeId): string => this.nameOf(id);
    this.leadership = new Leadership(ports.clock, ports.log, keeper.nodeId, nameOf, this.raft);
  }

  /**
   * Starts the Raft node and publishes the current cluster map, if there is one.
   * @param isFirst true if this node was the first to create the cluster, so that it can start an election immediately
   * @param before after a forced recovery, the last cluster map from before the recovery
   */
  start(isFirst: boolean, before: ClusterMap | null = null): void {
    const { self } = this.#host;
    if (this.clusterMap !== null) this.#onMapChanged(this.clusterMap, before);
    const { voters } = this.configuration;
    const isAlone = voters.length === 1 && voters[0] === self.nodeId;
    if (isFirst || isAlone) this.#driver.startElection(self.nodeId);
    else this.#driver.wake();
  }

  stop(): void {
    this.#driver.stop();
  }

  // ── status ──

  get raft(): RaftStatus {
    return this.#driver.raft.status;
  }

  /** The Raft log entries that have not been applied yet. */
  get unapplied(): readonly Entry[] {
    return this.#driver.raft.unapplied;
  }

  get lastTerm(): number {
    return this.#driver.raft.lastTerm;
  }

  get configuration(): RaftDriver['raft']['configuration'] {
    return this.#driver.raft.configuration;
  }

  /** The address of the Raft leader, or '' if it is unknown. */
  get leaderAddress(): string {
    const { leader } = this.raft;
    return leader === NO_NODE || this.#hasLeft ? '' : this.addressOf(leader);
  }

  /** True if the local cluster map shows that an operator has removed this node. */
  get isRemoved(): boolean {
    return this.clusterMap?.removed.includes(this.#host.self.nodeId) ?? false;
  }

  /** True if this process was in the cluster map and has since been removed or replaced. */
  get wasEvicted(): boolean {
    return this.#joining.wasEvicted(this.clusterMap);
  }

  /** Returns the address of the member that has replaced this earlier member process, or null if none has (H37). */
  successorOf(id: NodeId, incarnation: string, address: string): string | null {
    const { clusterMap } = this;
    const member = clusterMap && (memberOf(clusterMap, id) ?? memberAt(clusterMap, address));
    if (member === null || member.incarnation === incarnation) return null;
    return member.former === incarnation || this.#joinRequests.isPrevious(incarnation) ? member.address : null;
  }

  /**
   * The monotonic time of the last contact with a commander, which may be this node itself. −Infinity if there has been
   * none.
   */
  get commanderHeardMs(): number {
    const { leaderHeardMs, mayAct } = this.raft;
    return mayAct ? this.ports.clock.monotonicMs() : Math.max(leaderHeardMs, this.#actedMs);
  }

  get hasJoined(): boolean {
    return this.#joining.hasJoined(this.clusterMap);
  }

  /** True while the cluster map is below the oldest supported version, in which this node takes no part (H38). */
  get isTooOld(): boolean {
    return this.clusterMap !== null && isTooOld(this.clusterMap);
  }

  /** Returns the address of a node, or '' if it is unknown. */
  addressOf(id: NodeId): string {
    const { self, peers } = this.#host;
    if (id === self.nodeId) return self.address;
    const member = this.clusterMap?.members.find((one) => one?.id === id);
    return peers.withNode(id)?.address ?? member?.address ?? '';
  }

  nameOf(id: NodeId): string {
    const address = this.addressOf(id);
    return address === '' ? `node ${id.toString(16).padStart(12, '0')}` : address;
  }

  // ── incoming events ──

  step(message: Message): void {
    this.#driver.step(message);
  }

  /** Proposes a command if this node is the Raft leader, and forwards it to the leader otherwise. */
  propose(command: Command): void {
    if (this.raft.role === 'leader') return this.#propose(command);
    const bytes = encodeCommand(command);
    this.#host.send(this.leaderAddress, op.PROP, (frames) => frames.bytes(bytes, 0, bytes.length));
  }

  /** Handles a proposal that another node has forwarded. Returns false if it is malformed. */
  onProposal(bytes: Uint8Array): boolean {
    const command = decodeCommand(bytes);
    if (command === null) return false;
    if (this.raft.role === 'leader') this.#propose(command);
    return true;
  }

  /** Appends a command to the log. A command for one partition waits until it can share an entry with others (H26). */
  #propose(command: Command): void {
    if (isPartitionCommand(command)) {
      this.#queue.add(command);
      return this.#driver.wake();
    }
    this.#appendQueued();
    this.#append(command);
  }

  #appendQueued(): void {
    for (const command of this.#queue.take()) this.#append(command);
  }

  #append(command: Command): void {
    // Even a rejected upgrade entry would stop the nodes of earlier releases, and prevent a rollback (H19).
    if (command.kind === 'upgrade' && !this.#willApply(command)) return;
    // It would also stop a removed node of the earlier release, whose vote may still be needed.
    if (command.kind === 'upgrade' && !this.isTooOld && this.#hasRemovedNode) return;
    if (command.kind !== 'upgrade' && this.isTooOld) return;
    const bytes = encodeCommand(command);
    // An entry that cannot be decoded would stop every member, and again after each restart.
    const result = decodeCommand(bytes) === null ? { refused: 'a field is out of range' } : this.#driver.propose(bytes);
    if (!('refused' in result)) return;
    if (result.refused === 'unconfirmed' && this.#unconfirmed.length < UNCONFIRMED_MAX) this.#unconfirmed.push(command);
    else this.ports.log.write('debug', 'proposal lost', { kind: command.kind, why: result.refused });
  }

  /** Returns true if the reducer will accept `command` after all entries that are in the log now. */
  #willApply(command: Command): boolean {
    const clusterMap = this.clusterMap && mapAfter(this.clusterMap, this.unapplied);
    return clusterMap !== null && applyCommand(clusterMap, command).refused === null;
  }

  /** True if a node has been removed from the cluster map, or is about to be, but still receives the Raft log. */
  get #hasRemovedNode(): boolean {
    const clusterMap = this.clusterMap && mapAfter(this.clusterMap, this.unapplied);
    const { voters, learners } = this.configuration;
    return [...voters, ...learners].some((id) => clusterMap?.removed.includes(id));
  }

  /**
   * Handles a node's request to join the cluster or to become a voter. A follower forwards the request to the leader,
   * unless it has been forwarded already.
   */
  onJoinRequest(from: string, founder: Founder): void {
    if (this.raft.role === 'leader') return this.#joinRequests.onRequest(founder, this.clusterMap);
    const leader = this.leaderAddress;
    if (from !== founder.address || leader === '' || leader === from) return;
    this.#host.send(leader, op.JOIN, (frames) => encodeFounder(frames, founder));
  }

  /**
   * Handles a cluster map that shows that an operator has removed this node (H12). A process that was started after the
   * removal fails with KV_STATE. One that was running at the time stops serving.
   */
  onRemoved(clusterMap: ClusterMap): void {
    if (!this.#joining.wasEvicted(clusterMap)) return this.#host.failed(removalError(this.#host.keeper.path));
    this.#hasLeft = true;
    this.#driver.stop();
    if (clusterMap.version > (this.clusterMap?.version ?? 0)) this.#onMapChanged(clusterMap, this.clusterMap);
  }

  /**
   * Handles a new connection to node `id`. Earlier requests may have been lost, and the node may have an older log than
   * before.
   */
  linked(id: NodeId): void {
    this.#driver.raft.reconnected(id);
    this.#joining.resetRetryTimer();
    this.#requestJoin();
  }

  transferLeadership(): void {
    if (this.raft.role !== 'leader') return;
    const { progress } = this.#driver.raft;
    const { peers, self } = this.#host;
    const linked = this.configuration.voters.filter((id) => id !== self.nodeId && peers.withNode(id) !== null);
    const healthy = linked.filter((id) => this.#seniority.includes(id));
    const isAside = (id: NodeId): boolean =>
      this.clusterMap?.members.find((one) => one?.id === id)?.aside !== undefined;
    const voters = healthy.length > 0 ? linked.filter((id) => !isAside(id)) : linked;
    const rankOf = (id: NodeId): number => {
      const at = this.#seniority.indexOf(id);
      return at < 0 ? this.#seniority.length : at;
    };
    const matchOf = (id: NodeId): number => progress.get(id)?.match ?? 0;
    const leaves = (id: NodeId): number =>
      Number(this.clusterMap?.members.find((one) => one?.id === id)?.drainTo != null);
    const [best] = voters
      .filter((id) => this.#isResponsive(id))
      .sort((a, b) => leaves(a) - leaves(b) || matchOf(b) - matchOf(a) || rankOf(a) - rankOf(b));
    if (best === undefined || !this.#driver.transfer(best)) return;
    this.ports.log.write('info', 'handing over leadership', { to: this.nameOf(best) });
  }

  // ── periodic work ──

  tick(checksMembership: boolean): void {
    this.#driver.tick();
    if (this.#driver.raft.isDiskStalled) this.transferLeadership();
    if (!checksMembership) return;
    this.#requestJoin();
    if (this.#hasLeft || this.isTooOld) return;
    this.#updateConfiguration();
    this.#notifyRemovedNodes();
  }

  #notifyRemovedNodes(): void {
    const { clusterMap } = this;
    if (clusterMap === null || clusterMap.removed.length === 0 || this.raft.commit < this.raft.lastIndex) return;
    for (const address of this.#notices.due(clusterMap, this.configuration, this.ports.clock.monotonicMs())) {
      const bytes = encodeMap(clusterMap);
      this.#host.send(address, op.GONE, (frames) => frames.bytes(bytes, 0, bytes.length));
    }
  }

  #requestJoin(): void {
    const { ports, waiting, joiner, keeper } = this.#host;
    const { hasJoined } = this;
    if (this.isRemoved) return waiting.for(`shutdown: ${removalText(keeper.path)}`);
    if (this.wasEvicted)
      return waiting.for('a restart: this node was removed from the cluster map and must restart to rejoin');
    if (hasJoined) waiting.over();
    else waiting.for(this.#absenceText());
    if (this.isTooOld || (hasJoined && !this.#joining.wantsVote(this.configuration))) return;
    if (!this.#joining.isDue(ports.clock.monotonicMs(), hasJoined)) return;
    if (this.raft.role === 'leader') return this.#joinRequests.onRequest(joiner, this.clusterMap);
    const address = this.#joining.nextRecipient(keeper.clusterId, this.leaderAddress);
    if (address !== '') this.#host.send(address, op.JOIN, (frames) => encodeFounder(frames, joiner));
  }

  #absenceText(): string {
    const { keeper, peers } = this.#host;
    const leader = this.leaderAddress;
    if (leader !== '' && this.isTooOld)
      return 'the cluster version to rise, for which every member must be connected or stopped';
    if (leader !== '') return `the commander ${leader} to add this node's current incarnation to the cluster map`;
    const absent = this.configuration.voters.filter((id) => id !== keeper.nodeId && peers.withNode(id) === null);
    const names = absent.map((id) => this.nameOf(id)).join(', ');
    return `a commander of cluster ${keeper.clusterId}${names === '' ? '' : `; not connected: ${names}`}`;
  }

  #updateConfiguration(): void {
    const { clusterMap } = this;
    const { keeper } = this.#host;
    if (clusterMap === null || !this.raft.mayAct) return;
    const { progress } = this.#driver.raft;
    const { clock } = this.ports;
    const absentees = this.#absences.update(clusterMap, clock.monotonicMs(), clock.unixMs());
    const isAway = (id: NodeId, part: number): boolean =>
      absentees.some((one) => one.member.id === id && isAwayFor(one, clusterMap, part));
    const change = nextChange({
      self: keeper.nodeId,
      configuration: this.configuration,
      clusterMap,
      isHeard: (id) => this.#isResponsive(id),
      isAway: (id) => isAway(id, URGENT_FRACTION),
      isLost: (id) => isAway(id, 1),
      isReadyToVote: (id) => this.#joinRequests.wantsVote(id) && progress.get(id)?.state === 'replicate',
    });
    if (change === null) return;
    const result = this.#driver.proposeChange(change);
    if ('refused' in result) return; // The next tick retries.
    this.ports.log.write('info', 'configuration', { change: change.kind, node: this.nameOf(change.id) });
  }

  /** Returns true if a follower replies and stores the entries that it receives. */
  #isResponsive(id: NodeId): boolean {
    const storedMs = this.#driver.raft.progress.get(id)?.storedMs ?? Number.NEGATIVE_INFINITY;
    return this.ports.clock.monotonicMs() - storedMs < defaultRaftSettings.electionMs + this.roundTripMs(id);
  }

  // ── callbacks of the Raft driver ──

  roundTripMs(id: NodeId): number {
    const peer = this.#host.peers.withNode(id);
    return peer === null ? 0 : Math.min(this.#host.roundTripMs(peer.address), ALLOWANCE_MS_MAX);
  }

  send(message: Message): void {
    const opcode = raftOpcodes.get(message.type);
    const peer = this.#host.peers.withNode(message.to);
    assert(opcode !== undefined, 'control: Raft message type has no opcode');
    if (peer !== null) this.#host.send(peer.address, opcode, (frames) => encodeRaftMessage(frames, message));
  }

  /** Replaces the replicated state with a snapshot from the leader. */
  load({ data }: Snapshot): void {
    this.isReplaying = false;
    const clusterMap = this.#decodeSupportedMap(data);
    if (clusterMap === null) this.#host.failed(newerVersionError('the cluster map'));
    else this.#onMapChanged(clusterMap, this.clusterMap);
  }

  apply({ kind, data, index }: Entry): void {
    if (kind !== EntryKind.command) return;
    this.isReplaying = index <= this.#storedCommit;
    const before = this.clusterMap;
    assert(before !== null, 'control: cannot apply a command without a cluster map');
    const command = decodeCommand(data);
    if (command === null) return this.#host.failed(newerVersionError(`Raft log entry ${index}`));
    const { clusterMap, refused } = applyCommand(before, command);
    if (!this.#supports(clusterMap)) return this.#host.failed(newerVersionError(`Raft log entry ${index}`));
    if (refused !== null) this.#logRejection(command, refused);
    if (clusterMap.version !== before.version) this.#onMapChanged(clusterMap, before);
  }

  #decodeSupportedMap(data: Uint8Array): ClusterMap | null {
    const clusterMap = decodeMap(data);
    return clusterMap !== null && this.#supports(clusterMap) ? clusterMap : null;
  }

  /** Returns false if the cluster has risen to a version that this node does not know, even if it can decode the map. */
  #supports({ settings: { clusterVersion } }: ClusterMap): boolean {
    return clusterVersion <= this.#host.identity.own.protocolVersion;
  }

  #logRejection(command: Command, why: string): void {
    // Conflicts between proposals for the same partition version are normal, so they are logged only at debug level.
    const isNotable = this.raft.role === 'leader' && !('partition' in command);
    this.ports.log.write(isNotable ? 'info' : 'debug', 'command refused', { ...command, why });
  }

  /** Returns a snapshot of the state that includes all applied entries. */
  save(): Uint8Array {
    assert(this.clusterMap !== null, 'control: cannot take a snapshot without a cluster map');
    return encodeMap(this.clusterMap);
  }

  /** Called after each processing step, when all of Raft's output has been handled or is waiting for the disk. */
  turned(): void {
    const { raft } = this;
    if (raft.mayAct) this.#actedMs = this.ports.clock.monotonicMs();
    this.leadership.observe(raft);
    if (this.#unconfirmed.length > 0 && (raft.mayAct || raft.role !== 'leader'))
      for (const command of this.#unconfirmed.splice(0)) this.#append(command);
    if (this.#queue.size > 0 && (raft.commit === raft.lastIndex || raft.role !== 'leader')) this.#appendQueued();
    if (raft.leader === this.#leader) return;
    this.#leader = raft.leader;
    this.#joinRequests.reset();
    this.#joining.resetRetryTimer();
    if (raft.leader !== NO_NODE) this.#requestJoin();
  }

  failed(error: Error): void {
    this.#host.failed(stateError(error, this.#host.keeper.path));
  }

  #onMapChanged(clusterMap: ClusterMap, before: ClusterMap | null): void {
    this.clusterMap = clusterMap;
    this.#joinRequests.clusterMapChanged(clusterMap, before);
    this.#followSeniority(clusterMap);
    this.#host.clusterMapChanged(clusterMap, before);
  }

  /**
   * Gives Raft the members that are up, longest uptime first, as the order in which they start elections. Members that
   * are down or set aside are omitted, so they start last and no node waits for their turn.
   */
  #followSeniority(clusterMap: ClusterMap): void {
    const up = allMembers(clusterMap).filter(({ health, aside }) => health === 'up' && aside === undefined);
    const ids = up.sort((one, other) => one.joinedAt - other.joinedAt || one.slot - other.slot).map(({ id }) => id);
    if (haveSameItems(ids, this.#seniority)) return;
    this.#seniority = ids;
    this.#driver.raft.setSeniority(ids);
  }
}

function newerVersionError(what: string): KeyvalError {
  const advice = 'upgrade this node, or roll the entire cluster back through its store or a backup';
  return new KeyvalError('KV_VERSION', `${what} was written by a newer version of keyval; ${advice}`);
}

/**
 * Collects the commands for single partitions on the Raft leader while an earlier entry is being committed, and combines
 * them into few log entries (H26). Each entry makes a new version of the cluster map, which costs every member a pass
 * over all partitions.
 */
export class CommandQueue {
  readonly #commands: Map<number, PartitionCommand> = new Map();

  get size(): number {
    return this.#commands.size;
  }

  /**
   * Queues a command, unless one for the same or a later version of its partition is queued. Each command changes that
   * version, so a second one for the same version would have no effect (R1).
   */
  add(command: PartitionCommand): void {
    const queued = this.#commands.get(command.partition);
    if (queued === undefined || queued.version < command.version) this.#commands.set(command.partition, command);
  }

  /** Empties the queue and returns the entries to append. */
  take(): Command[] {
    const commands = [...this.#commands.values()];
    this.#commands.clear();
    if (commands.length <= 1) return commands;
    const batches: Command[] = [];
    for (let at = 0; at < commands.length; at += BATCH_COMMANDS_MAX)
      batches.push({ kind: 'batch', commands: commands.slice(at, at + BATCH_COMMANDS_MAX) });
    return batches;
  }
}
