/**
 * Sends replication traffic at the end of each event-loop turn: new log entries from primaries to their followers
 * (APND), and acknowledgements from backups to their primaries (ACKN). Both are batched per peer and encoded directly
 * into the link's frame writer.
 */
import { COPY_WORDS_BYTES_MAX, copyBytes, copyWords, viewOf, writeU48 } from '../../base/bytes.ts';
import { FixedQueue } from '../../base/fixed-queue.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { ACKN, APND } from '../../protocol/opcode.ts';
import * as codec from '../../protocol/peer-codec.ts';
import { AcceptStatus } from '../../replication/backup.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import { type Follower, FollowerState } from '../../replication/follower.ts';
import type { EntryLocation } from '../../replication/replication-log.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionBackup } from '../partition/partition-backup.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Peer } from '../peers/peer.ts';
import type { LargeWrites } from './large-writes.ts';

/**
 * The size above which a batch is closed and a new one is started, so that frames stay well below the frame size limit.
 */
const BATCH_BYTES_MAX = 256 * 1024;
/** If more than this many bytes are queued on a link, the remaining entries wait for a later event-loop turn. */
export const IN_FLIGHT_BYTES_MAX: number = 8 * 1024 * 1024;
/** The longest time for which a deferred entry waits for others to share its batch. */
export const DEFERRAL_MS_MAX = 5;

/** Up to this size, records are copied from one follower's batch to another's without a temporary view. */
const SHARED_WORDS_BYTES_MAX = 1024;

export class Replicator {
  readonly #context: NodeContext;
  readonly #incarnation: Uint8Array;
  readonly #largeWrites: LargeWrites;
  readonly #changed: FixedQueue<PartitionPrimary> = new FixedQueue();
  readonly #toAcknowledge: FixedQueue<PartitionBackup> = new FixedQueue();
  #hasDeferralTimer = false;
  #deferredAtMs = 0;
  #batchBytesMax: number = BATCH_BYTES_MAX;
  /** While a partition is sent, the writer that ends with its records, their first log position and their offset. */
  #encodedIn: FrameWriter | null = null;
  #encodedFrom = 0;
  #encodedStart = 0;

  constructor(context: NodeContext, largeWrites: LargeWrites) {
    this.#context = context;
    this.#incarnation = context.incarnation;
    this.#largeWrites = largeWrites;
  }

  /** Schedules the partition's new log entries to be sent at the end of the event-loop turn. */
  replicate(partition: PartitionPrimary): void {
    this.#markChanged(partition);
    const { turn } = this.#context.ports;
    turn.work += 1;
    turn.hold();
    turn.wake();
  }

