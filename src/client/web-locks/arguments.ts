/** Converts and validates the arguments of `request`, in the order that WebIDL and the Web Locks API specify. */
import { describeValue } from '../../base/option-table.ts';
import type { WebLockCallback, WebLockMode } from './types.ts';

export interface RequestArguments {
  readonly name: string;
  readonly mode: WebLockMode;
  readonly ifAvailable: boolean;
  readonly steal: boolean;
  readonly signal: AbortSignal | undefined;
  readonly callback: WebLockCallback<unknown>;
}

/**
 * Returns the arguments of `request(name, callback)` or `request(name, options, callback)`.
 * @throws TypeError if an argument has the wrong type; DOMException NotSupportedError if the name is reserved or the
 *   options conflict; the signal's reason if it has already aborted.
 */
export function parseRequestArguments(given: readonly unknown[]): RequestArguments {
  if (given.length < 2) throw new TypeError(`request requires a name and a callback, got ${given.length} argument(s)`);
  const name = `${given[0]}`;
  const options = convertOptions(given.length > 2 ? given[1] : undefined);
  const callback = given[given.length > 2 ? 2 : 1];
  if (typeof callback !== 'function')
    throw new TypeError(`request requires a function after the name and options, got ${describeValue(callback)}`);
  const request = { name, ...options, callback: callback as WebLockCallback<unknown> };
  const problem = unsupportedUse(request);
  if (problem !== null) throw new DOMException(problem, 'NotSupportedError');
  request.signal?.throwIfAborted();
  return request;
}

/** Converts a WebIDL dictionary, whose members are read once each and in alphabetical order. */
function convertOptions(given: unknown): Omit<RequestArguments, 'name' | 'callback'> {
  const options = (given ?? {}) as Readonly<Record<string, unknown>>;
  if (typeof options !== 'object' && typeof options !== 'function')
    throw new TypeError(`options must be an object, got ${describeValue(options)}`);
  const ifAvailable = Boolean(options.ifAvailable);
  const { mode: givenMode = 'exclusive' } = options;
  const mode = `${givenMode}`;
  if (mode !== 'exclusive' && mode !== 'shared')
    throw new TypeError(`mode must be 'exclusive' or 'shared', got ${describeValue(mode)}`);
  const { signal } = options;
  if (signal !== undefined && !(signal instanceof AbortSignal))
    throw new TypeError(`signal must be an AbortSignal, got ${describeValue(signal)}`);
  return { ifAvailable, mode, signal, steal: Boolean(options.steal) };
}

function unsupportedUse({ name, mode, ifAvailable, steal, signal }: RequestArguments): string | null {
  if (name.startsWith('-')) return "lock names that start with '-' are reserved; choose another name";
  if (steal && ifAvailable) return 'steal and ifAvailable cannot be combined; pass only one of them';
  if (steal && mode !== 'exclusive') return "steal requires the mode 'exclusive', got 'shared'";
  if (signal !== undefined && (steal || ifAvailable))
    return 'signal cannot be combined with steal or ifAvailable, because such a request does not wait';
  return null;
}
