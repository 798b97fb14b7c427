/**
 * Sends and receives the heartbeats between nodes, which carry the leases that let a primary serve reads locally (R12,
 * peer-lease.ts). It also invalidates all received leases when the local clock jumps.
 */

import { NO_MEMBER } from '../../cluster/cluster-map.ts';
import { INCARNATION_BYTES } from '../../protocol/hello-codec.ts';
import { BEAT } from '../../protocol/opcode.ts';
import { BeatFlag, CAPACITY_UNLIMITED } from '../../protocol/peer-codec.ts';
import type { Connection } from '../connection/connection.ts';
import type { NodeContext } from '../context.ts';
import { HealthReports } from './health-reports.ts';
import type { Peer } from './peer.ts';

/**
 * Leases are invalidated if the wall clock and the monotonic clock diverge by more than this between two ticks. Normal
 * clock slewing (base/clock-drift.ts) stays below this limit for the duration of a lease.
 */
const CLOCK_JUMP_MS = 100;
/**
 * The round-trip time above which a peer gets the long lease. The normal lease would be about to expire whenever its
 * renewal arrives.
 */
const SLOW_LINK_MS = 150;

export class Leases {
  readonly health: HealthReports;
  readonly #context: NodeContext;
  readonly #voided: () => void;
  /** The wall clock minus the monotonic clock at the last tick. */
  #clockDistanceMs: number;
  /** Lease renewals that were requested before this time are ignored. */
  #fromMs: number = Number.NEGATIVE_INFINITY;

  /** @param voided called when the leases granted to this node become invalid because of a clock jump */
  constructor(context: NodeContext, voided: () => void) {
    const { clock } = context.ports;
    this.#context = context;
    this.health = new HealthReports(context);
    this.#voided = voided;
    this.#clockDistanceMs = clock.unixMs() - clock.monotonicMs();
  }

  /**
   * Sends a heartbeat to a peer. It requests a lease from the peer, and grants the peer's pending lease request, if
   * any.
   */
  sendHeartbeat(peer: Peer, connection: Connection): void {
    const { incarnation, memory, members, clusterMap, nowMs } = this.#context;
    const { frames } = connection;
    const grants = peer.isNamed && members.self !== NO_MEMBER && peer.lease.heardSent > 0;
    const isLong = peer.roundTrips.currentMs > SLOW_LINK_MS;
    const linkFlags = BeatFlag.health | (isLong ? BeatFlag.longLease : 0);
    const stateFlags = (memory.full ? BeatFlag.memoryFull : 0) | (peer.vouches ? BeatFlag.vouches : 0);
    peer.sentOptional = !peer.isNeeded;
    peer.sentMemoryFull = memory.full;
    frames.begin(BEAT, 0);
    frames.bytes(incarnation, 0, INCARNATION_BYTES);
    frames.u8(stateFlags | linkFlags | (peer.isNeeded ? 0 : BeatFlag.optional));
    frames.u32(clusterMap?.version ?? 0);
    frames.u48(Math.max(1, Math.floor(nowMs * 1000)));
    frames.u48(grants ? peer.lease.heardSent : 0);
    if (memory.pinnedBytes !== null) frames.u48(Math.min(Math.floor(memory.capacityBytes), CAPACITY_UNLIMITED));
    else frames.u48(CAPACITY_UNLIMITED);
    this.health.write(peer, frames);
    frames.end();
    if (!grants) return;
    peer.lease.heardSent = 0;
    peer.lease.granted(this.#context.touch(), isLong);
  }

  /**
   * Handles a heartbeat from a peer.
   * @param sent the peer's send time in microseconds, which identifies its lease request
   * @param echo the send time of this node's lease request that the peer grants, or 0 if it grants none
   */
  onHeartbeat(peer: Peer, isLong: boolean, version: number, sent: number, echo: number): void {
    peer.lease.heardSent = sent;
    peer.recordMapVersion(version);
    const askedMs = echo / 1000;
    if (echo === 0 || askedMs > this.#context.nowMs || askedMs < this.#fromMs) return;
    if (peer.lease.hasLapsed(this.#context.nowMs)) peer.roundTrips.onLapse();
    peer.lease.received(askedMs, version, this.#context.clusterMap?.version ?? 0, this.#context.nowMs, isLong);
  }

  /**
   * Invalidates all received leases if a clock has jumped, because their remaining time is then unknown. Call it on
   * every tick and before replies are sent.
   */
  checkClocks(): void {
    const nowMs = this.#context.touch();
    const distance = this.#context.ports.clock.unixMs() - nowMs;
    const jumped = Math.abs(distance - this.#clockDistanceMs) > CLOCK_JUMP_MS;
    this.#clockDistanceMs = distance;
    if (!jumped) return;
    this.#fromMs = nowMs;
    this.#voided();
  }
}
