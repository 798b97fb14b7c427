/** The methods of a client that build on its locks, transactions and watches. Each delegates to its own module. */
import { AtomicKind } from '../../protocol/atomic-codec.ts';
import { LOCK_SKIPS_GRACE } from '../../protocol/write.ts';
import type { ClientCore } from '../client-core.ts';
import { bufferCodec, type Codec, type Stated } from '../input/codecs.ts';
import { rejectExtraArgument } from '../input/extra-arguments.ts';
import type { Key } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { validateOptions } from '../input/request-options.ts';
import { type RegisterOptions, Registration, type RegistrationHost, registerTable } from '../locks/registration.ts';
import type { NamespaceHost } from '../namespaces/host.ts';
import { Namespace } from '../namespaces/namespace.ts';
import type { Schema } from '../namespaces/schema.ts';
import { type NamespaceOptions, Scope } from '../namespaces/scope.ts';
import { valueStep } from '../transactions/operations.ts';
import { ListingRequests } from '../watch/listing-requests.ts';
import type { MirrorOptions } from '../watch/updates.ts';
import { WebLockManager } from '../web-locks/web-lock-manager.ts';
import { Barrier } from './barrier.ts';
import { CallScope } from './call-scope.ts';
import { ClientView } from './client-view.ts';
import { type Leader, type Leadership, type LeadOptions, lead, leaders } from './election.ts';
import { Latch, type LatchOptions } from './latch.ts';
import { type OncePerOptions, oncePer, type PeriodRun } from './once-per.ts';
import { RateLimiter, type RateLimiterOptions } from './rate-limiter.ts';
import { LimitWarnings, Semaphore } from './semaphore.ts';
import { createTextView, type TextView } from './text-view.ts';

/** The namespaces, registrations and recipes of a {@link Client}. */
export abstract class RecipeRequests<V> extends ListingRequests<V> {
  /** The keys that this client has registered. */
  readonly #registeredKeys: Set<string> = new Set();
  #text: TextView | null = null;
  #namespaceHost: NamespaceHost | null = null;
  #webLocks: WebLockManager | null = null;
  #limitWarnings: LimitWarnings | null = null;

  /** @internal */
  protected abstract override get core(): ClientCore<V>;

  /** @internal The same keys and session with string values and fresh reads, for recipes. */
  get text(): TextView {
    this.#text ??= createTextView(this.core);
    return this.#text;
  }

  /** @internal Like `text`, but for adapters, whose calls fail fast by default. */
  adapterView(): TextView {
    const { core } = this;
    const failFast = core.settings.adaptersFailFast;
    if (failFast) core.dispatcher.availability.monitor();
    // unstorage does not start a watch again after it has failed, so an adapter's watch waits for the cluster.
    const startOffline = core.settings.startOffline || failFast;
    return createTextView({ ...core, settings: { ...core.settings, failFast, startOffline } });
  }

