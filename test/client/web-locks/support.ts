/** Helpers for the tests of Web Locks. They use only what `navigator.locks` offers too. */
import type { WebLock, WebLockManager, WebLockOptions } from '../../../src/index.ts';

export type Manager = Pick<WebLockManager, 'request' | 'query'>;

export const ABORT_ERROR: { name: string; instanceOf: typeof DOMException; any: true } = {
  name: 'AbortError',
  instanceOf: DOMException,
  any: true,
};

export interface Holder {
  /** Resolves when the callback has been called. */
  readonly granted: Promise<WebLock>;
  /** The promise that `request` returned. A rejection is not reported as unhandled. */
  readonly result: Promise<void>;
  /** Lets the callback return, and returns `result`. */
  release(): Promise<void>;
}

/** Requests a lock and holds it until `release` is called. */
export function hold(locks: Manager, name: string, options: WebLockOptions = {}): Holder {
  const granted = Promise.withResolvers<WebLock>();
  const released = Promise.withResolvers<void>();
  const result = locks.request(name, options, (lock) => {
    granted.resolve(lock as WebLock);
    return released.promise;
  });
  result.catch(() => undefined);
  const release = (): Promise<void> => {
    released.resolve();
    return result;
  };
  return { granted: granted.promise, result, release };
}

/** Like `hold`, but waits for the grant. */
export async function held(locks: Manager, name: string, options: WebLockOptions = {}): Promise<Holder> {
  const holder = hold(locks, name, options);
  await Promise.race([holder.granted, holder.result]);
  return holder;
}

export function isAvailable(locks: Manager, name: string, options: WebLockOptions = {}): Promise<boolean> {
  return locks.request(name, { ...options, ifAvailable: true }, (lock) => lock !== null);
}

/** Returns the modes of the holders and of the waiting requests of one lock. */
export async function modesOf(locks: Manager, name: string): Promise<{ held: string[]; pending: string[] }> {
  const snapshot = await locks.query();
  const modes = (list: 'held' | 'pending'): string[] =>
    snapshot[list].filter((info) => info.name === name).map(({ mode }) => mode);
  return { held: modes('held'), pending: modes('pending') };
}

export function numbers(count: number): number[] {
  return Array.from({ length: count }, (_, index) => index);
}
