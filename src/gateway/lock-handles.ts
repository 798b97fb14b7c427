/**
 * Acquires, renews and releases locks for HTTP and Redis clients. A gateway is stateless: everything it needs is encoded
 * in the handle that the caller sends back, which HTTP calls the `session`. Sizes are in bytes:
 *
 *   handle (hex):         random 16 | lease u32 | attachment u64 | token u64
 *   internal session ID:  owner 8   | HMAC(random and lease; user, key) 8
 *
 * Because of the HMAC, a request with a different user, key or lease refers to a session that does not exist, and the
 * handle cannot be derived from the ID shown in a lock listing. Nodes of different releases accept each other's
 * handles, so neither layout may change.
 */

import { CLOCK_DRIFT } from '../base/clock-drift.ts';
import { LockMode } from '../base/lock-mode.ts';
import { formatKey } from '../client/input/key-in-errors.ts';
import { type DetachedGrant, DetachedLock } from '../client/locks/detached-lock.ts';
import { hasReason, KeyvalError, usage } from '../errors.ts';
import { forbiddenText, type User } from '../node/access/user.ts';
import type { Node } from '../node/node.ts';
import { SESSION_BYTES } from '../protocol/client-codec.ts';
import { LOCK_OWNER } from '../protocol/hello-codec.ts';
import { LEASE_MS_MAX, LEASE_MS_MIN } from '../protocol/limits.ts';
import { LABEL_BYTES_MAX, lockPayload, PERMITS_MAX, permitsPayload } from '../protocol/write.ts';
import { delay } from '../waiting.ts';
import type { Clients } from './clients.ts';

export interface LockCall {
  readonly node: Node;
  readonly clients: Clients;
  readonly caller: User;
  readonly key: Uint8Array;
}

export interface HandleRequest {
  readonly leaseMs: number;
  readonly waitMs: number;
  readonly isRead: boolean;
  /** The limit of the semaphore from which to take one permit, or null for a lock. */
  readonly limit: number | null;
  readonly label: string | null;
  /** The holder's name in lock listings. */
  readonly name: string;
  readonly signal: AbortSignal;
}

export interface HandleGrant {
  readonly token: bigint;
  readonly handle: string;
  readonly leaseMs: number;
  /** A lower bound for the time between the request and the start of the lease. */
  readonly waitedMs: number;
  /** The index of a permit's slot, or null for a lock. An external resource must compare tokens per slot (C24). */
  readonly slot: number | null;
}

export const WAIT_MS_MAX: number = 3_600_000;
const LEASE = 16;
const ATTACHMENT = 20;
const TOKEN = 28;
const BYTES = 36;
const HANDLE = new RegExp(`^[0-9a-f]{${2 * BYTES}}$`, 'i');
const TOO_EARLY_PAUSE_MS = 500;

/**
 * Waits for a lock or a permit, and returns its handle.
 * @throws KeyvalError KV_LOCK_BUSY when the wait ends; KV_USAGE if the request is invalid; KV_FORBIDDEN if the caller
 *   lacks the permission `lock` when the lock is granted; the signal's reason if it aborts.
 */
export async function acquireHandle(call: LockCall, request: HandleRequest): Promise<HandleGrant> {
  validateRequest(call.key, request);
  const { clock, timers } = call.node.context.ports;
  const startedMs = clock.monotonicMs();
  const leftMs = (): number => Math.max(0, startedMs + request.waitMs - clock.monotonicMs());
  for (;;) {
    try {
      return await tryAcquire(call, { ...request, waitMs: leftMs() }, startedMs);
    } catch (error) {
      if (request.limit !== null && (error as KeyvalError).code === 'KV_LOCK_BUSY') {
        const text = `all ${request.limit} permits of ${formatKey(call.key)} are taken or waited for, or the key is locked; \`keyval locks show KEY\` lists the holders`;
        throw new KeyvalError('KV_LOCK_BUSY', text, { cause: error });
      }
      // A partition that restarted without its lock state grants no locks until the old leases have expired (R9).
      // Keep waiting as if the lock were held.
      if (!hasReason(error, 'too-early') || leftMs() === 0) throw error;
      await delay(timers, Math.min(TOO_EARLY_PAUSE_MS, leftMs()));
      request.signal.throwIfAborted();
    }
  }
}

