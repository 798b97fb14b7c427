/**
 * Validates that a reply has an opcode and a minimum length that match its request. The client closes the connection to
 * a node that sends an invalid reply.
 */
import * as codec from '../../protocol/client-codec.ts';
import { isCopy } from '../../protocol/copy-codec.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import * as op from '../../protocol/opcode.ts';
import { WriteFlag } from '../../protocol/write.ts';
import type { Operation } from '../requests/operation.ts';
import { Shape } from './reply-decoders.ts';

const SUM_BYTES = 8;
/** The minimum length of a redirect (MOVD), whose trailing flags byte is optional. */
const MOVED_BYTES = codec.MOVED_FLAGS;

export function isReplyTo(operation: Operation, frame: FrameDecoder): boolean {
  const bytes = frame.bodyEnd - frame.bodyStart;
  switch (frame.opcode) {
    case op.GOTK:
      return operation.opcode === op.GETK && bytes >= codec.GOT_VALUE && isAsFreshAsAsked(operation, frame, bytes);
    case op.DONE:
      return operation.row.reply === op.DONE && bytes >= doneBytes(operation, frame);
    case op.COPY:
      return operation.isCached && isCopy(frame.buffer, frame.bodyStart, frame.bodyEnd);
    case op.WAIT:
      return operation.opcode === op.LCKK;
    case op.FRAG:
      return (operation.opcode === op.GETK || operation.opcode === op.XPRT) && bytes >= codec.FRAG_BYTES;
    case op.MOVD:
      return bytes >= MOVED_BYTES;
    case op.FAIL:
      return true;
    default:
      return frame.opcode === operation.row.reply && bytes >= operation.row.replyBytesMin;
  }
}

/**
 * Returns false if a reply is marked as stale although the request was not a `stale` read, or if it lacks the value's
 * age.
 */
function isAsFreshAsAsked(operation: Operation, frame: FrameDecoder, bytes: number): boolean {
  const isStale = ((frame.buffer[frame.bodyStart] as number) & codec.GotFlag.stale) !== 0;
  return !isStale || (operation.isStale && bytes >= codec.GOT_STALE_VALUE);
}

/** Returns true if a write reply (DONE) reports that the write has overtaken the predecessor that it named (R29). */
export function isEarlyWrite({ flags }: Operation, { buffer, bodyStart }: FrameDecoder): boolean {
  return (flags & WriteFlag.follows) !== 0 && buffer[bodyStart + codec.DONE_OUTCOME] === codec.DoneOutcome.early;
}

/** Returns the minimum length of a write reply (DONE). A successful increment has the new value after the revision. */
function doneBytes(operation: Operation, frame: FrameDecoder): number {
  if (isEarlyWrite(operation, frame)) return codec.DONE_PAYLOAD;
  if (operation.opcode === op.ATOM || operation.opcode === op.RATE) return operation.row.replyBytesMin;
  const applied = frame.buffer[frame.bodyStart + codec.DONE_OUTCOME] === codec.DoneOutcome.applied;
  return operation.shape === Shape.sum && applied ? codec.DONE_PAYLOAD + SUM_BYTES : codec.DONE_PAYLOAD;
}
