/**
 * Writes a batch of rows with one PUTS request, which is retried like any other write (R22, R26). Imports and restores
 * use it. It is not ordered with the client's other calls (R29), so it is not part of the public API.
 */
import { WireRowReader } from '../../base/wire-rows.ts';
import type { KeyvalError } from '../../errors.ts';
import { returnBuffer, takeBuffer } from '../../protocol/buffer-pool.ts';
import { PUTS } from '../../protocol/opcode.ts';
import {
  decodePutCounts,
  encodeRowsPayload,
  PUT_ROWS,
  type PutCounts,
  PutMode,
} from '../../protocol/put-rows-codec.ts';
import type { Client } from '../client.ts';
import { Shape } from '../connection/reply-decoders.ts';
import { withKeyInMessage } from '../input/key-in-errors.ts';
import { listen } from '../requests/aborts.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { Operation } from '../requests/operation.ts';

/**
 * Writes `rows` (base/wire-rows.ts), whose keys must all belong to one partition. `mode` is a `PutMode`.
 * @throws KeyvalError the errors of `put`. An error applies to all rows.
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

interface BulkWriter {
  put(key: Uint8Array, value: Uint8Array, ttlMs: number, timeoutMs: number): Promise<unknown>;
  putRows(rows: Uint8Array, timeoutMs: number): Promise<unknown>;
  messageFor(error: KeyvalError, key: Uint8Array): string;
  close(): Promise<void>;
}

/** Adapts a client to the interface through which a node writes the rows of imports. */
export function bulkWriterOf(client: Client<Uint8Array>): BulkWriter {
  return {
    put: (key, value, ttlMs, timeoutMs) => client.put(key, value, ttlMs === 0 ? { timeoutMs } : { timeoutMs, ttlMs }),
    putRows: (rows, timeoutMs) => putRows(client.dispatcher, rows, PutMode.overwrite, timeoutMs),
    messageFor: (error, key) => withKeyInMessage(error, key).message,
    close: () => client.destroy(),
  };
}
