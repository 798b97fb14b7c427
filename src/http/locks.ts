/**
 * Acquires (POST), renews (PUT) and releases (DELETE) locks over HTTP. The HTTP layer is stateless: everything it needs
 * is encoded in the `session` string that the caller sends back. Sizes are in bytes:
 *
 *   session (hex):        random 16 | lease u32 | attachment u64 | token u64
 *   internal session ID:  owner 8   | HMAC(random and lease; user, key) 8
 *
 * Because of the HMAC, a request with a different user, key or lease refers to a session that does not exist, and the
 * `session` string cannot be derived from the ID shown in a lock listing.
 */

import { CLOCK_DRIFT } from '../base/clock-drift.ts';
import { formatKey } from '../client/input/key-in-errors.ts';
import { type DetachedGrant, DetachedLock } from '../client/locks/detached-lock.ts';
import type { LockJson } from '../documents/lock-json.ts';
import { hasReason, KeyvalError, usage } from '../errors.ts';
import { LOCK_OWNER } from '../gateway/clients.ts';
import { httpNameOf } from '../node/access/access.ts';
import { SESSION_BYTES } from '../protocol/client-codec.ts';
import { LEASE_MS_MAX, LEASE_MS_MIN } from '../protocol/limits.ts';
import { delay } from '../waiting.ts';
import { type Call, requireEmptyBody, requirePermission } from './call.ts';
import { sendJson } from './responses.ts';

const LEASE = 16;
const ATTACHMENT = 20;
const TOKEN = 28;
const BYTES = 36;
const WAIT_MS_MAX = 3_600_000;
const TOO_EARLY_PAUSE_MS = 500;

export async function acquireLock(call: Call): Promise<void> {
  const { query, clients, node } = call;
  const { clock } = node.context.ports;
  const startedMs = clock.monotonicMs();
  const leaseMs = query.durationMs('lease', LEASE_MS_MIN, LEASE_MS_MAX) ?? clients.defaultLeaseMs;
  const waitMs = query.durationMs('wait', 0, WAIT_MS_MAX) ?? 0;
  const leftMs = (): number => Math.max(0, startedMs + waitMs - clock.monotonicMs());
  // A `lease` that is sent as a form field must not be silently ignored.
  await requireEmptyBody(call, 'a lock request must not have a body; pass wait and lease in the query string');
  for (;;) {
    try {
      return await tryAcquire(call, leaseMs, leftMs(), startedMs);
    } catch (error) {
      // A partition that restarted without its lock state grants no locks until the old leases have expired (R9).
      // Keep waiting as if the lock were held.
      if (!hasReason(error, 'too-early') || leftMs() === 0) throw error;
      await delay(node.context.ports.timers, Math.min(TOO_EARLY_PAUSE_MS, leftMs()));
    }
  }
}

function tryAcquire(call: Call, leaseMs: number, waitMs: number, startedMs: number): Promise<void> {
  const { exchange, caller, key, clients, node } = call;
  const { signal, remoteHost } = exchange.connection;
  const name = httpNameOf(caller, remoteHost);
  const session = Buffer.alloc(BYTES);
  node.context.random.fill(session);
  session.writeUInt32BE(leaseMs, LEASE);
  return clients.withLockClient(1, async (dispatcher) => {
    const lock = new DetachedLock(dispatcher, idOf(call, session), key);
    const grant = await lock.acquire({ name, leaseMs, waitMs, signal });
    try {
      requirePermission(caller, 'lock', key); // The permission may have been revoked during the wait.
    } catch (error) {
      await lock.release(grant);
      throw error;
    }
    session.writeBigUInt64BE(grant.attachment, ATTACHMENT);
    session.writeBigUInt64BE(grant.token, TOKEN);
    // The caller adds `waitedMs` to its send time to find the start of the lease. Its clock may be slower than the
    // node's, so reduce the value by the maximum drift.
    const waitedMs = Math.floor((lock.renewedAtMs - startedMs) / (1 + CLOCK_DRIFT));
    sendJson(exchange, 200, { ...describeSession(session), waitedMs });
  });
}

export async function renewLock(call: Call): Promise<void> {
  sendJson(call.exchange, 200, describeSession(await renewOrRelease(call, 'renew')));
}

export async function releaseLock(call: Call): Promise<void> {
  await renewOrRelease(call, 'release');
  sendJson(call.exchange, 200, { released: true } satisfies LockJson<'Released'>);
}

/**
 * Renews or releases the lock of the session in the request, and returns the decoded session.
 * @throws KeyvalError KV_NOT_HELD if the session does not hold the lock.
 */
async function renewOrRelease(call: Call, action: 'renew' | 'release'): Promise<Buffer> {
  const { exchange, query, clients, key } = call;
  const text = exchange.header('lock-session') ?? query.text('session') ?? '';
  const session = Buffer.from(text, 'hex');
  if (session.length !== BYTES || text.length !== 2 * BYTES)
    throw usage(
      'the session is missing or invalid; send the one returned with the lock in the Lock-Session header or as ?session=',
    );
  const id = idOf(call, session);
  const grant: DetachedGrant = {
    attachment: session.readBigUInt64BE(ATTACHMENT),
    token: session.readBigUInt64BE(TOKEN),
  };
  if (await clients.withLockClient(0, (dispatcher) => new DetachedLock(dispatcher, id, key)[action](grant)))
    return session;
  const why = 'the lease expired, the lock was released or broken, or the session belongs to another user or key';
  throw new KeyvalError('KV_NOT_HELD', `this session does not hold the lock on ${formatKey(key)}: ${why}`);
}

function idOf({ node, caller, key }: Call, session: Buffer): Uint8Array {
  const user = Buffer.from(JSON.stringify(caller.name));
  const hash = node.context.ports.crypto.hmac(session.subarray(0, ATTACHMENT), [user, key]);
  return Buffer.concat([LOCK_OWNER, hash], SESSION_BYTES);
}

function describeSession(session: Buffer): LockJson<'Lock'> {
  const token = `${session.readBigUInt64BE(TOKEN)}`;
  return { token, session: session.toString('hex'), leaseMs: session.readUInt32BE(LEASE) };
}
