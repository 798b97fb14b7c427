/** The calls that `Vine()`, `node.vine` and `kv.vine` have in common, over a backend. */
import { KeyvalError } from '../../errors.ts';
import type { VineBackend } from './backend.ts';
import { quorumOf, readyTimeoutOf } from './call-options.ts';
import { Iterators } from './key-values.ts';
import { checkedKey, isReserved } from './keys.ts';
import { type Interest, interestOf, Listeners } from './listeners.ts';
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

/** A map that every member holds and that gossip keeps alike: the last write of a key wins. */
export class SharedVine<IsRemote extends boolean = boolean> implements AsyncDisposable {
  readonly #backend: VineBackend;
  readonly #listeners: Listeners;
  readonly #iterators: Iterators;
  readonly #voter: Voter;
  /** Writes on their way to a node. */
  readonly #writes = new Set<Promise<unknown>>();
  /** Calls of `ready` that wait. */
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

  /** The value that this member has now. */
  get<T = unknown>(key: string): Answer<T | undefined, IsRemote>;
  /** The newest value among `r` of the key's `n` members. Rejects with KV_NO_QUORUM. */
  get<T = unknown>(key: string, quorum: QuorumOptions): Promise<T | undefined>;
  get(key: string, quorum?: QuorumOptions): unknown {
    if (quorum !== undefined) return this.#quorumGet(key, quorum);
    return this.#answer(this.#map.get(checkedKey(key)), (change) => decodeValue(change?.value));
  }

  /** Writes a string, bytes or JSON here; the others learn it soon. */
  set(key: string, value: unknown): this;
  /** Resolves when `w` of the key's `n` members have it. Rejects with KV_NO_QUORUM, or KV_AMBIGUOUS if it may still win. */
  set(key: string, value: unknown, quorum: QuorumOptions): Promise<void>;
  set(key: string, value: unknown, quorum?: QuorumOptions): this | Promise<void> {
    return this.#write(key, () => encodeValue(value, key), quorum);
  }

  /** Another name for `set`. */
  gossip(key: string, value: unknown): this;
  gossip(key: string, value: unknown, quorum: QuorumOptions): Promise<void>;
  gossip(key: string, value: unknown, quorum?: QuorumOptions): this | Promise<void> {
    return this.#write(key, () => encodeValue(value, key), quorum);
  }

  delete(key: string): this;
  delete(key: string, quorum: QuorumOptions): Promise<void>;
  delete(key: string, quorum?: QuorumOptions): this | Promise<void> {
    return this.#write(key, () => null, quorum);
  }

  /** The keys that have a value here, sorted. */
  keys(): Answer<string[], IsRemote> {
    return this.#answer(this.#map.keys(), (keys) => keys.filter((key) => !isReserved(key)).sort());
  }

  /** This member and all that it knows, including those that have gone lately. */
  members(): Answer<VineMember[], IsRemote> {
    return this.#answer(this.#map.members(), (members) => structuredClone(members));
  }

  /** Tells the key's present value in a later turn, then newer ones; of several in quick succession perhaps only the last. */
  on<T = unknown>(event: 'data' | 'gossip', key: string, listener: KeyListener<T>): this;
  on<T = unknown>(event: 'data' | 'gossip', key: string): KeyValues<T>;
  on<E extends keyof VineEvents>(event: E, listener: VineEvents[E]): this;
  on(event: string, second: unknown, third?: unknown): unknown {
    return this.#listen(interestOf(event, second, third), false);
  }

  once<T = unknown>(event: 'data' | 'gossip', key: string, listener: KeyListener<T>): this;
  once<T = unknown>(event: 'data' | 'gossip', key: string): Promise<T>;
  once<E extends keyof VineEvents>(event: E, listener: VineEvents[E]): this;
  once(event: string, second: unknown, third?: unknown): unknown {
    const result = this.#listen(interestOf(event, second, third), true);
    return 'then' in result ? result.then() : result;
  }

