/** Writes a large string without copying it into a buffer of the same size. */
import type { Client } from '../../client/client.ts';
import { Shape } from '../../client/connection/reply-decoders.ts';
import { encodeTtl } from '../../client/input/codecs.ts';
import { requireRevision } from '../../client/input/fence.ts';
import type { Key } from '../../client/input/key-buffer.ts';
import type { PutOptions } from '../../client/input/request-options.ts';
import { Operation, type Settle, type ValueSource } from '../../client/requests/operation.ts';
import { sendUploadPiece } from '../../protocol/chunks.ts';
import { FRAGMENT_BYTES } from '../../protocol/limits.ts';
import { PUTK } from '../../protocol/opcode.ts';

/** Like `client.put`. Unlike `putStreamed`, it never waits for its source and is retried after a failover. */
export function putLarge(
  { dispatcher, timeoutMs }: Client<string>,
  key: Key,
  value: string,
  { ttlMs, ifRevision }: Pick<PutOptions, 'ttlMs' | 'ifRevision'> = {},
): Promise<bigint> {
  const send: ValueSource['send'] = async ({ queue }, { messageId }, givenUp) => {
    const chunk = Buffer.allocUnsafeSlow(FRAGMENT_BYTES);
    for (let at = 0; at < value.length && !givenUp(); at += FRAGMENT_BYTES) {
      const length = chunk.write(value.slice(at, at + FRAGMENT_BYTES), 'latin1');
      // A paused in-memory channel retains a `slice`, which would not be a copy for a Buffer.
      if (!(await sendUploadPiece(queue, messageId, value.length, at, new Uint8Array(chunk.buffer, 0, length)))) return;
    }
  };
  const deadlineMs = dispatcher.ports.clock.monotonicMs() + timeoutMs;
  return new Promise((resolve, reject) => {
    const write = new Operation(PUTK, key, null, deadlineMs, resolve as Settle, reject);
    write.shape = Shape.revision;
    write.span = encodeTtl(ttlMs);
    if (ifRevision !== undefined) requireRevision(write, ifRevision);
    write.source = { length: value.length, isUsed: false, send };
    dispatcher.submit(write);
  });
}
