/**
 * Separates a client's shared resources from the async context of its callers. A socket or timer inherits the
 * `AsyncLocalStorage` stores of the request that creates it. It would retain them, and show them to unrelated
 * callbacks.
 */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks';
import type { Codec } from '../input/codecs.ts';
import type { ClientPorts } from './node-link.ts';

const root = new AsyncResource('keyval');
// This module may itself be loaded during a request, and Node.js has no public way to create an empty context.
for (const key of Object.getOwnPropertySymbols(root))
  if (key.description === 'context_frame') Reflect.set(root, key, undefined);

/** Runs `callback` without the stores of any `AsyncLocalStorage`. */
export function runWithoutContext<T>(callback: () => T): T {
  return root.runInAsyncScope(callback);
}

/** Identifies the traced client whose call is in progress, so that the steps of that call publish no spans. */
export const insideCall: AsyncLocalStorage<{ client?: object }> = new AsyncLocalStorage();

/** Runs the application's code on behalf of a call, so that its own calls are traced. */
export function runOutsideCall<T>(callback: () => T): T {
  return insideCall.getStore() === undefined ? callback() : insideCall.run({}, callback);
}

/** Returns ports whose sockets, timers and signal handlers have no async context. */
export function detachPorts({ transport, timers, programEnd, ...others }: Required<ClientPorts>): ClientPorts {
  return {
    ...others,
    transport: { connect: (...args) => runWithoutContext(() => transport.connect(...args)) },
    timers: { ...timers, after: (ms, run) => root.runInAsyncScope(timers.after, timers, ms, run) },
    programEnd: { listen: (...args) => runWithoutContext(() => programEnd.listen(...args)) },
  };
}

/** Returns a codec that decodes in the current async context, whenever the reply arrives. */
export function bindCodec<V>(codec: Codec<V>): Codec<V> {
  const call = new AsyncResource('keyval');
  return {
    encode: (value) => codec.encode(value),
    decode: (...args) => call.runInAsyncScope(codec.decode, codec, ...args),
  };
}
