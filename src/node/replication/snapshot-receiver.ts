/**
 * Snapshots at the follower (R21): each is put together beside what the follower has, and switched in at once. The receiver has
 * the last word on whether there is room (H6), and on how many come at a time (H8).
 */
import { readU16, readU32 } from '../../base/bytes.ts';
import { RECOVERY_VERSION } from '../../base/versions.ts';
import { KeyvalError } from '../../errors.ts';
import { SNPD } from '../../protocol/opcode.ts';
import * as codec from '../../protocol/peer-codec.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionBackup } from '../partition/partition-backup.ts';
import type { PartitionReplica } from '../partition/partition-replica.ts';
import type { Peer } from '../peers/peer.ts';
import { isLaterSlice, StateLoader } from '../snapshot/state-loader.ts';
import type { SnapshotHead } from '../snapshot/state-snapshot.ts';
import { CopyAllowance } from './copy-allowance.ts';
import type { Replicator } from './replicator.ts';

/** H7: a snapshot that has made no progress for so long is given up, at both ends. */
export const STALLED_FILL_MS = 30_000;
/** Snapshots that come at a time. One of which nothing came lately does not count. */
const LOADING_MAX = 4;
const LATELY_MS = 1000;
const WARN_AGAIN_MS = 10_000;

interface Loading {
  readonly number: number;
  readonly peer: Peer;
  readonly backup: PartitionBackup;
  readonly loader: StateLoader;
  /** The memory usage of the node up to which it may be loaded. */
  readonly limitBytes: number;
  heardAtMs: number;
}