  /** @internal What the client's namespaces share. */
  get namespaceHost(): NamespaceHost {
    const { core } = this;
    this.#namespaceHost ??= {
      // `Client` is the only subclass, and adds the lock methods.
      client: this as unknown as NamespaceHost['client'],
      core,
      bytes: new ClientView(core, { ...core.settings, codec: bufferCodec }),
      unsent: new Map(),
    };
    return this.#namespaceHost;
  }

  /**
   * Returns a view of the keys that start with `prefix`, in which keys are relative to the prefix. The schema gives the
   * type of the values, and checks them when they are written and read. The view shares the client's connections and
   * needs no closing. The call sends no request.
   * @throws KeyvalError KV_USAGE if an option is invalid; KV_BAD_KEY if the prefix is too long or is not valid Unicode.
   * @example
   * ```ts
   * const users = kv.namespace('user/', { codec: 'json', schema: z.object({ name: z.string() }) });
   * await users.put('1', { name: 'Ada' }); // writes the key user/1
   * console.log((await users.get('1'))?.name);
   * ```
   */
  namespace<T, Input = T>(
    prefix: Key,
    options: Pick<NamespaceOptions, 'codec'> & { readonly schema: Schema<Input, T> },
  ): Namespace<T, Input>;
  /** Returns a view of the keys that start with `prefix`, whose values are strings. */
  namespace<T extends string = string>(prefix: Key, options: { readonly codec: 'string' }): Namespace<Stated<T>>;
  /** Returns a view of the keys that start with `prefix`, whose values are bytes. */
  namespace(prefix: Key, options: { readonly codec: 'buffer' }): Namespace<Uint8Array>;
  /**
   * Returns a view of the keys that start with `prefix`, whose values have the type `T`. Nothing checks that type.
   * @example
   * ```ts
   * const carts = kv.namespace<string[]>('cart/', { codec: 'json' });
   * ```
   */
  namespace<T = unknown>(prefix: Key, options: { readonly codec: 'json' | Codec<T> }): Namespace<T>;
  /** Returns a view of the keys that start with `prefix`, with the client's codec. */
  namespace<T = V>(prefix: Key, options?: NamespaceOptions<T>): Namespace<Stated<T>>;
  namespace(prefix: Key, options?: NamespaceOptions): Namespace<unknown, never> {
    return new Namespace(this.namespaceHost, new Scope('', this.core.settings.codec, null).within(prefix, options));
  }

  /**
   * Creates an ephemeral key, which disappears when this client closes, crashes or is cut off for a lease. If that
   * happens while the client is running, it emits `lost`, writes the key again as soon as it can, and emits `restored`.
   * The call waits while another client has registered or locked the key, and with `startOffline` also for the cluster.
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
    validateOptions(registerTable, options);
    const { dispatcher, settings, closingTime, lock, warn, onClose } = this.core;
    const host: RegistrationHost<V> = {
      ports: dispatcher.ports,
      keys: this.#registeredKeys,
      lock: (wanted) => lock(key, wanted, { flags: LOCK_SKIPS_GRACE }),
      validate: (given) => void valueStep(AtomicKind.putEphemeral, key, given, undefined, settings.codec),
      warn,
      closingTime,
      onClose,
    };
    const open = (): Promise<Registration<V>> => Registration.open(host, key, value, options);
    if (!settings.startOffline || options.timeoutMs !== undefined) return open();
    using call = new CallScope(this.core, `the registration of ${formatKey(key)}`, options.signal);
    return await call.retry(open);
  }

  /**
   * Returns the semaphore with this name, of which at most `limit` permits are held at a time. Requests are served in
   * FIFO order, and a permit is freed when its holder dies. While callers pass different limits, each caller's own limit
   * applies to it, and the client emits `warning`. The call sends no request.
   * @throws KeyvalError KV_USAGE unless `limit` is an integer from 1 to 1024.
   * @example
   * ```ts
   * await using permit = await kv.semaphore('gpu', 3).acquire({ waitMs: 5000 });
   * console.log('using GPU', permit.slots[0]?.index);
   * ```
   */
  semaphore(name: Key, limit: number): Semaphore;
  semaphore(name: Key, limit: number, extra?: unknown): Semaphore {
    rejectExtraArgument('semaphore(name, limit)', extra, 'pass options to acquire() or withPermit()');
    this.#limitWarnings ??= new LimitWarnings(this.core);
    return new Semaphore(this.core, this.#limitWarnings, name, limit);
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

  /**
   * Waits to become the only leader of `name`, runs `body`, and returns its result. If the leadership is lost, the call
   * aborts the body's signal, waits for the body, discards its outcome and campaigns again. It also campaigns again if
   * `body` fails because the cluster is unavailable.
   * @throws KeyvalError KV_ABORTED if the signal aborts; KV_LOCK_BUSY if `waitMs` elapses; KV_CONFLICT if `name` is a
   *   persistent key; KV_OUT_OF_MEMORY if `waitMs` elapses while the memory reserves are exhausted; KV_FORBIDDEN or
   *   KV_CLOSED; KV_VERSION if the cluster has an old member. Any
   *   other error that `body` throws while it is leading is rethrown.
   * @example
   * ```ts
   * await kv.lead('{indexer}', { value: 'host-1' }, async (leadership) => {
   *   while (!leadership.signal.aborted) await kv.put('{indexer}/index', await compute(), { fence: leadership });
   * });
   * ```
   */
  lead<T>(name: string, options: LeadOptions<V>, body: (leadership: Leadership<V>) => Promise<T> | T): Promise<T> {
    return lead(this.core, this.text, name, options, body);
  }

  /**
   * Yields the current leader of `name`, or null if there is none, and then every change.
   * @throws KeyvalError the errors of a {@link Watch}.
   * @example
   * ```ts
   * for await (const leader of kv.leaders('{indexer}')) console.log(leader?.value ?? 'no leader');
   * ```
   */
  leaders<T extends V = V>(name: string, options?: MirrorOptions): AsyncIterable<Leader<Stated<T>> | null>;
  leaders(name: string, options: MirrorOptions = {}, extra?: unknown): AsyncIterable<Leader<V> | null> {
    rejectExtraArgument('leaders(name, options)', extra, "write for await (const leader of kv.leaders('name'))");
    return leaders(this, name, options);
  }

  /**
   * Returns the barrier with this name, which lets callers pass in groups of `count`. The call sends no request.
   * @throws KeyvalError KV_USAGE unless `count` is an integer from 1 to 1024; KV_BAD_KEY if the name is invalid.
   * @example
   * ```ts
   * await kv.barrier('load-test/start', 5).wait({ waitMs: 60_000 });
   * ```
   */
  barrier(name: string, count: number): Barrier;
  barrier(name: string, count: number, extra?: unknown): Barrier {
    rejectExtraArgument('barrier(name, count)', extra, 'pass options to wait()');
    return new Barrier(this.core, this.text, name, count);
  }

  /**
   * Returns the latch with this name, which opens once `count` participants have counted down. The call sends no request.
   * @throws KeyvalError KV_USAGE unless `count` is a positive integer; KV_BAD_KEY if the name is invalid.
   * @example
   * ```ts
   * await kv.latch('import-42/loaded', 3, { ttlMs: 86_400_000 }).countDown('shard-1');
   * ```
   */
  latch(name: string, count: number, options: LatchOptions = {}): Latch {
    return new Latch(this.core, this.text, name, count, options);
  }

  /**
   * Returns the rate limiter with this name, which allows each ID `limit` calls per window, counted in fixed windows or
   * with a token bucket. The call sends no request.
   * @throws KeyvalError KV_USAGE unless `limit`, `windowMs` and `capacity` are positive integers; KV_BAD_KEY if the name
   *   is invalid.
   * @example
   * ```ts
   * const { allowed } = await kv.rateLimiter('api', { limit: 100, windowMs: 1000 }).consume('10.0.0.7');
   * ```
   */
  rateLimiter(name: string, options: RateLimiterOptions): RateLimiter {
    return new RateLimiter(this.text, name, options);
  }

  /**
   * Runs `body` under the lock `name`, unless it has already succeeded in the current period, and returns whether it
   * ran. While another caller is running, the call waits, and takes over if that run fails.
   * @throws KeyvalError KV_LOCK_BUSY if `waitMs` elapses; KV_LOCK_LOST or KV_ABORTED if the lock is lost or the signal
   *   aborts before `body` has finished; the errors of `lock` and `put`. An error thrown by `body` is rethrown.
   * @example
   * ```ts
   * const ran = await kv.oncePer('{report}', { periodMs: 86_400_000 }, async (run) => {
   *   await kv.put(`{report}/${run.period}`, await compute(), { fence: run });
   * });
   * ```
   */
  oncePer(name: string, options: OncePerOptions, body: (run: PeriodRun) => unknown): Promise<boolean> {
    return oncePer(this.core, this.text, name, options, body);
  }
}
