/**
 * The public `Lock` handle, which provides the fencing token, a signal that aborts on loss, and fenced access to the
 * lock's key.
 */

import { LockMode, mayWrite } from '../../base/lock-mode.ts';
import { anything, describeValue, flag, number, OptionTable } from '../../base/option-table.ts';
import { captureStack, KeyvalError, usage, withKey } from '../../errors.ts';
import type { Content } from '../connection/reply-decoders.ts';
import { fullKeyOf } from '../input/fence.ts';
import { defineInspect } from '../input/inspect.ts';
import type { Key } from '../input/key-buffer.ts';
import {
  type ConvertOptions,
  convertTable,
  type FullLockModeName,
  type LockModeName,
  modeName,
} from '../input/lock-options.ts';
import * as tables from '../input/option-tables.ts';
import {
  type DeleteOptions,
  type LockPutOptions,
  type PutOptions,
  type ReadOptions,
  validateOptions,
} from '../input/request-options.ts';
import type { KeyAccess } from '../key-access.ts';
import type { HeldLock, LockLoss, LockWanted } from './held-lock.ts';

/** The operations that a `Lock` handle delegates to the session that holds the lock. */
export interface LockHost<V, Input = V> {
  /** @internal Reads and writes bytes on the session's connections, where a release cannot overtake a write. */
  readonly bytes: KeyAccess<Uint8Array>;
  /** Returns true while the lock's lease has not expired. */
  leaseHolds(held: HeldLock): boolean;
  /** Checks the leases of all locks in the session, and marks the expired locks as lost. */
  checkLeases(): void;
  /**
   * @internal Starts a handle's `maxHoldMs`. The limit of a re-entry ends when its handle is released, and that of the
   * first handle when the lock is released.
   */
  limitHold(lock: Pick<Lock, 'grant'>, ms: number): void;
  /** @internal Schedules the first of a lock's limits. */
  scheduleLimit(held: HeldLock): void;
  /** @internal Takes the lock from a holder that has exceeded a time limit. Its lock-delay applies. */
  giveUp(held: HeldLock, reason: string): void;
  /**
   * Releases the lock. Returns undefined if the release is already queued for sending and there is nothing to wait for.
   */
  release(held: HeldLock, options: { readonly confirm?: boolean }): Promise<void> | undefined;
  store(held: HeldLock, value: Input, ttlMs: number | undefined): Promise<void>;
  storeBytes(held: HeldLock, bytes: Uint8Array, ttlMs: number | undefined): Promise<void>;
  decode(bytes: Uint8Array, key: Key): V | null;
  /**
   * Changes the lock's mode and returns the key's value and revision. Returns null if no value was fetched, an error if
   * the durable store lacks the key's last change, and undefined if the read failed for another reason.
   */
  convert(
    held: HeldLock,
    mode: LockModeName,
    options: ConvertOptions,
  ): Promise<Content | KeyvalError | null | undefined>;
  extend(held: HeldLock, ms: number | undefined): void;
  /** Subscribes to `wanted` notifications for the lock. It is called when the first listener is added. */
  watch(held: HeldLock): void;
  get(key: Key, options?: ReadOptions): Promise<V | null>;
  put(key: Key, value: Input, options?: PutOptions): Promise<bigint>;
  putEphemeral(key: Key, value: Input, options: PutOptions): Promise<bigint>;
  delete(key: Key, options?: DeleteOptions): Promise<boolean>;
}

/** The operations of a `Lock` handle that involve its key or value. A namespace has its own. */
export type LockValues<V, Input> = Pick<
  LockHost<V, Input>,
  'get' | 'put' | 'putEphemeral' | 'delete' | 'store' | 'decode' | 'convert'
>;

/** A shared resolved promise, which saves an allocation for each release that does not wait for confirmation. */
const SENT: Promise<void> = Promise.resolve();

const NO_OPTIONS: ReleaseOptions<never> = {};

/** The options of {@link Lock.release}. */
export interface ReleaseOptions<V = string> {
  /**
   * Whether to wait until the release is committed. The default is false. A release that stores a value always waits.
   */
  readonly confirm?: boolean;
  /** A value to store under the lock's key, atomically with the release. By default, the key is left unchanged. */
  readonly value?: V;
  /** The time to live of `value`, in milliseconds. It requires `value`. By default, the key does not expire. */
  readonly ttlMs?: number;
}

