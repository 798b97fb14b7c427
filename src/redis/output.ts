/** Sends a connection's replies in the order of its commands (X7), with one write for each event-loop turn. */
import type { Channel } from '../base/ports.ts';
import type { Flushable, Turn } from '../base/turn.ts';
import { returnBuffer, takeBuffer } from '../protocol/buffer-pool.ts';
import type { Parts, Protocol } from './reply.ts';

const SLICE_BYTES: number = 256 * 1024;

/** Replies that wait for a slow client are compacted in chunks of this size. */
const CHUNK_BYTES: number = 16 * 1024;

const scratch: Buffer = Buffer.allocUnsafeSlow(SLICE_BYTES);

/** Copies a short text. One that was built from many small strings otherwise takes ten times its length in memory. */
function compact(text: string): string {
  if (text.length < 64 || text.length > SLICE_BYTES) return text;
  return scratch.toString('latin1', 0, scratch.write(text, 'latin1'));
}

function lengthOf(text: Parts): number {
  return typeof text === 'string' ? text.length : text.reduce((sum, part) => sum + part.length, 0);
}

/** The position of a reply that is not known yet. */
export class PendingReply {
  /** The protocol that was in use when the command arrived. */
  readonly protocol: Protocol;
  /** The command's name and the prefix of its database, for the log. */
  command = '';
  prefix = '';
  /** The encoded reply, once it is known. */
  text: Parts | null = null;
  next: PendingReply | null = null;

  constructor(protocol: Protocol) {
    this.protocol = protocol;
  }
}

export class Output implements Flushable {
  /** The number of replies that are not known yet or that wait for an earlier one. */
  pendingCount = 0;
  readonly #channel: Channel;
  readonly #turn: Turn;
  readonly #stats: { sentBytes: number };
  readonly #onFlushed: () => void;
  #first: PendingReply | null = null;
  #last: PendingReply | null = null;
  #waitingBytes = 0;
  /** The replies that are sent next. They are not joined, because writing the result would copy all of them. */
  #ready: string[] = [];
  #readyBytes = 0;
  /** The latest replies, which follow `#ready` and have not been compacted. */
  #latest = '';
  /** The buffer that the channel has not finished writing. */
  #inFlight: Uint8Array | null = null;
  #isMarked = false;
  #isDiscarding = false;

  constructor(channel: Channel, turn: Turn, stats: { sentBytes: number }, onFlushed: () => void) {
    this.#channel = channel;
    this.#turn = turn;
    this.#stats = stats;
    this.#onFlushed = onFlushed;
  }

  /** The size of the replies that only the client's reading delays. */
  get unsentBytes(): number {
    return this.#latest.length + this.#readyBytes + (this.#inFlight?.length ?? 0);
  }

  /** The size of all known replies that have not been sent. */
  get bytes(): number {
    return this.unsentBytes + this.#waitingBytes;
  }

  isNext(reply: PendingReply): boolean {
    return reply === this.#first;
  }

  /** Adds an encoded reply after all earlier ones. */
  add(text: Parts): void {
    if (this.#first === null) this.#append(text);
    else this.complete(this.reserve(2), typeof text === 'string' ? compact(text) : text.map(compact));
  }

  /** Reserves the position of a reply. The caller must pass it to `complete` exactly once. */
  reserve(protocol: Protocol): PendingReply {
    const reply = new PendingReply(protocol);
    if (this.#last === null) this.#first = reply;
    else this.#last.next = reply;
    this.#last = reply;
    this.pendingCount += 1;
    return reply;
  }

  complete(reply: PendingReply, text: Parts): void {
    reply.text = this.#isDiscarding ? '' : text;
    this.#waitingBytes += lengthOf(reply.text);
    for (let first = this.#first; first !== null && first.text !== null; first = this.#first) {
      this.#first = first.next;
      this.pendingCount -= 1;
      this.#waitingBytes -= lengthOf(first.text);
      this.#append(first.text);
    }
    if (this.#first === null) this.#last = null;
  }

  #append(text: Parts): void {
    if (typeof text === 'string') this.#appendPart(text);
    else for (const part of text) this.#appendPart(part);
  }

  #appendPart(text: string): void {
    if (this.#isDiscarding) return;
    if (text.length >= CHUNK_BYTES) this.#endChunk();
    this.#latest += text;
    if (this.#latest.length >= CHUNK_BYTES) this.#endChunk();
    this.#turn.work += 1;
    if (this.#isMarked) return;
    this.#isMarked = true;
    this.#turn.mark(this);
  }

  #endChunk(): void {
    if (this.#latest === '') return;
    this.#ready.push(this.#inFlight === null ? this.#latest : compact(this.#latest));
    this.#readyBytes += this.#latest.length;
    this.#latest = '';
  }

  flush(): void {
    this.#isMarked = false;
    this.#write();
  }

  onDrained(): void {
    if (this.#inFlight !== null) returnBuffer(this.#inFlight);
    this.#inFlight = null;
    this.#write();
  }

  #write(): void {
    while (this.#inFlight === null && this.unsentBytes > 0) {
      this.#endChunk();
      const length = Math.min(this.#readyBytes, SLICE_BYTES);
      const buffer = takeBuffer(length);
      const slice = Buffer.from(buffer.buffer, 0, length);
      for (let at = 0; at < length;) {
        const text = this.#ready[0] as string;
        const written = slice.write(text, at, 'latin1');
        if (written < text.length) this.#ready[0] = text.slice(written);
        else this.#ready.shift();
        at += written;
      }
      this.#readyBytes -= length;
      this.#stats.sentBytes += length;
      if (this.#channel.write(slice)) returnBuffer(buffer);
      else this.#inFlight = buffer;
    }
    this.#onFlushed();
  }

  /** Drops all current and future replies, because the connection has closed. */
  discard(): void {
    this.#isDiscarding = true;
    this.#ready = [];
    this.#readyBytes = 0;
    this.#latest = '';
    this.#inFlight = null;
    this.#waitingBytes = 0;
    for (let reply = this.#first; reply !== null; reply = reply.next) reply.text &&= '';
  }
}
