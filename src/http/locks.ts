/**
 * Acquires (POST), renews (PUT) and releases (DELETE) locks and permits over HTTP. The `session` string that the caller
 * sends back is a handle of gateway/lock-handles.ts.
 */

import { formatKey } from '../client/input/key-in-errors.ts';
import type { LockJson } from '../documents/lock-json.ts';
import { KeyvalError, usage } from '../errors.ts';
import {
  acquireHandle,
  describeHandle,
  isHandle,
  releaseHandle,
  renewHandle,
  WAIT_MS_MAX,
} from '../gateway/lock-handles.ts';
import { httpNameOf } from '../node/access/access.ts';
import { LEASE_MS_MAX, LEASE_MS_MIN } from '../protocol/limits.ts';
import { PERMITS_MAX } from '../protocol/write.ts';
import { type Call, requireEmptyBody } from './call.ts';
import { sendJson } from './responses.ts';

export async function acquireLock(call: Call): Promise<void> {
  const { query, clients, exchange, caller } = call;
  const { signal, remoteHost } = exchange.connection;
  const request = {
    leaseMs: query.durationMs('lease', LEASE_MS_MIN, LEASE_MS_MAX) ?? clients.defaultLeaseMs,
    waitMs: query.durationMs('wait', 0, WAIT_MS_MAX) ?? 0,
    isRead: isReadMode(call),
    limit: query.integer('limit', PERMITS_MAX) ?? null,
    label: query.text('label') ?? null,
    name: httpNameOf(caller, remoteHost),
    signal,
  };
  // A `lease` that is sent as a form field must not be silently ignored.
  await requireEmptyBody(
    call,
    'a lock request must not have a body; pass its parameters, such as wait and lease, in the query string',
  );
  const { handle, waitedMs, slot } = await acquireHandle(call, request);
  sendJson(exchange, 200, { ...describeSession(handle), waitedMs, ...(slot !== null && { slot }) });
}

function isReadMode({ query }: Call): boolean {
  const mode = query.text('mode');
  if (mode === undefined) return false;
  if (query.text('limit') !== undefined) throw usage('a semaphore has no mode; specify mode or limit, not both');
  if (mode === 'read' || mode === 'exclusive') return mode === 'read';
  throw usage(`mode must be exclusive or read, got ${formatKey(mode) || 'an empty value'}`);
}

export async function renewLock(call: Call): Promise<void> {
  const session = sessionOf(call);
  if (!(await renewHandle(call, session))) throw notHeldError(call.key);
  sendJson(call.exchange, 200, describeSession(session));
}

export async function releaseLock(call: Call): Promise<void> {
  if (!(await releaseHandle(call, sessionOf(call)))) throw notHeldError(call.key);
  sendJson(call.exchange, 200, { released: true } satisfies LockJson<'Released'>);
}

function sessionOf({ exchange, query }: Call): string {
  const session = exchange.header('lock-session') ?? query.text('session') ?? '';
  if (isHandle(session)) return session;
  throw usage(
    'the session is missing or invalid; send the one returned with the lock in the Lock-Session header or as ?session=',
  );
}

function notHeldError(key: Uint8Array): KeyvalError {
  const why = 'the lease expired, the lock was released or broken, or the session belongs to another user or key';
  return new KeyvalError('KV_NOT_HELD', `this session does not hold the lock on ${formatKey(key)}: ${why}`);
}

function describeSession(session: string): LockJson<'Lock'> {
  const { token, handle, leaseMs } = describeHandle(session);
  return { token: `${token}`, session: handle, leaseMs };
}
