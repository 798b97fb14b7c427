/**
 * Implements one connection of a node. It decodes incoming bytes into frames, passes them to a handler and queues the
 * replies.
 *
 * The work done for a connection in one event-loop turn is limited (fair-share.ts). For backpressure, the node stops
 * reading from a connection while too many replies are queued, and closes the connection if the client never reads
 * them.
 */

import type { NumberSet } from '../../base/number-set.ts';
import type { Channel, ChannelHandler, TimerHandle } from '../../base/ports.ts';
import { NO_USER } from '../../base/shares.ts';
import type { Turn } from '../../base/turn.ts';
import { sendFragments } from '../../protocol/chunks.ts';
import { GotFlag } from '../../protocol/client-codec.ts';
import { DecodeStatus, FrameDecoder } from '../../protocol/frame-decoder.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { LOGIN_FRAME_LENGTH_MAX, TRANSFER_BYTES_PER_MS_MIN } from '../../protocol/limits.ts';
import { WriterQueue } from '../../protocol/writer-queue.ts';
import type { User } from '../access/user.ts';
import type { Actor } from '../audit/audit-trail.ts';
import { type FairShare, type Sharer, unitsOf, unitsOfTime } from './fair-share.ts';
import type { ForbiddenWrites } from './forbidden-writes.ts';
import type { LentValues, StoredValue } from './lent-values.ts';
import { beginGot, replyFail } from './reply.ts';
import type { UserCounts } from './user-stats.ts';

/** The node stops reading from a connection that has more than this many unsent bytes. */
export const QUEUE_PAUSE_BYTES: number = 1024 * 1024;
/**
 * The node closes a connection that has more than this many unsent bytes. Replies to requests that were read before the
 * connection was paused can grow the queue this far.
 */
export const QUEUE_DROP_BYTES: number = 256 * 1024 * 1024;
/** The node stops reading from a connection while this many large values are queued for it. */
export const LARGE_REPLIES_MAX = 16;
/** The node closes a connection if it has unsent data and the other side has read nothing for this long. */
export const STUCK_MS = 30_000;
/**
 * The most time that the chunks of large values can add to STUCK_MS. Socket buffers accept data in bursts of up to about
 * 4 MiB, so a client that reads at the minimum rate looks stalled for minutes. The bursts add up if a relay or an HTTP
 * gateway passes the value on.
 */
export const READING_MS_MAX: number = (16 * 1024 * 1024) / TRANSFER_BYTES_PER_MS_MIN;
/** How long a client has to close its side of the connection after the node has ended it. */
export const GOODBYE_MS = 5000;
/** The `owner` of a connection that has not used a session yet. It is not a prefix of any session ID. */
export const NO_OWNER = '-';
/** The time within which a client must finish sending a frame that it has started. */
export const FRAME_MS = 30_000;
/**
 * The number of a connection's first frames that are charged by their measured time. A new client may bring new kinds
 * of requests, which take a hundred times their estimate until V8 has compiled their code.
 */
const TIMED_FRAMES = 64;
/** The backlog below which frames are not timed, so that a few small requests are still handled together. */
const TIMED_BACKLOG_BYTES = 4096;
/**
 * The smallest chunk that is charged as buffered input. A shorter chunk has emptied its socket, so pausing after it
 * would save no work.
 */
const CHARGED_CHUNK_BYTES = 8192;

export interface FrameHandler {
  /** Handles one frame, which can be read from `connection.decoder` only until this method returns. */
  frame(connection: Connection): void;
  /**
   * Called when a frame's `length` is out of range, so the stream can no longer be decoded. The connection is closed
   * afterwards.
   */
  badLength(connection: Connection, length: number): void;
  closed(connection: Connection, error: Error | null): void;
}

/** The log entry of an ATCH request whose first write has not arrived yet (R31). */
export interface PendingAttachment {
  readonly partition: number;
  readonly position: number;
  readonly epoch: number;
  readonly operation: number;
}

