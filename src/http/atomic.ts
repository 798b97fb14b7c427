/**
 * Handles `POST /atomic`, which runs the transaction in its JSON body.
 *
 * A check or get needs the `read` permission, an `incr` needs `read` and `write`, and other operations need `write`. A
 * fence also needs `lock`.
 */
import type { AtomicOperation } from '../client/transactions/operations.ts';
import { runAtomic } from '../client/transactions/run.ts';
import { ATOMIC_JSON_BYTES_MAX, atomicResultToJson, parseAtomicJson } from '../documents/atomic-json.ts';
import { KeyvalError, usage } from '../errors.ts';
import { forbiddenRelayText, forbiddenText, type Right, type User } from '../node/access/user.ts';
import { ATOMIC_VALUE_BYTES_MAX } from '../protocol/atomic-codec.ts';
import { auditWrite } from './audit.ts';
import type { Call } from './call.ts';
import { sendBytes } from './responses.ts';
import { bodyOf, fenceOf } from './writes.ts';

/** The permissions of each kind of operation, as in node/requests/user-gate.ts (C6). */
const RIGHTS: Readonly<Record<string, readonly Right[]>> = {
  check: ['read'],
  get: ['read'],
  put: ['write'],
  delete: ['write'],
  expire: ['write'],
  incr: ['write', 'read'],
  publish: ['write'],
};
const SINGLE_KEY_HEADERS = ['if-match', 'if-none-match', 'x-ttl'];
/** The maximum total size of the values in a response, which the node buffers. */
const READ_BYTES_MAX: number = 8 * 1024 * 1024;

export async function postAtomic(call: Call): Promise<void> {
  const { exchange, caller, clients } = call;
  const header = SINGLE_KEY_HEADERS.find((name) => exchange.header(name) !== undefined);
  if (header !== undefined)
    throw usage(`the ${header} header applies to a single key; use check operations and ttlMs in the body`);
  const body = await bodyOf(call, ATOMIC_JSON_BYTES_MAX);
  const operations = parseAtomicJson(body) as AtomicOperation<Buffer>[];
  // The client can check the hash tags only if it knows the number of partitions (C5).
  await clients.awaitRouting(clients.keys);
  const sample = call.node.requestStats.sampler.current;
  if (sample !== null)
    for (const { key, isWrite } of keysOf(operations)) sample.countKey(isWrite ? 'writes' : 'reads', key);
  requirePermissions(caller, operations);
  const fence = fenceOf(call, null);
  const gets = operations.filter((operation) => 'get' in operation).length;
  const expectedBytes = Math.max(body.length, Math.min(gets * ATOMIC_VALUE_BYTES_MAX, READ_BYTES_MAX));
  // Memory for the values is reserved early, because KV_OVERLOADED after the commit would claim that nothing was
  // written.
  const onRead = (bytes: number): void => {
    if (bytes > READ_BYTES_MAX)
      throw new KeyvalError('KV_TOO_LARGE', `over HTTP, a transaction reads at most ${READ_BYTES_MAX} bytes; split it`);
    exchange.reserve(Math.max(expectedBytes, bytes));
  };
  onRead(0);
  if (call.node.context.audit.hasPrefixes)
    for (const { key, isWrite } of keysOf(operations)) if (isWrite) auditWrite(call, 'transaction', key);
  const result = atomicResultToJson(await runAtomic({ ...clients.keys.transactionParts(fence), onRead }, operations));
  sendBytes(exchange, 200, 'application/json', Buffer.from(`${JSON.stringify(result)}\n`));
}

/** Yields the key of each operation, and whether the operation writes it. The channel of a `publish` is not a key. */
function* keysOf(operations: readonly object[]): Generator<{ key: Buffer; isWrite: boolean }> {
  for (const [field, key] of operations.flatMap(Object.entries)) {
    const rights = RIGHTS[field];
    if (rights && field !== 'publish') yield { key, isWrite: rights.includes('write') };
  }
}

/** @throws KeyvalError KV_FORBIDDEN with the index of the first operation that the caller may not run. */
function requirePermissions(caller: User, operations: readonly object[]): void {
  for (const [index, operation] of operations.entries()) {
    for (const [field, key] of Object.entries(operation)) {
      const missing = RIGHTS[field]?.find((right) => !caller.may(right, key));
      if (missing !== undefined)
        throw new KeyvalError('KV_FORBIDDEN', `operation ${index}: ${forbiddenText(caller, missing, key)}`, { index });
      if (field === 'publish' && !caller.permissions.allowsRelayed('write', key, 0, key.length, false))
        throw new KeyvalError('KV_FORBIDDEN', `operation ${index}: ${forbiddenRelayText(caller, 'write', key)}`, {
          index,
        });
    }
  }
}
