/** Requests as frames: the key, the time left, and the fixed part of writes. Nothing is made per request. */

import { readU48, writeU32, writeU48 } from '../../base/bytes.ts';
import * as codec from '../../protocol/client-codec.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { LCKK, LOAD } from '../../protocol/opcode.ts';
import { NO_LIMIT_MS, toTimeLeft } from '../../protocol/time-left.ts';
import { beginWrite, fenceTail, WRITE_SPAN, WriteFlag } from '../../protocol/write.ts';
import type { Fence } from '../input/fence.ts';
import { type Key, KeyBuffer } from '../input/key-buffer.ts';
import type { Operation } from './operation.ts';

export class RequestEncoder {
  /** The key of the request being sent; set before `get` and `write`. */
  readonly key: KeyBuffer = new KeyBuffer();
  /** The key of the lock that guards it. */
  readonly lockKey: KeyBuffer = new KeyBuffer();
  /** The monotonic time of the current attempt; set before any request is encoded. */
  nowMs = 0;

  /** At least 1: what is late already is for the deadline sweep to end. */
  #timeLeft(operation: Operation): number {
    if (operation.deadlineMs === Number.POSITIVE_INFINITY) return NO_LIMIT_MS;
    return toTimeLeft(operation.deadlineMs - this.nowMs);
  }

  get(frames: FrameWriter, operation: Operation): void {
    const { bytes, length } = this.key;
    const { opcode, messageId, flags } = operation;
    codec.writeGet(frames, opcode, messageId, this.#timeLeft(operation), flags, bytes, length);
  }

  write(frames: FrameWriter, operation: Operation, lowestUnanswered: number, payload: Uint8Array | null): void {
    const { bytes, length } = this.key;
    beginWrite(frames, operation, this.#timeLeft(operation), lowestUnanswered, bytes, length);
    if (payload !== null) frames.bytes(payload, 0, payload.length);
    if (operation.fence !== null) this.#fence(frames, operation.key, operation.fence);
    if ((operation.flags & WriteFlag.namesGrant) !== 0) frames.u32(operation.grantSequence >>> 0);
    frames.end();
  }

  /** The lock of the key that is written needs no name. */
  #fence(frames: FrameWriter, key: Key, { key: lock, token }: Fence): void {
    this.lockKey.set(lock);
    const lockLength = lock === key ? 0 : this.lockKey.length;
    frames.bytes(this.lockKey.bytes, 0, lockLength);
    const tail = fenceTail(token, lockLength);
    frames.bytes(tail, 0, tail.length);
  }

  /** A request without a key: its body stands ready. */
  body(frames: FrameWriter, operation: Operation): void {
    const body = operation.body as Uint8Array;
    if (operation.opcode === LOAD) writeU32(body, 0, this.#timeLeft(operation));
    if (operation.opcode === LCKK) {
      // A new primary counts the wait anew: it is told what is left of it.
      const leftMs = Math.ceil(operation.queuedUntilMs - operation.timeoutMs - this.nowMs);
      writeU48(body, WRITE_SPAN, Math.min(readU48(body, WRITE_SPAN), Math.max(1, leftMs)));
    }
    frames.begin(operation.opcode, operation.messageId);
    frames.bytes(body, 0, body.length);
    frames.end();
  }
}
