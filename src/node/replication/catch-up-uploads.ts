/**
 * Uploads the large values of log entries to the followers that did not receive them before the append (H7).
 *
 * A follower needs each value before its entry. The primary sends the values in log order, without waiting for replies,
 * within a window that all partitions share for that peer. If a joining follower still trails after a second, new large
 * writes are paced by its progress, because it cannot gain on writes that fill the links.
 */
import { sendUpload } from '../../protocol/chunks.ts';
import type { Follower } from '../../replication/follower.ts';
import type { Connection } from '../connection/connection.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Peer } from '../peers/peer.ts';
import { STALLED_MS } from './write-pace.ts';

/**
 * The limits of the values whose entries a peer has not acknowledged: their number, their size, and their share of the
 * peer's memory limit, which always allows `bytesMin`.
 */
export const WINDOW = { values: 32, bytes: 8_388_608, share: 0.0625, bytesMin: 524_288 } as const;
/** The time for which a joining follower receives values before writes are paced. */
const UNPACED_MS = 1000;
/** The bytes that paced writes may add for each byte that the follower receives. */
const PACED_SHARE = 1 / 4;

interface CatchUpUpload {
  readonly peer: Peer;
  readonly upload: number;
  readonly partition: PartitionPrimary;
  readonly position: number;
  readonly follower: Follower;
  readonly bytes: number;
  /**
   * The number of drop notices (requests to discard an upload) that had been issued to the peer before the first chunk,
   * or −1 if no chunk has been sent.
   */
  begunAt: number;
  /** True while chunks are still being sent. */
  isSending: boolean;
  state: 'in-flight' | 'received' | 'cancelled';
}

interface Pace {
  readonly fromMs: number;
  progressAtMs: number;
  /** The bytes that new large writes may still add. They wait while it is negative. */
  creditBytes: number;
}

