/**
 * Detects that `keyval lock` waits for a lock that an enclosing `keyval lock` holds. Each job's ID includes a tag of its
 * grant, and the environment lists the IDs of all enclosing jobs. The result is only a note, because the wait of a
 * background process ends when the enclosing command exits.
 */
import { createHash } from 'node:crypto';
import type { Key } from '../../client/input/key-buffer.ts';
import type { KeyvalError } from '../../errors.ts';
import { systemTimers } from '../../io/process/clock.ts';
import { delay } from '../../waiting.ts';
import type { BytesClient } from '../shared/connection.ts';
import { JOB_VARIABLE } from './job-processes.ts';
import { noteInBackground } from './notes.ts';

/** A shorter wait gets no note, so a background process that briefly overlaps with its parent prints nothing. */
const NOTE_AFTER_MS = 3000;
const QUERY_TIMEOUT_MS = 3000;
const TAG_DIGITS = 16;
const NESTED =
  'this command runs inside another keyval lock that holds the same lock, so it cannot get the lock while that command runs; remove the inner keyval lock, or use another key';

/** Returns a tag that identifies a grant. The token is not enough, because other keys and clusters can have the same. */
export function grantTag(client: BytesClient, key: Key, token: bigint): string {
  const clusterId = client.dispatcher.links.find(({ up }) => up)?.clusterId;
  return createHash('sha256').update(`${clusterId} ${token} `).update(key).digest('hex').slice(0, TAG_DIGITS);
}

/** Returns the result of `acquiring`. Prints a note if that takes long, or finds the lock busy, inside one of its holders. */
export async function explainNesting<T>(client: BytesClient, key: Key, acquiring: Promise<T>): Promise<T> {
  const jobs = process.env[JOB_VARIABLE];
  if (!jobs) return await acquiring;
  const ended = new AbortController();
  const busy = new AbortController();
  const explain = async (): Promise<void> => {
    await delay(systemTimers, NOTE_AFTER_MS, AbortSignal.any([ended.signal, busy.signal]));
    const { lock } = await client.admin({ timeoutMs: QUERY_TIMEOUT_MS, signal: ended.signal }).lock(key);
    if (lock?.holders.some(({ token }) => jobs.includes(grantTag(client, key, token)))) noteInBackground(NESTED);
  };
  // A failed or aborted query must not change the outcome of the wait.
  const explained = explain().catch(() => undefined);
  try {
    return await acquiring;
  } catch (error) {
    if ((error as KeyvalError).code === 'KV_LOCK_BUSY') {
      busy.abort();
      await explained;
    }
    throw error;
  } finally {
    ended.abort();
  }
}
