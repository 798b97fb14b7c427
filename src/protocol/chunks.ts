/**
 * Sends a large value as a series of chunks: STGE frames to a node, or FRAG frames to a client. Each chunk is written
 * with its header under the connection's send mutex, and small frames can be sent between chunks.
 */
import { writeU32 } from '../base/bytes.ts';
import { FRAGMENT_BYTES, FRAME_HEADER_BYTES } from './limits.ts';
import { FRAG, STGE } from './opcode.ts';
import type { WriterQueue } from './writer-queue.ts';

/**
 * Uploads a large value to a node in chunks. Resolves when all chunks are sent, the connection closes, or `isCancelled`
 * returns true.
 */
export function sendUpload(
  queue: WriterQueue,
  messageId: number,
  upload: number,
  value: Uint8Array,
  isCancelled: () => boolean,
): Promise<void> {
  return queue.runTransfer(() => sendChunks(queue, STGE, messageId, value, [upload, value.length], isCancelled));
}

/** Sends a large value to a client in chunks. The caller must not modify the value until the promise resolves. */
export function sendFragments(queue: WriterQueue, messageId: number, value: Uint8Array): Promise<void> {
  return queue.runTransfer(() => sendChunks(queue, FRAG, messageId, value, [], () => false));
}

/** Uploads one chunk of a value that is being streamed. Resolves to false if the connection has closed. */
export function sendUploadPiece(
  queue: WriterQueue,
  upload: number,
  total: number,
  offset: number,
  piece: Uint8Array,
): Promise<boolean> {
  return queue.sendPieces([encodeHeader(STGE, upload, [upload, total, offset], piece), piece]);
}

/** Sends `value` in chunks. The body of each frame consists of the u32 `words`, the chunk's offset and the chunk. */
async function sendChunks(
  queue: WriterQueue,
  opcode: number,
  messageId: number,
  value: Uint8Array,
  words: readonly number[],
  isCancelled: () => boolean,
): Promise<void> {
  for (let offset = 0; offset < value.length; offset += FRAGMENT_BYTES) {
    const piece = value.subarray(offset, offset + FRAGMENT_BYTES);
    const head = encodeHeader(opcode, messageId, [...words, offset], piece);
    if (isCancelled() || !(await queue.sendPieces([head, piece]))) return;
  }
}

function encodeHeader(opcode: number, messageId: number, words: readonly number[], piece: Uint8Array): Uint8Array {
  const head = new Uint8Array(FRAME_HEADER_BYTES + words.length * 4);
  writeU32(head, 0, head.length - 4 + piece.length);
  writeU32(head, 4, opcode);
  writeU32(head, 8, messageId);
  words.forEach((word, index) => {
    writeU32(head, FRAME_HEADER_BYTES + index * 4, word);
  });
  return head;
}
