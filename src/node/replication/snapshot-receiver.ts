/**
 * Receives partition snapshots on a follower (R21). Each snapshot is loaded alongside the current state, as long as
 * both fit, and then swapped in atomically. The receiver decides whether a snapshot fits in memory (H6) and how many
 * snapshots it accepts concurrently (H8).
 */

import zlib from 'node:zlib';
import { readU16, readU32 } from '../../base/bytes.ts';
import { scaledLimit } from '../../cluster/cluster-map.ts';
import { electorateOf } from '../../cluster/electorate.ts';
import { KeyvalError } from '../../errors.ts';
import { fullText } from '../../protocol/error-texts.ts';
import { FRAME_LENGTH_MAX } from '../../protocol/limits.ts';
import { SNPD } from '../../protocol/opcode.ts';
import * as codec from '../../protocol/peer-codec.ts';
import { isLaterSlice, StateLoader } from '../../state/snapshot/state-loader.ts';
import type { SnapshotHead } from '../../state/snapshot/state-snapshot.ts';
import type { NodeContext } from '../context.ts';
import type { CopyPreloader } from '../durable/copy-preloader.ts';
import type { PartitionBackup } from '../partition/partition-backup.ts';
import type { PartitionReplica } from '../partition/partition-replica.ts';
import type { Peer } from '../peers/peer.ts';
import { BaseReplies } from './base-offers.ts';
import { CopyAllowance, type CopyLimit } from './copy-allowance.ts';
import type { Replicator } from './replicator.ts';
import { TemporaryReplicas } from './temporary-replicas.ts';

/** Both the sender and the receiver abort a snapshot transfer that has made no progress for this long (H7). */
export const STALLED_FILL_MS = 30_000;
/**
 * The maximum number of snapshots that a node receives concurrently. A transfer that has been idle for IDLE_MS does
 * not count.
 */
const LOADING_MAX = 4;
const IDLE_MS = 1000;
const WARN_AGAIN_MS = 10_000;
/** How long a slice waits for a cache to evict keys, and the interval at which it checks the memory. */
const EVICTION_WAIT_MS = 2000;
const EVICTION_CHECK_MS = 5;

interface Loading {
  readonly number: number;
  readonly peer: Peer;
  readonly backup: PartitionBackup;
  readonly loader: StateLoader;
  /** The threshold above which this snapshot is rejected. */
  readonly limit: CopyLimit;
  /** The slices that wait for memory. They are unacknowledged, so the sender's window limits their number. */
  readonly waiting: Uint8Array[];
  readonly startedAtMs: number;
  heardAtMs: number;
}

function usesReserve(limit: CopyLimit): limit is 'recovery' | 'emergency' {
  return limit === 'recovery' || limit === 'emergency';
}

export class SnapshotReceiver {
  /** The number of snapshots that this node has received and installed. */
  installed = 0;
  /** True if the arena, and not --max-memory, caused the latest rejection of a snapshot. */
  isLimitedByArena = false;
  readonly temporary: TemporaryReplicas;
  readonly #context: NodeContext;
  readonly #replicator: Replicator;
  /** The snapshots being received, by partition ID. */
  readonly #loading: Map<number, Loading> = new Map();
  readonly #allowance: CopyAllowance;
  readonly #bases: CopyPreloader | null;
  readonly #baseReplies: BaseReplies;
  /** The partitions whose last snapshot did not fit in memory. */
  readonly #withoutMemory: Set<number> = new Set();
  #warnedAtMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: NodeContext, replicator: Replicator, bases: CopyPreloader | null) {
    this.#bases = bases;
    this.#baseReplies = new BaseReplies(bases);
    this.#context = context;
    this.#replicator = replicator;
    this.#allowance = new CopyAllowance(context);
    this.temporary = new TemporaryReplicas(context, this.#loading);
  }

  /** The partitions assigned to this node whose last snapshot it rejected for lack of memory. */
  get partitionsWithoutMemory(): ReadonlySet<number> {
    return this.#withoutMemory;
  }