const releaseTable: OptionTable<ReleaseOptions<unknown>> = new OptionTable('release', {
  confirm: flag,
  value: anything,
  ttlMs: number,
});

/**
 * A granted lock, as returned by `lock` and `tryLock` or passed to the callback of `lock`.
 *
 * The lock is backed by a lease and can be lost at any time, for example if the process pauses or the network fails.
 * Use `signal` and `assertHeld()` to stop work early, and fence every write: use `lock.put()`, pass the lock as the
 * `fence` option, or have the external resource check `token`.
 * @example
 * ```ts
 * const shop = kv.namespace('{shop}/');
 * await using lock = await shop.lock('report');
 * const response = await fetch('https://example.com/data', { signal: lock.signal });
 * await shop.put('report.data', await response.text(), { fence: lock });
 * ```
 */
export class Lock<V = string, Input = V> implements AsyncDisposable {
  readonly #host: LockHost<V, Input>;
  /** The relative key and the operations of the namespace through which the lock was acquired, if there is one. */
  #scoped: (LockValues<V, Input> & { readonly key: Key }) | null = null;
  readonly #held: HeldLock;
  #released = false;
  /**
   * True if this was the last handle of a re-entered lock to be released, so that its release actually freed the lock.
   */
  #isLast = false;
  #onRelease: ((isFinal: boolean) => void) | null = null;
  /** The promise of the most recent release that stores a value, or null if there was none. */
  #storing: Promise<void> | null = null;
  /**
   * The key's value at the time of the grant, or null if it was not fetched. It is an error if the read failed because
   * the unavailable durable store lacked the key's last change (S11).
   */
  #content: Content | KeyvalError | null;
  /** For the handle of a callback that re-entered the lock, the enclosing handle and the end of its turn (L23). */
  #turn: { readonly parent: Lock<unknown>; end(): void } | null = null;
  /** Resolves when the next callback may re-enter this handle. */
  #lastTurn: Promise<void> | null = null;
  /**
   * Set if this handle has re-entered the lock. `outer` is the nearest enclosing handle that belongs to a callback, or
   * else the lock's first handle.
   */
  #reentry: { readonly outer: Lock<unknown>; readonly hasCallback: boolean } | null = null;

  /** @internal Applications get locks from `Client.lock`. */
  constructor(host: LockHost<V, Input>, held: HeldLock, content: Content | KeyvalError | null) {
    this.#host = host;
    this.#held = held;
    this.#content = content;
  }

  /** @internal The state that all handles of this lock share. */
  get grant(): HeldLock {
    return this.#held;
  }

  /** @internal Returns this handle if it is for the key with this `keyText`. */
  handleOf(name: string): Lock<V, Input> | null {
    return this.#held.keyText === name ? this : null;
  }

  /**
   * @internal Waits for this handle's turn among those that re-enter `parent`. A turn lasts until its handle is
   * released, and includes the turns that started inside it.
   */
  awaitTurn(parent: Lock<unknown>): Promise<void> {
    const previous = parent.#lastTurn ?? Promise.resolve();
    const { promise: ended, resolve: end } = Promise.withResolvers<void>();
    this.#turn = { parent, end };
    parent.#lastTurn = previous.then(() => ended).then(() => this.#lastTurn ?? undefined);
    return previous;
  }

