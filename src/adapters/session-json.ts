/** Converts sessions to and from the JSON in their keys. */
import type { SessionData } from 'express-session';
import { KeyvalError } from '../errors.ts';

/** A stored expiry that is this close to the key's, and within a tenth of the TTL, differs only by latency. */
const LATENCY_MS_MAX = 1000;

/** @throws KeyvalError KV_USAGE if JSON cannot represent the session. */
export function serializeSession(session: SessionData): string {
  try {
    return JSON.stringify(session);
  } catch (cause) {
    throw new KeyvalError('KV_USAGE', `JSON cannot represent the session: ${(cause as Error).message}`, { cause });
  }
}

/**
 * Returns the session with the expiry that its key's TTL implies, because `touch` renews only the TTL. Returns null for
 * an expired session, and for a value that is not a session: an error would lock the browser out until its cookie expires.
 */
export function parseSession(json: unknown, ttlMs: number | null): SessionData | null {
  let session: SessionData | null;
  try {
    session = JSON.parse(json as string);
  } catch {
    return null;
  }
  if (typeof session?.cookie !== 'object' || session.cookie === null) return null;
  if (!session.cookie.expires) return session;
  const storedTtlMs = new Date(session.cookie.expires).getTime() - Date.now();
  if (ttlMs !== null && Math.abs(ttlMs - storedTtlMs) > Math.min(LATENCY_MS_MAX, ttlMs / 10))
    Object.assign(session.cookie, { expires: new Date(Date.now() + ttlMs).toISOString() });
  return (ttlMs ?? storedTtlMs) <= 0 ? null : session;
}

/** Returns a text that changes with every property of a session's cookie, except for the date of its expiry. */
export function cookieSettingsOf(session: SessionData): string {
  return JSON.stringify(session.cookie ?? null, (name, value) => (name === 'expires' ? Boolean(value) : value));
}
