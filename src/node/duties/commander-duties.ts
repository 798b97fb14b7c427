/**
 * Runs the commander's policy while this node is the Raft leader. On every tick it passes the members' heartbeat state
 * to the policy (cluster/commander.ts), proposes the resulting commands, and sends hand-over requests to primaries.
 * Each term of leadership starts with a new policy object, which discards earlier observations.
 */

import { hexOf } from '../../base/bytes.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { Commander, type ObservedMember } from '../../cluster/commander.ts';
import { STALLED_MS } from '../../cluster/failure-detector.ts';
import type { Obstacle } from '../../cluster/rebalancing.ts';
import { isDrained } from '../../cluster/removals.ts';
import { REPT, WISH } from '../../protocol/opcode.ts';
import { beginNamed } from '../../protocol/peer-codec.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { HealthReports } from '../peers/health-reports.ts';
import type { HandOvers } from '../replication/hand-overs.ts';

/** The retry interval for transferring leadership away from a commander that is sick or being removed. */
const TRANSFER_RETRY_MS = 1_000;

export class CommanderDuties {
  readonly #context: NodeContext;
  readonly #handOvers: HandOvers;
  readonly #health: HealthReports;
  #policy: Commander | null = null;
  #decidedAtMs = 0;
  #leftMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: NodeContext, handOvers: HandOvers, health: HealthReports) {
    this.#health = health;
    this.#context = context;
    this.#handOvers = handOvers;
  }

  /** Reports to the commander that this node, as a partition's primary, cannot reach the replicas in `slots` (R18). */
  reportUnreachable({ id, epoch }: PartitionPrimary, slots: readonly number[]): void {
    const { control, members, peers } = this.#context;
    if (control.isCommander) return this.report(members.self, id, epoch, slots);
    const frames = peers.find(({ name }) => name === control.commanderAddress)?.control?.frames;
    if (frames === undefined) return;
    beginNamed(frames, REPT, 0, id, epoch);
    frames.u8(slots.length);
    for (const slot of slots) frames.u16(slot);
    frames.end();
  }

  /**
   * Handles a report from the primary in slot `by` that it cannot reach the replicas in `slots`. Has no effect unless
   * this node is the commander.
   */
  report(by: number, partition: number, epoch: number, slots: readonly number[]): void {
    if (partition >= (this.#context.clusterMap?.partitions.length ?? 0)) return;
    this.#context.idle.wake();
    this.#policy?.report({ partition, epoch, by, unreachable: slots }, this.#context.nowMs);
  }

  /**
   * Runs one round of the commander's policy, if this node is the commander.
   * @param withoutStore the slots of the members that run without the cluster's store
   */
  tick(withoutStore: readonly number[]): void {
    const { clusterMap, control, memory, ports, nowMs, members: known } = this.#context;
    if (!control.isCommander || clusterMap === null) {
      // A leader retains its observations across a short pause, or a throttled one would never complete a timeout.
      if (!control.isLeader || nowMs - this.#decidedAtMs > STALLED_MS) this.#policy = null;
      return;
    }
    this.#decidedAtMs = nowMs;
    this.#policy ??= new Commander();
    const members = clusterMap.members.map((member) =>
      this.#heartbeatState(member?.slot ?? -1, member?.health === 'down'),
    );
    const reports = clusterMap.members.map((_, slot) => this.#health.of(slot));
    const { commands, transferRequests } = this.#policy.decide(clusterMap, {
      nowMs,
      unixMs: Math.floor(ports.clock.unixMs()),
      own: this.#context.settings.own,
      self: known.self,
      members,
      withoutStore,
      mayShareStore: this.#context.agreement.heartbeats?.mayBeInUse === true,
      full: [...members.keys()].filter((slot) => (slot === known.self ? memory.full : known.peerOf(slot)?.memoryFull)),
      reports,
      memory: reports.map((report, slot) => this.#health.memoryOf(slot, report)),
    });
    for (const command of commands) this.#context.control.propose(command);
    for (const { partition, to } of transferRequests) this.requestTransfer(clusterMap, partition, to);
    // The next commander completes the removal of this node once it holds no more data (H10).
    const isRemovable = clusterMap.members[known.self]?.drainTo != null && isDrained(clusterMap, known.self);
    if (isRemovable || this.#policy.shouldStepDown) this.#stepDown();
  }

  /** Why the placement is not balanced although nothing moves. It is null unless this node is the commander. */
  get obstacle(): Obstacle | null {
    return this.#policy?.obstacle ?? null;
  }

  #stepDown(): void {
    const { control, nowMs } = this.#context;
    if (nowMs - this.#leftMs < TRANSFER_RETRY_MS) return;
    this.#leftMs = nowMs;
    control.transferLeadership();
  }

  #heartbeatState(slot: number, isDown: boolean): ObservedMember | null {
    const peer = this.#context.members.anyPeerOf(slot);
    if (peer === null) return null;
    const { silentSinceMs: heardMs, protocolVersion } = peer;
    const isStalled = peer.isStalled(this.#context.nowMs);
    // After this process was paused, the peers' timeouts are reset. That must not count as a heartbeat, or a member
    // that is down would be marked up.
    const incarnation = peer.isPresumed && (isDown || !isStalled) ? null : peer.incarnation;
    return {
      heardMs,
      incarnation: incarnation === null ? null : hexOf(incarnation),
      isStalled,
      protocolVersion,
      roundTripMs: peer.roundTrips.typicalMs,
    };
  }

  /**
   * Permanently moves a partition's primary to the member in slot `to` with a planned hand-over (R17). The member also
   * becomes the preferred primary, so that the commander does not move the partition back. Returns an error message, or
   * null on success.
   */
  transfer(partition: number, to: number): string | null {
    const { clusterMap } = this.#context;
    const entry = clusterMap?.partitions[partition];
    if (clusterMap === null || entry === undefined) return 'the cluster has not been bootstrapped yet';
    if (!entry.target.includes(to)) return 'that member is not assigned to the partition';
    if (clusterMap.members[to]?.aside !== undefined) return 'that member is set aside; see keyval status';
    const target = [to, ...entry.target.filter((slot) => slot !== to)];
    if (entry.target[0] !== to)
      this.#context.control.propose({ kind: 'retarget', partition, version: entry.version, target });
    // If the hand-over fails now, the commander requests it again once the member has been in sync for a while.
    return entry.primary === to ? null : this.requestTransfer(clusterMap, partition, to);
  }

  /**
   * Requests that the primary of `partition` hand it over to the member in slot `to`. Returns an error message, or null
   * on success.
   */
  requestTransfer(clusterMap: ClusterMap, partition: number, to: number): string | null {
    const entry = clusterMap.partitions[partition];
    if (entry === undefined) return `there is no partition ${partition}`;
    if (entry.primary === this.#context.members.self) return this.#handOvers.begin(partition, to);
    const frames = this.#context.members.peerOf(entry.primary)?.control?.frames;
    if (frames === undefined) return 'its primary cannot be reached';
    beginNamed(frames, WISH, 0, partition, entry.epoch);
    frames.u16(to);
    frames.end();
    return null;
  }
}
