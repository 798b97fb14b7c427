/**
 * The interface through which the load generator calls the client, and its plain implementation. recorded-requests.ts
 * has a second implementation that also records a history.
 */
import type { Client, Entry, Lock, SwapResult } from '../../src/index.ts';

/** The longest wait for a lock. Loops hold locks only briefly, so a wait reaches this limit only after a fault. */
export const LOCK_WAIT_MS = 30_000;

/** The client calls that the load generator makes. A call that fails rejects with a KeyvalError. */
export interface Requests {
  get(key: string): Promise<string | null>;
  getEntry(key: string): Promise<Entry<string> | null>;
  put(key: string, value: string): Promise<bigint>;
  delete(key: string): Promise<boolean>;
  /** Writes `value` only if the key has this `revision`. The revision 0n means that the key must not exist. */
  cas(key: string, revision: bigint, value: string): Promise<SwapResult>;
  incr(key: string): Promise<bigint>;
  lock(key: string): Promise<Lock>;
  tryLock(key: string): Promise<Lock | null>;
  release(lock: Lock): Promise<void>;
}

/** Returns an implementation that sends the requests without recording them. */
export function plainRequests(client: Client): Requests {
  return {
    get: (key) => client.get(key),
    getEntry: (key) => client.getEntry(key),
    put: (key, value) => client.put(key, value),
    delete: (key) => client.delete(key),
    cas: (key, revision, value) => client.cas(key, revision, value),
    incr: (key) => client.incr(key),
    lock: (key) => client.lock(key, { waitMs: LOCK_WAIT_MS }),
    tryLock: (key) => client.tryLock(key),
    release: (lock) => lock.release(),
  };
}