  /** Removes a listener, or all listeners of a key. */
  off<T = unknown>(event: 'data' | 'gossip', key: string, listener?: KeyListener<T>): this;
  off<E extends keyof VineEvents>(event: E, listener: VineEvents[E]): this;
  off(event: string, second: unknown, third?: unknown): this {
    this.#listeners.remove(interestOf(event, second, third));
    return this;
  }

  /** The name under which `events.once` of Node.js calls `off`. */
  removeListener<E extends keyof VineEvents>(event: E, listener: VineEvents[E]): this {
    return this.off(event, listener);
  }

  /** Calls an election, or takes part in the one that others have called under this topic. */
  election(options: ElectionOptions): this {
    this.mustBeOpen();
    this.#voter.call(options);
    return this;
  }

  /** A vote is final. One that comes after the election is ignored. */
  vote(topic: string, value: unknown): this {
    this.mustBeOpen();
    this.#voter.vote(topic, value);
    return this;
  }

  /** Resolves when the member listens and has the map of one that it joins. Rejects with KV_DEADLINE after `timeoutMs`. */
  async ready(options: VineReadyOptions = {}): Promise<this> {
    const timeoutMs = readyTimeoutOf(options);
    const ready = Promise.all([this.#map.ready(), ...this.#writes]);
    const { promise: failed, reject } = Promise.withResolvers<never>();
    const late = `the vine has met no other member within ${timeoutMs} ms; check addresses, cluster name, secret and firewall`;
    const timer = Number.isFinite(timeoutMs)
      ? this.#backend.timers.after(timeoutMs, () => reject(new KeyvalError('KV_DEADLINE', late)))
      : null;
    this.#waiting.add(reject);
    try {
      await Promise.race([ready, failed]);
      return this;
    } finally {
      timer?.cancel();
      this.#waiting.delete(reject);
    }
  }

  /** Hands over the last writes and ends listeners, loops and elections. Later calls fail with KV_CLOSED. */
  end(): Promise<void> {
    this.#ending ??= this.#end();
    return this.#ending;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.end();
  }

  /** @internal */
  mustBeOpen(): void {
    if (this.#ending !== null) throw this.#whyEnded();
  }

  /** @internal Ends the vine; whoever waits for it or calls it gets `error`. */
  fail(error: Error): void {
    const isAwaited = this.#waiting.size + this.#iterators.size > 0;
    this.#failure = error;
    void this.end();
    this.#listeners.report(error, isAwaited);
  }

  /** @internal */
  report(error: unknown): void {
    this.#listeners.report(error);
  }

  get #map(): VineBackend['map'] {
    this.mustBeOpen();
    return this.#backend.map;
  }

  #whyEnded(): Error {
    return this.#failure ?? new KeyvalError('KV_CLOSED', 'the vine has ended');
  }

  #answer<T, U>(answer: T | Promise<T>, convert: (value: T) => U): Answer<U, IsRemote> {
    return (answer instanceof Promise ? answer.then(convert) : convert(answer)) as Answer<U, IsRemote>;
  }

  #listen(interest: Interest, isOnce: boolean): this | KeyValues {
    if (interest.event !== 'error') this.mustBeOpen();
    if (interest.callback === undefined) return this.#iterators.valuesOf(interest.key as string);
    this.#listeners.add(interest, isOnce);
    return this;
  }

  /** The value is encoded late, so that a call that gives a promise rejects instead of throwing. */
  #write(key: string, encode: () => Uint8Array | null, quorum: QuorumOptions | undefined): this | Promise<void> {
    if (quorum !== undefined) return this.#quorumSet(key, encode, quorum);
    const sent = this.#map.set(checkedKey(key), encode());
    if (sent instanceof Promise) {
      const write: Promise<unknown> = sent.catch((error) => this.report(error)).then(() => this.#writes.delete(write));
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
    for (const reject of this.#waiting) reject(this.#whyEnded());
    await Promise.all([this.#backend.elections.end(), ...this.#writes]);
    await this.#backend.map.end();
  }
}
