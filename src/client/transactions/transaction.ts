/** The handle through which the callback of `Client.transaction` reads and writes keys. */
import { describeValue, flag, number, OptionTable } from '../../base/option-table.ts';
import { KeyvalError, usage, withCaller } from '../../errors.ts';
import { ATOMIC_LIMITS, AtomicKind } from '../../protocol/atomic-codec.ts';
import { bufferCodec, type Codec, decodeStored } from '../input/codecs.ts';
import type { Key } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import type { Read, Reader } from '../input/read-types.ts';
import { rejectExtraArgument, validateOptions } from '../input/request-options.ts';
import type { Namespace } from '../namespaces/namespace.ts';
import type { Scope } from '../namespaces/scope.ts';
import type { CallOrder } from '../order/call-order.ts';
import type { Attempt } from './attempt.ts';
import { type BufferedWrite, combineWrites, ttlOf } from './buffered-writes.ts';
import { expireStep, nameOf, plainStep, putKindOf, type Step, stepKey, tooManyError, valueStep } from './operations.ts';

/** The options of {@link Transaction.put}. */
export interface TransactionPutOptions {
  /** The key's time to live, in milliseconds. By default, the key does not expire. */
  readonly ttlMs?: number;
  /** Whether the key retains its current TTL, if it has one. It excludes `ttlMs`. The default is false. */
  readonly keepTtl?: boolean;
}

/** A key's value and metadata, as returned by {@link Transaction.getEntry}. */
export interface TransactionEntry<V> {
  /** The decoded value. */
  readonly value: V;
  /** The revision of the write that set this value, or null if this transaction has set it. */
  readonly revision: bigint | null;
  /** The time to live in milliseconds that remained when the key was read, or null if the key does not expire. */
  readonly ttlMs: number | null;
}

const putTable = new OptionTable<TransactionPutOptions>('tx.put', { ttlMs: number, keepTtl: flag });
const READ_ADVICE = 'pass timeoutMs and signal to kv.transaction';
const DELETE_ADVICE = 'for a conditional delete, read the key with tx.get first, or use a check in kv.atomic';

/** @internal The state that all handles of one run of the callback share. */
export class RunState {
  readonly attempt: Attempt;
  /** Identifies the client, each of which has one order. */
  readonly order: CallOrder;
  readonly writes: Map<string, BufferedWrite> = new Map();
  readonly messages: Step[] = [];
  /** The asynchronous validations of the written values, which must succeed before the commit. */
  readonly validations: Promise<unknown>[] = [];
  /** Resolves when all reads so far have ended. Reads are sent one at a time (C3). */
  reading: Promise<unknown> | null = null;
  pendingReads = 0;
  hasEnded = false;

  constructor(attempt: Attempt, order: CallOrder) {
    this.attempt = attempt;
    this.order = order;
  }
}

/**
 * The reads and writes of one run of a transaction's callback. All reads come from one state of the keys. The writes
 * are buffered, and commit together after the callback has returned.
 * @typeParam V - The type of the values that are read.
 * @typeParam Input - The type of the values that are written. It differs only if a schema transforms them.
 * @example
 * ```ts
 * const shop = kv.namespace('{shop}/');
 * await shop.transaction(async (tx) => {
 *   const stock = Number(await tx.get('stock'));
 *   if (stock === 0) throw new Error('sold out');
 *   tx.put('stock', String(stock - 1));
 *   tx.put('order/7', 'placed');
 * });
 * ```
 */
export class Transaction<V = string, Input = V> {
  readonly #codec: Codec<unknown>;
  /** The namespace that keys are relative to, or null for full keys and the client's codec. */
  readonly #scope: Scope<V> | null;
  readonly #state: RunState;

  /** @internal Applications get a transaction from `Client.transaction`. */
  constructor(state: RunState, codec: Codec<V>, scope: Scope<V> | null) {
    this.#codec = codec;
    this.#scope = scope;
    this.#state = state;
  }

