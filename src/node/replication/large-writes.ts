/**
 * Replicates writes whose value is too large for one frame.
 *
 * The primary first uploads the value in chunks, over the bulk link, to every replica that must acknowledge the write.
 * Once all of them have the complete value, it appends a small log entry that refers to the upload and commits like any
 * other entry. If a replica fails before that, nothing has been appended, so the write definitely did not happen. A
 * follower that catches up later also receives the value before the entry (catch-up-uploads.ts).
 */
import { writeU32 } from '../../base/bytes.ts';
import { ReleasingMap } from '../../base/releasing-map.ts';
import type { KeyvalError } from '../../errors.ts';
import { sendUpload } from '../../protocol/chunks.ts';
import { toTimeLeft } from '../../protocol/time-left.ts';
import { renameUpload } from '../../protocol/write.ts';
import type { Follower } from '../../replication/follower.ts';
import { UPLOAD_IDLE_MS } from '../connection/client-uploads.ts';
import type { Connection } from '../connection/connection.ts';
import { replyFail, replyMoved } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import { timeLeftOf } from '../partition/parked-requests.ts';
import type { PartitionBackup } from '../partition/partition-backup.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Peer } from '../peers/peer.ts';
import { CatchUpUploads, onSendError } from './catch-up-uploads.ts';
import { retainsTooMuch } from './followers.ts';

/** No further write is delayed once the delayed values have this size, or exceed the reserve for slow receivers. */
const BYTES_MAX: number = 256 * 1024 * 1024;

interface LargeWrite extends LargeRequest {
  readonly upload: number;
  /** The member slots of the followers that must receive the value. */
  readonly members: number[];
  /** The member slots of the followers that have not yet acknowledged the value. */
  readonly missing: Set<number>;
  /** The peers to which chunks are still being sent. */
  readonly sending: Set<Peer>;
  /**
   * The peers that have been sent at least one chunk. Each maps to the number of drop notices (requests to discard an
   * upload) that had been issued to that peer before the first chunk.
   */
  readonly begun: Map<Peer, number>;
  failed: boolean;
}

export class LargeWrites {
  readonly #context: NodeContext;
  readonly #writes: ReleasingMap<number, LargeWrite> = new ReleasingMap();
  readonly #catchUp: CatchUpUploads;
  readonly #delayed: DelayedLargeWrites;
  #bytes = 0;

  constructor(context: NodeContext) {
    this.#context = context;
    this.#catchUp = new CatchUpUploads(context);
    this.#delayed = new DelayedLargeWrites(context, this.#catchUp, (request) => this.#start(request));
  }

  /** The total size of the large values that have no log entry yet, in bytes. */
  get bytes(): number {
    return this.#bytes + this.#delayed.bytes;
  }

  /** Returns the request bodies of the writes that have no log entry yet. */
  bodies(): Set<Uint8Array> {
    return new Set([...this.#writes.values(), ...this.#delayed.requests()].map(({ body }) => body));
  }

  begin(
    partition: PartitionPrimary,
    kind: number,
    to: Connection,
    messageId: number,
    body: Uint8Array,
    value: Uint8Array,
  ): void {
    this.#delayed.startOrDelay({ partition, kind, to, messageId, body, value });
  }

  #start(request: LargeRequest): void {
    const { partition, to, messageId, value } = request;
    if (!partition.writable) return void partition.rejectAsUnavailable(to, messageId);
    this.#catchUp.onWrite(partition, value.length);
    const write: LargeWrite = {
      ...request,
      upload: this.#newUpload(partition),
      members: [],
      missing: new Set(),
      sending: new Set(),
      begun: new Map(),
      failed: false,
    };
    this.#writes.set(write.upload, write);
    this.#bytes += value.length;
    this.#advance(write);
  }

  /**
   * Sends the value to each follower that must hold it, and appends the write once all have it. This includes followers
   * that have joined since the write started, because all commits would otherwise wait for their upload.
   */
  #advance(write: LargeWrite): void {
    for (const { member, mustHold } of write.partition.primary.followers) {
      if (write.failed || !mustHold || write.members.includes(member)) continue;
      write.members.push(member);
      write.missing.add(member);
      this.#send(write, member);
    }
    if (write.missing.size === 0) this.#append(write);
  }