  get bytes(): number {
    let bytes = 0;
    for (const { loader } of this.#loading.values()) bytes += loader.bytes;
    return bytes;
  }

  tick(): void {
    this.#allowance.observe();
    this.#baseReplies.tick();
    for (const one of this.#loading.values())
      if (this.#context.nowMs - one.heardAtMs > STALLED_FILL_MS) this.#abort(one);
  }

  /** Handles an incoming snapshot slice (SNAP) and replies with a status. Returns false if the frame is malformed. */
  slice(peer: Peer, bytes: Uint8Array, start: number, end: number, messageId: number): boolean {
    if (end - start < codec.SNAP_SLICE) return false;
    const partition = readU16(bytes, start + codec.SNAP_PARTITION);
    const configuration = readU32(bytes, start + codec.SNAP_CONFIGURATION);
    const number = readU32(bytes, start + codec.SNAP_NUMBER);
    const backup = this.#context.backups[partition] ?? null;
    const isFollowed = backup !== null && backup.epoch === configuration && backup.primaryMember === peer.slot;
    if (!isFollowed || !peer.isNamed)
      return this.#replyStatus(peer, partition, configuration, number, codec.SnapStatus.again);
    if (end - start === codec.SNAP_SLICE) {
      this.#baseReplies.onQuestion(peer, partition, configuration);
      return true;
    }
    const body = bytes.subarray(start + codec.SNAP_SLICE, end);
    const slice = messageId === codec.SNAP_COMPRESSED ? decompress(body) : body;
    if (slice === null) return false;
    const status = this.#receiveSlice(peer, backup, number, new Uint8Array(slice));
    return status === null || this.#replyStatus(peer, partition, configuration, number, status);
  }

  #replyStatus(peer: Peer, partition: number, configuration: number, number: number, status: number): true {
    const frames = peer.bulk?.frames;
    if (frames === undefined) return true;
    codec.beginNamed(frames, SNPD, 0, partition, configuration);
    frames.u32(number);
    frames.u8(status);
    frames.end();
    return true;
  }

  /** Loads one slice of a snapshot, and returns the status for the primary, or null if the slice must wait. */
  #receiveSlice(peer: Peer, backup: PartitionBackup, number: number, slice: Uint8Array): number | null {
    const known = this.#loading.get(backup.id);
    const isContinuation =
      known !== undefined && known.number === number && known.peer === peer && known.backup === backup;
    if (!isContinuation && isLaterSlice(slice)) return codec.SnapStatus.again; // The slice belongs to an aborted snapshot.
    const loading = isContinuation ? known : this.#begin(peer, backup, number);
    loading.heardAtMs = this.#context.nowMs;
    if (!isContinuation && this.#hasTooManyTransfers()) {
      this.#abort(loading);
      return codec.SnapStatus.again;
    }
    if (loading.waiting.length === 0) {
      if (this.#hasMemory(loading, slice.length)) return this.#advance(loading, () => loading.loader.take(slice));
      const { memory, nowMs } = this.#context;
      // Temporary replicas raise the level of eviction almost to the limit, so a snapshot easily outruns the evictions.
      if (!memory.isEvicting || memory.temporaryBytes === 0 || !usesReserve(loading.limit))
        return this.#reject(loading);
      this.#resumeSoon(loading, nowMs + EVICTION_WAIT_MS);
    }
    loading.waiting.push(slice);
    return null;
  }

  /** Loads the waiting slices as memory becomes free. It rejects the snapshot if the first still waits at `untilMs`. */
  #resumeSoon(loading: Loading, untilMs: number): void {
    const { peer, backup, loader, number, waiting } = loading;
    const reply = (status: number): void => void this.#replyStatus(peer, backup.id, backup.epoch, number, status);
    this.#context.ports.timers.after(EVICTION_CHECK_MS, () => {
      const nowMs = this.#context.touch();
      this.#context.ports.turn.wake();
      for (let deadlineMs = untilMs; waiting.length > 0; deadlineMs = nowMs + EVICTION_WAIT_MS) {
        if (this.#loading.get(backup.id) !== loading) return reply(codec.SnapStatus.again);
        loading.heardAtMs = nowMs;
        if (this.#hasMemory(loading, (waiting[0] as Uint8Array).length))
          reply(this.#advance(loading, () => loader.take(waiting.shift() as Uint8Array)));
        else return nowMs < deadlineMs ? this.#resumeSoon(loading, deadlineMs) : reply(this.#reject(loading));
      }
    });
  }

  /** Runs the loader's remaining work, one step per event-loop turn, and reports each step as progress (S36). */
  #finishSoon(loading: Loading): number {
    const { peer, backup, loader, number } = loading;
    this.#context.ports.timers.atTurnEnd(() => {
      if (!loader.isFinishing) return;
      loading.heardAtMs = this.#context.touch();
      const status = this.#advance(loading, () => loader.finishStep());
      this.#replyStatus(peer, backup.id, backup.epoch, number, status);
    });
    return codec.SnapStatus.more;
  }

  /** Runs a step of the loader, and installs the snapshot if that completes it. */
  #advance(loading: Loading, step: () => void): number {
    const { peer, backup } = loading;
    try {
      step();
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      this.#loading.delete(backup.id);
      this.#context.log.write('warn', 'snapshot given up', {
        partition: backup.id,
        from: peer.name,
        message: error.message,
      });
      return codec.SnapStatus.again;
    }
    // A differential snapshot has taken the base copy in its first slice, and a complete one makes it useless.
    this.#bases?.discard(backup.id);
    if (loading.loader.isFinishing) return this.#finishSoon(loading);
    if (!loading.loader.done) return this.#freeMemoryFor(loading);
    this.#loading.delete(backup.id);
    this.#withoutMemory.delete(backup.id);
    const isInstalled = this.#install(loading);
    // A measurement visits every partition, so a node with many small ones measures only after several (H26).
    const { clusterMap, memory } = this.#context;
    if (!isInstalled || clusterMap === null || this.installed % scaledLimit(clusterMap, 1) === 0) memory.remeasure();
    return isInstalled ? codec.SnapStatus.installed : codec.SnapStatus.again;
  }

  /**
   * Returns whether too many snapshots are being received. A nearly full node accepts only one at a time, because each
   * needs memory in addition to the state that it replaces.
   */
  #hasTooManyTransfers(): boolean {
    const { nowMs, memory } = this.#context;
    const limit = memory.chargedBytes + memory.temporaryBytes > memory.limits.spare ? 1 : LOADING_MAX;
    return [...this.#loading.values()].filter(({ heardAtMs }) => nowMs - heardAtMs < IDLE_MS).length > limit;
  }

  /**
   * Reserves `bytes` for a snapshot and returns whether they fit. The partition states that incoming snapshots will
   * replace count as free memory, and so does the part of the reserve that the partition may use temporarily.
   */
  #hasMemory({ limit, backup: { id } }: Loading, bytes: number): boolean {
    const { memory } = this.#context;
    // Without --max-memory, all thresholds are infinite, so `admit` cannot tell which one applies to the arena.
    if (!usesReserve(limit) && memory.arenaBytes > memory.arenaLimits[limit]) return false;
    let replacedBytes = usesReserve(limit) ? 0 : this.temporary.extraBytesFor(id);
    for (const { backup } of this.#loading.values()) {
      // `admit` already leaves the ordered indexes out of the recovery limits.
      replacedBytes += backup.replica.state.bytes - backup.replica.state.keys.orderBytes;
    }
    return memory.admitReplica(bytes, memory.limits[limit], replacedBytes);
  }

  /** Discards the state that an unfinished snapshot replaces if both do not fit. Returns the status for the primary. */
  #freeMemoryFor(loading: Loading): number {
    const { memory, log, nowMs, clusterMap, members } = this.#context;
    const { backup } = loading;
    if (backup.replica.core.isEmpty || !isOutdated(loading)) return codec.SnapStatus.more;
    if (memory.arenaBytes < memory.arenaLimits.spare && memory.admitReplica(0, memory.limits.twoStates))
      return codec.SnapStatus.more;
    // Stale reads and a forced recovery rely on this node's cluster map, so it must show the removal first.
    const entry = clusterMap?.partitions[backup.id];
    if (entry === undefined || electorateOf(entry).includes(members.self)) {
      this.#abort(loading);
      return codec.SnapStatus.again;
    }
    log.write('info', 'outdated replica discarded to free memory for its snapshot', { partition: backup.id });
    backup.replica.forget();
    backup.announce(nowMs);
    this.#replicator.acknowledge(backup);
    memory.remeasure();
    return codec.SnapStatus.more;
  }

  /** Aborts a snapshot for lack of memory, logs a warning and returns the status to send to the primary. */
  #reject(loading: Loading): number {
    const { memory, settings, log, nowMs } = this.#context;
    this.isLimitedByArena = memory.isLimitedByArena;
    if (nowMs - this.#warnedAtMs >= WARN_AGAIN_MS) {
      this.#warnedAtMs = nowMs;
      const remedy = this.isLimitedByArena
        ? `this node ${fullText('arena')}`
        : 'raise --max-memory, add a node or delete keys';
      log.write('warn', `no room for a copy of the partition: ${remedy}`, {
        code: 'KV_OUT_OF_MEMORY',
        partition: loading.backup.id,
        usedBytes: memory.usedBytes,
        bytesMax: settings.memoryBytesMax,
      });
    }
    this.#bases?.discardAll();
    this.#withoutMemory.add(loading.backup.id);
    this.#abort(loading);
    memory.remeasure();
    return codec.SnapStatus.noMemory;
  }

  #abort({ loader, backup }: Loading): void {
    loader.abandon();
    this.#loading.delete(backup.id);
  }

  #begin(peer: Peer, backup: PartitionBackup, number: number): Loading {
    this.#loading.get(backup.id)?.loader.abandon();
    const loader = new StateLoader(
      this.#context.arena,
      () => backup.replica.newState(),
      () => this.#bases?.take(backup.id) ?? null,
    );
    const limit = this.#allowance.limitFor(backup.id, peer);
    const { nowMs } = this.#context;
    const loading: Loading = { number, peer, backup, loader, limit, waiting: [], startedAtMs: nowMs, heardAtMs: nowMs };
    this.#loading.set(backup.id, loading);
    return loading;
  }

  /**
   * Atomically replaces the backup's state with the loaded snapshot (R21). Returns false if the snapshot is outdated or
   * the backup role has ended.
   */
  #install({ loader, backup, startedAtMs }: Loading): boolean {
    const { head } = loader;
    const { replica } = backup;
    if (backup.ended || head === null || head.partition !== backup.id || head.position < replica.core.commit) {
      loader.abandon();
      return false;
    }
    if (logContainsSnapshot(replica, head)) loader.abandon();
    else {
      replica.core.restart(head.position, head.epochs, head.timeMs, this.#context.nowMs);
      replica.switchTo(loader.state(), head.position);
      if (loader.unsettled !== null) replica.durable?.inherit(loader.unsettled, startedAtMs);
      this.installed += 1;
    }
    backup.announce(this.#context.nowMs);
    this.#replicator.acknowledge(backup);
    return true;
  }

  /** Handles a change of the partition's configuration. Aborts the incoming snapshot if its backup role has ended. */
  configured(partition: number): void {
    const { backups, clusterMap, members } = this.#context;
    if (!backups[partition] || clusterMap?.partitions[partition]?.isr.includes(members.self))
      this.#withoutMemory.delete(partition);
    const loading = this.#loading.get(partition);
    if (loading?.backup.ended === true) this.#abort(loading);
  }

  linkLost(peer: Peer): void {
    for (const loading of this.#loading.values()) if (loading.peer === peer) this.#abort(loading);
  }
}

/**
 * Returns whether the backup lacks the snapshot's last entry. That entry is committed, so the backup is then outside
 * the electorate, which its own cluster map cannot prove.
 */
function isOutdated({ backup: { id, replica, ended }, loader: { head } }: Loading): boolean {
  if (ended || head?.partition !== id) return false;
  return head.position >= replica.core.commit && !logContainsSnapshot(replica, head);
}

/**
 * Returns whether the replica's log already contains the snapshot's last entry. Entries arrive over a different link,
 * so the log can catch up during the transfer. Installing the snapshot would then discard entries that were already
 * acknowledged (R6).
 */
function logContainsSnapshot({ core }: PartitionReplica, { epoch, operation, position }: SnapshotHead): boolean {
  return core.epochs.after(epoch, operation, core.log.next) === position;
}

/** Decompresses a slice. Returns null if it is corrupt or too large. */
function decompress(slice: Uint8Array): Uint8Array | null {
  try {
    return zlib.zstdDecompressSync(slice, { maxOutputLength: FRAME_LENGTH_MAX });
  } catch {
    return null;
  }
}
