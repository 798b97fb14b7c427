/** The public API shared by `Vine()`, `node.vine` and `kv.vine`, implemented on top of a local or remote backend. */
import { KeyvalError, withCaller } from '../../errors.ts';
import type { VineBackend } from './backend.ts';
import { quorumOf, readyTimeoutOf } from './call-options.ts';
import { Iterators } from './key-values.ts';
import { checkedKey, isReserved } from './keys.ts';
import { type ListenerSpec, Listeners, parseListenerArguments } from './listeners.ts';
import type {
  Answer,
  ElectionOptions,
  KeyListener,
  KeyValues,
  QuorumOptions,
  VineEvents,
  VineMember,
  VineReadyOptions,
} from './types.ts';
import { decodeValue, encodeValue } from './values.ts';
import { Voter } from './voter.ts';

/**
 * A small key-value map that is replicated to every member of a group by gossip. It is eventually consistent and stays
 * available during network partitions. The last write of a key wins.
 *
 * `Vine()`, `node.vine` and `kv.vine` all have these methods. `kv.vine` forwards calls to a node, so its `get`, `keys`
 * and `members` return promises (`IsRemote` is true), and calls can also fail with KV_UNREACHABLE if no node replies,
 * KV_FORBIDDEN if the user lacks permission, or KV_USAGE if all nodes have gossip off.
 *
 * @example
 * ```ts
 * vine.set('limits', { perSecond: 100 });
 * vine.on('data', 'limits', (limits) => console.log(limits));
 * ```
 */
export class SharedVine<IsRemote extends boolean = boolean> implements AsyncDisposable {
  readonly #backend: VineBackend;
  readonly #listeners: Listeners;
  readonly #iterators: Iterators;
  readonly #voter: Voter;
  /** The writes that have been sent to a remote node and not yet acknowledged. */
  readonly #writes = new Set<Promise<unknown>>();
  /** The reject functions of the pending `ready()` calls. */
  readonly #waiting = new Set<(error: Error) => void>();
  #failure: Error | null = null;
  #ending: Promise<void> | null = null;

  /** @internal */
  constructor(backend: VineBackend<IsRemote>) {
    this.#backend = backend as VineBackend;
    this.#listeners = new Listeners(this.#backend);
    this.#iterators = new Iterators(this.#backend);
    this.#voter = new Voter(this.#backend, this.#listeners);
  }

  /**
   * Returns the value of a key from the member's own copy of the map, or undefined if the key does not exist. The value
   * may be stale. On `kv.vine`, returns a promise.
   *
   * @throws KeyvalError KV_BAD_KEY if the key is invalid, or KV_CLOSED if the vine has ended.
   * @example
   * ```ts
   * const motd = await vine.get<string>('motd');
   * ```
   */
  get<T = unknown>(key: string): Answer<T | undefined, IsRemote>;
  /**
   * Reads a key from `r` of its `n` replicas and resolves with the newest value, or with undefined if the key does not
   * exist. If the replicas disagree, they are repaired first.
   *
   * @throws KeyvalError KV_NO_QUORUM if too few replicas reply in time, KV_USAGE if an option is invalid, KV_BAD_KEY if
   *   the key is invalid, or KV_CLOSED if the vine has ended.
   * @example
   * ```ts
   * const release = await vine.get<number>('release', { n: 3, r: 2 });
   * ```
   */
  get<T = unknown>(key: string, quorum: QuorumOptions): Promise<T | undefined>;
  get(key: string, quorum?: QuorumOptions): unknown {
    if (quorum !== undefined) return this.#quorumGet(key, quorum);
    return this.#mapResult(this.#map.get(checkedKey(key)), (change) => decodeValue(change?.value));
  }

  /**
   * Writes a value to the member's own copy of the map and returns the vine. The write reaches the other members in the
   * background. On `kv.vine`, the write is sent asynchronously, and a failure is emitted as an `error` event.
   *
   * @param key A string of 1 to 512 bytes that does not start with U+0000.
   * @param value A string, Buffer, Uint8Array or JSON value of up to 64 KiB.
   * @throws KeyvalError KV_BAD_KEY if the key is invalid, KV_USAGE if the value has an unsupported type, KV_TOO_LARGE
   *   if the value is too large, KV_OUT_OF_MEMORY if the map is full, or KV_CLOSED if the vine has ended.
   * @example
   * ```ts
   * vine.set('motd', 'hello').set('limits', { perSecond: 100 });
   * ```
   */
  set(key: string, value: unknown): this;
  /**
   * Writes a value and resolves when `w` of the key's `n` replicas have stored it. A majority of the replicas must be
   * reachable even if `w` is smaller.
   *
   * @throws KeyvalError KV_NO_QUORUM if too few replicas replied and nothing was written, KV_AMBIGUOUS if the write was
   *   not confirmed but may still take effect, KV_USAGE if an option is invalid, or any error of a plain `set`.
   * @example
   * ```ts
   * await vine.set('release', 42, { n: 3, w: 2 });
   * ```
   */
  set(key: string, value: unknown, quorum: QuorumOptions): Promise<void>;
  set(key: string, value: unknown, quorum?: QuorumOptions): this | Promise<void> {
    return this.#write(key, () => encodeValue(value, key), quorum);
  }

