/** Adapts a client to the interface through which a node writes the rows of imports. */
import type { KeyvalError } from '../../errors.ts';
import { PutMode } from '../../protocol/put-rows-codec.ts';
import type { Client } from '../client.ts';
import { withKeyInMessage } from '../input/key-in-errors.ts';
import { putRows } from './put-rows.ts';

interface BulkWriter {
  put(key: Uint8Array, value: Uint8Array, ttlMs: number, timeoutMs: number): Promise<unknown>;
  putRows(rows: Uint8Array, timeoutMs: number): Promise<unknown>;
  messageFor(error: KeyvalError, key: Uint8Array): string;
  close(): Promise<void>;
}

export function bulkWriterOf(client: Client<Uint8Array>): BulkWriter {
  return {
    put: (key, value, ttlMs, timeoutMs) => client.put(key, value, ttlMs === 0 ? { timeoutMs } : { timeoutMs, ttlMs }),
    putRows: (rows, timeoutMs) => putRows(client.dispatcher, rows, PutMode.overwrite, timeoutMs),
    messageFor: (error, key) => withKeyInMessage(error, key).message,
    close: () => client.close(),
  };
}
