/** The handle for granted permits of a semaphore. It wraps the lock that holds them, without its value and modes. */
import { flag, OptionTable } from '../../base/option-table.ts';
import { usage } from '../../errors.ts';
import { defineInspect } from '../input/inspect.ts';
import type { Key } from '../input/key-buffer.ts';
import { validateOptions } from '../input/request-options.ts';
import type { HeldLock, LockLoss } from './held-lock.ts';
import type { Lock } from './lock.ts';

/** One of a semaphore's numbered slots. No other permit has the same index at the same time. */
export interface PermitSlot {
  /** A number from 0 to the caller's limit minus 1, for example to select one of several devices. */
  readonly index: number;
  /** The fencing token. It is greater than that of every earlier holder of this slot. */
  readonly token: bigint;
}

const releaseTable = new OptionTable<{ readonly confirm?: boolean }>('permit.release', { confirm: flag });

/**
 * One or more permits of a {@link Semaphore}. Like a lock, a permit can be lost at any time, so pass it as the `fence`
 * of writes and pass its `signal` to long-running work.
 * @example
 * ```ts
 * const shop = kv.namespace('{shop}/');
 * await using permit = await shop.semaphore('render', 3).acquire();
 * await shop.put('render/last', 'done', { fence: permit });
 * ```
 */
export class Permit implements AsyncDisposable {
  /** The slots that were granted, in ascending order. An external resource must track the highest token per slot. */
  readonly slots: readonly PermitSlot[];
  readonly #lock: Lock<unknown>;
  readonly #key: Key;

  /** @internal Applications call `Semaphore.acquire`. */
  constructor(lock: Lock<unknown>, indexes: readonly number[], key: Key) {
    this.#key = key;
    this.#lock = lock;
    this.slots = indexes.map((index) => ({ index, token: lock.token }));
  }

  /** @internal */
  get grant(): HeldLock {
    return this.#lock.grant;
  }

  /** @internal The fence with the full key. */
  get unscoped(): Lock<unknown> {
    return this.#lock;
  }

  /** The name of the semaphore. */
  get key(): Key {
    return this.#key;
  }

  /** The name of the semaphore with its namespace's prefix. This name and an `index` identify each of the `slots`. */
  get fullKey(): string {
    return this.#lock.fullKey;
  }

  /** The fencing token, which no other permit of the semaphore has. */
  get token(): bigint {
    return this.#lock.token;
  }

  /** True until the permit is released or lost. */
  get held(): boolean {
    return this.#lock.held;
  }

  /** Aborts with KV_LOCK_LOST when the permit is lost, and with KV_CLOSED when a shutdown signals its holder. */
  get signal(): AbortSignal {
    return this.#lock.signal;
  }

  /**
   * Throws unless the permit is held.
   * @throws KeyvalError KV_LOCK_LOST if it was lost; KV_NOT_HELD if it was released.
   * @example
   * ```ts
   * await using permit = await kv.semaphore('gpu', 3).acquire();
   * permit.assertHeld();
   * ```
   */
  assertHeld(): void {
    this.#lock.assertHeld();
  }

  /** @internal */
  throwIfLost(): void {
    this.#lock.throwIfLost();
  }

  /**
   * Calls `listener` once when the permit is lost, or immediately if it already is.
   * @throws KeyvalError KV_USAGE for any other event.
   * @example
   * ```ts
   * await using permit = await kv.semaphore('gpu', 3).acquire();
   * permit.on('lost', ({ error }) => console.error(error.message));
   * ```
   */
  on(event: 'lost', listener: (loss: LockLoss) => void): this {
    if (event !== 'lost') throw usage(`unknown permit event '${String(event)}'; use 'lost'`);
    this.#lock.on(event, listener);
    return this;
  }

  /**
   * Frees all slots of the permit. With `confirm`, the call waits until the cluster has committed the release.
   * @throws KeyvalError KV_NOT_HELD if the permit was already released or lost.
   * @example
   * ```ts
   * const permit = await kv.semaphore('gpu', 3).acquire();
   * await permit.release();
   * ```
   */
  async release(options?: { readonly confirm?: boolean }): Promise<void> {
    validateOptions(releaseTable, options);
    await this.#lock.release(options);
  }

  /** Releases the permit at the end of an `await using` block, unless it was already released or lost. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.#lock[Symbol.asyncDispose]();
  }
}

defineInspect(Permit, ({ key, slots, held }) => ({ key, slots, held }));