  /**
   * An alias of {@link SharedVine.set | set}.
   *
   * @throws KeyvalError The same errors as `set`.
   * @example
   * ```ts
   * vine.gossip('motd', 'hello');
   * ```
   */
  gossip(key: string, value: unknown): this;
  /**
   * An alias of {@link SharedVine.set | set} with quorum options.
   *
   * @throws KeyvalError The same errors as a quorum `set`.
   * @example
   * ```ts
   * await vine.gossip('release', 42, { n: 3, w: 2 });
   * ```
   */
  gossip(key: string, value: unknown, quorum: QuorumOptions): Promise<void>;
  gossip(key: string, value: unknown, quorum?: QuorumOptions): this | Promise<void> {
    return this.#write(key, () => encodeValue(value, key), quorum);
  }

  /**
   * Deletes a key from the member's own copy of the map and returns the vine. The deletion reaches the other members in
   * the background. On `kv.vine`, it is sent asynchronously, and a failure is emitted as an `error` event.
   *
   * @throws KeyvalError KV_BAD_KEY if the key is invalid, KV_OUT_OF_MEMORY if the key does not exist and the map has no
   * space to record the deletion, or KV_CLOSED if the vine has ended.
   * @example
   * ```ts
   * vine.delete('motd');
   * ```
   */
  delete(key: string): this;
  /**
   * Deletes a key and resolves when `w` of the key's `n` replicas have stored the deletion.
   *
   * @throws KeyvalError KV_NO_QUORUM if too few replicas replied and nothing was deleted, KV_AMBIGUOUS if the deletion
   * was not confirmed but may still take effect, KV_USAGE if an option is invalid, or any error of a plain `delete`.
   * @example
   * ```ts
   * await vine.delete('release', { n: 3, w: 2 });
   * ```
   */
  delete(key: string, quorum: QuorumOptions): Promise<void>;
  delete(key: string, quorum?: QuorumOptions): this | Promise<void> {
    return this.#write(key, () => null, quorum);
  }

  /**
   * Returns the keys in the member's own copy of the map, sorted. On `kv.vine`, returns a promise.
   *
   * @throws KeyvalError KV_CLOSED if the vine has ended.
   * @example
   * ```ts
   * for (const key of await vine.keys()) console.log(key);
   * ```
   */
  keys(): Answer<string[], IsRemote> {
    return this.#mapResult(this.#map.keys(), (keys) => keys.filter((key) => !isReserved(key)).sort());
  }

  /**
   * Returns all known members, starting with this one. Includes members that died or left in the last 24 hours. On
   * `kv.vine`, returns a promise, and "this member" is the node that the client is using.
   *
   * @throws KeyvalError KV_CLOSED if the vine has ended.
   * @example
   * ```ts
   * const alive = (await vine.members()).filter((member) => member.state === 'alive');
   * ```
   */
  members(): Answer<VineMember[], IsRemote> {
    return this.#mapResult(this.#map.members(), (members) => structuredClone(members));
  }

  /**
   * Watches a key. The listener is called asynchronously with the current value, if there is one, and then with each
   * newer value, or with undefined when the key is deleted. If the key changes quickly, values may be skipped.
   *
   * @throws KeyvalError KV_BAD_KEY if the key is invalid, KV_USAGE if the listener is not a function, or KV_CLOSED if
   *   the vine has ended.
   * @example
   * ```ts
   * vine.on('data', 'motd', (value, { origin }) => console.log(value, 'written by', origin));
   * ```
   */
  on<T = unknown>(event: 'data' | 'gossip', key: string, listener: KeyListener<T>): this;
  /**
   * Returns the values of a key as an object that can be awaited for the first value or iterated for all of them. If
   * the vine ends, iteration stops and a pending `await` rejects with KV_CLOSED.
   *
   * @throws KeyvalError KV_BAD_KEY if the key is invalid, or KV_CLOSED if the vine has ended.
   * @example
   * ```ts
   * const first = await vine.on<string>('data', 'motd');
   * for await (const motd of vine.on<string>('data', 'motd')) console.log(motd);
   * ```
   */
  on<T = unknown>(event: 'data' | 'gossip', key: string): KeyValues<T>;
  /**
   * Adds a listener for one of the {@link VineEvents} and returns the vine. A `data` listener added this way watches
   * all keys.
   *
   * @throws KeyvalError KV_USAGE if the event is unknown or the listener is not a function, or KV_CLOSED if the vine
   * has ended (except for `error` listeners).
   * @example
   * ```ts
   * vine.on('member', ({ name, state }) => console.log(name, 'is', state));
   * ```
   */
  on<E extends keyof VineEvents>(event: E, listener: VineEvents[E]): this;
  on(event: string, second: unknown, third?: unknown): unknown {
    return this.#listen(parseListenerArguments(event, second, third), false);
  }

