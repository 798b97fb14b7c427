/**
 * Acquires and holds several locks together (L11). Every client acquires them one by one in the same order, so two
 * programs that request the same locks cannot deadlock.
 */
import { onAbort } from '../../base/abort-listeners.ts';
import { hashSlot } from '../../base/hash-slot.ts';
import { flag, OptionTable } from '../../base/option-table.ts';
import type { Clock } from '../../base/ports.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { defineInspect } from '../input/inspect.ts';
import { type Key, scratchKey } from '../input/key-buffer.ts';
import type { LockSettings } from '../input/lock-options.ts';
import { validateOptions } from '../input/request-options.ts';
import { throwIfAborted } from '../requests/aborts.ts';
import type { Lock, LockHost, ReleaseOptions } from './lock.ts';
import { failedCallError } from './lock-requests.ts';

/** The release options of a lock group. There is no `value` option, because a value belongs to a single key. */
type GroupReleaseOptions = Pick<ReleaseOptions, 'confirm'>;

const releaseTable: OptionTable<GroupReleaseOptions> = new OptionTable('release of several locks', { confirm: flag });

/**
 * Several locks that were acquired together by passing a list of keys to `lock` or `tryLock`. A group
 * whose locks are in one partition can be the `fence` of writes, which then succeed only while all of them are held.
 * @example
 * ```ts
 * await using group = await kv.lock(['job:1', 'job:2']);
 * for (const lock of group.locks) await lock.put('done'); // lock.put is a fenced write
 * ```
 */
export class LockGroup<V = string, Input = V> implements AsyncDisposable {
  /** The individual locks, in the order in which their keys were given. */
  readonly locks: readonly Lock<V, Input>[];
  /**
   * Aborts when any lock is lost. `AbortSignal.any` is avoided because it would visit all of its sources on each read
   * of `aborted`.
   */
  readonly #loss: AbortController = new AbortController();
  /**
   * The sessions that hold the locks. There are several if the flow already held some of the locks under other leases.
   */
  readonly #hosts: ReadonlySet<LockHost<V, Input>>;
  /** The locks, indexed by `keyText`. The map is built when a nested call first tries to re-enter a lock. */
  #byKey: Map<string, Lock<V, Input>> | null = null;
  #isPartlyReleased = false;

  /** @internal Applications get lock groups by passing several keys to `Client.lock`. */
  constructor(locks: readonly Lock<V, Input>[]) {
    this.locks = locks;
    this.#hosts = new Set(locks.map(({ host }) => host));
    for (const lock of locks) this.#observe(lock);
  }

  #observe(lock: Lock<V, Input>): void {
    const signal = lock.grant.stopSignal;
    if (signal.aborted) this.#loss.abort(signal.reason);
    const unsubscribe = onAbort(signal, () => this.#loss.abort(signal.reason));
    lock.onRelease((isFinal) => {
      this.#isPartlyReleased = true;
      if (isFinal) unsubscribe();
    });
  }

