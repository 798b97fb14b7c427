/** The handle through which the callback of `Client.transaction` reads and writes keys. */
import { describeValue, number, OptionTable } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import { ATOMIC_OPERATIONS_MAX, AtomicKind } from '../../protocol/atomic-codec.ts';
import { type Codec, decodeError } from '../input/codecs.ts';
import { rejectExtraArgument } from '../input/extra-arguments.ts';
import type { Key } from '../input/key-buffer.ts';
import { withKeyInMessage } from '../input/key-in-errors.ts';
import { validateOptions } from '../input/request-options.ts';
import type { Attempt } from './attempt.ts';
import { keyBytesOf, plainStep, type Step, stepKey, tooManyError, valueStep } from './operations.ts';

/** The options of {@link Transaction.put}. */
export interface TransactionPutOptions {
  /** The key's time to live, in milliseconds. By default, the key does not expire. */
  readonly ttlMs?: number;
}

const putTable = new OptionTable<TransactionPutOptions>('tx.put', { ttlMs: number });
const READ_ADVICE = 'pass timeoutMs and signal to kv.transaction';
const DELETE_ADVICE = 'for a conditional delete, read the key with tx.get first, or use a check in kv.atomic';

/**
 * The reads and writes of one run of a transaction's callback. All reads come from one state of the keys. The writes
 * are buffered, and commit together after the callback has returned.
 * @example
 * ```ts
 * await kv.transaction(async (tx) => {
 *   const stock = Number(await tx.get('{shop}/stock'));
 *   if (stock === 0) throw new Error('sold out');
 *   tx.put('{shop}/stock', String(stock - 1));
 *   tx.put('{shop}/order/7', 'placed');
 * });
 * ```
 */
export class Transaction<V = string> {
  readonly #attempt: Attempt;
  readonly #codec: Codec<V>;
  readonly #writes: Map<string, Step> = new Map();
  readonly #messages: Step[] = [];
  /** Resolves when all reads so far have ended. Reads are sent one at a time (C3). */
  #reading: Promise<unknown> | null = null;
  #pendingReads = 0;
  #hasEnded = false;

  /** @internal Applications get a transaction from `Client.transaction`. */
  constructor(attempt: Attempt, codec: Codec<V>) {
    this.#attempt = attempt;
    this.#codec = codec;
  }

  /**
   * Returns the value of a key, or null if the key does not exist. It includes this transaction's earlier writes.
   * @throws KeyvalError KV_CONFLICT if a key that was read earlier has changed, after which the callback is run again;
   *   KV_CROSS_PARTITION if the key has another hash tag; KV_TOO_LARGE if the value exceeds 64 KiB; KV_USAGE if the
   *   callback has already returned.
   * @example
   * ```ts
   * const name = await kv.transaction((tx) => tx.get('{user:1}/name'));
   * ```
   */
  get(key: Key): Promise<V | null>;
  get(key: Key, extra?: unknown): Promise<V | null> {
    return this.#track(this.#read([key], 'tx.get(key)', extra).then(([value]) => value as V | null));
  }

  /**
   * Returns the values of several keys in the order of `keys`, with null for each key that does not exist.
   * @throws KeyvalError the same errors as {@link Transaction.get}.
   * @example
   * ```ts
   * const [a, b] = await kv.transaction((tx) => tx.getMany(['{bank}/a', '{bank}/b']));
   * ```
   */
  getMany(keys: readonly Key[]): Promise<(V | null)[]>;
  getMany(keys: readonly Key[], extra?: unknown): Promise<(V | null)[]> {
    return this.#track(this.#read(keys, 'tx.getMany(keys)', extra));
  }

