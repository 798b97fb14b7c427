/** Sends the reads of the HTTP API and the CLI that the client's public methods cannot express. */
import { GETK } from '../../protocol/opcode.ts';
import type { Key } from '../input/key-buffer.ts';
import type { Dispatcher } from './dispatcher.ts';
import { Operation, type Settle } from './operation.ts';

/**
 * Reads a key within the client's default timeout. `fill` sets the request's flags and the shape of its result, which
 * must match `T`. An exception from `fill` rejects the promise.
 */
export function sendCustomRead<T>(
  { dispatcher, timeoutMs }: { readonly dispatcher: Dispatcher; readonly timeoutMs: number },
  key: Key,
  fill: (operation: Operation) => void,
): Promise<T> {
  const deadlineMs = dispatcher.ports.clock.monotonicMs() + timeoutMs;
  return new Promise((resolve, reject) => {
    const operation = new Operation(GETK, key, null, deadlineMs, resolve as Settle, reject);
    fill(operation);
    dispatcher.submit(operation);
  });
}