  /**
   * A signal that aborts when the signal of any lock of the group aborts. Reading this property also checks the
   * leases.
   */
  get signal(): AbortSignal {
    for (const host of this.#hosts) host.checkLeases();
    return this.#loss.signal;
  }

  /** @internal Returns the handle for the key with this `keyText`. */
  handleOf(name: string): Lock<V, Input> | null {
    this.#byKey ??= new Map(this.locks.map((lock) => [lock.grant.keyText, lock]));
    return this.#byKey.get(name) ?? null;
  }

  /** The key of the first lock. To fence a write with all locks, pass the group or `{ key, token, locks }`. */
  get key(): Key {
    return (this.locks[0] as Lock<V, Input>).key;
  }

  /** The `fullKey` of the first lock. An external resource must check each of `locks`. */
  get fullKey(): string {
    return (this.locks[0] as Lock<V, Input>).fullKey;
  }

  /** The fencing token of the first lock. */
  get token(): bigint {
    return (this.locks[0] as Lock<V, Input>).token;
  }

  /** True until any lock of the group is released or lost. */
  get held(): boolean {
    if (this.#isPartlyReleased || this.signal.aborted) return this.locks.every(({ held }) => held);
    // Process exit releases all locks without aborting their signals, so one lock is also checked directly.
    return this.locks[0]?.held === true;
  }

  /**
   * Throws unless every lock of the group is still held. Use it to stop work early; it does not replace fencing.
   * @throws KeyvalError KV_LOCK_LOST if a lock was lost; KV_NOT_HELD if a lock was released.
   * @example
   * ```ts
   * await using group = await kv.lock(['job:1', 'job:2']);
   * const result = await compute();
   * group.assertHeld();
   * for (const lock of group.locks) await lock.put(result); // a fenced write
   * ```
   */
  assertHeld(): void {
    if (!this.held) for (const lock of this.locks) lock.assertHeld();
  }

  /** @internal Throws KV_LOCK_LOST if any lock of the group was lost. A released lock does not count as lost. */
  throwIfLost(): void {
    for (const lock of this.locks) lock.throwIfLost();
  }

  /**
   * Releases every lock of the group that is still held. With `confirm: true`, it waits until all releases are
   * committed.
   * @throws KeyvalError the first error from {@link Lock.release}, after all releases have been attempted.
   * @example
   * ```ts
   * const group = await kv.lock(['job:1', 'job:2']);
   * try {
   *   for (const lock of group.locks) await lock.put('done'); // a fenced write
   * } finally {
   *   await group.release();
   * }
   * ```
   */
  async release(options: GroupReleaseOptions = {}): Promise<void> {
    validateOptions(releaseTable, options);
    const held = this.locks.filter((lock) => lock.held);
    const results = await Promise.allSettled(held.map((lock) => lock.release(options)));
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  /** Releases the locks that are still held at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.locks.map((lock) => lock[Symbol.asyncDispose]()));
  }
}

defineInspect(LockGroup, ({ held, locks }) => ({ held, locks }));

/**
 * Acquires one lock of a group. The wait must end when the signal aborts, which happens if the caller aborts or an earlier
 * lock is lost.
 */
type Take<V> = (key: Key, settings: LockSettings) => Promise<Lock<V>>;

/**
 * Takes all of the locks or none: if one cannot be taken, those taken before it are released.
 * @throws KeyvalError KV_USAGE for an empty list or a duplicate key, KV_BAD_KEY, and whatever `take` throws
 */
export async function lockAll<V>(
  keys: readonly Key[],
  settings: LockSettings,
  clock: Clock,
  take: Take<V>,
): Promise<LockGroup<V>> {
  const { signal } = settings;
  const untilMs = clock.monotonicMs() + settings.waitMs;
  const taken = new Map<Key, Lock<V>>();
  const stop = new AbortController();
  const subscriptions: (() => void)[] = [];
  let loss: unknown = null;
  if (signal?.aborted) stop.abort(signal.reason);
  else if (signal !== undefined) subscriptions.push(onAbort(signal, () => stop.abort(signal.reason)));
  try {
    for (const key of sortForLocking(keys)) {
      throwIfAborted(stop.signal);
      const waitMs = Math.max(0, untilMs - clock.monotonicMs());
      const lock = await take(key, { ...settings, waitMs, maxHoldMs: Number.POSITIVE_INFINITY, signal: stop.signal });
      taken.set(key, lock);
      lock.assertHeld();
      const lost = lock.grant.signal;
      const onLost = (): void => {
        loss ??= lost.reason;
        stop.abort(loss);
      };
      subscriptions.push(onAbort(lost, onLost));
    }
    const group = new LockGroup(keys.map((key) => taken.get(key) as Lock<V>));
    group.assertHeld();
    // The wait for the later locks does not count against the limit.
    for (const lock of group.locks) lock.host.limitHold(lock, settings.maxHoldMs);
    return group;
  } catch (error) {
    for (const lock of taken.values()) await lock[Symbol.asyncDispose]();
    const failure = loss ?? error;
    throw failure instanceof KeyvalError && failure.outcome === 'unknown'
      ? failedCallError(failure, settings)
      : failure;
  } finally {
    for (const unsubscribe of subscriptions) unsubscribe();
  }
}

/**
 * Sorts keys into the global acquisition order: by hash slot, then by bytes. This also orders them by partition,
 * because a higher slot never maps to a lower partition.
 * @throws KeyvalError KV_USAGE if the list is empty or contains a key twice.
 */
function sortForLocking(keys: readonly Key[]): Key[] {
  if (keys.length === 0) throw usage('lock: the list of keys is empty');
  const placed = keys.map((key) => {
    scratchKey.set(key);
    return {
      key,
      slot: hashSlot(scratchKey.bytes, 0, scratchKey.length),
      bytes: Buffer.from(scratchKey.bytes.slice(0, scratchKey.length)),
    };
  });
  placed.sort((a, b) => a.slot - b.slot || Buffer.compare(a.bytes, b.bytes));
  placed.forEach(({ key, bytes }, index) => {
    if (index > 0 && placed[index - 1]?.bytes.equals(bytes))
      throw usage(`lock: the key ${typeof key === 'string' ? `'${key}' ` : ''}appears in the list twice`);
  });
  return placed.map(({ key }) => key);
}
