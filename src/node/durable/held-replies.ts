/**
 * Holds back one partition's client replies in write-through mode until the state that they reflect is in the durable
 * store (S11).
 *
 * A reply is encoded as usual, moved out of its connection's output buffer, and moved back once the store has reached
 * the log position at which the reply was made. A constantly changing key can therefore still be read, and no object is
 * allocated per reply.
 */

import { copyBytes, hashBytes, readU32 } from '../../base/bytes.ts';
import { FixedQueue } from '../../base/fixed-queue.ts';
import { MovedFlag } from '../../protocol/client-codec.ts';
import { FRAME_HEADER_BYTES } from '../../protocol/limits.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOfEntry } from '../../protocol/operations.ts';
import { changesKey } from '../../protocol/request-keys.ts';
import { keyEndOf, WRITE_KEY } from '../../protocol/write.ts';
import { type ReplyTarget, replyFail, replyMoved } from '../connection/reply.ts';

/** The value that is recorded instead of a key hash when a held reply belongs to a read. */
export const READ = -1;
/** Like `READ`, for a read with a log entry. Its redirect must say that the entry may exist (R30). */
export const LOGGED_READ = -2;
/** The estimated memory overhead of a held reply, in addition to its encoded bytes. */
const REPLY_BYTES = 64;
const BUFFER_BYTES = 4096;

/** Returns a 30-bit hash of a key, which V8 can store as a small integer without allocating. */
export function keyHashOf(key: Uint8Array, start: number, end: number): number {
  return hashBytes(key, start, end) >>> 2;
}

/** Returns the hashes of the keys that the request `bytes[start, end)`, of the given `WriteKind`, writes. */
export function writtenHashesOf(kind: number, bytes: Uint8Array, start: number, end: number): KeyHashes {
  const keyEnd = keyEndOf(bytes, start);
  const { keys } = operationOfEntry(kind) as OperationRow;
  if (keys === null) return keyHashOf(bytes, start + WRITE_KEY, keyEnd);
  const hashes: number[] = [];
  for (const key = keys.keysIn(bytes, keyEnd, end); key.next();)
    if (changesKey(key)) hashes.push(keyHashOf(bytes, key.keyStart, key.keyEnd));
  return hashes;
}

/** The hash of a write's key, the hashes of all keys that a multi-key write changes, or `READ`. */
type KeyHashes = number | readonly number[];

/** Returns the reason why the database rejected one of the keys, or undefined if it rejected none. */
function storeRejectionOf(keys: KeyHashes, rejections: ReadonlyMap<number, string>): string | undefined {
  return rejections.get(typeof keys === 'number' ? keys : (keys.find((hash) => rejections.has(hash)) ?? READ));
}

export class HeldReplies {
  /** The held replies are stored in parallel queues, oldest first. Their log positions never decrease. */
  readonly #targets: FixedQueue<ReplyTarget> = new FixedQueue();
  readonly #messageIds: FixedQueue<number> = new FixedQueue();
  readonly #positions: FixedQueue<number> = new FixedQueue();
  readonly #keyHashes: FixedQueue<KeyHashes> = new FixedQueue();
  /**
   * For each held reply, a callback that sends it if it is too large to copy, or null if the reply is the next frame in
   * `#frames[#start, #end)`.
   */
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

  /**
   * Removes the reply frame that starts at offset `at` from the output buffer of `to`, and holds it until the log
   * position `position` is stored. Does nothing if no frame was written.
   */
  hold(to: ReplyTarget, at: number, position: number, keyHash: KeyHashes): void {
    const { frames } = to;
    const length = frames.length - at;
    if (length === 0) return;
    if (this.#end + length > this.#frames.length) this.#ensureCapacity(length);
    copyBytes(frames.buffer, at, frames.length, this.#frames, this.#end);
    this.#end += length;
    frames.length = at;
    this.#add(to, readU32(frames.buffer, at + 8), position, keyHash, null);
  }

  /** Holds a read until the log position `position` is stored, and then calls `send` to write its reply. */
  defer(to: ReplyTarget, messageId: number, position: number, send: () => void): void {
    this.#add(to, messageId, position, READ, send);
  }

  #add(to: ReplyTarget, messageId: number, position: number, keyHash: KeyHashes, send: (() => void) | null): void {
    this.#targets.push(to);
    this.#messageIds.push(messageId);
    this.#positions.push(position);
    this.#keyHashes.push(keyHash);
    this.#senders.push(send);
  }

  #ensureCapacity(length: number): void {
    const pending = this.#frames.subarray(this.#start, this.#end);
    const needed = 2 * (pending.length + length);
    if (needed > this.#frames.length) this.#frames = new Uint8Array(needed + BUFFER_BYTES);
    this.#frames.set(pending);
    this.#start = 0;
    this.#end = pending.length;
  }

  /**
   * Sends the held replies up to the log position `settled`. `refusals` maps key hashes to the reason why the database
   * rejected the key's row; a write to such a key gets KV_AMBIGUOUS instead (S13).
   */
  release(settled: number, rejections: ReadonlyMap<number, string>): void {
    for (; this.size > 0 && (this.#positions.peek() as number) <= settled; this.#dropOldest()) {
      const to = this.#targets.peek() as ReplyTarget;
      if (to.closed) continue;
      const messageId = this.#messageIds.peek() as number;
      const rejection =
        rejections.size === 0 ? undefined : storeRejectionOf(this.#keyHashes.peek() as KeyHashes, rejections);
      const send = this.#senders.peek();
      if (rejection !== undefined) replyFail(to, messageId, 'KV_AMBIGUOUS', rejection);
      else if (send !== null) send();
      else {
        to.frames.write(
          readU32(this.#frames, this.#start + 4),
          messageId,
          this.#frames,
          this.#start + FRAME_HEADER_BYTES,
          this.#oldestEnd,
        );
      }
    }
  }

  /**
   * Stops waiting for the store and fails all held replies. Reads get KV_NO_QUORUM. Writes get KV_AMBIGUOUS, because
   * they are applied in memory but may not be durable.
   */
  fail(why: string): void {
    for (; this.size > 0; this.#dropOldest()) {
      const to = this.#targets.peek() as ReplyTarget;
      const messageId = this.#messageIds.peek() as number;
      const keys = this.#keyHashes.peek();
      if (keys === READ || keys === LOGGED_READ) replyFail(to, messageId, 'KV_NO_QUORUM', why);
      else replyFail(to, messageId, 'KV_AMBIGUOUS', `the write was applied in memory but is not in the store; ${why}`);
    }
  }

  /**
   * Replaces all held replies with redirects to the member in slot `primary`. The outcome of writes is flagged as
   * unknown (R16).
   */
  redirect(partition: number, primary: number): void {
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
