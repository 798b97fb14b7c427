/** The methods of a client that build on its locks, transactions and watches. Each delegates to its own module. */
import { AtomicKind } from '../../protocol/atomic-codec.ts';
import { LOCK_SKIPS_GRACE } from '../../protocol/write.ts';
import type { ClientCore } from '../client-core.ts';
import type { Key } from '../input/key-buffer.ts';
import { type RegisterOptions, Registration, type RegistrationHost } from '../locks/registration.ts';
import { valueStep } from '../transactions/operations.ts';
import { ListingRequests } from '../watch/listing-requests.ts';
import { WebLockManager } from '../web-locks/web-lock-manager.ts';
import { Semaphore } from './semaphore.ts';
import { TextView } from './text-view.ts';

/** The registrations and recipes of a {@link Client}. */
export abstract class RecipeRequests<V> extends ListingRequests<V> {
  /** The keys that this client has registered. */
  readonly #registeredKeys: Set<string> = new Set();
  #text: TextView | null = null;
  #webLocks: WebLockManager | null = null;

  /** @internal */
  protected abstract override get core(): ClientCore<V>;

  /** @internal The same keys and session with string values and fresh reads, for recipes and adapters. */
  get text(): TextView {
    this.#text ??= new TextView(this.core);
    return this.#text;
  }

  /**
   * Creates an ephemeral key, which disappears when this client closes, crashes or is cut off for a lease. If that
   * happens while the client is running, it emits `lost`, writes the key again as soon as it can, and emits `restored`.
   * The call waits while another client has registered or locked the key.
   * @throws KeyvalError KV_CONFLICT if the key exists and is persistent; KV_LOCK_BUSY if `waitMs` elapses; KV_TOO_LARGE
   *   if the value exceeds 64 KiB; KV_FORBIDDEN unless the user may both lock and write the key; KV_USAGE if this
   *   client has already registered the key.
   * @example
   * ```ts
   * await using me = await kv.register('svc/api/host-1', '10.0.0.7:8080');
   * me.on('lost', (error) => console.error(error.message));
   * ```
   */
  async register(key: Key, value: V, options: RegisterOptions = {}): Promise<Registration<V>> {
    const { dispatcher, settings, lock, warn, onClose } = this.core;
    const host: RegistrationHost<V> = {
      ports: dispatcher.ports,
      keys: this.#registeredKeys,
      lock: (wanted) => lock(key, wanted, { flags: LOCK_SKIPS_GRACE }),
      validate: (given) => void valueStep(AtomicKind.putEphemeral, key, given, undefined, settings.codec),
      warn,
      onClose,
    };
    return Registration.open(host, key, value, options);
  }

  /**
   * Returns the semaphore with this name, of which at most `limit` permits are held at a time. Requests are served in
   * FIFO order, and a permit is freed when its holder dies. The call sends no request.
   * @throws KeyvalError KV_USAGE unless `limit` is an integer from 1 to 1024.
   * @example
   * ```ts
   * await using permit = await kv.semaphore('gpu', 3).acquire({ waitMs: 5000 });
   * console.log('using GPU', permit.slots[0]?.index);
   * ```
   */
  semaphore(name: Key, limit: number): Semaphore {
    return new Semaphore(this.core, name, limit);
  }

  /** The Web Locks API across all clients of the cluster, in the scope `web-locks`. It can replace `navigator.locks`. */
  get locks(): WebLockManager {
    this.#webLocks ??= this.lockManager('web-locks');
    return this.#webLocks;
  }

  /**
   * Returns the Web Locks API for a scope, which separates lock names as an origin does in a browser. All locks of a
   * scope are in one partition. The call sends no request.
   * @throws KeyvalError KV_USAGE if `scope` is not a string; KV_BAD_KEY if it is empty or has an empty hash tag.
   * @example
   * ```ts
   * await kv.lockManager('shop/locks').request('cart-7', { mode: 'shared' }, (lock) => console.log(lock?.token));
   * ```
   */
  lockManager(scope: string): WebLockManager {
    return new WebLockManager(this.core, scope);
  }
}