  /** @internal Returns another handle of this lock, for a call that re-enters it. */
  reenter<T>(host: LockHost<T>, hasCallback: boolean): Lock<T> {
    const inner = new Lock(host, this.#held, null);
    const outer = this.#reentry?.hasCallback === false ? this.#reentry.outer : (this as Lock<unknown>);
    inner.#reentry = { outer, hasCallback };
    this.#held.handles += 1;
    return inner;
  }

  /** @internal The handle at which re-entries take turns: the innermost with a running turn, or else the first. */
  get turnOwner(): Lock<unknown> {
    let owner = this as Lock<unknown>;
    while (owner.#reentry !== null && (owner.#turn === null || owner.#released)) owner = owner.#reentry.outer;
    return owner;
  }

  /** @internal True for the handle of a callback that has re-entered the lock. */
  get hasTurn(): boolean {
    return this.#turn !== null;
  }

  /** @internal Returns true if this handle has re-entered `outer`, directly or through other handles. */
  isInside(outer: Lock<unknown>): boolean {
    for (let turn = this.#turn; turn !== null; turn = turn.parent.#turn) if (turn.parent === outer) return true;
    return false;
  }

  /** @internal Sets the value that was read after the grant. */
  withContent(content: Content | KeyvalError): this {
    this.#content = content;
    return this;
  }

  /** @internal The undecoded value at the time of the grant, or null if it could not be read or was not fetched. */
  get content(): Content | null {
    return this.#content instanceof KeyvalError ? null : this.#content;
  }

  /** @internal The session that holds the lock. */
  get host(): LockHost<V, Input> {
    return this.#host;
  }

  /** @internal Makes this new handle use a namespace's key and values, and returns the content that it has fetched. */
  enterNamespace(scoped: LockValues<V, Input> & { readonly key: Key }): Content | KeyvalError | null {
    this.#scoped = scoped;
    return this.#content;
  }

  /** @internal A handle of this lock whose `key` is the full key, for use as a fence. */
  get unscoped(): Lock<V, Input> {
    return this.#scoped === null ? this : new Lock(this.#host, this.#held, null);
  }

  get #values(): LockValues<V, Input> {
    return this.#scoped ?? this.#host;
  }

  /**
   * @internal Lets a `LockGroup` observe the start of a release. `isFinal` is false for a release that stores a value,
   *   because that release can fail and leave the lock held.
   */
  onRelease(listener: (isFinal: boolean) => void): void {
    this.#onRelease = listener;
  }

  /** The key that is locked. For a lock of a namespace, it is relative to the prefix. */
  get key(): Key {
    return this.#scoped?.key ?? this.#held.key;
  }

  /**
   * The key with its namespace's prefix, which identifies the lock to an external resource. In a binary key, each byte
   * that is not valid UTF-8 becomes a lone surrogate from U+DC80 to U+DCFF, so different keys never have the same text.
   */
  get fullKey(): string {
    return fullKeyOf(this.#held.key);
  }

  /**
   * The fencing token: the unsigned 64-bit revision of the operation that granted the lock. The tokens of a key always
   * increase, so a resource that remembers the highest token it has seen can reject a previous holder. Upgrading the
   * lock assigns a new token.
   */
  get token(): bigint {
    return this.#held.token;
  }

  /** The current lock mode. The alias `read` is reported as `protected-read`. */
  get mode(): FullLockModeName {
    return modeName(this.#held.mode);
  }

  /** The number of the partition that contains the lock's key. */
  get partition(): number {
    return this.#held.partition;
  }

  /**
   * A signal that aborts with KV_LOCK_LOST when the lock is lost or reaches `maxHoldMs`, and with KV_CLOSED when
   * a shutdown signals the holder. Pass it to any work that must stop then.
   *
   * Reading this property checks the lease, so a synchronous loop should read it, or `held`, in every iteration.
   */
  get signal(): AbortSignal {
    if (!this.#released && this.#held.state !== 'lost') this.#host.leaseHolds(this.#held);
    return this.#held.stopSignal;
  }

  /**
   * The value of the lock's key when the lock was granted or shortly after, or null if the key did not exist. It does
   * not reflect later writes. If the codec or schema rejects the value, each access throws that error.
   * @throws KeyvalError KV_USAGE if the lock was acquired with `fetch: false` or the value could not be read; the read
   *   error, usually KV_NO_QUORUM, if an unavailable write-through store lacks the key's last change.
   */
  get value(): V | null {
    const { bytes } = this.#fetched;
    return bytes === null ? null : this.#values.decode(bytes, this.key);
  }

  /**
   * The revision of {@link Lock.value}, or 0n if the key did not exist.
   * @throws KeyvalError the same errors as {@link Lock.value}.
   */
  get revision(): bigint {
    return this.#fetched.revision;
  }

  get #fetched(): Content {
    if (this.#content instanceof KeyvalError) throw this.#content;
    if (this.#content !== null) return this.#content;
    const text = `the value of the lock on ${this.#held.name} was not fetched (fetch: false, or the read failed); use lock.get()`;
    throw usage(text);
  }

  /** True until the lock is released or lost. Reading this property checks the lease against the local clock. */
  get held(): boolean {
    return !this.#released && this.#held.state === 'held' && this.#host.leaseHolds(this.#held);
  }

  /**
   * Throws unless the lock is still held. The check is local, and the lock can be lost right after it, so use it to
   * stop work early and still fence your writes.
   * @throws KeyvalError KV_LOCK_LOST if the lock was lost; KV_NOT_HELD if it was released.
   * @example
   * ```ts
   * await using lock = await kv.lock('total');
   * let total = 0;
   * for (const amount of amounts) {
   *   lock.assertHeld();
   *   total += amount;
   * }
   * await lock.put(String(total)); // a fenced write
   * ```
   */
  assertHeld(): void {
    if (this.held) return;
    this.throwIfLost();
    const how = this.#held.state === 'storing' ? 'is being released' : 'was already released';
    throw withKey(new KeyvalError('KV_NOT_HELD', `the lock on ${this.#held.name} ${how}`), this.#held.key);
  }

  /** @internal Throws KV_LOCK_LOST if the lock was lost. A released lock does not count as lost. */
  throwIfLost(): void {
    if (!this.held && !this.#released && this.#held.signal.aborted) throw captureStack(this.#held.signal.reason);
  }

  /**
   * Reads the current value of the lock's key, and checks that the lock is held both before and after the read. Returns
   * null if the key does not exist.
   * @throws KeyvalError KV_LOCK_LOST if the lock was lost; KV_NOT_HELD if it was released; the errors of `Client.get`.
   * @example
   * ```ts
   * await using lock = await kv.lock('counter', { fetch: false });
   * const count = Number((await lock.get()) ?? 0);
   * await lock.put(String(count + 1)); // a fenced write
   * ```
   */
  async get(options?: ReadOptions): Promise<V | null> {
    validateOptions(tables.lockGet, options);
    this.assertHeld();
    const value = await this.#values.get(this.key, options);
    this.assertHeld();
    return value;
  }

  /**
   * Stores a value under the lock's key and returns the new revision. The write is fenced: it takes effect only while
   * the lock is still held. With `ephemeral: true`, the key is deleted when the lock is released, downgraded or lost.
   * @throws KeyvalError KV_LOCK_LOST or KV_NOT_HELD if the client already knows that the lock was lost or released;
   *   KV_FENCED if the cluster finds that it is no longer held; KV_USAGE in a read-only mode; KV_CONFLICT if
   *   the write would turn a persistent key into an ephemeral one or the reverse; the errors of `Client.put`.
   * @example
   * ```ts
   * await using lock = await kv.lock('job:1');
   * await lock.put('running', { ttlMs: 60_000 });
   * ```
   */
  async put(value: Input, options?: LockPutOptions): Promise<bigint> {
    validateOptions(tables.lockPut, options);
    this.#assertWritable('put');
    const { ephemeral = false, ...rest } = options ?? {};
    if (!ephemeral) return this.#values.put(this.key, value, { ...rest, fence: this });
    if (this.#held.mode !== LockMode.exclusive) {
      const text = `put: an ephemeral key requires an exclusive lock, but ${this.#held.name} is held in mode ${this.mode}; convert it first`;
      throw usage(text);
    }
    return this.#values.putEphemeral(this.key, value, { ...rest, fence: this });
  }

  /**
   * Deletes the lock's key and returns whether it existed. The write is fenced, and the lock stays held.
   * @throws KeyvalError the same errors as {@link Lock.put}.
   * @example
   * ```ts
   * await using lock = await kv.lock('job:1');
   * if (lock.value === 'done') await lock.delete();
   * ```
   */
  async delete(options?: Omit<DeleteOptions, 'fence'>): Promise<boolean> {
    validateOptions(tables.lockRemove, options);
    this.#assertWritable('delete');
    return this.#values.delete(this.key, { ...options, fence: this });
  }

  #assertWritable(what: string): void {
    this.assertHeld();
    if (!mayWrite(this.#held.mode)) {
      const text = `${what}: the lock on ${this.#held.name} is held in mode ${this.mode}, which is read-only; convert it first`;
      throw usage(text);
    }
  }

  /**
   * Changes the mode of the lock without releasing it.
   *
   * An upgrade waits for conflicting holders, ahead of all queued lock requests, and assigns a new fencing token. While
   * it waits, and if it fails, the lock keeps its previous mode. A conversion between `concurrent-write` and `read` is
   * the exception: neither includes the other, so the lock drops to `concurrent-read` first.
   *
   * A downgrade takes effect immediately. Even if the call fails with KV_AMBIGUOUS or KV_ABORTED after the request was
   * made, the client uses the weaker mode and retries until the node replies. The next conversion waits up to
   * `timeoutMs` for any such outstanding reply.
   *
   * If the lock is broken or stolen while an upgrade waits, the upgrade fails with KV_LOCK_BUSY, and the lock reports
   * its loss shortly afterwards.
   * @throws KeyvalError KV_LOCK_BUSY if `waitMs` elapses; KV_DEADLOCK if two holders upgrade and block each other;
   *   KV_DEADLINE if the previous conversion is still unacknowledged; KV_ABORTED if the signal aborts; KV_LOCK_LOST or
   *   KV_NOT_HELD if the lock is no longer held; KV_USAGE if another conversion is in progress, or if a re-entered lock
   *   is downgraded.
   * @example
   * ```ts
   * await using lock = await kv.lock('catalog', { mode: 'read' });
   * if (lock.value === null) {
   *   await lock.convert('exclusive', { waitMs: 5000 });
   *   await lock.put('first edition'); // a fenced write
   * }
   * ```
   */
  async convert(mode: LockModeName, options: ConvertOptions = {}): Promise<void> {
    validateOptions(convertTable, options);
    if (this.#held.unsentWrites !== null) await this.#held.unsentWrites;
    this.assertHeld();
    const content = await this.#values.convert(this.#held, mode, options);
    if (content !== null) this.#content = content ?? null;
  }

  /**
   * Sets a lock that was acquired with `renew: false` to expire `ms` milliseconds from now. The default is the lock's
   * lease. The call is local, so the lock is still lost if the client cannot renew its session.
   * @throws KeyvalError KV_USAGE if the lock is renewed automatically or `ms` is not an integer from 100 to 60,000;
   *   KV_LOCK_LOST if the lock was lost; KV_NOT_HELD if it was released.
   * @example
   * ```ts
   * await using lock = await kv.lock('import', { renew: false, leaseMs: 5000 });
   * for (const step of ['download', 'parse', 'index']) {
   *   lock.extend(); // throws if the lock has expired
   *   await lock.put(step); // a fenced write
   * }
   * ```
   */
  extend(ms?: number): void {
    this.assertHeld();
    this.#host.extend(this.#held, ms);
  }

  /**
   * Adds a listener that is called once when the lock is lost, or immediately if it is already lost. The listener is
   * also called if an unconfirmed release fails, but `signal` does not abort in that case.
   * @throws KeyvalError KV_USAGE if the event is unknown or the listener is not a function.
   * @example
   * ```ts
   * await using lock = await kv.lock('report');
   * lock.on('lost', ({ cause }) => console.error('lost the lock:', cause));
   * await lock.put('done'); // a fenced write: it throws if the lock was lost
   * ```
   */
  on(event: 'lost', listener: (loss: LockLoss) => void): this;
  /**
   * Adds a listener that is called when this lock blocks another lock request, once for each requested mode. A holder
   * can use it to finish early and release the lock.
   * @throws KeyvalError KV_USAGE if the listener is not a function.
   * @example
   * ```ts
   * await using lock = await kv.lock('indexer');
   * let isWanted = false;
   * lock.on('wanted', () => {
   *   isWanted = true;
   * });
   * while (!isWanted) await lock.put(await compute()); // a fenced write: it throws if the lock was lost
   * ```
   */
  on(event: 'wanted', listener: (wanted: LockWanted) => void): this;
  on(event: 'lost' | 'wanted', listener: ((loss: LockLoss) => void) & ((wanted: LockWanted) => void)): this {
    if (typeof listener !== 'function') throw usage(`listener must be a function, got ${describeValue(listener)}`);
    if (event === 'wanted') return this.#onWanted(listener);
    if (event !== 'lost') throw usage(`unknown lock event '${String(event)}'; use 'lost' or 'wanted'`);
    const held = this.#held;
    if (held.loss !== null) listener(held.loss);
    else
      held.lostListeners.add((loss) => {
        if (!this.#released || this.#isLast) listener(loss);
      });
    return this;
  }

  #onWanted(listener: (wanted: LockWanted) => void): this {
    const isFirst = !this.#held.isWatched;
    this.#held.wanted.add(listener);
    if (isFirst && this.held) this.#host.watch(this.#held);
    return this;
  }

  /**
   * Releases the lock.
   *
   * By default, it resolves as soon as the release has reached the socket, and a later failure is reported through
   * the `lost` event. With `confirm` or `value`, it resolves when the release is committed. If the value is rejected,
   * the lock stays held. A re-entered lock is freed when its last handle is released.
   * @throws KeyvalError KV_NOT_HELD if the lock was already released or lost; KV_AMBIGUOUS if the confirmation does not
   *   arrive in time. With `value` also KV_TOO_LARGE, KV_OUT_OF_MEMORY, KV_NO_QUORUM while a write-through store is
   *   unavailable, and KV_USAGE in a read-only mode.
   * @example
   * ```ts
   * await using lock = await kv.lock('balance');
   * // Stores the value and releases the lock atomically. Nothing is stored if the lock was lost.
   * await lock.release({ value: String(Number(lock.value ?? 0) + 10) });
   * ```
   */
  release(options: ReleaseOptions<Input> = NO_OPTIONS): Promise<void> {
    try {
      return this.#release(options) ?? SENT;
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #release(options: ReleaseOptions<Input>): Promise<void> | undefined {
    if (options !== NO_OPTIONS) validateOptions(releaseTable, options);
    const held = this.#held;
    if (!this.held) {
      const how = this.#released || held.state === 'released' ? 'released' : held.state;
      throw withKey(
        new KeyvalError('KV_NOT_HELD', `the lock on ${held.name} is no longer held (state: ${how})`),
        held.key,
      );
    }
    if ('value' in options) {
      this.#storing = this.#store(options.value as Input, options.ttlMs);
      return this.#storing;
    }
    if (options.ttlMs !== undefined) throw usage('release: ttlMs needs a value');
    return this.#releaseHandle(options);
  }

  #releaseHandle(options: ReleaseOptions<Input>): Promise<void> | undefined {
    const held = this.#held;
    this.#onRelease?.(true);
    this.#turn?.end();
    this.#released = true;
    held.handles -= 1;
    if (held.limits?.delete(this)) this.host.scheduleLimit(held);
    if (held.handles > 0) return undefined;
    this.#isLast = true;
    if (held.unsentWrites !== null) return this.#releaseAfterWrites(options);
    held.state = 'released';
    return this.#host.release(held, options);
  }

  async #releaseAfterWrites(options: ReleaseOptions<Input>): Promise<void> {
    const held = this.#held;
    held.state = 'storing';
    await held.unsentWrites;
    if (held.loss === null) {
      held.state = 'released';
      return this.#host.release(held, options);
    }
    if (options.confirm)
      throw withKey(new KeyvalError('KV_NOT_HELD', held.loss.error.message, { cause: held.loss.error }), held.key);
  }

  async #store(value: Input, ttlMs: number | undefined): Promise<void> {
    const held = this.#held;
    this.#assertWritable('release');
    if (held.handles > 1) {
      await this.put(value, ttlMs === undefined ? {} : { ttlMs });
      return this.release();
    }
    this.#onRelease?.(false);
    held.state = 'storing';
    try {
      await this.#values.store(held, value, ttlMs);
      held.state = 'released';
      this.#released = true;
    } catch (error) {
      if (held.state === 'storing') held.state = isHeldAfter(error) ? 'held' : 'released';
      throw error;
    }
  }

  /** Releases the lock at the end of an `await using` block. Does nothing if the lock was already released or lost. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#storing?.catch(() => undefined); // If a release that stores a value fails, the lock may still be held.
    this.#turn?.end();
    const releasing = this.held ? this.#releaseHandle(NO_OPTIONS) : undefined;
    if (releasing !== undefined) await releasing;
  }
}

defineInspect(Lock, ({ key, mode, token, held }) => ({ key, mode, token, held }));

/**
 * Returns true if the lock is still held after a release that stores a value has failed with `error`, because the
 * release certainly had no effect.
 */
export function isHeldAfter(error: unknown): boolean {
  return !(error instanceof KeyvalError) || (error.outcome === 'not-done' && error.code !== 'KV_NOT_HELD');
}
