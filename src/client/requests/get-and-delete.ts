/**
 * Implements `getAndDelete` as a read followed by a delete that is conditional on the revision that was read.
 *
 * With this approach, the write outcome that nodes retain for retries need not contain the value (R22), and a value
 * that the codec cannot decode is not deleted. It costs two round trips, plus two more each time another client writes
 * the key in between.
 */
import { KeyvalError } from '../../errors.ts';
import type { Entry } from '../connection/reply-decoders.ts';
import type { Key } from '../input/key-buffer.ts';
import { withKeyInMessage } from '../input/key-in-errors.ts';
import type { DeleteOptions, RequestOptions } from '../input/request-options.ts';

export interface TakenKey<V> {
  readonly key: Key;
  /**
   * True if the call has a fencing token. The delete is then sent even for a missing key, because only writes check the
   * token.
   */
  readonly isFenced: boolean;
  /** Rejects if the value is invalid, so that it is not deleted. */
  readonly accept: ((value: V) => Promise<void>) | undefined;
  get(options: RequestOptions): Promise<Entry<V> | null>;
  /**
   * Deletes the key.
   * @throws KeyvalError KV_CONFLICT if the key's revision is not `ifRevision`.
   */
  delete(options: Pick<DeleteOptions, 'ifRevision'> & RequestOptions): Promise<boolean>;
  /** Returns the time remaining until the caller's deadline. */
  timeLeftMs(): number;
}

export async function getAndDelete<V>(taken: TakenKey<V>): Promise<V | null> {
  for (let leftMs = taken.timeLeftMs(); leftMs > 0; leftMs = taken.timeLeftMs()) {
    const entry = await taken.get({ timeoutMs: leftMs });
    if (entry === null && !taken.isFenced) return null;
    if (entry !== null && taken.accept !== undefined) await taken.accept(entry.value);
    if (await deleteIfUnchanged(taken, entry?.revision ?? 0n)) return entry?.value ?? null;
  }
  const text =
    'the key was not deleted because other clients kept changing it until the deadline; retry or raise timeoutMs';
  throw withKeyInMessage(new KeyvalError('KV_DEADLINE', text), taken.key);
}

/** Deletes the key if its revision is still `ifRevision`. Returns false if the revision has changed. */
async function deleteIfUnchanged<V>(taken: TakenKey<V>, ifRevision: bigint): Promise<boolean> {
  try {
    await taken.delete({ ifRevision, timeoutMs: Math.max(1, taken.timeLeftMs()) });
    return true;
  } catch (error) {
    if (error instanceof KeyvalError && error.code === 'KV_CONFLICT') return false;
    throw error;
  }
}
