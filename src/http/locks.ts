/**
 * POST, PUT and DELETE of a lock. No node keeps anything for it: the caller's `session` carries all.
 *
 *      session:        random 16 | lease u32 | attachment u64 | token u64          in hexadecimal
 *      id on the wire: owner 8   | HMAC(random and lease; user, key) 8
 *
 * So another user, key or lease names a session that does not exist, and the id in a listing does not lead to the `session`.
 */
import { CLOCK_DRIFT } from '../base/clock-drift.ts';
import { nameOf } from '../client/input/naming.ts';
import { type DetachedGrant, DetachedLock } from '../client/locks/detached-lock.ts';
import { KeyvalError } from '../errors.ts';
import { SUPERUSER } from '../node/access/access.ts';
import { SESSION_BYTES } from '../protocol/client-codec.ts';
import { LEASE_MS_MAX, LEASE_MS_MIN } from '../protocol/limits.ts';
import { tooEarlyMs } from '../protocol/too-early.ts';
import { answerJson, usage } from './answers.ts';
import { type Call, mustHave } from './call.ts';
import { LOCK_OWNER } from './clients.ts';

const LEASE = 16;
const ATTACHMENT = 20;
const TOKEN = 28;
const BYTES = 36;
const WAIT_MS_MAX = 3_600_000;
const TOO_EARLY_PAUSE_MS = 500;

export async function takeLock(call: Call): Promise<void> {
  const { query, clients, node } = call;
  const { clock } = node.context.ports;
  const beganMs = clock.monotonicMs();
  const leaseMs = query.durationMs('lease', LEASE_MS_MIN, LEASE_MS_MAX) ?? clients.usualLeaseMs;
  const waitMs = query.durationMs('wait', 0, WAIT_MS_MAX) ?? 0;
  const leftMs = (): number => Math.max(0, beganMs + waitMs - clock.monotonicMs());
  // Unread, a body would hide that the caller hangs up; and `lease` in a form would go unnoticed.
  await call.exchange.body(0).catch((error: KeyvalError) => {
    throw error.code === 'KV_TOO_LARGE' ? usage('a lock takes no body; wait and lease stand in the URL') : error;
  });
  for (;;) {
    try {
      return await attempt(call, leaseMs, leftMs(), beganMs);
    } catch (error) {
      // R9: while no lock is granted at all, one is waited for as if somebody held it.
      if (!(error instanceof KeyvalError) || tooEarlyMs(error) === null || leftMs() === 0) throw error;
      await node.context.pause(Math.min(TOO_EARLY_PAUSE_MS, leftMs()));
    }
  }
}

function attempt(call: Call, leaseMs: number, waitMs: number, beganMs: number): Promise<void> {
  const { exchange, caller, key, clients, node } = call;
  const { signal, remoteHost } = exchange.connection;
  const name = `${caller === SUPERUSER ? '' : `${caller.name}@`}${remoteHost} (HTTP)`;
  const session = Buffer.alloc(BYTES);
  node.context.random.fill(session);
  session.writeUInt32BE(leaseMs, LEASE);
  return clients.locking(1, async (dispatcher) => {
    const lock = new DetachedLock(dispatcher, idOf(call, session), key);
    const grant = await lock.acquire({ name, leaseMs, waitMs, signal });
    try {
      mustHave(caller, 'lock', key); // a wait may take long
    } catch (error) {
      await lock.release(grant);
      throw error;
    }
    session.writeBigUInt64BE(grant.attachment, ATTACHMENT);
    session.writeBigUInt64BE(grant.token, TOKEN);
    // The caller counts its first lease from the end of this time, by a clock that may be slower than the node's.
    const waitedMs = Math.floor((lock.renewedAtMs - beganMs) / (1 + CLOCK_DRIFT));
    answerJson(exchange, 200, { ...described(session), waitedMs });
  });
}

export async function renewLock(call: Call): Promise<void> {
  answerJson(call.exchange, 200, described(await whileHeld(call, 'renew')));
}

export async function releaseLock(call: Call): Promise<void> {
  await whileHeld(call, 'release');
  answerJson(call.exchange, 200, { released: true });
}

/** Gives the session. @throws KeyvalError KV_NOT_HELD */
async function whileHeld(call: Call, action: 'renew' | 'release'): Promise<Buffer> {
  const { exchange, query, clients, key } = call;
  const text = exchange.header('lock-session') ?? query.text('session') ?? '';
  const session = Buffer.from(text, 'hex');
  if (session.length !== BYTES || text.length !== 2 * BYTES)
    throw usage('send the session that came with the lock, as the header Lock-Session or as ?session=');
  const id = idOf(call, session);
  const grant: DetachedGrant = {
    attachment: session.readBigUInt64BE(ATTACHMENT),
    token: session.readBigUInt64BE(TOKEN),
  };
  if (await clients.locking(0, (dispatcher) => new DetachedLock(dispatcher, id, key)[action](grant))) return session;
  const why = 'its lease ran out, it was released or broken, or the session is that of another user or key';
  throw new KeyvalError('KV_NOT_HELD', `this session does not hold the lock on ${nameOf(key)}: ${why}`);
}

function idOf({ node, caller, key }: Call, session: Buffer): Uint8Array {
  const user = Buffer.from(JSON.stringify(caller.name));
  const hash = node.context.ports.crypto.hmac(session.subarray(0, ATTACHMENT), [user, key]);
  return Buffer.concat([LOCK_OWNER, hash], SESSION_BYTES);
}

function described(session: Buffer): object {
  const token = `${session.readBigUInt64BE(TOKEN)}`;
  return { token, session: session.toString('hex'), leaseMs: session.readUInt32BE(LEASE) };
}
