/** Implements `semaphore`. The lock table counts the permits, so they are queued, renewed and lost like locks (C24). */

import { describeValue, type Kinds, number, OptionTable, text } from '../../base/option-table.ts';
import { KeyvalError, usage, withKey } from '../../errors.ts';
import { PERMITS_MAX } from '../../protocol/write.ts';
import type { ClientCore } from '../client-core.ts';
import { defineInspect } from '../input/inspect.ts';
import { type Key, keyTypeError } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import type { LockOptions, LockProgress } from '../input/lock-options.ts';
import { rejectExtraArgument, requestKinds, validateOptions } from '../input/request-options.ts';
import { Permit } from '../locks/permit.ts';
import { addCallerToReason } from '../requests/aborts.ts';

/** The options of `Semaphore.acquire`. Apart from `permits`, they have the same meaning as for a lock. */
export interface AcquireOptions
  extends Pick<
    LockOptions,
    'waitMs' | 'signal' | 'timeoutMs' | 'failFast' | 'leaseMs' | 'delayMs' | 'maxHoldMs' | 'label'
  > {
  /** The number of permits to acquire together, from 1 to the semaphore's limit. The default is 1. */
  readonly permits?: number;
}

type Body<T> = (permit: Permit) => Promise<T> | T;

const tryKinds: Kinds<Omit<AcquireOptions, 'waitMs'>> = {
  ...requestKinds,
  permits: number,
  leaseMs: number,
  delayMs: number,
  maxHoldMs: number,
  label: text,
};
const acquireTable = new OptionTable<AcquireOptions>('acquire', { ...tryKinds, waitMs: number });
const tryAcquireTable = new OptionTable<Omit<AcquireOptions, 'waitMs'>>('tryAcquire', tryKinds);

/** A client repeats a warning about different limits after this time, and emits only a few of them within it. */
const WARNING_PERIOD_MS = 60_000;
const WARNINGS_PER_PERIOD_MAX = 10;

/** @internal Emits a client's warnings about semaphores that are in use with different limits. */
export class LimitWarnings {
  readonly #core: Pick<ClientCore<unknown>, 'dispatcher' | 'warn'>;
  /** The warnings of the current period. */
  readonly #emitted: Set<string> = new Set();
  #periodEndMs: number = Number.NEGATIVE_INFINITY;

  constructor(core: Pick<ClientCore<unknown>, 'dispatcher' | 'warn'>) {
    this.#core = core;
  }