  /**
   * Returns this same transaction with the keys, codec and schema of a namespace of the same client, so that one
   * transaction can span values of several types. The full keys must still share a `{tag}`.
   * @throws KeyvalError KV_USAGE if the argument is not a namespace of this client.
   * @example
   * ```ts
   * const stock = kv.namespace<number>('{shop}/stock/', { codec: 'json' });
   * const orders = kv.namespace<{ item: string }>('{shop}/orders/', { codec: 'json' });
   * await stock.transaction(async (tx) => {
   *   tx.put('tea', ((await tx.get('tea')) ?? 0) - 1);
   *   tx.in(orders).put('7', { item: 'tea' });
   * });
   * ```
   */
  in<T, TInput>(namespace: Namespace<T, TInput>): Transaction<T, TInput> {
    const scope = namespace?.scope;
    if (typeof scope?.keyOf !== 'function')
      throw usage(`tx.in requires a result of kv.namespace, got ${describeValue(namespace)}`);
    if (namespace.order !== this.#state.order) {
      const text = `tx.in: the namespace ${formatKey(scope.prefix)} belongs to another client; create it with the client that runs the transaction`;
      throw usage(text);
    }
    return new Transaction(this.#state, scope.codec as Codec<T>, scope);
  }

  /**
   * Returns the value of a key, or null if the key does not exist. It includes this transaction's earlier writes.
   * @throws KeyvalError KV_CONFLICT if a key that was read earlier has changed, after which the callback is run again;
   *   KV_CROSS_PARTITION if the key has another hash tag; KV_TOO_LARGE if the value exceeds 1 MiB; KV_USAGE if the
   *   callback has already returned.
   * @example
   * ```ts
   * const name = await kv.transaction((tx) => tx.get('{user:1}/name'));
   * ```
   */
  get<T = unknown, R = unknown>(this: Reader<V, T>, key: Key): Promise<Read<V, T, R> | null>;
  get(key: Key, extra?: unknown): Promise<V | null> {
    return this.#track(this.#read([key], 'tx.get(key)', extra), ([value]) => value as V | null);
  }

  /**
   * Returns the values of several keys in the order of `keys`, with null for each key that does not exist.
   * @throws KeyvalError the same errors as {@link Transaction.get}.
   * @example
   * ```ts
   * const shop = kv.namespace('{shop}/');
   * const [a, b] = await shop.transaction((tx) => tx.getMany(['a', 'b']));
   * ```
   */
  getMany<T = unknown, R = unknown>(this: Reader<V, T>, keys: readonly Key[]): Promise<(Read<V, T, R> | null)[]>;
  getMany(keys: readonly Key[], extra?: unknown): Promise<(V | null)[]> {
    return this.#track(this.#read(keys, 'tx.getMany(keys)', extra));
  }

  /**
   * Returns the value, revision and remaining TTL of a key, or null if the key does not exist. It includes this
   * transaction's earlier writes. Unlike after `get`, the callback is also run again if only the key's TTL changes.
   * @throws KeyvalError the same errors as {@link Transaction.get}.
   * @example
   * ```ts
   * await kv.transaction(async (tx) => {
   *   const session = await tx.getEntry('session/7');
   *   if (session?.ttlMs && session.ttlMs < 60_000) tx.expire('session/7', 600_000);
   * });
   * ```
   */
  getEntry<T = unknown, R = unknown>(this: Reader<V, T>, key: Key): Promise<TransactionEntry<Read<V, T, R>> | null>;
  getEntry(key: Key, extra?: unknown): Promise<TransactionEntry<V> | null> {
    return this.#track(this.#readEntry(key, extra));
  }

  /**
   * Counts a read until it settles. This also handles its rejection: a conflict rejects all reads in flight, and those
   * that the callback never awaits must not end the process.
   */
  #track<T, R = T>(read: Promise<T>, select = (result: T): R => result as unknown as R): Promise<R> {
    this.#state.pendingReads += 1;
    const tracked: Promise<R> = read.then(
      (result) => {
        this.#state.pendingReads -= 1;
        return select(result);
      },
      (error) => {
        this.#state.pendingReads -= 1;
        const reported = error === this.#state.attempt.conflict ? error : withCaller(error);
        tracked.catch(ignore);
        throw reported;
      },
    );
    return tracked;
  }

