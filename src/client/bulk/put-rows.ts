/**
 * Writes a batch of rows with one PUTS request, which is retried like any other write (R22, R26). Imports and restores
 * use it. It is not ordered with the client's other calls (R29), so it is not part of the public API.
 */
import { WireRowReader } from '../../base/wire-rows.ts';
import { returnBuffer, takeBuffer } from '../../protocol/buffer-pool.ts';
import { PUTS } from '../../protocol/opcode.ts';
import { decodePutCounts, encodeRowsPayload, PUT_ROWS, type PutCounts } from '../../protocol/put-rows-codec.ts';
import { Shape } from '../connection/reply-decoders.ts';
import { listen } from '../requests/aborts.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { Operation } from '../requests/operation.ts';

/**
 * Writes `rows` (base/wire-rows.ts), whose keys must all belong to one partition. `mode` is a `PutMode`.
 * @throws KeyvalError the errors of `put`, or KV_VERSION below cluster version 5. An error applies to all rows.
 */
export async function putRows(
  dispatcher: Dispatcher,
  rows: Uint8Array,
  mode: number,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<PutCounts> {
  const first = new WireRowReader(rows);
  first.next();
  const { promise, resolve, reject } = Promise.withResolvers<unknown>();
  const deadlineMs = dispatcher.ports.clock.monotonicMs() + timeoutMs;
  const buffer = takeBuffer(PUT_ROWS + rows.length);
  const operation = new Operation(PUTS, first.key, encodeRowsPayload(mode, rows, buffer), deadlineMs, resolve, reject);
  // The counts take the place of an increment's sum in the reply.
  operation.shape = Shape.sum;
  if (signal === undefined || listen(dispatcher, operation, signal)) dispatcher.submit(operation);
  try {
    return decodePutCounts((await promise) as bigint);
  } finally {
    returnBuffer(buffer);
  }
}
