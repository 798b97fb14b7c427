/**
 * Encodes requests as frames directly into a connection's send buffer. Key buffers are reused to avoid allocations per
 * request.
 */

import { readU48, writeU32, writeU48 } from '../../base/bytes.ts';
import * as codec from '../../protocol/client-codec.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { GETK, GETL, LCKK, LOAD, MGTL } from '../../protocol/opcode.ts';
import { NO_LIMIT_MS, toTimeLeft } from '../../protocol/time-left.ts';
import {
  beginWrite,
  fenceTail,
  setFurtherPredecessor,
  setPredecessor,
  WRITE_KEY,
  WRITE_SPAN,
  WriteFlag,
} from '../../protocol/write.ts';
import type { Fence } from '../input/fence.ts';
import { type Key, KeyBuffer } from '../input/key-buffer.ts';
import type { Operation } from './operation.ts';

export class RequestEncoder {
  /** The key of the request being encoded. The caller must set it before calling `get` or `write`. */
  readonly key: KeyBuffer = new KeyBuffer();
  /** The key of the lock that guards a fenced write. */
  readonly lockKey: KeyBuffer = new KeyBuffer();
  /** The monotonic time of the current attempt. The caller must set it before encoding a request. */
  nowMs = 0;

  /**
   * Returns the milliseconds left until the request's deadline. The result is at least 1, because overdue requests are
   * failed by the periodic deadline check instead.
   */
  #timeLeft(operation: Operation): number {
    if (operation.deadlineMs === Number.POSITIVE_INFINITY) return NO_LIMIT_MS;
    return toTimeLeft(operation.deadlineMs - this.nowMs);
  }

  get(frames: FrameWriter, operation: Operation): void {
    const { bytes, length } = this.key;
    const { opcode, messageId, flags } = operation;
    codec.writeGet(frames, opcode, messageId, this.#timeLeft(operation), flags, bytes, length);
  }

  multiGet(frames: FrameWriter, operation: Operation): void {
    const payload = operation.payload as Uint8Array;
    frames.begin(operation.opcode, operation.messageId);
    frames.u32(this.#timeLeft(operation));
    frames.u8(operation.flags);
    frames.u16(this.key.length);
    frames.bytes(this.key.bytes, 0, this.key.length);
    frames.bytes(payload, 0, payload.length);
    frames.end();
  }

  /** Encodes a read as a GETL or MGTL, which the primary must append after `predecessors`. */
  loggedRead(
    frames: FrameWriter,
    read: Operation,
    lowestUnacknowledged: number,
    predecessors: readonly Operation[],
  ): void {
    const { messageId, attachEpoch, attachOperation, sequence, payload } = read;
    const opcode = read.opcode === GETK ? GETL : MGTL;
    const flags = (predecessors.length > 0 ? WriteFlag.follows : 0) | (read.attempts === 1 ? WriteFlag.onlyAttempt : 0);
    const head = { opcode, messageId, attachEpoch, attachOperation, sequence, flags, span: 0, epoch: 0, operation: 0 };
    beginWrite(frames, head, this.#timeLeft(read), lowestUnacknowledged, this.key.bytes, this.key.length);
    if (predecessors.length > 0) this.#setPredecessors(frames, predecessors);
    if (payload !== null) frames.bytes(payload, 0, payload.length);
    frames.end();
  }

  /** Names one or more predecessors in the request that has been encoded up to its key. */
  #setPredecessors({ buffer, length }: FrameWriter, predecessors: readonly Operation[]): void {
    const start = length - this.key.length - WRITE_KEY;
    setPredecessor(buffer, start, (predecessors[0] as Operation).sequence);
    for (let index = 1; index < predecessors.length; index += 1)
      setFurtherPredecessor(buffer, start, index - 1, (predecessors[index] as Operation).sequence);
  }

  /** Encodes a write, which the primary must append after `predecessors`. */
  write(
    frames: FrameWriter,
    operation: Operation,
    lowestUnacknowledged: number,
    predecessors: readonly Operation[],
    payload: Uint8Array | null,
  ): void {
    const { bytes, length } = this.key;
    if (predecessors.length > 0) operation.flags |= WriteFlag.follows;
    else if (operation.opcode !== LCKK) operation.flags &= ~WriteFlag.follows;
    beginWrite(frames, operation, this.#timeLeft(operation), lowestUnacknowledged, bytes, length);
    if (predecessors.length > 0) this.#setPredecessors(frames, predecessors);
    if (payload !== null) frames.bytes(payload, 0, payload.length);
    if (operation.fence !== null) this.#fence(frames, operation.key, operation.fence);
    if ((operation.flags & WriteFlag.namesGrant) !== 0) frames.u32(operation.grantSequence >>> 0);
    frames.end();
  }

  /** Appends the fence of a write, and returns its length. A lock's key is omitted if it is the key being written. */
  #fence(frames: FrameWriter, key: Key, { key: lock, token, locks }: Fence): number {
    let length = 0;
    if (locks !== undefined) for (const one of locks) length += this.#fence(frames, key, one);
    else if (lock !== key) {
      this.lockKey.set(lock);
      length = this.lockKey.length;
      frames.bytes(this.lockKey.bytes, 0, length);
    }
    const tail = fenceTail(token, length);
    frames.bytes(tail, 0, tail.length);
    return length + tail.length;
  }

  /** Writes the frame for a request whose body is already encoded, updating any remaining time in the body. */
  body(frames: FrameWriter, operation: Operation): void {
    const body = operation.body as Uint8Array;
    if (operation.opcode === LOAD) writeU32(body, 0, this.#timeLeft(operation));
    if (operation.opcode === LCKK) {
      // A new primary restarts the lock's wait timer, so send only the remaining wait time.
      const leftMs = Math.ceil(operation.queuedUntilMs - operation.timeoutMs - this.nowMs);
      writeU48(body, WRITE_SPAN, Math.min(readU48(body, WRITE_SPAN), Math.max(1, leftMs)));
    }
    frames.begin(operation.opcode, operation.messageId);
    frames.bytes(body, 0, body.length);
    frames.end();
  }
}
