/** Writes a large string without copying it into a buffer of the same size. */
import type { ValueSource } from '../../client/requests/operation.ts';
import { sendUploadPiece } from '../../protocol/chunks.ts';
import { FRAGMENT_BYTES } from '../../protocol/limits.ts';

/** Returns a source for `putStreamed` that never waits, and can be sent again after a failover. */
export function sourceOf(value: string): ValueSource {
  const send: ValueSource['send'] = async ({ queue }, { messageId }, givenUp) => {
    const chunk = Buffer.allocUnsafeSlow(FRAGMENT_BYTES);
    for (let at = 0; at < value.length && !givenUp(); at += FRAGMENT_BYTES) {
      const length = chunk.write(value.slice(at, at + FRAGMENT_BYTES), 'latin1');
      // A paused in-memory channel retains a `slice`, which would not be a copy for a Buffer.
      if (!(await sendUploadPiece(queue, messageId, value.length, at, new Uint8Array(chunk.buffer, 0, length)))) return;
    }
  };
  return { length: value.length, isUsed: false, send };
}
