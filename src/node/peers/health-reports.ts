/**
 * Writes and reads the `health` fields of heartbeats, in which every node reports its disk and its faulty links to
 * its peers (H27). A new commander can therefore judge the members as soon as it has their heartbeats.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { copyBytes, readU16, writeU16, writeU32 } from '../../base/bytes.ts';
import { evictsKeys } from '../../base/eviction-policy.ts';
import { ALWAYS, type HealthReport, type LinkFault } from '../../cluster/blame.ts';
import type { MemberMemory } from '../../cluster/capacity.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { LARGE_SHARE } from '../../cluster/large-partitions.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import * as codec from '../../protocol/peer-codec.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionReplica } from '../partition/partition-replica.ts';
import { onSilenceReported, silenceToReportMs } from './dormancy.ts';
import { HEARTBEAT_MS, type Peer, SILENCE_MS } from './peer.ts';

/** A peer is late if each recent round trip is `LATE_FACTOR` times that of the best peer, and `LATE_MS` longer. */
const LATE_FACTOR = 4;
const LATE_MS = 25;
/** How long the slowest sync of a node counts as recent. */
const SYNC_MEMORY_MS = 10_000;
/**
 * The thresholds for CPU starvation. After a node got no CPU for `ms`, it records no stall or lapse for `memoryMs`,
 * because all nodes may be starved.
 */
const STARVED = { ms: 85, memoryMs: 3000 } as const;
const SIZES_INTERVAL_MS = 2000;
const U16_MAX = 0xffff;
/** The free memory that a node reports while it rejects a partition, and the least that it reports otherwise. */
const REJECTING_KIB = 0;
const NONE_FREE_KIB = 1;

function toKib(bytes: number): number {
  return Math.min(2 ** 32 - 1, Math.floor(bytes / 1024));
}

function bytesOf(replica: PartitionReplica | null): number {
  return replica?.state.bytes ?? 0;
}

/** The latest report of one node. Its links stay encoded, because only the commander reads them. */
class Report {
  readonly links: Uint8Array = new Uint8Array(codec.LINKS_MAX * codec.LINK_BYTES);
  readonly sizes: Uint8Array = new Uint8Array(codec.SIZES_BYTES);
  hasSizes = false;
  count = 0;
  syncWaitMs = 0;
  storeMs = 0;
  atMs: number = Number.NEGATIVE_INFINITY;
  #slowestSyncMs = 0;
  #slowestAtMs = 0;

