/**
 * S11: replies of one partition that show what is not settled yet. Each is written as usual, taken back out of its connection's
 * buffer, and put in again once the store has the state that it was made of. So a key that changes all the time is read all the
 * same, and no object is made for a reply.
 */
import { copyBytes, hashBytes, readU32 } from '../../base/bytes.ts';
import { FixedQueue } from '../../base/fixed-queue.ts';
import { MovedFlag } from '../../protocol/client-codec.ts';
import { FRAME_HEADER_BYTES } from '../../protocol/limits.ts';
import { type ReplyTarget, replyFail, replyMoved } from '../connection/reply.ts';

/** In place of the hash of a written key. */
export const READ = -1;
/** What a reply costs beside its bytes. */
const REPLY_BYTES = 64;
const BUFFER_BYTES = 4096;

/** Small enough to be no object on the heap. */
export function keyHashOf(key: Uint8Array, start: number, end: number): number {
  return hashBytes(key, start, end) >>> 2;
}

export class HeldReplies {
  /** Columns, oldest first; positions only grow. */
  readonly #targets: FixedQueue<ReplyTarget> = new FixedQueue();
  readonly #messageIds: FixedQueue<number> = new FixedQueue();
  readonly #positions: FixedQueue<number> = new FixedQueue();
  readonly #keyHashes: FixedQueue<number> = new FixedQueue();
  /** Sends what is too large to be copied; null: the reply is the next frame in `#frames[#start, #end)`. */
  readonly #senders: FixedQueue<(() => void) | null> = new FixedQueue();
  #frames: Uint8Array = new Uint8Array(0);
  #start = 0;
  #end = 0;

  get size(): number {
    return this.#targets.size;
  }

  get bytes(): number {
    return this.#end - this.#start + this.size * REPLY_BYTES;
  }

  /** Holds the frame that was written to `to` from offset `at` on, if there is one, until `position` is settled. */
  hold(to: ReplyTarget, at: number, position: number, keyHash: number): void {
    const { frames } = to;
    const length = frames.length - at;
    if (length === 0) return;
    if (this.#end + length > this.#frames.length) this.#makeRoom(length);
    copyBytes(frames.buffer, at, frames.length, this.#frames, this.#end);
    this.#end += length;
    frames.length = at;
    this.#add(to, readU32(frames.buffer, at + 8), position, keyHash, null);
  }

  /** The same for a read whose reply `send` writes. */
  defer(to: ReplyTarget, messageId: number, position: number, send: () => void): void {
    this.#add(to, messageId, position, READ, send);
  }

  #add(to: ReplyTarget, messageId: number, position: number, keyHash: number, send: (() => void) | null): void {
    this.#targets.push(to);
    this.#messageIds.push(messageId);
    this.#positions.push(position);
    this.#keyHashes.push(keyHash);
    this.#senders.push(send);
  }

  #makeRoom(length: number): void {
    const kept = this.#frames.subarray(this.#start, this.#end);
    const needed = 2 * (kept.length + length);
    if (needed > this.#frames.length) this.#frames = new Uint8Array(needed + BUFFER_BYTES);
    this.#frames.set(kept);
    this.#start = 0;
    this.#end = kept.length;
  }

  /** Sends what `settled` allows. `refusals`: by the hash of a key, why the store has left it out (S13). */
  release(settled: number, refusals: ReadonlyMap<number, string>): void {
    for (; this.size > 0 && (this.#positions.peek() as number) <= settled; this.#dropOldest()) {
      const to = this.#targets.peek() as ReplyTarget;
      if (to.closed) continue;
      const messageId = this.#messageIds.peek() as number;
      const refusal = refusals.size === 0 ? undefined : refusals.get(this.#keyHashes.peek() as number);
      const send = this.#senders.peek();
      if (refusal !== undefined) replyFail(to, messageId, 'KV_AMBIGUOUS', refusal);
      else if (send !== null) send();
      else {
        to.frames.begin(readU32(this.#frames, this.#start + 4), messageId);
        to.frames.bytes(this.#frames, this.#start + FRAME_HEADER_BYTES, this.#oldestEnd);
        to.frames.end();
      }
    }
  }

  /** The store is not waited for any longer: reads were not done, and of writes it is not known whether they last. */
  fail(why: string): void {
    for (; this.size > 0; this.#dropOldest()) {
      const to = this.#targets.peek() as ReplyTarget;
      const messageId = this.#messageIds.peek() as number;
      if (this.#keyHashes.peek() === READ) replyFail(to, messageId, 'KV_NO_QUORUM', why);
      else replyFail(to, messageId, 'KV_AMBIGUOUS', `the write is in memory and not in the store; ${why}`);
    }
  }

  /** R16: clients ask again at the member in slot `primary`. */
  move(partition: number, primary: number): void {
    for (; this.size > 0; this.#dropOldest()) {
      const flags = this.#keyHashes.peek() === READ ? 0 : MovedFlag.unknown;
      replyMoved(this.#targets.peek() as ReplyTarget, this.#messageIds.peek() as number, partition, primary, flags);
    }
  }

  get #oldestEnd(): number {
    return this.#start + 4 + readU32(this.#frames, this.#start);
  }

  #dropOldest(): void {
    if (this.#senders.shift() === null) this.#start = this.#oldestEnd;
    this.#targets.shift();
    this.#messageIds.shift();
    this.#positions.shift();
    this.#keyHashes.shift();
    if (this.size > 0) return;
    this.#start = 0;
    this.#end = 0;
    if (this.#frames.length > 16 * BUFFER_BYTES) this.#frames = new Uint8Array(0);
  }
}
