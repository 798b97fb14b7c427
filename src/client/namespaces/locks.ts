/** Gives the locks that a namespace acquires their relative keys, and the namespace's codec and schema. */
import { KeyvalError } from '../../errors.ts';
import type { Content } from '../connection/reply-decoders.ts';
import type { Key } from '../input/key-buffer.ts';
import type { Lock } from '../locks/lock.ts';
import { LockGroup } from '../locks/lock-group.ts';
import { type NamespaceHost, readValue, writeValue } from './host.ts';
import type { Scope } from './scope.ts';

/** @internal Converts a newly acquired lock or group in place. `wanted` has the relative keys. It never rejects. */
export async function scopeLocks(
  host: NamespaceHost,
  scope: Scope<unknown>,
  wanted: Key | readonly Key[],
  acquired: Lock<unknown> | LockGroup<unknown>,
): Promise<void> {
  if (!(acquired instanceof LockGroup)) return scopeLock(host, scope, wanted as Key, acquired);
  await Promise.all(acquired.locks.map((lock, index) => scopeLock(host, scope, wanted[index] as Key, lock)));
}

/**
 * `lock.value` is synchronous, so the value is validated whenever it is fetched. An invalid value fails only that
 * property, so that the holder can replace the value.
 */
function scopeLock(host: NamespaceHost, scope: Scope<unknown>, key: Key, lock: Lock<unknown>): Promise<void> {
  const { key: fullKey, host: session } = lock;
  const { bytes: view } = session;
  let decoded: PromiseSettledResult<unknown> = { status: 'fulfilled', value: null };
  const decodeFetched = async (content: Content | KeyvalError | null | undefined): Promise<void> => {
    if (content && !(content instanceof KeyvalError))
      [decoded] = await Promise.allSettled([readValue(host, scope, fullKey, content.bytes, undefined)]);
  };
  const content = lock.enterNamespace({
    key,
    decode: () => {
      if (decoded.status === 'rejected') throw decoded.reason;
      return decoded.value;
    },
    convert: async (held, mode, options) => {
      const fetched = await session.convert(held, mode, options);
      await decodeFetched(fetched);
      return fetched;
    },
    get: async (_, options) => readValue(host, scope, fullKey, await view.getFresh(fullKey, options), options),
    delete: (_, options) => view.delete(fullKey, options),
    put: (_, value, options) =>
      writeValue(host, scope, key, value, options, (full, bytes) => view.put(full, bytes, options)),
    putEphemeral: (_, value, options) =>
      writeValue(host, scope, key, value, options, (full, bytes) => view.putEphemeral(full, bytes, options)),
    store: (held, value, ttlMs) =>
      writeValue(host, scope, key, value, undefined, (_, bytes) => session.storeBytes(held, bytes, ttlMs)),
  });
  return decodeFetched(content);
}
