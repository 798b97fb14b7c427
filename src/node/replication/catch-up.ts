/**
 * Sends snapshots to followers that are too far behind to catch up from the partition's log (R21).
 *
 * The primary sends a snapshot in slices over the bulk link, paced so that it does not delay client requests (H8).
 * snapshot-receiver.ts assembles the slices. Meanwhile, the primary retains the log entries that follow the snapshot
 * (write-pace.ts). A transfer that cannot finish is aborted and retried later (H7). A follower that has read the
 * partition from its local store receives only the keys that differ (S36).
 */

import zlib from 'node:zlib';
import { readU32 } from '../../base/bytes.ts';
import { origins } from '../../base/origins.ts';
import type { TimerHandle } from '../../base/ports.ts';
import { scaledLimit } from '../../cluster/cluster-map.ts';
import { SNAP } from '../../protocol/opcode.ts';
import * as codec from '../../protocol/peer-codec.ts';
import { type Follower, FollowerState } from '../../replication/follower.ts';
import { StateSnapshot } from '../../state/snapshot/state-snapshot.ts';
import type { NodeContext } from '../context.ts';
import type { CopyPreloader } from '../durable/copy-preloader.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Peer } from '../peers/peer.ts';
import { BaseQuestions, QUESTION } from './base-offers.ts';
import { LONG_LOG_BYTES } from './followers.ts';
import type { Replicator } from './replicator.ts';
import { SLICES_MAX, SliceWindow } from './slice-window.ts';
import { SnapshotReceiver, STALLED_FILL_MS } from './snapshot-receiver.ts';
import { WritePace } from './write-pace.ts';

/** The maximum number of snapshots that a node sends concurrently. */
const SENDING_MAX = 2;
/** The limit that replaces SENDING_MAX for snapshots of one slice, in a cluster with many partitions (H26). */
const SENDING_SMALL_MAX = 32;
const SLICE_BYTES = 64 * 1024;
/** The limit of the slices that wait in this process. The rest of a large window must be in the network (H9). */
const QUEUED_BYTES_MAX: number = SENDING_MAX * SLICES_MAX * SLICE_BYTES;
/** The interval at which a transfer checks whether the socket has accepted those slices. */
const QUEUED_PAUSE_MS = 2;
/**
 * The most slices that an uncompressed snapshot may have in flight. A snapshot that could have more is compressed,
 * because Linux limits a send buffer to 4 MiB by default.
 */
const PLAIN_SLICES_MAX = 48;
const FASTEST: zlib.ZstdOptions = { params: { [zlib.constants.ZSTD_c_compressionLevel]: 1 } };
/** The initial delay before an aborted snapshot is retried. It doubles with each failure. */
const RETRY_MS = 1000;
const RETRY_MS_MAX = 60_000;

interface Transfer {
  readonly number: number;
  readonly partition: PartitionPrimary;
  readonly follower: Follower;
  readonly peer: Peer;
  readonly position: number;
  readonly isSmall: boolean;
  readonly snapshot: StateSnapshot;
  readonly window: SliceWindow;
  readonly pace: WritePace;
  /** The send times of the unacknowledged slices, oldest first. */
  readonly open: number[];
  /**
   * The number of slices that the follower has acknowledged. `progressAtMs` is the time of the last acknowledgement, or
   * of the start of the transfer.
   */
  taken: number;
  progressAtMs: number;
  pause: TimerHandle | null;
  /** True once the last slice has been sent. */
  sentAll: boolean;
}

/**
 * The backoff state of a follower: the earliest time for the next snapshot, and the delay to use if that snapshot also
 * fails.
 */
interface Retry {
  readonly atMs: number;
  readonly nextMs: number;
}

export class CatchUp {
  /** The number of snapshots that this node has sent successfully. */
  sent = 0;
  /** The total size of the slices that this node has sent. */
  sentBytes = 0;
  /** Installs the snapshots that this node receives as a backup. */
  readonly receiver: SnapshotReceiver;
  readonly #context: NodeContext;
  readonly #bases: CopyPreloader | null;
  readonly #questions: BaseQuestions;
  readonly #sending: Set<Transfer> = new Set();
  readonly #paces: Set<WritePace> = new Set();
  readonly #windows: WeakMap<Peer, SliceWindow> = new WeakMap();
  readonly #retries: WeakMap<Follower, Retry> = new WeakMap();
  #lastNumber: number = origins.snapshot;
  /** The partition at which the next scan for lagging followers starts. It rotates so that no partition is starved. */
  #nextPartition = 0;

