/**
 * One direction of a simulated TCP connection: an ordered byte stream whose data can be delayed, split or merged, and
 * which can break.
 *
 *     write ─► pending (caller's buffer) ─► in flight (socket buffers, limited size) ─► received in chunks of any size
 *
 * As with a real socket, data that does not fit in the socket buffers stays in the caller's buffer and is copied later.
 * A caller that reuses its buffer before `drained` therefore sends corrupt data. While the link is blocked, data waits
 * until the sender times out.
 */

import type { SimEvent } from './event-heap.ts';
import type { SimEnd } from './sim-connection.ts';

/** A chunk of data in flight. A packet whose `bytes` is null marks the end of the stream. */
interface Packet {
  readonly bytes: Uint8Array | null;
  /** The number of bytes of this packet that have been delivered. */
  taken: number;
  readonly arriveAtMs: number;
}

/** The maximum size of a chunk, which matches the size of one socket read in Node.js. */
const CHUNK_BYTES_MAX: number = 64 * 1024;
/** A shared buffer for merging packets that have arrived. The data is copied again before the receiver sees it. */
const joined: Uint8Array = new Uint8Array(2 * CHUNK_BYTES_MAX);
/** The approximate minimum TCP retransmission timeout. */
const RESEND_MS = 200;

export class SimPipe {
  readonly #sender: SimEnd;
  readonly #roomBytes: number;
  readonly #giveUpMs: number;
  readonly #pending: { bytes: Uint8Array; at: number }[] = [];
  readonly #inFlight: Packet[] = [];
  #kernelBytes = 0;
  /** The number of delivered bytes whose acknowledgement is held up because the reverse link is blocked. */
  #unacknowledged = 0;
  #lastArrivalMs = 0;
  /** The time at which the most recently lost packet is retransmitted successfully. */
  #resendAtMs = 0;
  #arrival: SimEvent | null = null;
  #stalledSinceMs = -1;
  #awaitsDrain = false;
  #ending = false;
  #endSent = false;
  #closed = false;

  constructor(sender: SimEnd, roomBytes: number, giveUpMs: number) {
    this.#sender = sender;
    this.#roomBytes = roomBytes;
    this.#giveUpMs = giveUpMs;
  }

  /** The number of bytes that have been written but not yet acknowledged by the receiver. */
  get queuedBytes(): number {
    return this.#kernelBytes + this.#pending.reduce((sum, { bytes, at }) => sum + bytes.length - at, 0);
  }