  /**
   * Calls the listener once, as soon as the key has a value, and returns the vine.
   *
   * @throws KeyvalError KV_BAD_KEY if the key is invalid, KV_USAGE if the listener is not a function, or KV_CLOSED if
   * the vine has ended.
   * @example
   * ```ts
   * vine.once('data', 'motd', (value) => console.log(value));
   * ```
   */
  once<T = unknown>(event: 'data' | 'gossip', key: string, listener: KeyListener<T>): this;
  /**
   * Resolves with the value of a key as soon as it has one.
   *
   * @throws KeyvalError KV_BAD_KEY if the key is invalid, or KV_CLOSED if the vine ends first.
   * @example
   * ```ts
   * const motd = await vine.once<string>('data', 'motd');
   * ```
   */
  once<T = unknown>(event: 'data' | 'gossip', key: string): Promise<T>;
  /**
   * Adds a listener that is removed after its first call, and returns the vine.
   *
   * @throws KeyvalError KV_USAGE if the event is unknown or the listener is not a function, or KV_CLOSED if the vine
   * has ended (except for `error` listeners).
   * @example
   * ```ts
   * vine.once('expire', (topic) => console.log('no quorum for', topic));
   * ```
   */
  once<E extends keyof VineEvents>(event: E, listener: VineEvents[E]): this;
  once(event: string, second: unknown, third?: unknown): unknown {
    const result = this.#listen(parseListenerArguments(event, second, third), true);
    return 'then' in result ? result.then() : result;
  }

  /**
   * Removes a listener of a key, or all listeners of the key if `listener` is omitted.
   *
   * @throws KeyvalError KV_BAD_KEY if the key is invalid, or KV_USAGE if the listener is not a function.
   * @example
   * ```ts
   * vine.off('data', 'motd');
   * ```
   */
  off<T = unknown>(event: 'data' | 'gossip', key: string, listener?: KeyListener<T>): this;
  /**
   * Removes a listener and returns the vine. A `data` listener is removed from every key that it watches.
   *
   * @throws KeyvalError KV_USAGE if the event is unknown or the listener is not a function.
   * @example
   * ```ts
   * vine.off('member', onMember);
   * ```
   */
  off<E extends keyof VineEvents>(event: E, listener: VineEvents[E]): this;
  off(event: string, second: unknown, third?: unknown): this {
    this.#listeners.remove(parseListenerArguments(event, second, third));
    return this;
  }

  /**
   * An alias of {@link SharedVine.off | off}, which Node.js's `events.once` needs in order to work with a vine.
   *
   * @throws KeyvalError KV_USAGE if the event is unknown or the listener is not a function.
   * @example
   * ```ts
   * vine.removeListener('member', onMember);
   * ```
   */
  removeListener<E extends keyof VineEvents>(event: E, listener: VineEvents[E]): this {
    return this.off(event, listener);
  }

  /**
   * Starts an election on a topic, or joins the one that other voters have started. Every voter must call this with the
   * same `total` and `min`. When `min` votes agree, one voter receives the `quorum` event. If time runs out first, the
   * voters receive `expire`.
   *
   * @throws KeyvalError KV_USAGE if an option is invalid or this vine already has an open election on the topic, or
   *   KV_CLOSED if the vine has ended.
   * @example
   * ```ts
   * vine.on('quorum', (topic, value) => console.log(topic, 'was decided:', value));
   * vine.election({ topic: 'release', total: 3, min: 2, expire: '30s' }).vote('release', 'v2');
   * ```
   */
  election(options: ElectionOptions): this {
    this.throwIfEnded();
    this.#voter.call(options);
    return this;
  }

  /**
   * Casts this vine's vote in an election that it has joined with `election`. A vote cannot be changed. A vote cast
   * after the election has ended is ignored.
   *
   * @param value A string, Buffer, Uint8Array or JSON value of up to 4 KiB. The order of properties is ignored.
   * @throws KeyvalError KV_USAGE if `election` was not called for the topic, the vine has voted for a different value,
   *   or the value has an unsupported type; KV_TOO_LARGE if the value is too large; KV_CLOSED if the vine has ended.
   * @example
   * ```ts
   * vine.election({ topic: 'release', total: 3 }).vote('release', 'v2');
   * ```
   */
  vote(topic: string, value: unknown): this {
    this.throwIfEnded();
    this.#voter.vote(topic, value);
    return this;
  }