  /**
   * Counts a read until it settles. This also handles its rejection: a conflict rejects all reads in flight, and those
   * that the callback never awaits must not end the process.
   */
  #track<T>(read: Promise<T>): Promise<T> {
    const onSettled = (): void => {
      this.#pendingReads -= 1;
    };
    this.#pendingReads += 1;
    read.then(onSettled, onSettled);
    return read;
  }

  async #read(keys: readonly Key[], call: string, extra: unknown): Promise<(V | null)[]> {
    this.#assertOpen();
    rejectExtraArgument(call, extra, READ_ADVICE);
    if (!Array.isArray(keys))
      throw new KeyvalError('KV_USAGE', `tx.getMany requires a list of keys, got ${describeValue(keys)}`);
    if (keys.length > ATOMIC_OPERATIONS_MAX) throw tooManyError(`${keys.length} reads`);
    const names = keys.map(stepKey);
    const writes = names.map((name) => this.#writes.get(name));
    const unwritten = names.filter((_, index) => writes[index] === undefined);
    const reading = this.#reading?.then(() => this.#attempt.read(unwritten)) ?? this.#attempt.read(unwritten);
    this.#reading = reading.catch(ignore);
    await reading;
    return names.map((name, index) => {
      const write = writes[index];
      if (write === undefined) return decodeValue(this.#codec, name, this.#attempt.valueOf(name));
      return write.kind === AtomicKind.remove ? null : decodeValue(this.#codec, name, write.argument);
    });
  }

  /**
   * Sets the value of a key when the transaction commits. It replaces any earlier write of this transaction to the key.
   * @throws KeyvalError KV_TOO_LARGE if the value exceeds 64 KiB or the transaction writes more than 128 keys; KV_USAGE
   *   if the callback has already returned.
   * @example
   * ```ts
   * await kv.transaction((tx) => {
   *   tx.put('{user:1}/name', 'Ada');
   *   tx.put('{user:1}/code', '1234', { ttlMs: 60_000 });
   * });
   * ```
   */
  put(key: Key, value: V, options?: TransactionPutOptions): void {
    this.#assertOpen();
    validateOptions(putTable, options);
    this.#write(valueStep(AtomicKind.put, key, value, options?.ttlMs, this.#codec));
  }

  /**
   * Deletes a key when the transaction commits.
   * @throws KeyvalError KV_TOO_LARGE if the transaction writes more than 128 keys; KV_USAGE if the callback has already
   *   returned.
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
    this.#write(plainStep(AtomicKind.remove, stepKey(key)));
  }

  /**
   * Publishes a message when the transaction commits. The channel must have the same `{tag}` as the keys. Subscribers
   * receive the messages in the order of these calls, and none from a run of the callback that did not commit.
   * @throws KeyvalError KV_TOO_LARGE if the message exceeds 64 KiB or the transaction has more than 128 writes and
   *   messages; KV_USAGE if the callback has already returned.
   * @example
   * ```ts
   * await kv.transaction((tx) => {
   *   tx.put('{order:7}/state', 'paid');
   *   tx.publish('{order:7}/events', 'paid');
   * });
   * ```
   */
  publish(channel: Key, value: V): void;
  publish(channel: Key, value: V, extra?: unknown): void {
    this.#assertOpen();
    rejectExtraArgument('tx.publish(channel, value)', extra, 'pass timeoutMs, signal and fence to kv.transaction');
    this.#write(valueStep(AtomicKind.publish, channel, value, undefined, this.#codec));
  }

  #write(step: Step): void {
    // The write is recorded first, so that the commit fails too if the callback catches the error.
    if (step.kind === AtomicKind.publish) this.#messages.push(step);
    else this.#writes.set(step.key, step);
    const count = this.#writes.size + this.#messages.length;
    if (count > ATOMIC_OPERATIONS_MAX) throw tooManyError(`${count} writes`);
  }

  #assertOpen(): void {
    if (this.#hasEnded)
      throw new KeyvalError('KV_USAGE', 'the transaction has ended; await every use of tx before its callback returns');
  }

  /** @internal Rejects further calls. */
  end(): void {
    this.#hasEnded = true;
  }

  /**
   * @internal Ends the transaction after its callback has returned, and returns the buffered writes and messages.
   * @throws KeyvalError KV_USAGE if a read is pending. The transaction then stays open but never commits, because an
   *   error in the code that waits for the read would be an unhandled rejection.
   */
  finish(): Step[] {
    if (this.#pendingReads > 0) {
      const text =
        "the transaction's callback returned while a read was pending, so nothing was written; await every tx.get, and use for...of or Promise.all instead of forEach";
      throw new KeyvalError('KV_USAGE', text);
    }
    this.end();
    return [...this.#writes.values(), ...this.#messages];
  }
}

/** @throws KeyvalError KV_USAGE if the codec cannot decode the value. */
export function decodeValue<V>(codec: Codec<V>, key: string, bytes: Uint8Array | null): V | null {
  try {
    return bytes === null ? null : codec.decode(bytes, 0, bytes.length);
  } catch (error) {
    throw withKeyInMessage(decodeError(error), keyBytesOf({ key }));
  }
}

function ignore(): void {}