export class SnapshotReceiver {
  installed = 0;
  lastSliceMs: number = Number.NEGATIVE_INFINITY;
  readonly #context: NodeContext;
  readonly #replicator: Replicator;
  /** By partition. */
  readonly #loading: Map<number, Loading> = new Map();
  readonly #allowance: CopyAllowance;
  /** Partitions whose last snapshot did not fit. */
  readonly #withoutMemory: Set<number> = new Set();
  #warnedAtMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: NodeContext, replicator: Replicator) {
    this.#context = context;
    this.#replicator = replicator;
    this.#allowance = new CopyAllowance(context);
  }

  get partitionsWithoutMemory(): number {
    return this.#withoutMemory.size;
  }

  get bytes(): number {
    let bytes = 0;
    for (const { loader } of this.#loading.values()) bytes += loader.bytes;
    return bytes;
  }

  tick(): void {
    this.#allowance.observe();
    for (const one of this.#loading.values())
      if (this.#context.nowMs - one.heardAtMs > STALLED_FILL_MS) this.#giveUp(one);
  }

  /** A slice has come. False: malformed. */
  slice(peer: Peer, bytes: Uint8Array, start: number, end: number): boolean {
    if (end - start < codec.SNAP_SLICE) return false;
    const partition = readU16(bytes, start + codec.SNAP_PARTITION);
    const configuration = readU32(bytes, start + codec.SNAP_CONFIGURATION);
    const number = readU32(bytes, start + codec.SNAP_NUMBER);
    const backup = this.#context.backups[partition] ?? null;
    const isFollowed = backup !== null && backup.epoch === configuration && backup.primaryMember === peer.slot;
    if (!isFollowed || !peer.isNamed) return this.#tell(peer, partition, configuration, number, codec.SnapStatus.again);
    this.lastSliceMs = this.#context.nowMs;
    const status = this.#take(peer, backup, number, bytes.slice(start + codec.SNAP_SLICE, end));
    return this.#tell(peer, partition, configuration, number, status);
  }

  #tell(peer: Peer, partition: number, configuration: number, number: number, status: number): true {
    const frames = peer.bulk?.frames;
    if (frames === undefined) return true;
    frames.begin(SNPD, 0);
    frames.u16(partition);
    frames.u32(configuration);
    frames.u32(number);
    frames.u8(status);
    frames.end();
    return true;
  }

  #take(peer: Peer, backup: PartitionBackup, number: number, slice: Uint8Array): number {
    const known = this.#loading.get(backup.id);
    const goesOn = known !== undefined && known.number === number && known.peer === peer && known.backup === backup;
    if (!goesOn && isLaterSlice(slice)) return codec.SnapStatus.again; // of one that was given up
    const loading = goesOn ? known : this.#begin(peer, backup, number);
    loading.heardAtMs = this.#context.nowMs;
    if (!goesOn && this.#isCrowded()) {
      this.#giveUp(loading);
      return codec.SnapStatus.again;
    }
    if (!this.#hasRoom(loading, slice.length)) return this.#reject(loading);
    try {
      loading.loader.take(slice);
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
    if (!loading.loader.done) return codec.SnapStatus.more;
    this.#loading.delete(backup.id);
    this.#withoutMemory.delete(backup.id);
    const isInstalled = this.#install(loading);
    this.#context.memory.remeasure();
    return isInstalled ? codec.SnapStatus.installed : codec.SnapStatus.again;
  }

  /** A node that is nearly full receives one snapshot at a time, because each lies beside the state that it replaces. */
  #isCrowded(): boolean {
    const { nowMs, memory } = this.#context;
    const most = memory.chargedBytes > memory.limits.spare ? 1 : LOADING_MAX;
    return [...this.#loading.values()].filter(({ heardAtMs }) => nowMs - heardAtMs < LATELY_MS).length > most;
  }

  /** The states that the current snapshots will replace count as free. */
  #hasRoom({ limitBytes }: Loading, bytes: number): boolean {
    let replacedBytes = 0;
    for (const { backup } of this.#loading.values()) replacedBytes += backup.kept.state.bytes;
    return this.#context.memory.admit(bytes, limitBytes + replacedBytes);
  }

  /** Gives a snapshot up for lack of memory, logs that, and returns the status for its sender. */
  #reject(loading: Loading): number {
    const { memory, settings, log, nowMs, clusterMap } = this.#context;
    if (nowMs - this.#warnedAtMs >= WARN_AGAIN_MS) {
      this.#warnedAtMs = nowMs;
      log.write('warn', 'no room for a copy of the partition: raise --max-memory, add a node or delete keys', {
        code: 'KV_OUT_OF_MEMORY',
        partition: loading.backup.id,
        usedBytes: memory.usedBytes,
        bytesMax: settings.memoryBytesMax,
      });
    }
    this.#withoutMemory.add(loading.backup.id);
    this.#giveUp(loading);
    memory.remeasure();
    const isUnderstood = (clusterMap?.settings.clusterVersion ?? 0) >= RECOVERY_VERSION;
    return isUnderstood ? codec.SnapStatus.noMemory : codec.SnapStatus.again;
  }

  #giveUp({ loader, backup }: Loading): void {
    loader.abandon();
    this.#loading.delete(backup.id);
  }

  #begin(peer: Peer, backup: PartitionBackup, number: number): Loading {
    this.#loading.get(backup.id)?.loader.abandon();
    const loader = new StateLoader(this.#context.arena, () => backup.kept.newState());
    const limitBytes = this.#allowance.limitFor(backup.id, peer.memoryFull);
    const loading: Loading = { number, peer, backup, loader, limitBytes, heardAtMs: this.#context.nowMs };
    this.#loading.set(backup.id, loading);
    return loading;
  }

  /** R21: switched in at once. False: it is not newer than what is here. */
  #install({ loader, backup }: Loading): boolean {
    const { head } = loader;
    const { kept } = backup;
    if (backup.ended || head === null || head.partition !== backup.id || head.position < kept.replica.commit) {
      loader.abandon();
      return false;
    }
    if (holdsAlready(kept, head)) loader.abandon();
    else {
      kept.replica.restart(head.position, head.epochs, head.timeMs, this.#context.nowMs);
      kept.switchTo(loader.state(), head.position);
      this.installed += 1;
    }
    backup.announce(this.#context.nowMs);
    this.#replicator.acknowledge(backup);
    return true;
  }

  /** The role for which a snapshot is being loaded is over. */
  configured(partition: number): void {
    const { backups, clusterMap, members } = this.#context;
    if (!backups[partition] || clusterMap?.partitions[partition]?.isr.includes(members.self))
      this.#withoutMemory.delete(partition);
    const loading = this.#loading.get(partition);
    if (loading?.backup.ended === true) this.#giveUp(loading);
  }

  linkLost(peer: Peer): void {
    for (const loading of this.#loading.values()) if (loading.peer === peer) this.#giveUp(loading);
  }
}

/**
 * R6: the log has come as far by itself while the snapshot was on its way, over another link: what was acknowledged behind
 * it is not given up for it.
 */
function holdsAlready({ replica }: PartitionReplica, { epoch, operation, position }: SnapshotHead): boolean {
  return replica.epochs.after(epoch, operation, replica.log.next) === position;
}
