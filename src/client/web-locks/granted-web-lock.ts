/** The lock object that the callback of a Web Lock request receives. */
import { defineInspect } from '../input/inspect.ts';
import type { Lock } from '../locks/lock.ts';
import type { WebLock, WebLockMode } from './types.ts';

export class GrantedWebLock implements WebLock {
  readonly #name: string;
  readonly #mode: WebLockMode;
  readonly #lock: Lock<unknown>;
  readonly #signal: AbortSignal;

  constructor(name: string, mode: WebLockMode, lock: Lock<unknown>, signal: AbortSignal) {
    this.#name = name;
    this.#mode = mode;
    this.#lock = lock;
    this.#signal = signal;
  }

  get name(): string {
    return this.#name;
  }

  get mode(): WebLockMode {
    return this.#mode;
  }

  get key(): string {
    return this.#lock.key as string;
  }

  get token(): bigint {
    return this.#lock.token;
  }

  get signal(): AbortSignal {
    void this.#lock.held; // This checks the lease, so that a synchronous loop notices an expiry.
    return this.#signal;
  }

  get [Symbol.toStringTag](): string {
    return 'Lock';
  }
}

defineInspect(GrantedWebLock, ({ name, mode, token }) => ({ name, mode, token }));