  update(count: number, syncWaitMs: number, nowMs: number): void {
    this.count = count;
    this.syncWaitMs = syncWaitMs;
    this.atMs = nowMs;
    if (syncWaitMs < this.#slowestSyncMs && nowMs - this.#slowestAtMs < SYNC_MEMORY_MS) return;
    this.#slowestSyncMs = syncWaitMs;
    this.#slowestAtMs = nowMs;
  }

  decode(): HealthReport {
    const links: LinkFault[] = [];
    for (const reader = new ByteReader(this.links, 0, this.count * codec.LINK_BYTES); reader.remaining > 0;) {
      const [slot, roundTripMs] = [reader.u16(), reader.u16()];
      links.push({ slot, roundTripMs, latency: reader.u32(), leases: reader.u32(), flapping: reader.u8() && ALWAYS });
      reader.u16(); // `read` has handled the silence.
    }
    const report = { syncWaitMs: this.syncWaitMs, slowestSyncMs: this.#slowestSyncMs, storeMs: this.storeMs, links };
    if (!this.hasSizes) return report;
    const reader = new ByteReader(this.sizes, 0, codec.SIZES_BYTES);
    const sizes = { freeKib: reader.u32(), largestKib: reader.u32(), secondKib: reader.u32(), second: reader.u16() };
    return { ...report, sizes };
  }
}

export class HealthReports {
  readonly #context: NodeContext;
  readonly #own: Report = new Report();
  readonly #received: WeakMap<Peer, Report> = new WeakMap();
  /**
   * How long the event loop worked between two ticks. It is the longer of the last two measurements, because a node may
   * tick before it reads what arrived during its work.
   */
  #busyMs = 0;
  #previousBusyMs = 0;
  #previousPauseMs = 0;
  #sizesDueMs = 0;
  #sizedMap: ClusterMap | null = null;
  #starvedUntilMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /**
   * Evaluates the links and updates this node's report. Call it on every tick, before the heartbeats are sent.
   * @param storeMs see `HealthReport`
   * @param isRejecting true if this node has rejected a partition that is still assigned to it
   */
  tick(storeMs: number, isRejecting = false): void {
    const { peers, ports, control, nowMs } = this.#context;
    const busyMs = ports.takeBusyMs?.() ?? 0;
    const pauseMs = nowMs - this.#own.atMs - HEARTBEAT_MS;
    this.#busyMs = Math.max(busyMs, this.#previousBusyMs);
    if (pauseMs - busyMs >= STARVED.ms) this.#starvedUntilMs = nowMs + STARVED.memoryMs;
    const isStarved = nowMs < this.#starvedUntilMs;
    const delayMs = isStarved ? Number.POSITIVE_INFINITY : Math.max(this.#busyMs, pauseMs, this.#previousPauseMs);
    this.#previousBusyMs = busyMs;
    this.#previousPauseMs = pauseMs;
    let bestMs = Number.POSITIVE_INFINITY;
    for (const { isNamed, roundTrips } of peers)
      if (isNamed && nowMs - roundTrips.sampledAtMs < SILENCE_MS) bestMs = Math.min(bestMs, roundTrips.typicalMs);
    for (const peer of peers) {
      const { roundTrips } = peer;
      // After a pause of this node, it is not known yet whether the peer has been silent.
      const isUnknown = pauseMs > HEARTBEAT_MS || peer.isPresumed || peer.isStalled(nowMs);
      roundTrips.tick(delayMs, bestMs, nowMs);
      if (!isUnknown) roundTrips.observeSilence(nowMs - peer.silentSinceMs > SILENCE_MS, nowMs);
    }
    const lateMs = Math.max(LATE_FACTOR * bestMs, bestMs + LATE_MS);
    let count = 0;
    for (const peer of peers)
      if (count < codec.LINKS_MAX && peer.isNamed && this.#addIfFaulty(peer, lateMs, count)) count += 1;
    // A batch also waits for the event loop.
    this.#own.storeMs = this.#busyMs < HEARTBEAT_MS / 2 ? Math.min(U16_MAX, Math.ceil(storeMs)) : 0;
    this.#own.update(count, Math.min(U16_MAX, Math.round(control.syncWaitMs)), nowMs);
    this.#updateSizes(isRejecting);
  }

  /** Updates the free memory, and the partitions' sizes if the cluster map has changed or they are due. */
  #updateSizes(isRejecting: boolean): void {
    const { clusterMap, memory, replicas, nowMs } = this.#context;
    const { sizes } = this.#own;
    this.#own.hasSizes = clusterMap !== null;
    writeU32(sizes, 0, isRejecting ? REJECTING_KIB : Math.max(NONE_FREE_KIB, toKib(memory.spareBytes)));
    if (clusterMap === null || (nowMs < this.#sizesDueMs && clusterMap === this.#sizedMap)) return;
    this.#sizesDueMs = nowMs + SIZES_INTERVAL_MS;
    this.#sizedMap = clusterMap;
    let largest: PartitionReplica | null = null;
    let second: PartitionReplica | null = null;
    for (const replica of replicas) {
      if (replica === null || bytesOf(replica) <= bytesOf(second)) continue;
      second = bytesOf(replica) > bytesOf(largest) ? largest : replica;
      if (second !== replica) largest = replica;
    }
    const writes = memory.isLimitedByArena ? memory.arenaLimits.writes : memory.limits.writes;
    const isSeparable = clusterMap.members.length >= 2 * clusterMap.settings.replicas;
    writeU32(sizes, 4, toKib(bytesOf(largest)));
    writeU32(sizes, 8, isSeparable && bytesOf(second) >= LARGE_SHARE * writes ? toKib(bytesOf(second)) : 0);
    writeU16(sizes, 12, second?.id ?? 0);
  }

  /** Writes the link to `peer` at `index` of this node's report, and returns true, if it is faulty or silent. */
  #addIfFaulty(peer: Peer, lateMs: number, index: number): boolean {
    const { slot, roundTrips } = peer;
    const { nowMs } = this.#context;
    const isLate = roundTrips.floorMs > lateMs;
    const stalls = roundTrips.stalls.bitsAt(nowMs);
    const lapses = roundTrips.lapses.bitsAt(nowMs);
    const isFlapping = roundTrips.isFlapping(nowMs);
    // After a pause of this node, the peer's heartbeats may still be unread.
    const silentMs = this.#previousPauseMs > HEARTBEAT_MS / 2 ? 0 : silenceToReportMs(this.#context, peer);
    if (!isLate && stalls === 0 && lapses === 0 && !isFlapping && silentMs === 0) return false;
    const { links } = this.#own;
    const at = index * codec.LINK_BYTES;
    const roundTripMs = isLate || stalls === 0 ? roundTrips.typicalMs : roundTrips.stallMs;
    writeU16(links, at, slot);
    writeU16(links, at + 2, Math.min(U16_MAX, Math.round(roundTripMs)));
    writeU32(links, at + 4, isLate ? ALWAYS : stalls);
    writeU32(links, at + 8, lapses);
    links[at + 12] = Number(isFlapping);
    writeU16(links, at + codec.LINK_SILENT, Math.min(U16_MAX, Math.ceil(silentMs)));
    return true;
  }

  /** Appends the `health` fields to a heartbeat for `peer`. */
  write(peer: Peer, frames: FrameWriter): void {
    const { syncWaitMs, storeMs, count, links } = this.#own;
    frames.u48(peer.roundTrips.takeProbe(this.#context.nowMs));
    frames.u8(Math.min(0xff, Math.round(this.#busyMs)));
    frames.u16(syncWaitMs);
    frames.u16(storeMs);
    frames.u8(count);
    frames.bytes(links, 0, count * codec.LINK_BYTES);
    if (this.#own.hasSizes) frames.bytes(this.#own.sizes, 0, codec.SIZES_BYTES);
  }

  /** Handles the `health` fields at `bytes[start]`. Returns false if they are malformed. */
  read(peer: Peer, sent: number, bytes: Uint8Array, start: number, end: number): boolean {
    const count = bytes[start + codec.HEALTH_COUNT] ?? 0;
    const after = start + codec.HEALTH_LINKS + count * codec.LINK_BYTES;
    if (after > end || count > codec.LINKS_MAX) return false;
    const { nowMs } = this.#context;
    const probe = codec.readOwnTime(bytes, start, nowMs);
    peer.roundTrips.onHeartbeat(sent, probe, bytes[start + codec.HEALTH_BUSY] as number, nowMs);
    if (!this.#received.has(peer)) this.#received.set(peer, new Report());
    const report = this.#received.get(peer) as Report;
    // An idle commander would evaluate a new fault up to a second later.
    if (count > report.count && this.#context.control.isCommander) this.#context.idle.wake();
    copyBytes(bytes, start + codec.HEALTH_LINKS, after, report.links, 0);
    for (let at = start + codec.HEALTH_LINKS; at < after; at += codec.LINK_BYTES) {
      const silentMs = readU16(bytes, at + codec.LINK_SILENT);
      if (silentMs > 0) onSilenceReported(this.#context, readU16(bytes, at), silentMs + peer.roundTrips.typicalMs / 2);
    }
    report.hasSizes = after + codec.SIZES_BYTES <= end;
    if (report.hasSizes) copyBytes(bytes, after, after + codec.SIZES_BYTES, report.sizes, 0);
    report.storeMs = readU16(bytes, start + codec.HEALTH_STORE);
    report.update(count, readU16(bytes, start + codec.HEALTH_SYNC_WAIT), nowMs);
    return true;
  }

  /** Returns the current report of the member in `slot`, or null if it has sent none recently. */
  of(slot: number): HealthReport | null {
    const { members, nowMs } = this.#context;
    const peer = members.peerOf(slot);
    const report = slot === members.self ? this.#own : peer && this.#received.get(peer);
    return report && nowMs - report.atMs < SILENCE_MS ? report.decode() : null;
  }

  /** Describes the memory of the member in `slot`, or returns null if its current process has not announced its limit yet. */
  memoryOf(slot: number, report: HealthReport | null): MemberMemory | null {
    const { members, memory, agreement } = this.#context;
    const peer = members.peerOf(slot);
    if (slot !== members.self && (peer === null || !agreement.hasAnnounced(peer))) return null;
    const limitBytes = peer?.memoryLimitBytes ?? memory.limits.writes;
    const offeredBytes = memory.spareBytesWhenEmpty(
      limitBytes,
      evictsKeys(this.#context.clusterMap?.settings.eviction),
    );
    // A member that has just joined has reported nothing, and holds nothing.
    if (!report?.sizes)
      return { limitBytes, freeBytes: offeredBytes, usedBytes: 0, largestBytes: null, isRejecting: false };
    const { freeKib, largestKib } = report.sizes;
    const freeBytes = freeKib > NONE_FREE_KIB ? freeKib * 1024 : 0;
    const usedBytes = freeBytes > 0 ? Math.max(0, offeredBytes - freeBytes) : Number.POSITIVE_INFINITY;
    return {
      limitBytes,
      freeBytes,
      usedBytes,
      largestBytes: largestKib * 1024,
      isRejecting: freeKib === REJECTING_KIB,
    };
  }
}
