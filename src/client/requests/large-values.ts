/**
 * Uploads a value that is too large for one frame. The value is sent in chunks, and the node replies once it has
 * received all of them. The write request then refers to the uploaded value.
 */
import { writeU32 } from '../../base/bytes.ts';
import type { KeyvalError } from '../../errors.ts';
import { sendUpload } from '../../protocol/chunks.ts';
import { DROP, STGE } from '../../protocol/opcode.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { Operation, type ValueSource } from './operation.ts';

export interface UploadListener {
  /** Returns true if the write has already ended, in which case the remaining chunks are not sent. */
  readonly givenUp: () => boolean;
  /**
   * Called when the node has the complete value, with the `reference` that a write uses to refer to it. Returns false
   * if no write will use the value, in which case the upload is discarded.
   */
  uploaded(reference: Uint8Array): boolean;
  failed(error: KeyvalError): void;
}

/** Uploads `value` for the request `write`. The upload's message ID also serves as its upload ID. */
export function uploadValue(
  link: NodeLink,
  write: Operation,
  value: Uint8Array | ValueSource,
  listener: UploadListener,
): void {
  let settled = false;
  let isSent = false;
  let isHeld = false;
  const uploaded = (): void => {
    settled = true;
    isHeld = true;
    const reference = new Uint8Array(8);
    writeU32(reference, 0, request.messageId);
    writeU32(reference, 4, value.length);
    if (!listener.uploaded(reference)) drop(link, request.messageId);
  };
  const failed = (error: KeyvalError): void => {
    settled = true;
    if (isSent) drop(link, request.messageId);
    listener.failed(error);
  };
  const request = new Operation(STGE, '', null, write.deadlineMs, uploaded, failed);
  request.partition = write.partition;
  request.pausedMs = write.pausedMs;
  link.pending.add(request);
  const stop = (): boolean => settled || listener.givenUp();
  const sending =
    'send' in value
      ? value.send(link, request, stop)
      : sendUpload(link.queue, request.messageId, request.messageId, value, stop);
  void sending.then(() => {
    isSent = true;
    if (!isHeld && (settled || listener.givenUp())) drop(link, request.messageId);
  });
}

function drop(link: NodeLink, upload: number): void {
  if (!link.up) return; // The node discards uploads when their connection closes.
  link.frames.begin(DROP, upload);
  link.frames.end();
}