  async #read(keys: readonly Key[], call: string, extra: unknown): Promise<(V | null)[]> {
    this.#assertOpen();
    rejectExtraArgument(call, extra, READ_ADVICE);
    if (!Array.isArray(keys)) throw usage(`tx.getMany requires a list of keys, got ${describeValue(keys)}`);
    if (keys.length > ATOMIC_LIMITS.operations) throw tooManyError(`${keys.length} reads`, ATOMIC_LIMITS);
    const fullKeys = this.#scope?.keysOf(keys) ?? keys;
    const names = fullKeys.map(stepKey);
    const writes = names.map((name) => this.#state.writes.get(name));
    const unwritten = names.filter((_, index) => !setsValue(writes[index]));
    await this.#afterEarlierReads(() => this.#state.attempt.read(unwritten));
    const values = names.map((name, index) => this.#bytesOf(name, writes[index]));
    return this.#decode(fullKeys, values);
  }

  async #readEntry(key: Key, extra: unknown): Promise<TransactionEntry<V> | null> {
    this.#assertOpen();
    rejectExtraArgument('tx.getEntry(key)', extra, READ_ADVICE);
    const { attempt, writes } = this.#state;
    const fullKey = this.#scope?.keyOf(key) ?? key;
    const name = stepKey(fullKey);
    const write = writes.get(name);
    const keepsTtl = write === undefined || write.kind === AtomicKind.putKeepingTtl;
    await this.#afterEarlierReads(async () => {
      await attempt.readEntries(keepsTtl || !setsValue(write) || write.hasTtlIfKeyExists ? [name] : []);
      if (keepsTtl) attempt.checkTtl(name);
      if (!setsValue(write)) await attempt.readOmittedValues([name]);
    });
    const bytes = this.#bytesOf(name, write);
    if (bytes === null) return null;
    const ttlMs = keepsTtl ? attempt.entryOf(name).ttlMs : ttlOf(write, attempt);
    const [value] = await this.#decode([fullKey], [bytes]);
    const revision = setsValue(write) ? null : attempt.revisionOf(name);
    return { value: value as V, revision, ttlMs: ttlMs === 0 ? null : ttlMs };
  }

  #afterEarlierReads(read: () => Promise<void>): Promise<void> {
    const reading = this.#state.reading?.then(read) ?? read();
    this.#state.reading = reading.catch(ignore);
    return reading;
  }

  /** Returns the value of a key after `write`. The key must have been read, unless the write sets its value. */
  #bytesOf(name: string, write: Step | undefined): Uint8Array | null {
    if (write !== undefined && setsValue(write)) return write.kind === AtomicKind.remove ? null : write.argument;
    const { size } = this.#state.attempt.entryOf(name);
    if (size <= ATOMIC_LIMITS.valueBytes) return this.#state.attempt.valueOf(name);
    const text = `the value of ${nameOf({ key: name })} has ${size} bytes, but a transaction reads at most ${ATOMIC_LIMITS.valueBytes}; read it with kv.getEntry and check its revision`;
    throw new KeyvalError('KV_TOO_LARGE', text);
  }

  #decode(fullKeys: readonly Key[], values: (Uint8Array | null)[]): Promise<(V | null)[]> | (V | null)[] {
    if (this.#scope !== null) return this.#scope.decodeAll(fullKeys, values);
    return values.map((bytes, index) => decodeStored(this.#codec, bytes, fullKeys[index] as Key) as V | null);
  }

  /**
   * Sets the value of a key when the transaction commits. It removes the key's TTL, unless `ttlMs` or `keepTtl` is set.
   * @throws KeyvalError KV_TOO_LARGE if the value exceeds 1 MiB or the transaction writes more than 4,096 keys;
   *   KV_USAGE if the callback has already returned.
   * @example
   * ```ts
   * await kv.transaction((tx) => {
   *   tx.put('{user:1}/name', 'Ada');
   *   tx.put('{user:1}/code', '1234', { ttlMs: 60_000 });
   *   tx.put('{user:1}/session', 'renamed', { keepTtl: true });
   * });
   * ```
   */
  put(key: Key, value: Input, options?: TransactionPutOptions): void {
    this.#assertOpen();
    validateOptions(putTable, options);
    this.#writeValue(putKindOf(options ?? {}), key, value, options?.ttlMs);
  }

  /**
   * Sets a key's TTL when the transaction commits, or removes it if `ttlMs` is Infinity. The key retains its value and
   * its revision. It has no effect if the key does not exist.
   * @throws KeyvalError KV_TOO_LARGE if the transaction writes more than 4,096 keys; KV_USAGE if `ttlMs` is invalid or
   *   the callback has already returned.
   * @example
   * ```ts
   * await kv.transaction((tx) => {
   *   tx.put('{cart:7}/state', 'paid');
   *   tx.expire('{cart:7}/items', 86_400_000);
   * });
   * ```
   */
  expire(key: Key, ttlMs: number): void;
  expire(key: Key, ttlMs: number, extra?: unknown): void {
    this.#assertOpen();
    rejectExtraArgument('tx.expire(key, ttlMs)', extra, 'for a condition, read the key with tx.getEntry first');
    this.#write(expireStep(this.#scope?.keyOf(key) ?? key, ttlMs));
  }

  /**
   * Deletes a key when the transaction commits.
   * @throws KeyvalError KV_TOO_LARGE if the transaction writes more than 4,096 keys; KV_USAGE if the callback has
   *   already returned.
   * @example
   * ```ts
   * await kv.transaction(async (tx) => {
   *   if ((await tx.get('{cart:7}/state')) === 'paid') tx.delete('{cart:7}/items');
   * });
   * ```
   */
  delete(key: Key): void;
  delete(key: Key, extra?: unknown): void {
    this.#assertOpen();
    rejectExtraArgument('tx.delete(key)', extra, DELETE_ADVICE);
    this.#write(plainStep(AtomicKind.remove, stepKey(this.#scope?.keyOf(key) ?? key)));
  }

  /**
   * Publishes a message when the transaction commits. The channel must have the same `{tag}` as the keys. Subscribers
   * receive the messages in the order of these calls, and none from a run of the callback that did not commit.
   * @throws KeyvalError KV_TOO_LARGE if the message exceeds 1 MiB or the transaction has more than 4,096 writes and
   *   messages; KV_USAGE if the callback has already returned.
   * @example
   * ```ts
   * await kv.transaction((tx) => {
   *   tx.put('{order:7}/state', 'paid');
   *   tx.publish('{order:7}/events', 'paid');
   * });
   * ```
   */
  publish(channel: Key, value: Input): void;
  publish(channel: Key, value: Input, extra?: unknown): void {
    this.#assertOpen();
    rejectExtraArgument('tx.publish(channel, value)', extra, 'pass timeoutMs, signal and fence to kv.transaction');
    this.#writeValue(AtomicKind.publish, channel, value, undefined);
  }

  #writeValue(kind: number, key: Key, value: Input, ttlMs: number | undefined): void {
    if (this.#scope === null) return this.#write(valueStep(kind, key, value, ttlMs, this.#codec));
    const fullKey = this.#scope.keyOf(key);
    const { bytes, validated } = this.#scope.encode(fullKey, value);
    const step = valueStep(kind, fullKey, bytes, ttlMs, bufferCodec);
    if (validated !== null) this.#state.validations.push(validated);
    this.#write(step);
  }

  #write(step: Step): void {
    // The write is recorded first, so that the commit fails too if the callback catches the error.
    if (step.kind === AtomicKind.publish) this.#state.messages.push(step);
    else this.#state.writes.set(step.key, combineWrites(this.#state.writes.get(step.key), step));
    const count = this.#state.writes.size + this.#state.messages.length;
    if (count > ATOMIC_LIMITS.operations) throw tooManyError(`${count} writes`, ATOMIC_LIMITS);
  }

  #assertOpen(): void {
    if (this.#state.hasEnded)
      throw usage('the transaction has ended; await every use of tx before its callback returns');
  }

  /** @internal Rejects further calls. */
  end(): void {
    this.#state.hasEnded = true;
  }

  /**
   * @internal Ends the transaction after its callback has returned, and returns the buffered writes and messages. They
   *   may be committed only once the validations have succeeded.
   * @throws KeyvalError KV_USAGE if a read is pending. The transaction then stays open but never commits, because an
   *   error in the code that waits for the read would be an unhandled rejection.
   */
  finish(): { readonly writes: BufferedWrite[]; readonly validations: readonly Promise<unknown>[] } {
    if (this.#state.pendingReads > 0) {
      const text =
        "the transaction's callback returned while a read was pending, so nothing was written; await every tx.get, and use for...of or Promise.all instead of forEach";
      throw usage(text);
    }
    this.end();
    const { writes, messages, validations } = this.#state;
    return { writes: [...writes.values(), ...messages], validations };
  }
}

/** Returns whether a buffered write determines the key's value, which a delete does too. */
function setsValue(write: Step | undefined): boolean {
  return write !== undefined && write.kind !== AtomicKind.expire;
}

function ignore(): void {}
