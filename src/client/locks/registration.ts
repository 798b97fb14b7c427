/** Implements `register`, which holds a key's lock, writes an ephemeral value, and repeats both after a loss (C22). */

import { EventEmitter } from 'node:events';
import { number, OptionTable } from '../../base/option-table.ts';
import { KeyvalError, usage, withCaller, withKey } from '../../errors.ts';
import { Backoff } from '../../waiting.ts';
import type { ClientPorts } from '../connection/node-link.ts';
import { defineInspect } from '../input/inspect.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import type { LockOptions } from '../input/lock-options.ts';
import { type RequestOptions, rejectCloseOptions, requestKinds, validateOptions } from '../input/request-options.ts';
import type { ClosingTime } from '../requests/closing-time.ts';
import { isOutage, OUTAGE_BACKOFF } from '../requests/error-classification.ts';
import type { LockLoss } from './held-lock.ts';
import { emitSafely } from './listeners.ts';
import type { Lock } from './lock.ts';

/** The options of `register`. They apply to the first registration; a lost one is restored without a time limit. */
export interface RegisterOptions extends RequestOptions {
  /**
   * How long to wait while another client has registered or locked the key, in milliseconds; 0 tries only once. By
   * default, the call waits until the key is free or `signal` aborts.
   */
  readonly waitMs?: number;
  /** How long the key outlives a client that has crashed or is cut off. The default is the client's `leaseMs`. */
  readonly leaseMs?: number;
}

/** The events of a {@link Registration}, with the arguments of their listeners. */
export interface RegistrationEvents {
  /** The key has been or is about to be deleted. The client is trying to restore it. */
  lost: [error: KeyvalError];
  /** The key exists again, with the latest value. */
  restored: [];
  /** An attempt to restore the key has failed, and will be repeated. Without a listener, the client emits `warning`. */
  error: [error: KeyvalError];
  /** The registration has ended, because it or its client was closed. */
  close: [];
}

export interface RegistrationHost<V> {
  readonly relativeKey: Key;
  readonly ports: Pick<ClientPorts, 'timers' | 'random'>;
  /** The `keyText` of each of the client's registrations that is open or being opened. */
  readonly keys: Set<string>;
  /** Acquires the key's lock outside any flow, and without waiting for the grace period after a restart. */
  lock(options: LockOptions): Promise<Lock<V>>;
  /** Fails if the value cannot be an ephemeral value. Returns a promise only if a schema is asynchronous. */
  validate(value: V, options: RequestOptions | undefined): Promise<unknown> | undefined;
  warn(error: KeyvalError): void;
  readonly closingTime: ClosingTime;
  /** Calls `listener` when a shutdown aborts the signals, and returns a function that removes the listener. */
  onClose(listener: () => void): () => void;
  /** Like `onClose`, for the start of `Client.drain`. */
  onDrain(listener: () => void): () => void;
}

/** @internal */
export const registerTable: OptionTable<RegisterOptions> = new OptionTable('register', {
  ...requestKinds,
  waitMs: number,
  leaseMs: number,
});
const updateTable = new OptionTable<RequestOptions>('registration.update', requestKinds);

/**
 * An ephemeral key that the client keeps in place until the registration is closed. The key disappears if the client
 * crashes or is cut off for a lease, and is written again when the client recovers.
 *
 * A registration does not guarantee mutual exclusion. Use a lock for that.
 * @example
 * ```ts
 * await using me = await kv.register('svc/api/host-1', '10.0.0.7:8080');
 * me.on('lost', (error) => console.error('not registered:', error.message));
 * me.on('restored', () => console.log('registered again'));
 * ```
 */
export class Registration<V = string> extends EventEmitter<RegistrationEvents> implements AsyncDisposable {
  /** The key that is registered. */
  readonly key: Key;
  /** The full key. Unlike `key`, it includes the prefix of a namespace. */
  readonly #fullKey: Key;
  readonly #host: RegistrationHost<V>;
  readonly #lockOptions: LockOptions;
  readonly #closer: AbortController = new AbortController();
  /** The value with which the key is restored, and the number of the `update` call that it comes from. */
  #value: V;
  #valueNumber = 0;
  #updates = 0;
  /** True if the value has changed since the last write of a registration or restore was sent. */
  #hasUnsentValue = false;
  #lock: Lock<V> | null = null;
  /** Settles when the last write has ended. Writes are sent one at a time, so the key ends up with the latest value. */
  #writing: Promise<unknown> = Promise.resolve();
  /** Resolves when an asynchronous schema has checked all updates so far, which preserves their order. */
  #validating: Promise<void> | null = null;
  #restoring: Promise<void> | null = null;
  #closing: Promise<void> | null = null;
  #removeCloseListener: () => void = ignore;

