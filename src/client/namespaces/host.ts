/** The parts of a client that its namespaces use, and the ordering of writes whose validation is asynchronous. */

import { KeyvalError } from '../../errors.ts';
import { withTimeout } from '../../waiting.ts';
import type { Client, ClientView } from '../client.ts';
import type { ClientCore } from '../client-core.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import type { RequestOptions, WriteOptions } from '../input/request-options.ts';
import type { CachedCalls } from '../recipes/cached.ts';
import { throwIfAborted } from '../requests/aborts.ts';
import type { Scope } from './scope.ts';

/** @internal All of these take full keys. */
export interface NamespaceHost {
  readonly client: Client<unknown>;
  readonly core: ClientCore<unknown>;
  /** Reads and writes values as bytes, which the namespace encodes, decodes and validates. */
  readonly bytes: ClientView<Uint8Array>;
  readonly cached: CachedCalls;
  /** By `keyText`, a promise that resolves when the last write that awaits its validation has been sent or has failed. */
  readonly unsent: Map<string, Promise<void>>;
}

/**
 * @internal Applies a call's timeout and signal to an asynchronous validation of the value of `key`, because other
 * operations on the key may be waiting for it. Any other result is returned unchanged.
 */
export function limitValidation<T>(
  { core }: NamespaceHost,
  key: Key | undefined,
  result: T | Promise<T>,
  options: RequestOptions | undefined,
): T | Promise<T> {
  if (!(result instanceof Promise)) return result;
  result.catch(() => undefined); // The call may end first.
  const { timeoutMs = core.settings.timeoutMs, signal } = options ?? {};
  throwIfAborted(signal);
  const timeoutError = (): KeyvalError => {
    const text = `the schema did not finish validating the value of ${formatKey(key ?? '')} within ${timeoutMs} ms; raise timeoutMs, or make the validator faster`;
    return new KeyvalError('KV_DEADLINE', text);
  };
  // The request itself rejects a timeout that is not a positive number.
  const ms = timeoutMs > 0 ? timeoutMs : core.settings.timeoutMs;
  return withTimeout(result, { timers: core.dispatcher.ports.timers, ms, timeoutError, signal });
}

/**
 * @internal Calls `send` when the validation has succeeded, which is immediately if `validated` is null. The client's
 * later operations on `keys` wait until then (R29). That order does not cover channels, so a write also waits here for
 * the earlier ones with the same key or channel. The fence in `options` must have a full key.
 */
export function sendValidated<T>(
  host: NamespaceHost,
  keys: readonly Key[],
  validated: Promise<unknown> | null,
  options: WriteOptions | undefined,
  send: () => Promise<T>,
): Promise<T> {
  const { core, unsent } = host;
  if (validated === null && unsent.size === 0) return send();
  const names = keys.map(keyText);
  const earlier = names.flatMap((name) => unsent.get(name) ?? []);
  if (validated === null && earlier.length === 0) return send();
  const ready = limitValidation(host, keys[0], Promise.all([validated, ...earlier]), options);
  const ended = Promise.withResolvers<void>();
  const sent = Promise.all([ended.promise, ...earlier]).then(() => {
    for (const name of names) if (unsent.get(name) === sent) unsent.delete(name);
  });
  for (const name of names) unsent.set(name, sent);
  host.core.delayRelease(options?.fence, ended.promise);
  const sending = core.dispatcher.order.inOrder(keys, Promise.resolve(ready), () => {
    ended.resolve();
    return send();
  });
  return sending.finally(ended.resolve);
}

/** @internal Decodes and validates the value of `fullKey` within the call's timeout. */
export async function readValue<V>(
  host: NamespaceHost,
  scope: Scope<V>,
  fullKey: Key,
  bytes: Uint8Array | null,
  options: RequestOptions | undefined,
): Promise<V | null> {
  return limitValidation<V | null>(host, fullKey, scope.decode(fullKey, bytes), options);
}

/** @internal Encodes and validates the value for the relative `key`, and then passes the full key and the bytes to `send`. */
export async function writeValue<T>(
  host: NamespaceHost,
  scope: Scope<unknown>,
  key: Key,
  value: unknown,
  options: WriteOptions | undefined,
  send: (fullKey: Key, bytes: Uint8Array) => Promise<T>,
): Promise<T> {
  const fullKey = scope.keyOf(key);
  const { bytes, validated } = scope.encode(fullKey, value);
  return sendValidated(host, [fullKey], validated, scope.withFence(options), () => send(fullKey, bytes));
}