  /** Returns an unused upload ID. IDs are random because one log can contain uploads from several primaries. */
  #newUpload(partition: PartitionPrimary): number {
    for (;;) {
      const upload = this.#context.random.u32();
      if (!this.#writes.has(upload) && !partition.replica.hasValue(upload)) return upload;
    }
  }

  #send(write: LargeWrite, member: number): void {
    const peer = this.#context.members.peerOf(member);
    const link = peer?.bulk ?? null;
    if (peer === null || !peer.healthy || link === null) {
      return this.#fail(
        write,
        peer === null ? `the member in slot ${member} is unavailable` : `${peer.name}: ${peer.reason}`,
      );
    }
    write.sending.add(peer);
    sendUpload(link.queue, write.upload, write.upload, write.value, () => !this.#shouldSendChunk(write, peer))
      .then(() => this.#onUploadEnded(write, peer))
      .catch((error: unknown) => onSendError(this.#context, peer, link, error));
  }

  /** Called before each chunk is sent. Returns false if the write is no longer pending, which stops the upload. */
  #shouldSendChunk(write: LargeWrite, peer: Peer): boolean {
    if (!this.#writes.has(write.upload)) return false;
    if (!write.begun.has(peer)) write.begun.set(peer, peer.pieceDrops.added);
    return true;
  }

  /**
   * Called when the upload to a peer has ended. If the write has failed in the meantime, tells the peer to discard the
   * chunks that it received.
   */
  #onUploadEnded(write: LargeWrite, peer: Peer): void {
    write.sending.delete(peer);
    if (write.failed) this.#drop(write, peer);
  }

  /** Handles a peer's reply to an upload. `error` is null if the peer has the complete value. */
  uploaded(peer: Peer, upload: number, error: KeyvalError | null): void {
    const write = this.#writes.get(upload);
    if (write === undefined) {
      this.#catchUp.onReply(peer, upload, error === null);
      return this.#delayed.startReady();
    }
    peer.pieceDrops.answered(write.begun.get(peer) ?? 0);
    if (error !== null) return this.#fail(write, error.message);
    write.missing.delete(peer.slot);
    this.#advance(write);
  }

  #append(write: LargeWrite): void {
    const { partition, upload, body, members } = write;
    this.#writes.delete(upload);
    this.#bytes -= write.value.length;
    renameUpload(body, 0, upload);
    partition.replica.addValue(upload, write.value);
    const position = partition.log.next;
    const appended = partition.write(write.kind, write.to, write.messageId, body, 0, body.length);
    if (!appended) {
      partition.replica.removeValue(upload);
      return this.#dropAtAllMembers(write);
    }
    for (let at = position; at < partition.log.next; at += 1) {
      if (at >= partition.applied && partition.replica.uploadAt(at) === upload)
        partition.holders.set(at, new Set(members));
    }
    if (partition.applied < partition.log.next) return;
    partition.replica.releaseValue(upload);
    // The entry is already applied, so these members stopped following during the upload.
    this.discardUpload(upload, new Set(members));
  }

  #fail(write: LargeWrite, reason: string): void {
    if (!this.#writes.delete(write.upload)) return;
    this.#bytes -= write.value.length;
    this.#dropAtAllMembers(write);
    replyFail(write.to, write.messageId, 'KV_NO_QUORUM', `partition ${write.partition.id}: ${reason}`);
  }

  #dropAtAllMembers(write: LargeWrite): void {
    write.failed = true;
    for (const member of write.members) {
      const peer = this.#context.members.peerOf(member);
      if (peer !== null && !write.sending.has(peer)) this.#drop(write, peer);
    }
  }

  #drop({ upload, begun }: LargeWrite, peer: Peer): void {
    if (begun.has(peer)) peer.pieceDrops.add(upload, peer.bulk);
  }

  // ---- followers that catch up later

  /**
   * Returns true if the entry at `position` can be sent to `follower`. Returns false if the follower first needs the
   * entry's large value, and uploads that value and those after it.
   */
  ensureValueSent(partition: PartitionPrimary, follower: Follower, position: number): boolean {
    const holders = partition.holders.get(position);
    if (holders === undefined || holders.has(follower.member)) return true;
    this.#catchUp.sendNext(partition, follower, position);
    return false;
  }

  /** Lets further values follow those whose entries a follower has just acknowledged. */
  onAcknowledged(): void {
    this.#catchUp.advanceWindows();
  }

  // ---- cleanup

  /**
   * Cancels the partition's uploads when this node stops being its primary. Writes without a log entry definitely did
   * not happen, so their clients are redirected to the new primary.
   */
  epochEnded(partition: PartitionPrimary): void {
    for (const write of [...this.#writes.values()]) {
      if (write.partition !== partition) continue;
      this.#writes.delete(write.upload);
      this.#bytes -= write.value.length;
      this.#dropAtAllMembers(write);
      replyMoved(write.to, write.messageId, partition.id, this.#context.primaryOf(partition.id));
    }
    this.#catchUp.cancelAll(partition);
    for (const [position, holders] of partition.holders)
      if (position >= partition.log.first) this.discardUpload(partition.replica.uploadAt(position), holders);
  }

  /**
   * Tells the members in `holders` to discard an uploaded value, because its log entry will not be sent again. This
   * matters for members that never received the entry, or received it before the value. For all others, the notice has
   * no effect.
   */
  discardUpload(upload: number, holders: ReadonlySet<number>): void {
    if (upload < 0) return;
    for (const member of holders) this.#context.members.peerOf(member)?.entryDrops.add(upload);
  }

  /** Sends pending drop notices to peers and discards abandoned uploads. Call it on every tick. */
  tick(): void {
    const { peers, backups, nowMs } = this.#context;
    for (const { entryDrops, control } of peers) if (control !== null) entryDrops.flush(control, nowMs);
    dropLeftUploads(peers, backups, nowMs);
    this.#catchUp.advanceWindows();
    this.#delayed.tick();
    for (const write of this.#writes.values()) this.#failIfMemberLeft(write);
  }

  /**
   * Fails a write that waits for a member that has left the in-sync set, so that its client retries without that member.
   * The link to a paused member stays open for much longer.
   */
  #failIfMemberLeft(write: LargeWrite): void {
    for (const member of write.missing) {
      const follower = write.partition.primary.follower(member);
      if (follower?.mustHold || follower?.isJoining) continue;
      return this.#fail(write, `the member in slot ${member} is no longer in sync`);
    }
  }

  /**
   * Handles a peer's echo of the heartbeat that was sent at `sentMs`. The echo confirms the drop notices sent before
   * that heartbeat.
   */
  onHeartbeat({ entryDrops }: Peer, sentMs: number): void {
    if (entryDrops.answered(sentMs)) this.resumeUploads();
  }

  /** Resumes replication for partitions that may be waiting to upload a large value to a follower. */
  resumeUploads(): void {
    for (const partition of this.#context.primaries)
      if (partition !== null && partition.holders.size > 0) partition.changed();
  }

  bulkLinked(peer: Peer): void {
    peer.pieceDrops.linked(peer.bulk as Connection);
    this.resumeUploads();
  }

  /**
   * Fails the pending large writes that involve a restarted member, because the member has lost the values that it
   * acknowledged.
   */
  onMemberRestarted(member: number): void {
    for (const write of [...this.#writes.values()]) {
      if (write.members.includes(member)) this.#fail(write, `the member in slot ${member} was restarted`);
    }
  }

  /** Handles the loss of a peer's bulk link by failing the large writes that the peer has not acknowledged. */
  linkLost(peer: Peer): void {
    for (const write of [...this.#writes.values()]) {
      if (write.missing.has(peer.slot)) this.#fail(write, `the connection for large values to ${peer.name} was lost`);
    }
    this.#catchUp.cancelAll(peer);
  }
}

/**
 * Discards the idle uploads of disconnected peers, whose log entries will never arrive. A connected primary requests
 * this itself (upload-drops.ts). A peer that is still the primary of a local backup is skipped, because it may
 * reconnect and send the entries. Call it on every tick.
 */
function dropLeftUploads(peers: readonly Peer[], backups: readonly (PartitionBackup | null)[], nowMs: number): void {
  for (const { uploads, control, slot } of peers) {
    if (uploads.bytes === 0 || control !== null || backups.some((backup) => backup?.primaryMember === slot)) continue;
    uploads.dropIdle(nowMs, UPLOAD_IDLE_MS);
  }
}

/** A write whose value has been uploaded to the primary. */
export interface LargeRequest {
  readonly partition: PartitionPrimary;
  readonly kind: number;
  readonly to: Connection;
  readonly messageId: number;
  readonly body: Uint8Array;
  readonly value: Uint8Array;
}

/**
 * Delays large writes while a follower that is catching up needs the bandwidth, or their primary retains too many
 * values for it (H7). Rejecting them would fail a streamed value, which its client cannot send again.
 */
class DelayedLargeWrites {
  /** The total size of the delayed values. */
  bytes = 0;
  readonly #context: NodeContext;
  readonly #catchUp: CatchUpUploads;
  readonly #start: (request: LargeRequest) => void;
  /** Maps each partition's delayed writes, oldest first, to their deadlines on the monotonic clock. */
  readonly #byPartition: Map<PartitionPrimary, Map<LargeRequest, number>> = new Map();

  constructor(context: NodeContext, catchUp: CatchUpUploads, start: (request: LargeRequest) => void) {
    this.#context = context;
    this.#catchUp = catchUp;
    this.#start = start;
  }

  requests(): LargeRequest[] {
    return [...this.#byPartition.values()].flatMap((deadlines) => [...deadlines.keys()]);
  }

  startOrDelay(request: LargeRequest): void {
    const { memory, nowMs } = this.#context;
    const { partition } = request;
    this.startReady(); // The earlier writes of the partition go first.
    if (!this.#mustWait(partition)) return this.#start(request);
    if (this.bytes >= Math.min(BYTES_MAX, memory.limits.buffers, memory.bufferBytesMax)) return reject(request);
    const deadlines = this.#byPartition.get(partition) ?? new Map();
    this.#byPartition.set(partition, deadlines.set(request, nowMs + timeLeftOf(request.body)));
    this.bytes += request.value.length;
  }

  /** Starts the writes that need not wait any longer. */
  startReady(): void {
    if (this.#byPartition.size === 0) return;
    for (const [partition, deadlines] of this.#byPartition) {
      for (const request of deadlines.keys()) {
        if (this.#mustWait(partition)) break;
        this.#endDelay(request, deadlines);
      }
    }
  }

  /** Rejects the writes whose deadline has passed or whose client has gone, and starts those that are ready. */
  tick(): void {
    if (this.#byPartition.size === 0) return;
    for (const deadlines of this.#byPartition.values())
      for (const [request, untilMs] of deadlines)
        if (untilMs <= this.#context.nowMs || request.to.closed) this.#endDelay(request, deadlines);
    this.startReady();
  }

  #endDelay(request: LargeRequest, deadlines: Map<LargeRequest, number>): void {
    const leftMs = (deadlines.get(request) as number) - this.#context.nowMs;
    deadlines.delete(request);
    if (deadlines.size === 0) this.#byPartition.delete(request.partition);
    this.bytes -= request.value.length;
    if (leftMs <= 0 || request.to.closed) return reject(request);
    writeU32(request.body, 0, toTimeLeft(leftMs));
    this.#start(request);
  }

  #mustWait(partition: PartitionPrimary): boolean {
    return (
      partition.writable && (retainsTooMuch(partition, this.#context.memory) || this.#catchUp.delaysWrites(partition))
    );
  }
}

function reject({ partition, to, messageId }: LargeRequest): void {
  replyFail(to, messageId, 'KV_OVERLOADED', `partition ${partition.id}: a replica is catching up; retry later`);
}