export class CatchUpUploads {
  readonly #context: NodeContext;
  readonly #uploads: Set<CatchUpUpload> = new Set();
  /** The partitions that wait for space in a window, in the order in which they get their turn. */
  readonly #waiting: Set<PartitionPrimary> = new Set();
  readonly #paces: WeakMap<Follower, Pace> = new WeakMap();

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /**
   * Starts to upload the next value that the follower lacks from position `from` on, if the window allows it. A
   * follower is sent one value at a time, because interleaved values would all arrive late.
   */
  sendNext(partition: PartitionPrimary, follower: Follower, from: number): void {
    const peer = this.#context.members.peerOf(follower.member);
    if (peer === null || peer.bulk === null) return;
    for (const one of this.#uploads) if (one.follower === follower && one.isSending) return;
    for (const [position, holders] of partition.holders) {
      if (position < from || holders.has(follower.member)) continue;
      const upload = partition.replica.uploadAt(position);
      if (this.#find(peer, upload) !== null) continue;
      if (peer.entryDrops.has(upload)) return; // A pending drop notice for this ID would discard the new upload.
      if (this.#hasSpace(peer, follower, position === from)) this.#send(partition, follower, position, peer, peer.bulk);
      else this.#waiting.add(partition);
      return;
    }
  }

  /** Returns the unfinished upload with this ID, or null. */
  #find(peer: Peer, upload: number): CatchUpUpload | null {
    for (const one of this.#uploads)
      if (one.peer === peer && one.upload === upload && one.state !== 'received') return one;
    return null;
  }

  /**
   * Returns whether another value may be sent. The one that blocks the follower's log may exceed the window if commits
   * wait for it, or if nothing is in flight, because the window may be full of later values.
   */
  #hasSpace(peer: Peer, { mustHold }: Follower, isBlocking: boolean): boolean {
    let values = 0;
    let bytes = 0;
    let isIdle = true;
    for (const one of this.#uploads) {
      if (one.peer !== peer) continue;
      values += 1;
      bytes += one.bytes;
      if (one.state !== 'received') isIdle = false;
    }
    if (isBlocking && (mustHold || isIdle)) return true;
    const bytesMax = Math.min(WINDOW.bytes, peer.memoryLimitBytes * WINDOW.share || WINDOW.bytes);
    return values < WINDOW.values && bytes < Math.max(bytesMax, WINDOW.bytesMin);
  }

  #send(partition: PartitionPrimary, follower: Follower, position: number, peer: Peer, link: Connection): void {
    const upload = partition.replica.uploadAt(position);
    const value = partition.replica.named(upload);
    if (value === null) return;
    peer.pieceDrops.cancel(upload);
    const one: CatchUpUpload = {
      peer,
      upload,
      partition,
      position,
      follower,
      bytes: value.length,
      begunAt: -1,
      isSending: true,
      state: 'in-flight',
    };
    this.#uploads.add(one);
    sendUpload(link.queue, upload, upload, value, () => !this.#shouldSendChunk(one))
      .then(() => this.#onSent(one))
      .catch((error: unknown) => onSendError(this.#context, peer, link, error));
  }

  #shouldSendChunk(one: CatchUpUpload): boolean {
    if (one.state === 'cancelled') return false;
    if (one.begunAt < 0) one.begunAt = one.peer.pieceDrops.added;
    else this.#onProgress(one.follower, 0);
    return true;
  }

  #onSent(one: CatchUpUpload): void {
    one.isSending = false;
    if (one.state === 'cancelled') this.#drop(one);
    else if (!one.partition.ended) one.partition.changed();
  }

  /** Handles a peer's reply to an upload. */
  onReply(peer: Peer, upload: number, isReceived: boolean): void {
    const one = this.#find(peer, upload);
    if (one?.state !== 'in-flight') return;
    peer.pieceDrops.answered(one.begunAt);
    const holders = one.partition.holders.get(one.position);
    if (!isReceived || holders === undefined) return this.#cancel(one);
    one.state = 'received';
    holders.add(one.follower.member);
    this.#onProgress(one.follower, one.bytes);
    this.#resumeWaiting();
    one.partition.changed();
  }

  /** Removes the values from the windows whose entries have been acknowledged or will not be sent. */
  advanceWindows(): void {
    if (this.#uploads.size === 0) return;
    for (const one of this.#uploads) {
      const { state, partition, follower, position } = one;
      if (state !== 'received') continue;
      const isHeld = !partition.ended && partition.holders.get(position)?.has(follower.member);
      if (isHeld && follower.match <= position) continue;
      this.#uploads.delete(one);
      this.#resumeWaiting();
    }
  }

  #resumeWaiting(): void {
    for (const partition of this.#waiting) if (!partition.ended) partition.changed();
    this.#waiting.clear();
  }

  /** Cancels the uploads that are in flight to a peer or for a partition. */
  cancelAll(of: Peer | PartitionPrimary): void {
    for (const one of this.#uploads)
      if (one.state === 'in-flight' && (one.peer === of || one.partition === of)) this.#cancel(one);
  }

  #cancel(one: CatchUpUpload): void {
    one.state = 'cancelled';
    // This delays the next attempt by a heartbeat, because late replies to this one would be taken for its own.
    one.peer.entryDrops.add(one.upload);
    if (!one.isSending) this.#drop(one);
  }

  /**
   * Tells the peer to discard a cancelled upload. Call it only after the last chunk was sent. Until then, the same
   * value cannot be uploaded again, even in a later epoch.
   */
  #drop(one: CatchUpUpload): void {
    const { peer, upload, begunAt, partition } = one;
    this.#uploads.delete(one);
    if (begunAt >= 0) peer.pieceDrops.add(upload, peer.bulk);
    this.#waiting.add(this.#context.primaries[partition.id] ?? partition);
    this.#resumeWaiting();
  }

  // ---- pacing

  /** Returns whether new large writes must wait so that a follower gains on the partition's log. */
  delaysWrites(partition: PartitionPrimary): boolean {
    // A new value could not commit before these, and would take bandwidth from them.
    for (const one of this.#uploads)
      if (one.partition === partition && one.state === 'in-flight' && one.follower.mustHold) return true;
    return partition.primary.followers.some((one) => !one.mustHold && (this.#paceOf(one)?.creditBytes ?? 0) < 0);
  }

  /** Counts a new large write against the pace of each joining follower. */
  onWrite({ primary }: PartitionPrimary, bytes: number): void {
    for (const follower of primary.followers) if (!follower.mustHold) this.#addCredit(follower, -bytes);
  }

  #onProgress(follower: Follower, receivedBytes: number): void {
    if (!follower.isJoining) return;
    const { nowMs } = this.#context;
    const pace = this.#paceOf(follower) ?? { fromMs: nowMs + UNPACED_MS, progressAtMs: nowMs, creditBytes: 0 };
    pace.progressAtMs = nowMs;
    this.#paces.set(follower, pace);
    this.#addCredit(follower, receivedBytes * PACED_SHARE);
  }

  #addCredit(follower: Follower, bytes: number): void {
    const pace = this.#paceOf(follower);
    if (pace !== null && this.#context.nowMs >= pace.fromMs) pace.creditBytes += bytes;
  }

  /**
   * Returns the follower's pace, or null unless it is reachable and has recently made progress towards joining. After
   * each change of the cluster map, no follower may join for a moment, but that does not end its pace.
   */
  #paceOf(follower: Follower): Pace | null {
    const { members, nowMs } = this.#context;
    const pace = this.#paces.get(follower);
    if (pace === undefined || nowMs - pace.progressAtMs >= STALLED_MS) return null;
    return members.peerOf(follower.member)?.healthy ? pace : null;
  }
}

/** Logs an unexpected error of an upload, and closes its link. */
export function onSendError({ log }: NodeContext, peer: Peer, link: Connection, error: unknown): void {
  log.write('error', 'large value not sent', { peer: peer.name, message: String(error) });
  link.destroy();
}