function validateRequest(key: Uint8Array, { leaseMs, waitMs, isRead, limit, label }: HandleRequest): void {
  const requireRange = (what: string, value: number, min: number, max: number): void => {
    if (!Number.isInteger(value) || value < min || value > max)
      throw usage(`${what} for ${formatKey(key)} must be ${min} to ${max}, got ${value}`);
  };
  requireRange('the lease in milliseconds', leaseMs, LEASE_MS_MIN, LEASE_MS_MAX);
  requireRange('the wait in milliseconds', waitMs, 0, WAIT_MS_MAX);
  requireRange('the length in bytes of the label', Buffer.byteLength(label ?? ''), 0, LABEL_BYTES_MAX);
  if (limit === null) return;
  requireRange('the limit', limit, 1, PERMITS_MAX);
  if (isRead)
    throw usage(`${formatKey(key)} cannot be both a read lock and a semaphore with a limit; request only one`);
}

function tryAcquire(call: LockCall, request: HandleRequest, startedMs: number): Promise<HandleGrant> {
  const { caller, key, clients, node } = call;
  const { name, leaseMs, waitMs, signal } = request;
  const handle = Buffer.alloc(BYTES);
  node.context.random.fill(handle);
  handle.writeUInt32BE(leaseMs, LEASE);
  return clients.withLockClient(1, async (dispatcher) => {
    const lock = new DetachedLock(dispatcher, sessionIdOf(call, handle), key);
    const grant = await lock.acquire({ name, leaseMs, waitMs, signal, payload: payloadOf(request) });
    // The permission may have been revoked during the wait.
    if (!caller.may('lock', key)) {
      await lock.release(grant);
      throw new KeyvalError('KV_FORBIDDEN', forbiddenText(caller, 'lock', key));
    }
    handle.writeBigUInt64BE(grant.attachment, ATTACHMENT);
    handle.writeBigUInt64BE(grant.token, TOKEN);
    // The caller adds `waitedMs` to its send time to find the start of the lease. Its clock may be slower than the
    // node's, so reduce the value by the maximum drift.
    const waitedMs = Math.floor((lock.renewedAtMs - startedMs) / (1 + CLOCK_DRIFT));
    return { ...describeHandle(handle.toString('hex')), waitedMs, slot: grant.slot };
  });
}

function payloadOf({ isRead, limit, label }: HandleRequest): Uint8Array {
  if (limit !== null) return permitsPayload(1, limit, 0, label ?? '');
  if (!isRead && !label) return new Uint8Array(0);
  return lockPayload(isRead ? LockMode.protectedRead : LockMode.exclusive, 0, 0, label ?? '');
}

/**
 * Renews the lease of a handle. Returns false if the handle does not hold the lock.
 * @throws KeyvalError KV_USAGE if the handle is malformed.
 */
export function renewHandle(call: LockCall, handle: string): Promise<boolean> {
  return renewOrRelease(call, handle, 'renew');
}

/**
 * Releases the lock of a handle. Returns false if the handle does not hold the lock.
 * @throws KeyvalError KV_USAGE if the handle is malformed; KV_AMBIGUOUS if the release could not be confirmed.
 */
export function releaseHandle(call: LockCall, handle: string): Promise<boolean> {
  return renewOrRelease(call, handle, 'release');
}

async function renewOrRelease(call: LockCall, handle: string, action: 'renew' | 'release'): Promise<boolean> {
  const { clients, key } = call;
  if (!isHandle(handle))
    throw usage(`the handle for the lock ${formatKey(key)} is invalid; send the one that was returned with the lock`);
  const bytes = Buffer.from(handle, 'hex');
  const id = sessionIdOf(call, bytes);
  const grant: DetachedGrant = { attachment: bytes.readBigUInt64BE(ATTACHMENT), token: bytes.readBigUInt64BE(TOKEN) };
  return clients.withLockClient(0, (dispatcher) => new DetachedLock(dispatcher, id, key)[action](grant));
}

export function isHandle(text: string): boolean {
  return HANDLE.test(text);
}

/** Returns what a well-formed handle says about its grant. */
export function describeHandle(handle: string): Pick<HandleGrant, 'token' | 'handle' | 'leaseMs'> {
  const bytes = Buffer.from(handle, 'hex');
  return { token: bytes.readBigUInt64BE(TOKEN), handle: bytes.toString('hex'), leaseMs: bytes.readUInt32BE(LEASE) };
}

function sessionIdOf({ node, caller, key }: LockCall, handle: Buffer): Uint8Array {
  const user = Buffer.from(JSON.stringify(caller.name));
  const hash = node.context.ports.crypto.hmac(handle.subarray(0, ATTACHMENT), [user, key]);
  return Buffer.concat([LOCK_OWNER, hash], SESSION_BYTES);
}
