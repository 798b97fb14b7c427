/**
 * Several locks that are held together (L11). They are taken one by one, in an order that is the same for everybody, so that
 * two programs which want the same locks never wait for each other in a circle.
 */
import { hashSlot } from '../../base/hash-slot.ts';
import { flag, OptionTable } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import { type Key, KeyBuffer } from '../input/key-buffer.ts';
import { mustFit } from '../input/request-options.ts';
import { showAs } from '../input/shown.ts';
import { onAbort } from '../requests/abort-listeners.ts';
import type { HeldLock } from './held-lock.ts';
import type { Lock, LockHost, ReleaseOptions } from './lock.ts';

/** A value would belong to one of them. */
type GroupReleaseOptions = Pick<ReleaseOptions, 'confirm'>;

const releaseTable: OptionTable<GroupReleaseOptions> = new OptionTable('release of several locks', { confirm: flag });

export class LockGroup<V = string> implements AsyncDisposable {
  /** In the order in which the keys were given. */
  readonly locks: readonly Lock<V>[];
  /** A signal from `AbortSignal.any` would visit all of its sources each time `aborted` is read. */
  readonly #loss: AbortController = new AbortController();
  /** The sessions that hold the locks. There are several if the flow already held some of the locks under other leases. */
  readonly #hosts: ReadonlySet<LockHost<V>>;
  /** By `keyText`. It is built on the first re-entry. */
  #byKey: Map<string, Lock<V>> | null = null;
  #isPartlyReleased = false;

  /** @internal */
  constructor(locks: readonly Lock<V>[]) {
    this.locks = locks;
    this.#hosts = new Set(locks.map(({ host }) => host));
    for (const lock of locks) this.#follow(lock);
  }

  #follow(lock: Lock<V>): void {
    const { signal } = lock;
    if (signal.aborted) this.#loss.abort(signal.reason);
    const unsubscribe = onAbort(signal, () => this.#loss.abort(signal.reason));
    lock.onRelease((isFinal) => {
      this.#isPartlyReleased = true;
      if (isFinal) unsubscribe();
    });
  }

  /** Aborts with KV_LOCK_LOST when one of the locks is lost. Reading the property checks the leases, as it does for one lock. */
  get signal(): AbortSignal {
    for (const host of this.#hosts) host.checkLeases();
    return this.#loss.signal;
  }

  /** @internal Returns the grant for the key with this `keyText`, unless its handle has been released. */
  grantOf(name: string): HeldLock | null {
    this.#byKey ??= new Map(this.locks.map((lock) => [lock.grant.keyText, lock]));
    return this.#byKey.get(name)?.grantOf(name) ?? null;
  }

  /** True until one of them is released or lost. */
  get held(): boolean {
    if (this.#isPartlyReleased) return this.locks.every(({ held }) => held);
    // The end of the program releases all locks without aborting a signal, so one lock is checked directly.
    return !this.signal.aborted && this.locks[0]?.held === true;
  }

  /** @throws KeyvalError KV_LOCK_LOST, KV_NOT_HELD */
  assertHeld(): void {
    if (!this.held) for (const lock of this.locks) lock.assertHeld();
  }

  /** @internal Released is not lost. @throws KeyvalError KV_LOCK_LOST */
  throwIfLost(): void {
    for (const lock of this.locks) lock.throwIfLost();
  }

  /** Lets go of all that are still held. @throws KeyvalError with `confirm` as `Lock.release` does, when all have been tried */
  async release(options: GroupReleaseOptions = {}): Promise<void> {
    mustFit(releaseTable, options);
    const held = this.locks.filter((lock) => lock.held);
    const results = await Promise.allSettled(held.map((lock) => lock.release(options)));
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.locks.map((lock) => lock[Symbol.asyncDispose]()));
  }
}

showAs(LockGroup, ({ held, locks }) => ({ held, locks }));

/** Takes one lock. The wait must end when `stop` aborts: the caller has given up, or a lock taken earlier is lost. */
type Take<V> = (key: Key, stop: AbortSignal) => Promise<Lock<V>>;

/**
 * Takes all of the locks or none: if one cannot be taken, those taken before it are released.
 * @throws KeyvalError KV_USAGE for an empty list or a duplicate key, KV_BAD_KEY, and whatever `take` throws
 */
export async function lockAll<V>(
  keys: readonly Key[],
  signal: AbortSignal | undefined,
  take: Take<V>,
): Promise<LockGroup<V>> {
  const taken = new Map<Key, Lock<V>>();
  const stop = new AbortController();
  const subscriptions: (() => void)[] = [];
  let loss: unknown = null;
  if (signal?.aborted) stop.abort(signal.reason);
  else if (signal !== undefined) subscriptions.push(onAbort(signal, () => stop.abort(signal.reason)));
  try {
    for (const key of inOrder(keys)) {
      const lock = await take(key, stop.signal);
      taken.set(key, lock);
      lock.assertHeld();
      const lost = lock.signal;
      const onLost = (): void => {
        loss ??= lost.reason;
        stop.abort(loss);
      };
      subscriptions.push(onAbort(lost, onLost));
    }
    const group = new LockGroup(keys.map((key) => taken.get(key) as Lock<V>));
    group.assertHeld();
    return group;
  } catch (error) {
    for (const lock of taken.values()) await lock[Symbol.asyncDispose]();
    throw loss ?? error;
  } finally {
    for (const unsubscribe of subscriptions) unsubscribe();
  }
}

/** By partition, then by bytes: of two hash slots the larger one is never in the lower partition. */
function inOrder(keys: readonly Key[]): Key[] {
  if (keys.length === 0) throw new KeyvalError('KV_USAGE', 'lock: the list of keys is empty');
  const buffer = new KeyBuffer();
  const placed = keys.map((key) => {
    buffer.set(key);
    return {
      key,
      slot: hashSlot(buffer.bytes, 0, buffer.length),
      bytes: Buffer.from(buffer.bytes.slice(0, buffer.length)),
    };
  });
  placed.sort((a, b) => a.slot - b.slot || Buffer.compare(a.bytes, b.bytes));
  placed.forEach(({ key, bytes }, index) => {
    if (index > 0 && placed[index - 1]?.bytes.equals(bytes))
      throw new KeyvalError(
        'KV_USAGE',
        `lock: the key ${typeof key === 'string' ? `'${key}' ` : ''}stands in the list twice`,
      );
  });
  return placed.map(({ key }) => key);
}