  report({ name, limit }: Pick<Semaphore, 'name' | 'limit'>, otherLimit: number): void {
    const nowMs = this.#core.dispatcher.ports.clock.monotonicMs();
    if (nowMs >= this.#periodEndMs) {
      this.#emitted.clear();
      this.#periodEndMs = nowMs + WARNING_PERIOD_MS;
    }
    if (this.#emitted.size === WARNINGS_PER_PERIOD_MAX) return;
    const problem = `the semaphore ${formatKey(name)} was called with a limit of ${limit} while it is in use with a limit of ${otherLimit}`;
    if (this.#emitted.has(problem)) return;
    this.#emitted.add(problem);
    const advice = `each caller's own limit applies to it, so pass the same limit everywhere unless a deployment is changing it`;
    // A listener that throws must not interrupt the processing of the node's replies.
    queueMicrotask(() => this.#core.warn(usage(`${problem}; ${advice}`)));
  }
}

/**
 * Limits how many callers do something at a time, across all clients of the cluster. Requests are served in FIFO order,
 * so a request for several permits is not overtaken by smaller ones. Permits are not reentrant. Callers may have
 * different limits, as during a deployment: each gets a permit only if the total stays within its own limit.
 * @example
 * ```ts
 * const gpus = kv.semaphore('gpu', 3);
 * await gpus.withPermit(async ({ slots, signal }) => console.log(slots[0]?.index, signal.aborted));
 * ```
 */
export class Semaphore {
  /** The name of the semaphore, which is also the key of its lock. */
  readonly name: Key;
  /** The highest total of held permits at which this object's calls are granted, including their own permits. */
  readonly limit: number;
  /** The full name. Unlike `name`, it includes the prefix of a namespace. */
  readonly #fullName: Key;
  readonly #core: Pick<ClientCore<unknown>, 'lock' | 'drain'>;
  readonly #progress: LockProgress;

  /** @internal Applications call `Client.semaphore`. */
  constructor(
    core: Pick<ClientCore<unknown>, 'lock' | 'drain'>,
    warnings: LimitWarnings,
    name: Key,
    limit: number,
    relativeName: Key = name,
  ) {
    if (typeof name !== 'string' && !(name instanceof Uint8Array)) throw keyTypeError(name);
    if (!Number.isInteger(limit) || limit < 1 || limit > PERMITS_MAX) {
      const problem = `must be an integer from 1 to ${PERMITS_MAX}, got ${describeValue(limit)}`;
      throw usage(`the limit of the semaphore ${formatKey(name)} ${problem}`);
    }
    this.#core = core;
    this.#progress = { onOtherLimit: (otherLimit) => warnings.report({ name, limit }, otherLimit) };
    this.name = relativeName;
    this.#fullName = name;
    this.limit = limit;
  }

  /**
   * Waits for free permits, by default without a time limit, and returns them. The client renews their lease until you
   * release them.
   * @throws KeyvalError KV_LOCK_BUSY if `waitMs` elapses; KV_ABORTED if the signal aborts; KV_USAGE if `permits` is out
   *   of range.
   * @example
   * ```ts
   * await using permit = await kv.semaphore('gpu', 3).acquire({ permits: 2, waitMs: 5000 });
   * console.log(permit.slots.map(({ index }) => index));
   * ```
   */
  acquire(options?: AcquireOptions): Promise<Permit>;
  async acquire(options: AcquireOptions = {}, extra?: unknown): Promise<Permit> {
    rejectExtraArgument('acquire(options)', extra, 'use withPermit to run a function while holding a permit');
    return this.#acquire(options);
  }

  async #acquire(options: AcquireOptions): Promise<Permit> {
    validateOptions(acquireTable, options);
    const { permits: count = 1, ...rest } = options;
    const [name, limit] = [this.#fullName, this.limit];
    if (!Number.isInteger(count) || count < 1 || count > limit) {
      const range = `from 1 to ${limit}, the limit of the semaphore ${formatKey(name)}`;
      throw usage(`permits must be an integer ${range}, got ${count}`);
    }
    const wanted = { ...rest, mode: 'concurrent-write', fetch: false } as const;
    const special = { permits: { count, limit }, progress: this.#progress };
    const lock = await this.#core.lock(name, wanted, special).catch((error: KeyvalError) => {
      throw error.code === 'KV_LOCK_BUSY' ? this.#busyError(count, error) : error;
    });
    const { slots } = lock.grant;
    if (slots?.length === count) return new Permit(lock, slots, this.name);
    // A node has no slots to report for a retried request whose grant was broken in the meantime.
    await lock[Symbol.asyncDispose]();
    const text = `the permit of ${formatKey(name)} was lost before its grant arrived`;
    throw withKey(new KeyvalError('KV_LOCK_LOST', text, { outcome: 'not-done' }), name);
  }

  #busyError(count: number, cause: KeyvalError): KeyvalError {
    const wanted = count === 1 ? 'no free permit' : `fewer than ${count} free permits`;
    const advice = `\`keyval locks show ${formatKey(this.#fullName)}\` lists its holders and waiters`;
    const text = `the semaphore ${formatKey(this.#fullName)} has ${wanted}, or earlier requests are waiting; ${advice}`;
    return withKey(new KeyvalError('KV_LOCK_BUSY', text, { cause }), this.#fullName);
  }

  /**
   * Acquires permits without waiting. Returns null if too few are free or another request is waiting.
   * @throws KeyvalError the errors of {@link Semaphore.acquire}, except KV_LOCK_BUSY.
   * @example
   * ```ts
   * await using permit = await kv.semaphore('gpu', 3).tryAcquire();
   * if (permit === null) throw new Error('all GPUs are in use');
   * ```
   */
  tryAcquire(options?: Omit<AcquireOptions, 'waitMs'>): Promise<Permit | null>;
  async tryAcquire(options: Omit<AcquireOptions, 'waitMs'> = {}, extra?: unknown): Promise<Permit | null> {
    rejectExtraArgument('tryAcquire(options)', extra, 'use withPermit to run a function while holding a permit');
    validateOptions(tryAcquireTable, options);
    try {
      return await this.#acquire({ ...options, waitMs: 0 });
    } catch (error) {
      if (error instanceof KeyvalError && error.code === 'KV_LOCK_BUSY') return null;
      throw error;
    }
  }

  /**
   * Acquires a permit, runs `body`, and releases the permit when `body` returns or throws. Returns the result of
   * `body`. Losing the permit does not interrupt `body`, so fence its writes and pass on `permit.signal`.
   * @throws KeyvalError KV_LOCK_LOST if the permit was lost before `body` finished, or if `body` returned after a
   *   shutdown had aborted its signal; the errors of {@link Semaphore.acquire}. An error thrown by `body` is rethrown.
   * @example
   * ```ts
   * const shop = kv.namespace('{shop}/');
   * await shop.semaphore('mail', 5).withPermit((permit) => shop.incr('mail/sent', 1, { fence: permit }));
   * ```
   */
  withPermit<T>(body: Body<T>): Promise<T>;
  /**
   * Runs `body` while holding permits that are acquired with the given options. Returns the result of `body`.
   * @example
   * ```ts
   * await kv.semaphore('gpu', 3).withPermit({ permits: 2, waitMs: 5000 }, ({ slots }) => console.log(slots));
   * ```
   */
  withPermit<T>(options: AcquireOptions, body: Body<T>): Promise<T>;
  async withPermit<T>(first: AcquireOptions | Body<T>, second?: Body<T>): Promise<T> {
    const [options, body] = typeof first === 'function' && second === undefined ? [{}, first] : [first, second];
    if (typeof body !== 'function')
      throw usage('withPermit requires a function as its last argument, after any options');
    await using permit = await this.#acquire(options as AcquireOptions);
    try {
      permit.grant.requireUninterrupted();
      const result = await this.#core.drain.track(() => body(permit), [permit], true);
      permit.throwIfLost();
      permit.grant.throwIfInterrupted();
      return result;
    } catch (error) {
      throw addCallerToReason(error, permit);
    }
  }
}

defineInspect(Semaphore, ({ name, limit }) => ({ name, limit }));