export class Connection implements ChannelHandler, Sharer {
  readonly id: number;
  readonly channel: Channel;
  readonly queue: WriterQueue;
  readonly decoder: FrameDecoder = new FrameDecoder(LOGIN_FRAME_LENGTH_MAX);
  /** The current frame handler: the login handler at first, then the handler for client requests or peer messages. */
  handler: FrameHandler;
  closed = false;
  /** True if the client routes requests to the primaries itself, so the node redirects it instead of forwarding. */
  routes = false;
  /** Null until the user's permissions have rejected a write. */
  forbiddenWrites: ForbiddenWrites | null = null;
  pendingAttachment: PendingAttachment | null = null;
  /** The index of the peer if this connection is a link to another node, otherwise −1. */
  peer = -1;
  /** The name shown in connection listings. */
  name = '';
  /** The hex prefix shared by all session IDs on this connection. */
  owner: string = NO_OWNER;
  /** The hex owner ID that identifies the client, from its HELO frame. Null if the client sent none. */
  client: string | null = null;
  /**
   * The user whose permissions apply to this connection. Null means full access, because the client logged in with the
   * cluster secret or the cluster has none.
   */
  user: User | null = null;
  /** The client as the audit trail names it. Null for a node's internal client, whose callers that node audits. */
  actor: Actor | null = null;
  /** The ID of the user against whose share of the node's limits this connection counts (base/shares.ts). */
  userId: number = NO_USER;
  /** The user's metrics, from the first request on. Null for a gateway's client, because the gateway counts itself. */
  userCounts: UserCounts | null = null;
  /**
   * For a user's connection, the owner ID that the client sent in HELO (`claimed`, in hex) and the user-specific ID
   * that replaces it inside the cluster (`owner`).
   */
  alias: { readonly claimed: string; readonly owner: Uint8Array } | null = null;
  /**
   * Maps the hex ID of each session used on this connection to the partitions to which it was attached through this
   * connection.
   */
  sessions: Map<string, NumberSet> | null = null;
  /** The number of this connection's requests that were forwarded to other nodes and are still awaiting a reply. */
  forwards = 0;
  /** The other connection of a relay, to which incoming frames are copied. Null if this connection is not relayed. */
  partner: Connection | null = null;
  /**
   * Limits the memory of overwritten large values that are still being sent on this connection. Null for connections
   * that are not from clients.
   */
  lentValues: LentValues | null = null;
  /** The timer that closes the connection if the login takes too long. */
  loginTimer: TimerHandle | null = null;
  /** True if the connection arrived on the port that also serves Redis clients. */
  mayBeRedis = false;
  /** Called when the channel's write buffer has drained. */
  onDrained: (() => void) | null = null;
  /** When the connection was opened, in monotonic milliseconds. */
  readonly openedAtMs: number;
  /** The number of frames and bytes received, for connection listings. */
  framesIn = 0;
  bytesIn = 0;
  /**
   * Extra fair-share work units for the current frame, in addition to those for its size. The frame's handler adds to
   * this field.
   */
  units = 0;
  /**
   * True if the client was redirected or notified that a partition is unavailable, so it should get the next routing
   * table first.
   */
  turnedAway = false;
  /** True if a routing table was pushed to the client and the client has not read any data since. */
  tableUntaken = false;
  /** When data was last received, in monotonic milliseconds. */
  heardAtMs: number;
  /**
   * The number of unsent bytes above which the node stops reading from this connection. It is lowered while the total
   * over all connections is high.
   */
  pauseBytes: number = QUEUE_PAUSE_BYTES;
  /**
   * True while reading is paused, because too many replies are queued or the connection is waiting for its fair share
   * of work.
   */
  #paused = false;
  #waiting = false;
  #beingServed = false;
  /** True once the other side has half-closed the connection. */
  #finished = false;
  /** The last time at which the other side was seen to have read data, or there was nothing to send. */
  #progressAtMs: number;
  /** True if the other side has read data since the last `overdue` check. */
  #progressed = false;
  /** When a client that reads at the minimum rate will have read the chunks of large values that were sent so far. */
  #chunksReadAtMs = 0;
  /** When the current incomplete frame started arriving, or 0 if there is none. */
  #frameSinceMs = 0;
  #framesBefore = 0;
  readonly #now: () => number;
  readonly #share: FairShare | null;
  #ending = false;
  #isDestroyed = false;

  /**
   * `now` returns monotonic milliseconds. It is called for each received chunk and also updates the node's cached
   * clock. `share` limits the work per event-loop turn. It is null for links between nodes, whose frames are always
   * handled immediately.
   */
  constructor(
    id: number,
    channel: Channel,
    turn: Turn,
    handler: FrameHandler,
    now: () => number,
    share: FairShare | null = null,
  ) {
    this.id = id;
    this.channel = channel;
    this.queue = new WriterQueue(channel, turn);
    this.queue.onTaken = (): void => {
      this.#markProgress();
      this.#onQueueDrained();
    };
    this.handler = handler;
    this.#now = now;
    this.#share = share;
    this.#progressAtMs = now();
    this.openedAtMs = this.#progressAtMs;
    this.heardAtMs = this.#progressAtMs;
  }

  get frames(): FrameWriter {
    return this.queue.frames;
  }

