/** A large value on its way to a node: it goes in pieces, and the node says when it holds the whole. */
import { writeU32 } from '../../base/bytes.ts';
import type { KeyvalError } from '../../errors.ts';
import { DROP, STGE } from '../../protocol/opcode.ts';
import { sendUpload } from '../../protocol/pieces.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { Operation, type ValueSource } from './operation.ts';

export interface UploadListener {
  /** Nobody waits for the write any more: the rest of the pieces need not be sent. */
  readonly givenUp: () => boolean;
  /** The node holds it; a write names it by `reference`. False: it will not, and the node is to forget the value. */
  uploaded(reference: Uint8Array): boolean;
  failed(error: KeyvalError): void;
}

/** Sends the `value` of `write`. The number of the upload is that of its message. */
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
  if (!link.up) return; // the upload went with the connection
  link.frames.begin(DROP, upload);
  link.frames.end();
}