  /** Lets the partition's new log entries wait until this node sends something else, for at most `DEFERRAL_MS_MAX`. */
  defer(partition: PartitionPrimary): void {
    if (!this.pending) this.#deferredAtMs = this.#context.nowMs;
    this.#markChanged(partition);
    if (this.#hasDeferralTimer) return;
    this.#hasDeferralTimer = true;
    this.#context.ports.timers.after(DEFERRAL_MS_MAX, this.#onDeferralEnd);
  }

  readonly #onDeferralEnd = (): void => {
    // The entries for which the timer was started have usually been sent, and newer ones may still wait.
    const leftMs = Math.floor(this.#deferredAtMs + DEFERRAL_MS_MAX - this.#context.touch());
    this.#hasDeferralTimer = this.pending && leftMs > 0;
    if (this.#hasDeferralTimer) this.#context.ports.timers.after(leftMs, this.#onDeferralEnd);
    else if (this.pending) this.#context.ports.turn.wake();
  };

  #markChanged(partition: PartitionPrimary): void {
    if (partition.dirty) return;
    partition.dirty = true;
    this.#changed.push(partition);
  }

  /** Schedules an acknowledgement to the partition's primary for the end of the event-loop turn. */
  acknowledge(partition: PartitionBackup): void {
    this.#context.ports.turn.wake();
    if (partition.dirty) return;
    partition.dirty = true;
    this.#toAcknowledge.push(partition);
  }

  /** True if some partition still has entries to send, for example because a link was full. */
  get pending(): boolean {
    return this.#changed.size > 0;
  }

  endOfTurn(): void {
    if (this.#changed.size > 0) this.#sendEntries();
    if (this.#toAcknowledge.size > 0) this.#sendAcknowledgements();
  }

  /** Sends the new entries of all partitions immediately. With `inOneFrame`, no batch is divided (R32). */
  sendNow(inOneFrame = false): void {
    if (inOneFrame) this.#batchBytesMax = Number.POSITIVE_INFINITY;
    if (this.#changed.size > 0) this.#sendEntries();
    this.#batchBytesMax = BATCH_BYTES_MAX;
  }

  /** Returns true if each follower that must hold the partition's entries has been sent all, and can be sent a wave. */
  isFlowing({ primary, log }: PartitionPrimary): boolean {
    return primary.followers.every(({ mustHold, state, sent, member }) => {
      const queuedBytes = this.#context.members.peerOf(member)?.control?.frames.queuedBytes ?? IN_FLIGHT_BYTES_MAX;
      return (
        !mustHold || (state === FollowerState.following && sent === log.next && 2 * queuedBytes < IN_FLIGHT_BYTES_MAX)
      );
    });
  }

  #sendEntries(): void {
    const changed = this.#changed;
    // A partition that is queued again during this loop waits for the next call.
    for (let left = changed.size; left > 0; left -= 1) this.#sendPartition(changed.shift() as PartitionPrimary);
    this.closeBatches();
    // The log may soon release a large buffer, which must not stay reachable from here.
    entry.data = commitOnly.data;
    entry.view = commitOnly.view;
  }

  #sendPartition(partition: PartitionPrimary): void {
    partition.dirty = false;
    if (partition.ended) return;
    partition.advance();
    const { primary, log } = partition;
    const { followers } = primary;
    let allHaveCommit = true; // Entries carry the commit point. Followers that get no entry need a separate notification.
    for (let index = 0; index < followers.length; index += 1) {
      const follower = followers[index] as Follower;
      const peer = this.#context.members.peerOf(follower.member);
      if (follower.sent === log.next) allHaveCommit = false;
      if (peer !== null && peer.control !== null) this.#sendTo(partition, follower, peer, peer.control.frames);
      // The follower's remaining entries are delayed, and so is the commit point.
      if (follower.sent < log.next) allHaveCommit = false;
    }
    this.#encodedIn = null;
    if (allHaveCommit) partition.commitSent = primary.commit;
  }

  #sendTo(partition: PartitionPrimary, follower: Follower, peer: Peer, frames: FrameWriter): void {
    const { primary, log, holders } = partition;
    if (follower.state === FollowerState.needsSnapshot) return;
    if (follower.sent < log.first) return primary.onMismatch(follower, 0, 0);
    if (this.#copyEncoded(follower, peer, frames, log.next)) return;
    let position = follower.sent;
    const isShared = peer.appending && holders.size === 0;
    const { length: start, frameBytes } = frames;
    for (; position < log.next; position += 1) {
      if (frames.queuedBytes > IN_FLIGHT_BYTES_MAX) {
        follower.sent = position;
        return this.#markChanged(partition);
      }
      if (holders.size > 0 && !this.#largeWrites.ensureValueSent(partition, follower, position)) break;
      log.locate(position, entry);
      this.#record(partition, peer, frames, entry);
    }
    // The records can be copied unless a new batch has started among them.
    if (isShared && frames.frameBytes - frameBytes === frames.length - start) {
      this.#encodedIn = frames;
      this.#encodedFrom = follower.sent;
      this.#encodedStart = start;
    }
    follower.sent = position;
  }

  /** Sends a follower the records that were just encoded for another one. Returns false if it needs different ones. */
  #copyEncoded(follower: Follower, peer: Peer, frames: FrameWriter, next: number): boolean {
    const source = this.#encodedIn;
    if (source === null || follower.sent !== this.#encodedFrom || frames.queuedBytes > IN_FLIGHT_BYTES_MAX)
      return false;
    const bytes = source.length - this.#encodedStart;
    if (!peer.appending || frames.frameBytes + bytes > this.#batchBytesMax) return false;
    frames.reserve(bytes);
    if (bytes > SHARED_WORDS_BYTES_MAX)
      copyBytes(source.buffer, this.#encodedStart, source.length, frames.buffer, frames.length);
    else copyWords(source.view, this.#encodedStart, source.length, frames.view, frames.length);
    frames.length += bytes;
    follower.sent = next;
    return true;
  }

  #record(
    partition: PartitionPrimary,
    peer: Peer,
    frames: FrameWriter,
    { epoch, operation, data, view: dataView, start, end }: EntryLocation,
  ): void {
    this.#openBatch(peer, frames);
    const bytes = codec.RECORD_KIND + end - start;
    frames.reserve(bytes);
    const { buffer, view, length: at } = frames;
    const { primary } = partition;
    view.setUint32(at, bytes - 4);
    view.setUint16(at + codec.RECORD_PARTITION, partition.id);
    view.setUint32(at + codec.RECORD_CONFIGURATION, primary.epoch);
    view.setUint32(at + codec.RECORD_EPOCH, epoch);
    view.setUint32(at + codec.RECORD_OPERATION, operation);
    view.setUint32(at + codec.RECORD_COMMIT, epoch === primary.epoch ? primary.commitOperation : 0);
    if (end - start <= COPY_WORDS_BYTES_MAX) copyWords(dataView, start, end, view, at + codec.RECORD_KIND);
    else copyBytes(data, start, end, buffer, at + codec.RECORD_KIND);
    frames.length = at + bytes;
    if (frames.frameBytes > this.#batchBytesMax) this.#closeBatch(peer);
  }

  #openBatch(peer: Peer, frames: FrameWriter): void {
    if (peer.appending) return;
    peer.appending = true;
    frames.begin(APND, 0);
    frames.bytes(this.#incarnation, 0, this.#incarnation.length);
  }

  #closeBatch(peer: Peer): void {
    peer.appending = false;
    peer.control?.frames.end();
  }

  /** Sends the partition's commit point to its followers, unless a log entry has already carried it. */
  sendCommitPoint(partition: PartitionPrimary): void {
    const { primary } = partition;
    if (partition.commitSent === primary.commit || primary.commitOperation === 0) return;
    partition.commitSent = primary.commit;
    writeU48(commitOnly.data, 1, partition.logTimeMs());
    commitOnly.epoch = primary.epoch;
    commitOnly.operation = primary.commitOperation;
    for (const follower of primary.followers) {
      const peer = this.#context.members.peerOf(follower.member);
      if (peer === null || peer.control === null || follower.state !== FollowerState.following) continue;
      this.#record(partition, peer, peer.control.frames, commitOnly);
    }
  }

  /** Finishes all open APND frames so that they can be sent. */
  closeBatches(): void {
    const { peers } = this.#context;
    for (let index = 0; index < peers.length; index += 1) {
      const peer = peers[index] as Peer;
      if (peer.appending) this.#closeBatch(peer);
    }
  }

  #sendAcknowledgements(): void {
    const taken = this.#toAcknowledge;
    while (taken.size > 0) this.#acknowledge(taken.shift() as PartitionBackup);
    const { peers } = this.#context;
    for (let index = 0; index < peers.length; index += 1) {
      const peer = peers[index] as Peer;
      if (!peer.acknowledging) continue;
      peer.acknowledging = false;
      peer.control?.frames.end();
    }
  }

  /**
   * Writes the acknowledgement for one backup. Writes nothing if the backup role has ended or the primary is not
   * connected.
   */
  #acknowledge(partition: PartitionBackup): void {
    partition.dirty = false;
    const peer = this.#context.members.peerOf(partition.primaryMember);
    if (partition.ended || peer === null || peer.control === null) return;
    const { backup, ackStatus, replica } = partition;
    const { epochs, log } = replica.core;
    const lacks = ackStatus === AcceptStatus.mismatch;
    const epoch = lacks ? backup.lacking.epoch : epochs.lastEpoch;
    const operation = lacks ? backup.lacking.operation : epochs.lastOperation(log.next);
    this.#writeAcknowledgement(peer, peer.control.frames, partition, ackStatus, epoch, operation);
  }

  #writeAcknowledgement(
    peer: Peer,
    frames: FrameWriter,
    partition: PartitionBackup,
    status: number,
    epoch: number,
    operation: number,
  ): void {
    if (!peer.acknowledging) {
      peer.acknowledging = true;
      frames.begin(ACKN, 0);
      frames.bytes(this.#incarnation, 0, this.#incarnation.length);
    }
    frames.reserve(codec.ACK_BYTES);
    const { buffer, view, length: at } = frames;
    view.setUint16(at + codec.ACK_PARTITION, partition.id);
    buffer[at + codec.ACK_STATUS] = status;
    view.setUint32(at + codec.ACK_CONFIGURATION, partition.epoch);
    view.setUint32(at + codec.ACK_EPOCH, epoch);
    view.setUint32(at + codec.ACK_OPERATION, operation);
    frames.length = at + codec.ACK_BYTES;
  }
}

/** The header of a record that carries only the commit point: the entry kind, followed by 6 bytes for the log time. */
const COMMIT_ONLY: Uint8Array = new Uint8Array([EntryKind.commitOnly, 0, 0, 0, 0, 0, 0]);
const commitOnly: EntryLocation = locationOf(COMMIT_ONLY);
/** The entry that is being sent. */
const entry: EntryLocation = locationOf(COMMIT_ONLY);

function locationOf(data: Uint8Array): EntryLocation {
  return { data, view: viewOf(data), start: 0, end: data.length, epoch: 0, operation: 0 };
}