  constructor(context: NodeContext, replicator: Replicator, bases: CopyPreloader | null) {
    this.#context = context;
    this.receiver = new SnapshotReceiver(context, replicator, bases);
    this.#bases = bases;
    this.#questions = new BaseQuestions(context);
  }

  get bytes(): number {
    let bytes = this.receiver.bytes + this.#questions.bytes;
    for (const { snapshot } of this.#sending) bytes += snapshot.bytes;
    return bytes;
  }

  // ---- at the primary

  /**
   * Cancels snapshot transfers that are obsolete or stalled, and starts transfers for followers that need one. Call it
   * on every tick.
   */
  tick(): void {
    this.receiver.tick();
    this.#questions.tick();
    for (const transfer of [...this.#sending]) this.#checkTransfer(transfer);
    if (this.#paces.size > 0) this.#updatePaces();
    this.#startTransfers();
  }

  #updatePaces(): void {
    const long = [...this.#paces].filter(({ partition }) => partition.log.usedBytes > LONG_LOG_BYTES / 2);
    for (const pace of this.#paces) {
      if (pace.update(Math.max(1, long.length))) continue;
      this.#paces.delete(pace);
      pace.partition.paces.splice(pace.partition.paces.indexOf(pace), 1);
    }
  }

  #startTransfers(): void {
    const { primaries } = this.#context;
    let isBusy = this.#isBusy;
    for (let step = 0; !isBusy && step < Math.min(primaries.length, this.#context.idle.sweepLength); step += 1) {
      const partition = primaries[this.#nextPartition] ?? null;
      this.#nextPartition = (this.#nextPartition + 1) % primaries.length;
      const { size } = this.#sending;
      for (const follower of partition?.primary.followers ?? [])
        this.#startTransfer(partition as PartitionPrimary, follower);
      if (this.#sending.size > size) isBusy = this.#isBusy;
    }
  }

  /**
   * True if no further snapshot may start. Small snapshots take a round trip each, so more of them may be in flight. On
   * a long link, a snapshot that has been sent completely does not count, because it arrives before the next one
   * starts.
   */
  get #isBusy(): boolean {
    if (this.#sending.size < SENDING_MAX) return false;
    const { clusterMap } = this.#context;
    if (clusterMap === null || this.#sending.size >= SENDING_SMALL_MAX) return true;
    const active = [...this.#sending].filter(({ sentAll, window }) => !(sentAll && window.isLong));
    const large = active.filter(({ isSmall }) => !isSmall);
    return active.length >= scaledLimit(clusterMap, SENDING_MAX) || large.length >= SENDING_MAX;
  }

  #checkTransfer(transfer: Transfer): void {
    if (!this.#isWanted(transfer)) this.#end(transfer);
    else if (transfer.partition.log.first > transfer.position)
      this.#abort(transfer, 'writes arrive faster than the snapshot can be transferred');
    else if (this.#context.nowMs - transfer.progressAtMs > STALLED_FILL_MS)
      this.#abort(transfer, 'the receiver has stopped acknowledging the snapshot');
  }

  #isWanted({ partition, follower, peer }: Transfer): boolean {
    const linked = this.#context.members.peerOf(follower.member) === peer && peer.bulk !== null;
    return linked && !partition.ended && follower.state === FollowerState.needsSnapshot;
  }

  /**
   * Returns whether the transfer may take its next step, and ends it if it is obsolete. A follower that reconnects can
   * need the snapshot again before the next tick, and nothing would resume a transfer that had only skipped its step.
   */
  #continueOrEnd(transfer: Transfer): boolean {
    if (!this.#sending.has(transfer) || transfer.sentAll) return false;
    if (this.#isWanted(transfer)) return true;
    this.#end(transfer);
    return false;
  }

  #startTransfer(partition: PartitionPrimary, follower: Follower): void {
    if (follower.state !== FollowerState.needsSnapshot || this.#isBusy) return;
    const peer = this.#context.members.peerOf(follower.member);
    if (peer === null || peer.bulk === null || !peer.healthy) return;
    for (const transfer of this.#sending) if (transfer.follower === follower) return;
    const retry = this.#retries.get(follower);
    if (retry !== undefined && this.#context.nowMs < retry.atMs) return;
    const offer = this.#questions.takeOffer(partition, follower, peer.bulk);
    if (offer === undefined) return;
    const window = this.#windows.get(peer) ?? new SliceWindow();
    this.#windows.set(peer, window);
    window.observeHeartbeats(peer.roundTrips.floorMs);
    const { replica, state } = partition;
    const { epochs } = replica.core;
    const head = {
      partition: partition.id,
      epoch: state.appliedEpoch,
      operation: state.appliedOperation,
      position: replica.applied,
      timeMs: partition.logTimeMs(),
      epochs: epochs.list.filter(({ start }) => start < replica.applied),
    };
    const base = offer && { ...offer, ownDigest: this.#bases?.digestOf(partition.id, state.keys) ?? null };
    const { memory } = this.#context;
    const unsettled = replica.durable?.unsettledChanges() ?? null;
    const snapshot = new StateSnapshot(state, head, (bytes) => memory.reserveForCopy(bytes), base, unsettled);
    this.#lastNumber = (this.#lastNumber % 0xffff_ffff) + 1;
    follower.snapshotAt = replica.applied;
    const transfer: Transfer = {
      number: this.#lastNumber,
      partition,
      follower,
      peer,
      position: replica.applied,
      isSmall: state.bytes < SLICE_BYTES,
      snapshot,
      window,
      pace: new WritePace(this.#context, partition, follower, snapshot),
      open: [],
      taken: 0,
      progressAtMs: this.#context.nowMs,
      pause: null,
      sentAll: false,
    };
    this.#paces.add(transfer.pace);
    partition.paces.push(transfer.pace);
    this.#sending.add(transfer);
    this.#context.log.write('debug', 'snapshot begun', {
      partition: partition.id,
      to: peer.name,
      keys: state.keys.size,
    });
    if (snapshot.isPreparing) this.#prepareSoon(transfer);
    else this.#send(transfer);
  }

  /** Compares the keys with the follower's base copy, one step per event-loop turn, and then starts sending. */
  #prepareSoon(transfer: Transfer): void {
    this.#context.ports.timers.atTurnEnd(() => {
      if (!this.#continueOrEnd(transfer)) return;
      transfer.snapshot.prepare();
      transfer.progressAtMs = this.#context.touch();
      transfer.pace.onProgress();
      if (transfer.snapshot.isPreparing) this.#prepareSoon(transfer);
      else this.#send(transfer);
    });
  }

  /**
   * Returns whether the snapshot should be sent at full speed: writes are blocked until it arrives, they soon will be,
   * or an earlier attempt failed (H8).
   */
  #isUrgent({ partition, follower, pace }: Transfer): boolean {
    return (
      partition.primary.frozen ||
      follower.mustHold ||
      pace.isExceeded ||
      partition.log.usedBytes > LONG_LOG_BYTES ||
      this.#retries.has(follower)
    );
  }

  #sendSoon(transfer: Transfer): void {
    const pauseMs = this.#isUrgent(transfer) ? 0 : transfer.window.pauseMs;
    if (pauseMs === 0) this.#send(transfer);
    else this.#sendAfter(transfer, pauseMs);
  }

  #sendAfter(transfer: Transfer, pauseMs: number): void {
    transfer.pause ??= this.#context.ports.timers.after(pauseMs, () => {
      transfer.pause = null;
      this.#context.touch();
      if (this.#continueOrEnd(transfer)) this.#send(transfer);
    });
  }

  /** Returns how many unacknowledged slices a transfer may have. */
  #allowedSlices(transfer: Transfer): number {
    const { window, taken } = transfer;
    // The follower may reject the snapshot, which is worth a round trip to find out unless that takes long.
    if (taken === 0 && !(window.isLong && window.isAccepting)) return 1;
    let { slices } = window;
    for (const other of this.#sending)
      if (window.isLong && other !== transfer && other.window === window) slices -= other.open.length;
    return Math.max(slices, this.#isUrgent(transfer) && taken > 0 ? SLICES_MAX : 1);
  }

  #send(transfer: Transfer): void {
    const { peer, snapshot, partition, number } = transfer;
    const slices = this.#allowedSlices(transfer);
    const isCompressed = Math.min(transfer.window.slices, partition.state.bytes / SLICE_BYTES) > PLAIN_SLICES_MAX;
    // A compressed slice counts with its original size, which limits the work of one call.
    let queuedBytes = peer.bulk?.frames.queuedBytes ?? 0;
    while (transfer.open.length < slices && !transfer.sentAll) {
      if (peer.bulk === null) return this.#end(transfer);
      if (transfer.open.length > 0 && queuedBytes >= QUEUED_BYTES_MAX)
        return this.#sendAfter(transfer, QUEUED_PAUSE_MS);
      const slice = snapshot.next(SLICE_BYTES);
      if (snapshot.failed)
        return this.#abort(
          transfer,
          'this node has too little memory to retain the keys that changed during the snapshot; raise --max-memory',
        );
      transfer.sentAll = snapshot.hasEnded;
      if (slice === null) return;
      if (transfer.sentAll && transfer.window.isLong)
        this.#context.ports.timers.atTurnEnd(() => this.#startTransfers());
      const body = isCompressed ? zlib.zstdCompressSync(slice, FASTEST) : slice;
      queuedBytes += slice.length;
      this.sentBytes += body.length;
      transfer.open.push(this.#context.nowMs);
      const { frames } = peer.bulk;
      codec.beginNamed(frames, SNAP, isCompressed ? codec.SNAP_COMPRESSED : 0, partition.id, partition.epoch);
      frames.u32(number);
      frames.bytes(body, 0, body.length);
      frames.end();
    }
  }

  #abort(transfer: Transfer, message: string): void {
    const { follower, partition, peer } = transfer;
    const { log, nowMs } = this.#context;
    this.#end(transfer);
    const againInMs = this.#retries.get(follower)?.nextMs ?? RETRY_MS;
    this.#retries.set(follower, { atMs: nowMs + againInMs, nextMs: Math.min(RETRY_MS_MAX, 2 * againInMs) });
    // A single failure is normal, because the receiver may learn about a new primary before this node does.
    log.write(againInMs > RETRY_MS ? 'warn' : 'info', 'snapshot given up', {
      partition: partition.id,
      to: peer.name,
      message,
      againInMs,
    });
  }

  #end(transfer: Transfer): void {
    transfer.pause?.cancel();
    transfer.snapshot.close();
    transfer.follower.snapshotAt = -1;
    this.#sending.delete(transfer);
  }

  /** Handles a follower's reply to a snapshot slice (SNPD). Returns false if the frame is malformed. */
  received(peer: Peer, bytes: Uint8Array, start: number, end: number): boolean {
    if (end - start < codec.SNAPPED_BYTES) return false;
    const number = readU32(bytes, start + codec.SNAP_NUMBER);
    const answered = number === QUESTION ? this.#questions.onReply(peer, bytes, start, end) : null;
    if (answered !== null) this.#startTransfer(...answered);
    for (const transfer of this.#sending) {
      if (transfer.number !== number || transfer.peer !== peer) continue;
      this.#onSliceStatus(transfer, bytes[start + codec.SNAPPED_STATUS] as number);
    }
    return true;
  }

  #onSliceStatus(transfer: Transfer, status: number): void {
    const isAccepted = status === codec.SnapStatus.more || status === codec.SnapStatus.installed;
    if (transfer.taken === 0 || !isAccepted) transfer.window.isAccepting = isAccepted;
    if (status === codec.SnapStatus.more) return this.#onSliceAcknowledged(transfer);
    if (status === codec.SnapStatus.noMemory)
      return this.#abort(transfer, 'the receiver has too little memory for the snapshot');
    // A rejected first slice is cheap and may only mean that the follower is busy, so it is retried on the next tick
    // without backoff.
    if (status !== codec.SnapStatus.installed && transfer.taken > 0)
      return this.#abort(transfer, 'the receiver rejected the snapshot; see the log of that node');
    const { follower, partition, position, peer } = transfer;
    this.#end(transfer);
    if (status !== codec.SnapStatus.installed) return;
    this.sent += 1;
    transfer.pace.onProgress();
    this.#retries.delete(follower);
    // The follower's new log position arrives over the control link, so it may have been processed already.
    if (follower.state === FollowerState.needsSnapshot) {
      follower.state = FollowerState.unknown;
      follower.sent = position;
    }
    this.#context.log.write('debug', 'snapshot installed', {
      partition: partition.id,
      by: peer.name,
      isDifferential: transfer.snapshot.isDifferential,
    });
    partition.changed();
    this.tick();
  }

  #onSliceAcknowledged(transfer: Transfer): void {
    const { nowMs } = this.#context;
    transfer.progressAtMs = nowMs;
    transfer.pace.onProgress();
    const sentAtMs = transfer.open.shift();
    if (sentAtMs === undefined) return; // The follower has all slices, and is removing obsolete keys (S36).
    transfer.window.answered(nowMs - sentAtMs);
    transfer.taken += 1;
    if (!transfer.window.isLong) return this.#sendSoon(transfer);
    for (const other of this.#sending)
      if (other.window === transfer.window && !other.snapshot.isPreparing && this.#continueOrEnd(other))
        this.#sendSoon(other);
  }

  // ---- at the follower

  configured(partition: number): void {
    this.receiver.configured(partition);
  }

  linkLost(peer: Peer): void {
    this.receiver.linkLost(peer);
    this.#windows.delete(peer);
    for (const transfer of [...this.#sending]) if (transfer.peer === peer) this.#end(transfer);
  }
}