  received(chunk: Uint8Array): void {
    if (this.#ending) return;
    this.heardAtMs = this.#now();
    this.bytesIn += chunk.length;
    this.decoder.push(chunk);
    if (this.#paused) return this.decoder.retainRest(); // The chunk arrived before the pause took effect.
    this.#handleNow();
    if (chunk.length >= CHARGED_CHUNK_BYTES) this.#chargeBuffered(chunk.length);
  }

  /**
   * Charges the bytes of an incomplete frame to the fair share, and pauses the connection if that is used up.
   * Reassembling the large frames of many connections in one turn would stall the node before it handles any.
   */
  #chargeBuffered(bytes: number): void {
    if (this.#paused || this.#beingServed || this.peer >= 0 || this.decoder.heldBytes < bytes) return;
    if (this.#share === null || this.#share.chargeBuffered(this, bytes)) return;
    this.#waiting = true;
    this.#pause();
  }

  /**
   * Handles a half-close by the other side. Frames that have already arrived are still handled, and the replies of that
   * event-loop turn are sent before the connection closes.
   */
  finished(): void {
    this.#finished = true;
    if (!this.#paused) this.endSoon();
  }

  #handleNow(): void {
    const share = this.#share;
    if (share === null || this.peer >= 0) return void this.#handleFrames(Number.POSITIVE_INFINITY);
    share.charge(this.#handleFrames(share.allowance));
    if (this.#waiting && !this.#beingServed) share.wait(this);
  }

  /**
   * Handles buffered frames for about `units` of work when the fair-share scheduler selects this connection. Returns
   * true if more frames are waiting.
   */
  serve(units: number): boolean {
    this.#waiting = false;
    if (this.closed) return false;
    this.#now();
    if (this.full) return false; // Handling resumes when the reply queue has drained.
    this.#beingServed = true;
    this.#handleFrames(units);
    if (!this.#waiting && !this.full) this.#resume(); // An in-memory channel delivers its buffered data synchronously.
    this.#beingServed = false;
    return this.#waiting;
  }

  /**
   * Handles received frames until about `units` of work are done, and returns the units spent. If frames remain,
   * reading is paused.
   */
  #handleFrames(units: number): number {
    const { decoder, queue } = this;
    let spent = 0;
    for (let status = decoder.next(); status !== DecodeStatus.needMore; status = decoder.next()) {
      if (this.closed || this.#ending) return spent;
      if (status === DecodeStatus.badLength) {
        this.handler.badLength(this, decoder.badLength);
        this.endSoon();
        return spent;
      }
      const { length } = queue.frames;
      const bytes = decoder.bodyEnd - decoder.bodyStart;
      this.framesIn += 1;
      if (this.framesIn > TIMED_FRAMES || decoder.restBytes < TIMED_BACKLOG_BYTES) this.handler.frame(this);
      else this.#handleTimed();
      spent += unitsOf(bytes + Math.max(0, queue.frames.length - length)) + this.units;
      this.units = 0;
      if (this.full) {
        this.#pause();
        return spent;
      }
      if (spent >= units && decoder.restBytes > 0) {
        this.#waiting = true;
        this.#pause();
        return spent;
      }
    }
    if (decoder.heldBytes === 0) this.#frameSinceMs = 0;
    else if (this.#frameSinceMs === 0 || this.framesIn !== this.#framesBefore) this.#startFrameTimeout();
    return spent;
  }

  #handleTimed(): void {
    const startMs = this.#now();
    this.handler.frame(this);
    this.units = Math.max(this.units, unitsOfTime(this.#now() - startMs));
  }

  #startFrameTimeout(): void {
    this.#frameSinceMs = this.#now();
    this.#framesBefore = this.framesIn;
  }

  /**
   * True if too many replies are queued to read further requests. Links between nodes are never full, because two nodes
   * that stopped reading from each other would deadlock. Their senders limit the queued data instead.
   */
  get full(): boolean {
    if (this.peer >= 0) return false;
    const { queue } = this.partner ?? this;
    return queue.queuedBytes > this.pauseBytes || queue.transfers >= LARGE_REPLIES_MAX;
  }

  #pause(): void {
    this.decoder.retainRest();
    if (this.#paused) return;
    this.#paused = true;
    this.channel.pause();
  }

  #markProgress(): void {
    this.#progressed = true;
    this.tableUntaken = false;
  }

  drained(): void {
    this.#markProgress();
    this.queue.drained();
    this.onDrained?.();
    this.#onQueueDrained();
  }

  /**
   * Resumes reading when the writer queue has drained. In a relay, it resumes the partner connection, whose frames fill
   * this queue.
   */
  #onQueueDrained(): void {
    (this.partner ?? this).#resumeIfUnblocked();
  }

  /** Handles the buffered frames of a paused connection and resumes reading, unless the connection is still blocked. */
  #resumeIfUnblocked(): void {
    if (!this.#paused || this.#waiting || this.full || this.closed) return;
    this.#handleNow();
    if (!this.#waiting && !this.full) this.#resume();
  }

  #resume(): void {
    if (this.closed || this.#ending) return;
    this.#paused = false;
    if (this.#finished) return this.endSoon();
    // The client could not send during the pause, so the frame timeout restarts.
    if (this.#frameSinceMs > 0) this.#frameSinceMs = this.#now();
    this.channel.resume();
  }

  get paused(): boolean {
    return this.#paused;
  }

  /** The unsent bytes that closing this connection would free. It is 0 for a link to another node. */
  get unsentClientBytes(): number {
    return this.peer >= 0 || this.#isDestroyed ? 0 : this.queue.queuedBytes;
  }

  /** The memory held by the connection's receive buffer and reply queue, in bytes. */
  get memoryBytes(): number {
    return this.decoder.memoryBytes + this.queue.memoryBytes;
  }

  /**
   * The reason why the connection must be closed, such as unread replies or an unfinished frame, or null if it is
   * healthy. Reading this property also updates the progress tracking, so read it once per second.
   */
  get overdue(): string | null {
    const { queuedBytes } = this.queue;
    const now = this.#now();
    if (queuedBytes > QUEUE_DROP_BYTES) return 'the client is not reading its replies';
    if (this.#progressed || (queuedBytes === 0 && !this.#ending)) this.#progressAtMs = now;
    this.#progressed = false;
    const waitedMs = now - this.#progressAtMs;
    this.#addReadingTime(now);
    if (waitedMs > STUCK_MS && now - this.#chunksReadAtMs > STUCK_MS) return 'the client is not reading its replies';
    if (this.#ending && queuedBytes === 0 && waitedMs > GOODBYE_MS)
      return 'the client did not close the connection in time';
    const slow = this.#frameSinceMs > 0 && !this.#paused && this.peer < 0;
    return slow && now - this.#frameSinceMs > FRAME_MS ? 'the client did not finish sending a frame in time' : null;
  }

  /** Gives a client the time to read the chunks that were sent since the last call. A link to a node gets none. */
  #addReadingTime(now: number): void {
    const { queue } = this;
    if (queue.chunkBytes === 0 || this.peer >= 0) return;
    const readAtMs = Math.max(now, this.#chunksReadAtMs) + queue.chunkBytes / TRANSFER_BYTES_PER_MS_MIN;
    this.#chunksReadAtMs = Math.min(readAtMs, now + READING_MS_MAX);
    queue.chunkBytes = 0;
  }

  /** Cancels the login timeout. */
  loggedIn(): void {
    this.loginTimer?.cancel();
    this.loginTimer = null;
  }

  sendLarge(
    messageId: number,
    { value, isStored }: StoredValue,
    epoch: number,
    operation: number,
    ttlMs: number,
    ageMs?: number,
  ): void {
    if (this.peer >= 0)
      return replyFail(this, messageId, 'KV_MOVED', `a value of ${value.length} bytes is served only by its primary`);
    const cutOff = (): void => this.destroy();
    // The GOTK frame has only the length, and FRAG frames with the data follow it.
    beginGot(this.frames, messageId, GotFlag.value | GotFlag.fragmented, epoch, operation, ttlMs, ageMs);
    this.frames.u32(value.length);
    this.frames.end();
    const sending = sendFragments(this.queue, messageId, value).catch(cutOff);
    void this.lentValues?.lend({ value, isStored, cutOff }, sending);
  }

  /** Closes the connection gracefully: handles no further frames, sends the queued data and then ends the channel. */
  endSoon(): void {
    if (this.#ending || this.closed) return;
    this.#ending = true;
    this.#progressAtMs = this.#now(); // The timeout for a client that does not read starts now.
    void this.queue.whenEmpty().then(() => this.channel.end());
  }

  abort(reason: string): void {
    this.frames.length = 0;
    // The chunks of a large value would follow a reply that was discarded.
    if (this.queue.transfers > 0) return this.destroy();
    // Clients treat this code like a broken connection, so they do not assume that their writes had no effect.
    replyFail(this, 0, 'KV_UNREACHABLE', reason);
    this.endSoon();
  }

  destroy(): void {
    this.#ending = true;
    this.#isDestroyed = true;
    this.channel.destroy();
  }

  ended(error: Error | null): void {
    if (this.closed) return;
    this.closed = true;
    this.loggedIn();
    this.queue.close();
    this.handler.closed(this, error);
  }
}
