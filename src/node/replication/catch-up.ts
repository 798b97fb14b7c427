/**
 * Bringing a follower that lacks more than the log has to where the log goes on (R21): its primary sends it a snapshot over
 * the bulk link, slice by slice, as fast as leaves requests undisturbed (H8); snapshot-receiver.ts puts it together. The log
 * behind the snapshot is kept meanwhile (followers.ts). One that cannot succeed is given up, and tried again later (H7).
 */
import { readU32 } from '../../base/bytes.ts';
import type { TimerHandle } from '../../base/ports.ts';
import { SNAP } from '../../protocol/opcode.ts';
import * as codec from '../../protocol/peer-codec.ts';
import { type Follower, FollowerState } from '../../replication/follower.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Peer } from '../peers/peer.ts';
import { StateSnapshot } from '../snapshot/state-snapshot.ts';
import { LONG_LOG_BYTES } from './followers.ts';
import type { Replicator } from './replicator.ts';
import { SLICES_MAX, SliceWindow } from './slice-window.ts';
import { SnapshotReceiver, STALLED_FILL_MS } from './snapshot-receiver.ts';

/** Snapshots that a node sends at a time. */
const SENDING_MAX = 2;
const SLICE_BYTES = 64 * 1024;
/** The wait after a snapshot that was given up; it doubles each time. */
const RETRY_MS = 1000;
const RETRY_MS_MAX = 60_000;

interface Sending {
  readonly number: number;
  readonly partition: PartitionPrimary;
  readonly follower: Follower;
  readonly peer: Peer;
  readonly position: number;
  readonly snapshot: StateSnapshot;
  readonly window: SliceWindow;
  /** When the slices on their way were sent. */
  readonly open: number[];
  /** Slices that the follower has taken, and when the last one was, or the snapshot began. */
  taken: number;
  progressAtMs: number;
  pause: TimerHandle | null;
  /** All slices have left. */
  sentAll: boolean;
}

/** When a follower may be sent a snapshot again, and how long it waits if that fails, too. */
interface Retry {
  readonly atMs: number;
  readonly nextMs: number;
}

export class CatchUp {
  /** Snapshots sent so far. */
  sent = 0;
  readonly #context: NodeContext;
  readonly #receiver: SnapshotReceiver;
  readonly #sending: Set<Sending> = new Set();
  readonly #windows: WeakMap<Peer, SliceWindow> = new WeakMap();
  readonly #retries: WeakMap<Follower, Retry> = new WeakMap();
  #lastNumber = 0;
  /** Where the next look begins: no partition waits for all those before it. */
  #from = 0;

  constructor(context: NodeContext, replicator: Replicator) {
    this.#context = context;
    this.#receiver = new SnapshotReceiver(context, replicator);
  }

  /** Snapshots installed here so far. */
  get installed(): number {
    return this.#receiver.installed;
  }

  /** When this node last received a slice of a snapshot, in monotonic milliseconds. */
  get lastSliceMs(): number {
    return this.#receiver.lastSliceMs;
  }

  /** The number of partitions that this node is assigned and has rejected for lack of memory. */
  get partitionsWithoutMemory(): number {
    return this.#receiver.partitionsWithoutMemory;
  }