  /**
   * Resolves with the vine once the member is listening and, if it has others to join, has received the map from one of
   * them. On `kv.vine`, resolves once a node has replied and all earlier writes have completed.
   *
   * @throws KeyvalError KV_DEADLINE if `timeoutMs` elapses first, in which case the vine keeps running; KV_USAGE if an
   *   option is invalid; KV_CLOSED if the vine has ended.
   * @example
   * ```ts
   * await vine.ready({ timeoutMs: 5000 });
   * ```
   */
  async ready(options: VineReadyOptions = {}): Promise<this> {
    const timeoutMs = readyTimeoutOf(options);
    const ready = Promise.all([this.#map.ready(), ...this.#writes]);
    const { promise: failed, reject } = Promise.withResolvers<never>();
    const late = `the vine did not sync with another member within ${timeoutMs} ms; check the join addresses, cluster name, secret and firewall`;
    const timer = Number.isFinite(timeoutMs)
      ? this.#backend.timers.after(timeoutMs, () => reject(new KeyvalError('KV_DEADLINE', late)))
      : null;
    this.#waiting.add(reject);
    try {
      await Promise.race([ready, failed]);
      return this;
    } catch (error) {
      throw error === this.#failure ? error : withCaller(error);
    } finally {
      timer?.cancel();
      this.#waiting.delete(reject);
    }
  }

  /**
   * Shuts the vine down. Removes its listeners, ends its iterators and elections, and waits for pending writes. Later
   * reads and writes fail with KV_CLOSED. Calling `end` again returns the same promise.
   *
   * @example
   * ```ts
   * await vine.end();
   * ```
   */
  end(): Promise<void> {
    this.#ending ??= this.#end();
    return this.#ending;
  }

  /**
   * Calls {@link SharedVine.end | end} when an `await using` declaration goes out of scope.
   *
   * @example
   * ```ts
   * await using vine = Vine().listen(8000);
   * ```
   */
  [Symbol.asyncDispose](): Promise<void> {
    return this.end();
  }

  /** @internal Throws if the vine has ended. */
  throwIfEnded(): void {
    if (this.#ending !== null) throw this.#closedError();
  }

  /** @internal Ends the vine because of `error`. Pending and later calls fail with that error. */
  fail(error: Error): void {
    const isAwaited = this.#waiting.size + this.#iterators.size > 0;
    this.#failure = error;
    void this.end();
    this.#listeners.report(error, isAwaited);
  }

  /** @internal Emits an `error` event, or throws an uncaught exception if there is no listener. */
  report(error: unknown): void {
    this.#listeners.report(error);
  }

  get #map(): VineBackend['map'] {
    this.throwIfEnded();
    return this.#backend.map;
  }

  #closedError(): Error {
    return this.#failure ?? new KeyvalError('KV_CLOSED', 'the vine has ended');
  }

  #mapResult<T, U>(result: T | Promise<T>, convert: (value: T) => U): Answer<U, IsRemote> {
    return (result instanceof Promise ? result.then(convert) : convert(result)) as Answer<U, IsRemote>;
  }

  #listen(spec: ListenerSpec, isOnce: boolean): this | KeyValues {
    if (spec.event !== 'error') this.throwIfEnded();
    if (spec.callback === undefined) return this.#iterators.valuesOf(spec.key as string);
    this.#listeners.add(spec, isOnce);
    return this;
  }

  /**
   * Performs a plain or quorum write. The value is encoded through a callback, so that an invalid value makes a quorum
   * call reject instead of throwing synchronously.
   */
  #write(key: string, encode: () => Uint8Array | null, quorum: QuorumOptions | undefined): this | Promise<void> {
    if (quorum !== undefined) return this.#quorumSet(key, encode, quorum);
    const sent = this.#map.set(checkedKey(key), encode());
    if (sent instanceof Promise) {
      const write: Promise<unknown> = sent
        .catch((error) => this.#listeners.reportFailure(error))
        .then(() => this.#writes.delete(write));
      this.#writes.add(write);
    }
    return this;
  }

  async #quorumGet(key: string, options: QuorumOptions): Promise<unknown> {
    const change = await this.#map.quorumGet(checkedKey(key), quorumOf(options, 'r'));
    return decodeValue(change?.value);
  }

  async #quorumSet(key: string, encode: () => Uint8Array | null, options: QuorumOptions): Promise<void> {
    await this.#map.quorumSet(checkedKey(key), encode(), quorumOf(options, 'w'));
  }

  async #end(): Promise<void> {
    this.#listeners.end();
    this.#iterators.end(this.#failure);
    for (const reject of this.#waiting) reject(this.#closedError());
    await Promise.all([this.#backend.elections.end(), ...this.#writes]);
    await this.#backend.map.end();
  }
}