  /** @internal Resolves when the key exists. Applications call `Client.register`. */
  static async open<V>(
    host: RegistrationHost<V>,
    key: Key,
    value: V,
    options: RegisterOptions,
  ): Promise<Registration<V>> {
    const validated = host.validate(value, options);
    if (validated) await validated;
    const registration = new Registration(host, key, value, options);
    registration.#reserveKey();
    const lock = await registration.#acquire(options).catch((error: KeyvalError) => {
      registration.#closer.abort();
      if (error.code !== 'KV_LOCK_BUSY') throw error;
      const text = `${formatKey(key)} is registered or locked by another client; use another key, or raise waitMs`;
      throw withKey(new KeyvalError('KV_LOCK_BUSY', text, { cause: error }), error.key);
    });
    registration.#closer.signal.addEventListener('abort', () => emitSafely(registration, 'close'));
    const removeCloseListener = host.onClose(() => registration.#closer.abort());
    registration.#adopt(lock);
    const removeDrainListener = host.onDrain(() => void registration.close());
    const removeListeners = (): void => {
      removeCloseListener();
      removeDrainListener();
    };
    registration.#removeCloseListener = removeListeners;
    return registration;
  }

  private constructor(host: RegistrationHost<V>, key: Key, value: V, { leaseMs }: RegisterOptions) {
    super();
    this.key = host.relativeKey;
    this.#fullKey = key;
    this.#host = host;
    this.#value = value;
    this.#lockOptions = { fetch: false, label: 'register', ...(leaseMs !== undefined && { leaseMs }) };
  }

  /** A second registration of the key would wait for the first one forever. */
  #reserveKey(): void {
    const { keys } = this.#host;
    const name = keyText(this.#fullKey);
    if (keys.has(name)) {
      const text = `this client has already registered ${formatKey(this.#fullKey)}; call update() on that registration, or close it first`;
      throw usage(text);
    }
    keys.add(name);
    this.#closer.signal.addEventListener('abort', () => keys.delete(name));
  }

  /** Adds a listener for one of the {@link RegistrationEvents}. */
  override on<E extends keyof RegistrationEvents>(event: E, listener: (...args: RegistrationEvents[E]) => void): this;
  /** @internal Matches the signature in `@types/node`, which accepts any name. */
  override on(event: string | symbol, listener: (...args: never[]) => void): this;
  override on(event: string | symbol, listener: (...args: never[]) => void): this {
    return super.on(event as never, listener as never);
  }

  /** True while the key exists as far as the client knows: it is neither lost nor closed. */
  get registered(): boolean {
    return this.#lock?.held ?? false;
  }

  /**
   * Changes the value of the key. If the call fails because the registration is lost (KV_LOCK_LOST or KV_FENCED), or
   * with an unknown outcome, the new value is still used when the key is restored. After any other error it is not.
   * @throws KeyvalError KV_LOCK_LOST if the registration is lost at present; KV_CLOSED if it was closed; KV_TOO_LARGE if
   *   the value exceeds 64 KiB; the errors of `Lock.put`.
   * @example
   * ```ts
   * await using me = await kv.register('svc/api/host-1', 'starting');
   * await me.update('ready');
   * ```
   */
  async update(value: V, options?: RequestOptions): Promise<void> {
    validateOptions(updateTable, options);
    const validated = this.#host.validate(value, options);
    if (validated || this.#validating) {
      this.#validating = Promise.allSettled([this.#validating, validated]).then(ignore);
      await this.#validating;
      await validated;
    }
    if (this.#closer.signal.aborted)
      throw new KeyvalError('KV_CLOSED', `the registration of ${formatKey(this.#fullKey)} was closed`);
    const lock = this.#lock;
    const number = ++this.#updates;
    if (lock !== null) return this.#enqueue(() => this.#writeUpdate(lock, value, number, options));
    this.#retain(value, number);
    const text = `the registration of ${formatKey(this.#fullKey)} is lost at present; it will be restored with the new value`;
    throw withKey(new KeyvalError('KV_LOCK_LOST', text, { outcome: 'not-done' }), this.#fullKey);
  }

  async #writeUpdate(lock: Lock<V>, value: V, number: number, options: RequestOptions | undefined): Promise<void> {
    try {
      await lock.put(value, { ...options, ephemeral: true });
      this.#retain(value, number);
    } catch (error) {
      const { code, outcome } = error as KeyvalError;
      if (code === 'KV_LOCK_LOST' || code === 'KV_FENCED' || outcome === 'unknown') this.#retain(value, number);
      if (code !== 'KV_FENCED') throw error;
      // The cause shows `lead` that this failure is temporary.
      const cause = new KeyvalError(
        'KV_LOCK_LOST',
        `the registration of ${formatKey(this.#fullKey)} is lost at present`,
      );
      throw withKey(new KeyvalError(code, (error as KeyvalError).message, { cause }), this.#fullKey);
    }
  }

  /** Makes `value` the one to restore, unless that of a later `update` has been retained already. */
  #retain(value: V, number: number): void {
    if (number < this.#valueNumber) return;
    this.#value = value;
    this.#valueNumber = number;
    this.#hasUnsentValue = true;
  }

  #write(lock: Lock<V>, options: RequestOptions): Promise<void> {
    return this.#enqueue(() => {
      this.#hasUnsentValue = false;
      return lock.put(this.#value, { ...options, ephemeral: true });
    });
  }

  async #enqueue(write: () => Promise<unknown>): Promise<void> {
    const writing = this.#writing.then(write);
    this.#writing = writing.catch(ignore);
    try {
      await writing;
    } catch (error) {
      throw withCaller(error);
    }
  }

  /** Acquires the lock and writes the latest value. */
  async #acquire(options: RegisterOptions): Promise<Lock<V>> {
    const { waitMs: _wait, leaseMs: _lease, ...request } = options;
    const lock = await this.#host.lock({ ...options, ...this.#lockOptions });
    try {
      await this.#write(lock, request);
      return lock;
    } catch (error) {
      await lock[Symbol.asyncDispose]();
      throw error;
    }
  }

  #adopt(lock: Lock<V>): void {
    this.#lock = lock;
    // The listener is deferred, because it is called immediately if the lock is already lost.
    lock.on('lost', (loss) => this.#host.ports.timers.atTurnEnd(() => this.#onLost(lock, loss)));
  }

  #onLost(lock: Lock<V>, { error }: LockLoss): void {
    if (this.#lock !== lock || this.#closer.signal.aborted) return;
    this.#lock = null;
    this.#restoring = this.#restore();
    emitSafely(this, 'lost', error);
  }

  async #restore(): Promise<void> {
    const { signal } = this.#closer;
    const backoff = new Backoff(OUTAGE_BACKOFF, this.#host.ports.random);
    let reported: string | null = null;
    while (!signal.aborted) {
      await backoff.wait(this.#host.ports.timers, signal);
      const error = await this.#tryRestore(signal).catch((cause: KeyvalError) => cause);
      if (error === undefined || signal.aborted) return;
      // The `lost` event covers an outage or a busy lock. Other failures are reported when they change.
      if (isOutage(error) || error.code === 'KV_LOCK_BUSY' || error.code === reported) continue;
      reported = error.code;
      if (!emitSafely(this, 'error', error)) this.#host.warn(error);
    }
  }

  async #tryRestore(signal: AbortSignal): Promise<void> {
    const lock = await this.#acquire({ signal });
    try {
      // `update` may have been called while the value was being written.
      while (this.#hasUnsentValue) await this.#write(lock, { signal });
    } catch (error) {
      await lock[Symbol.asyncDispose]();
      throw error;
    }
    this.#adopt(lock);
    if (!signal.aborted) emitSafely(this, 'restored');
  }

  /**
   * Deletes the key and stops restoring it. If the cluster cannot be reached, the call still resolves within half of
   * the client's `timeoutMs`, and the key disappears as soon as the release arrives or the lease expires.
   * @example
   * ```ts
   * const me = await kv.register('svc/api/host-1', '10.0.0.7:8080');
   * await me.close();
   * ```
   */
  close(): Promise<void>;
  async close(extra?: unknown): Promise<void> {
    rejectCloseOptions('registration.close()', extra);
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#closer.abort();
    this.#removeCloseListener();
    await this.#host.closingTime.waitFor(this.#release());
  }

  /** Returns true if a node has replied to the release. */
  async #release(): Promise<boolean> {
    await this.#restoring;
    if (!this.#lock?.held) return false;
    return this.#lock.release({ confirm: true }).then(
      () => true,
      (error) => !isOutage(error),
    );
  }

  /** Closes the registration at the end of an `await using` block. See {@link Registration.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

defineInspect(Registration, ({ key, registered }) => ({ key, registered }));

function ignore(): void {}