  /**
   * Queues bytes for sending. Returns true if the caller may reuse the buffer immediately, or false if it must wait for
   * `drained`.
   */
  write(bytes: Uint8Array): boolean {
    if (this.#closed || this.#ending || bytes.length === 0) return true;
    this.#pending.push({ bytes, at: 0 });
    this.#fillKernel();
    this.#awaitsDrain = this.#pending.length > 0;
    return !this.#awaitsDrain;
  }

  /** Ends the stream after all data written so far has been sent. */
  end(): void {
    if (this.#ending || this.#closed) return;
    this.#ending = true;
    this.#fillKernel();
  }

  /** True if no data or end-of-stream marker is in flight to the receiver. */
  get isSilent(): boolean {
    return this.#closed || this.#inFlight.length === 0;
  }

  /** True if the stream has been ended and all written data has been copied to the socket buffer. */
  get ended(): boolean {
    return this.#ending && this.#pending.length === 0;
  }

  /** Delays all subsequent writes so that they arrive no earlier than `byMs` from now. */
  holdBack(byMs: number): void {
    this.#lastArrivalMs = Math.max(this.#lastArrivalMs, this.#sender.nowMs + byMs);
  }

  /** Closes the pipe and discards all undelivered data. */
  close(): void {
    this.#closed = true;
    this.#arrival?.cancel();
    this.#pending.length = 0;
    this.#inFlight.length = 0;
  }

  /**
   * Ends the stream because the sender has closed or died. Data in the socket buffer is still delivered, but data still
   * in the sender's own buffer is lost.
   */
  senderClosed(): void {
    this.#pending.length = 0;
    this.#awaitsDrain = false;
    this.end();
  }

  #fillKernel(): void {
    const pending = this.#pending;
    for (let first = pending[0]; first !== undefined; first = pending[0]) {
      const room = Math.max(this.#roomBytes, this.#sender.link.roomBytesMin) - this.#kernelBytes;
      if (room <= 0) return;
      const size = Math.min(room, first.bytes.length - first.at, CHUNK_BYTES_MAX);
      // The `slice` of a Buffer would not copy the bytes.
      this.#send(new Uint8Array(first.bytes.subarray(first.at, first.at + size)));
      first.at += size;
      if (first.at === first.bytes.length) pending.shift();
    }
    if (!this.#ending || this.#endSent) return;
    this.#endSent = true;
    this.#enqueuePacket(null, this.#sender.link.latencyMs());
  }

  #send(bytes: Uint8Array): void {
    const { link, nowMs } = this.#sender;
    this.#kernelBytes += bytes.length;
    this.#enqueuePacket(bytes, link.arrivalMs(nowMs, bytes.length) - nowMs + this.#lossDelayMs());
  }

  /**
   * Returns how long packet loss delays a chunk. The retransmission timeout doubles with each loss (RFC 6298), and
   * chunks that are written in the meantime leave with the retransmission.
   */
  #lossDelayMs(): number {
    const { link, nowMs } = this.#sender;
    if (this.#resendAtMs <= nowMs) {
      this.#resendAtMs = nowMs;
      for (let timeoutMs = RESEND_MS; link.dropsPacket(); timeoutMs *= 2) this.#resendAtMs += timeoutMs;
    }
    return this.#resendAtMs - nowMs;
  }

  #enqueuePacket(bytes: Uint8Array | null, afterMs: number): void {
    const atMs = Math.max(this.#lastArrivalMs, this.#sender.nowMs + afterMs);
    this.#lastArrivalMs = atMs;
    this.#inFlight.push({ bytes, taken: 0, arriveAtMs: atMs });
    if (this.#inFlight.length === 1) this.#scheduleArrival(atMs);
  }

  #scheduleArrival(atMs: number): void {
    this.#arrival?.cancel();
    this.#arrival = this.#sender.atReceiver(Math.max(atMs, this.#sender.nowMs), () => this.#arrive());
  }

  /** Resumes a stalled transfer after the link has healed or the receiver's machine has restarted. */
  resumeTransfer(): void {
    if (this.#closed) return;
    this.#acknowledge(0);
    if (this.#stalledSinceMs < 0) return;
    const cutMs = this.#sender.nowMs - this.#stalledSinceMs;
    this.#stalledSinceMs = -1;
    // TCP doubles its retransmission timeout after each attempt (RFC 6298), so the wait for the next attempt grows with
    // the length of the outage.
    const { link } = this.#sender;
    this.#scheduleArrival(
      this.#sender.nowMs + RESEND_MS * link.random.float() + Math.min(cutMs, 2000) * link.random.float(),
    );
  }

  /**
   * Reschedules delivery after the receiver has resumed reading, or after the receiving process has died, so that its
   * kernel answers in-flight data with a reset.
   */
  resumeDelivery(): void {
    const first = this.#inFlight[0];
    if (first !== undefined && this.#stalledSinceMs < 0) this.#scheduleArrival(first.arriveAtMs);
  }

  #arrive(): void {
    const sender = this.#sender;
    if (this.#closed) return;
    if (sender.isCutOff || !sender.isReceiverUp) return this.#stall();
    if (sender.receiverPaused) return;
    const first = this.#inFlight[0] as Packet;
    if (first.bytes === null) {
      this.#inFlight.shift();
      return sender.deliverEnd();
    }
    const merged = this.#takeChunk();
    const delivered = sender.deliver(merged);
    if (!delivered || this.#closed) return;
    this.#acknowledge(merged.length);
    const next = this.#inFlight[0];
    if (next !== undefined) this.#scheduleArrival(next.arriveAtMs);
  }

  /**
   * Dequeues the packets that have arrived and returns them as one chunk. The chunk may end at a random byte within a
   * packet.
   */
  #takeChunk(): Uint8Array {
    const { nowMs, link } = this.#sender;
    const chunks: Uint8Array[] = [];
    let size = 0;
    for (let first = this.#inFlight[0]; first !== undefined; first = this.#inFlight[0]) {
      if (first.bytes === null || first.arriveAtMs > nowMs || size >= CHUNK_BYTES_MAX) break;
      const left = first.bytes.length - first.taken;
      const torn = left > 1 && link.quality.tears > 0 && link.random.float() < link.quality.tears;
      const length = torn ? 1 + link.random.below(left - 1) : left;
      chunks.push(first.bytes.subarray(first.taken, first.taken + length));
      first.taken += length;
      size += length;
      if (torn) break;
      this.#inFlight.shift();
    }
    if (chunks.length === 1) return chunks[0] as Uint8Array;
    let at = 0;
    for (const piece of chunks) {
      joined.set(piece, at);
      at += piece.length;
    }
    return joined.subarray(0, size);
  }

  #acknowledge(bytes: number): void {
    this.#unacknowledged += bytes;
    if (this.#sender.reverseLink.cut) return;
    this.#kernelBytes -= this.#unacknowledged;
    this.#unacknowledged = 0;
    if (this.#pending.length === 0) return;
    this.#fillKernel();
    if (this.#awaitsDrain && this.#pending.length === 0) {
      this.#awaitsDrain = false;
      this.#sender.atSender(this.#sender.link.latencyMs(), () => {
        if (!this.#closed) this.#sender.drained();
      });
    }
  }

  #stall(): void {
    if (this.#stalledSinceMs >= 0) return;
    const since = this.#sender.nowMs;
    this.#stalledSinceMs = since;
    this.#sender.inNetwork(this.#giveUpMs, () => {
      if (!this.#closed && this.#stalledSinceMs === since) this.#sender.timedOut();
    });
  }
}
