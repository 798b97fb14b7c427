/** Handles BTCH and PING, the requests that concern only their connection and use no state of the node. */
import { readU32 } from '../../base/bytes.ts';
import { BATCH_FRAMES_MAX, FRAME_HEADER_BYTES, FRAME_LENGTH_MIN } from '../../protocol/limits.ts';
import * as op from '../../protocol/opcode.ts';
import type { Connection } from '../connection/connection.ts';
import { malformed } from '../connection/rejections.ts';
import type { ReplyTarget } from '../connection/reply.ts';

/** Validates a batch of frames, and then lets the decoder deliver them as if they had arrived individually. */
export function enterBatch(from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
  let count = 0;
  for (let at = start; at < end; count += 1) {
    const length = end - at < FRAME_HEADER_BYTES ? 0 : readU32(bytes, at);
    const opcode = length < FRAME_LENGTH_MIN ? op.BTCH : readU32(bytes, at + 4);
    at += 4 + length;
    if (opcode === op.BTCH || at > end || count >= BATCH_FRAMES_MAX) return void malformed(from, messageId, 'BTCH');
  }
  from.decoder.enter();
}

/** Replies to a PING with its own body. */
export function echo(to: ReplyTarget, messageId: number, bytes: Uint8Array, start: number, end: number): void {
  to.frames.begin(op.PONG, messageId);
  to.frames.bytes(bytes, start, end);
  to.frames.end();
}