  get bytes(): number {
    let { bytes } = this.#receiver;
    for (const { snapshot } of this.#sending) bytes += snapshot.bytes;
    return bytes;
  }

  // ---- at the primary

  /** To be called often: begins what is due, and ends what has no sense any more. */
  tick(): void {
    this.#receiver.tick();
    for (const one of [...this.#sending]) this.#look(one);
    const { primaries } = this.#context;
    for (let step = 0; step < primaries.length; step += 1) {
      if (this.#sending.size >= SENDING_MAX) return;
      const partition = primaries[this.#from] ?? null;
      this.#from = (this.#from + 1) % primaries.length;
      for (const follower of partition?.primary.followers ?? [])
        this.#beginFor(partition as PartitionPrimary, follower);
    }
  }

  #look(one: Sending): void {
    if (!this.#isWanted(one)) this.#end(one);
    else if (one.partition.log.first > one.position) this.#giveUp(one, 'writes come faster than it is copied');
    else if (this.#context.nowMs - one.progressAtMs > STALLED_FILL_MS)
      this.#giveUp(one, 'the receiver does not answer');
  }

  #isWanted({ partition, follower, peer }: Sending): boolean {
    const linked = this.#context.members.peerOf(follower.member) === peer && peer.bulk !== null;
    return linked && !partition.ended && follower.state === FollowerState.needsSnapshot;
  }

  #beginFor(partition: PartitionPrimary, follower: Follower): void {
    if (follower.state !== FollowerState.needsSnapshot || this.#sending.size >= SENDING_MAX) return;
    const peer = this.#context.members.peerOf(follower.member);
    if (peer === null || peer.bulk === null || !peer.healthy) return;
    for (const one of this.#sending) if (one.follower === follower) return;
    const retry = this.#retries.get(follower);
    if (retry !== undefined && this.#context.nowMs < retry.atMs) return;
    const window = this.#windows.get(peer) ?? new SliceWindow();
    this.#windows.set(peer, window);
    const { kept, state } = partition;
    const { epochs } = kept.replica;
    const head = {
      partition: partition.id,
      epoch: state.appliedEpoch,
      operation: state.appliedOperation,
      position: kept.applied,
      timeMs: partition.logTimeMs(),
      epochs: epochs.list.filter(({ start }) => start < kept.applied),
    };
    const snapshot = new StateSnapshot(state, head, (bytes) => this.#context.memory.reserveForCopy(bytes));
    this.#lastNumber = (this.#lastNumber + 1) >>> 0;
    const one: Sending = {
      number: this.#lastNumber,
      partition,
      follower,
      peer,
      position: kept.applied,
      snapshot,
      window,
      open: [],
      taken: 0,
      progressAtMs: this.#context.nowMs,
      pause: null,
      sentAll: false,
    };
    follower.snapshotAt = kept.applied;
    this.#sending.add(one);
    this.#context.log.write('debug', 'snapshot begun', {
      partition: partition.id,
      to: peer.name,
      keys: state.keys.size,
    });
    this.#send(one);
  }

  /** H8: writes stand still until it has come, or soon will; or it has failed before. */
  #isUrgent({ partition, follower }: Sending): boolean {
    return (
      partition.primary.frozen ||
      follower.mustHold ||
      partition.log.usedBytes > LONG_LOG_BYTES ||
      this.#retries.has(follower)
    );
  }

  #sendSoon(one: Sending): void {
    const pauseMs = this.#isUrgent(one) ? 0 : one.window.pauseMs;
    if (pauseMs === 0) return this.#send(one);
    one.pause ??= this.#context.ports.timers.after(pauseMs, () => {
      one.pause = null;
      this.#context.touch();
      if (this.#isWanted(one)) this.#send(one);
    });
  }

  #send(one: Sending): void {
    const { peer, snapshot, partition, number } = one;
    const slices = this.#isUrgent(one) ? SLICES_MAX : one.window.slices;
    // The first slice goes alone: the follower may refuse it.
    while (one.open.length < (one.taken === 0 ? 1 : slices) && !one.sentAll) {
      if (peer.bulk === null) return this.#end(one);
      const slice = snapshot.next(SLICE_BYTES);
      if (snapshot.failed)
        return this.#giveUp(one, 'this node lacks the memory for the keys that changed meanwhile; see --max-memory');
      if (slice === null) {
        one.sentAll = true;
        return;
      }
      one.open.push(this.#context.nowMs);
      const { frames } = peer.bulk;
      frames.begin(SNAP, 0);
      frames.u16(partition.id);
      frames.u32(partition.epoch);
      frames.u32(number);
      frames.bytes(slice, 0, slice.length);
      frames.end();
    }
  }

  #giveUp(one: Sending, message: string): void {
    const { follower, partition, peer } = one;
    const { log, nowMs } = this.#context;
    this.#end(one);
    const againInMs = this.#retries.get(follower)?.nextMs ?? RETRY_MS;
    this.#retries.set(follower, { atMs: nowMs + againInMs, nextMs: Math.min(RETRY_MS_MAX, 2 * againInMs) });
    // Once is usual: the receiver may know of a new primary before this node does.
    log.write(againInMs > RETRY_MS ? 'warn' : 'info', 'snapshot given up', {
      partition: partition.id,
      to: peer.name,
      message,
      againInMs,
    });
  }

  #end(one: Sending): void {
    one.pause?.cancel();
    one.snapshot.close();
    one.follower.snapshotAt = -1;
    this.#sending.delete(one);
  }

  /** A follower has taken a slice. False: malformed. */
  received(peer: Peer, bytes: Uint8Array, start: number, end: number): boolean {
    if (end - start < codec.SNAPPED_BYTES) return false;
    const number = readU32(bytes, start + codec.SNAP_NUMBER);
    for (const one of this.#sending) {
      if (one.number !== number || one.peer !== peer) continue;
      this.#goOn(one, bytes[start + codec.SNAPPED_STATUS] as number);
    }
    return true;
  }

  #goOn(one: Sending, status: number): void {
    if (status === codec.SnapStatus.more) return this.#taken(one);
    if (status === codec.SnapStatus.noMemory) return this.#giveUp(one, 'the receiver lacks the memory for it');
    // A refusal of the first slice has cost little: the follower is busy, say, and is asked again with the next tick.
    if (status !== codec.SnapStatus.installed && one.taken > 0)
      return this.#giveUp(one, 'the receiver has refused it; see its log');
    const { follower, partition, position, peer } = one;
    this.#end(one);
    if (status !== codec.SnapStatus.installed) return;
    this.sent += 1;
    this.#retries.delete(follower);
    // It may have said already what it holds now: that comes over another link.
    if (follower.state === FollowerState.needsSnapshot) {
      follower.state = FollowerState.unknown;
      follower.sent = position;
    }
    this.#context.log.write('debug', 'snapshot installed', { partition: partition.id, by: peer.name });
    partition.changed();
    this.tick();
  }

  #taken(one: Sending): void {
    const { nowMs } = this.#context;
    const sentAtMs = one.open.shift();
    if (sentAtMs === undefined) return;
    one.window.answered(nowMs - sentAtMs);
    one.taken += 1;
    one.progressAtMs = nowMs;
    this.#sendSoon(one);
  }

  // ---- at the follower

  /** A slice has come. False: malformed. */
  slice(peer: Peer, bytes: Uint8Array, start: number, end: number): boolean {
    return this.#receiver.slice(peer, bytes, start, end);
  }

  configured(partition: number): void {
    this.#receiver.configured(partition);
  }

  linkLost(peer: Peer): void {
    this.#receiver.linkLost(peer);
    this.#windows.delete(peer);
    for (const one of [...this.#sending]) if (one.peer === peer) this.#end(one);
  }
}
