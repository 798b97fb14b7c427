/** The client methods that run transactions. `Client` inherits them. */
import { KeyQueues } from '../../base/key-queues.ts';
import { anything, type Kinds, OptionTable } from '../../base/option-table.ts';
import { ATOM, MGET } from '../../protocol/opcode.ts';
import { TurnFlag } from '../../protocol/turn-codec.ts';
import type { ClientPorts } from '../connection/node-link.ts';
import { Shape } from '../connection/reply-decoders.ts';
import type { Codec, Stated } from '../input/codecs.ts';
import { applyFence } from '../input/fence.ts';
import type { Key } from '../input/key-buffer.ts';
import type { ClientSettings } from '../input/options.ts';
import { type PutOptions, requestKinds, validateOptions, type WriteOptions } from '../input/request-options.ts';
import { KeyRequests } from '../requests/key-requests.ts';
import { Operation } from '../requests/operation.ts';
import type { RequestTurn } from './attempt.ts';
import type { LocalTurn } from './contention.ts';
import { type AtomicOperation, keyBytesOf, type Step, withoutIndex } from './operations.ts';
import { type AcceptValues, type AtomicResult, runAtomic, runTransaction, type TransactionParts } from './run.ts';
import type { Transaction } from './transaction.ts';

const kinds: Kinds<WriteOptions> = { ...requestKinds, fence: anything };
const atomicTable = new OptionTable<WriteOptions>('atomic', kinds);
const transactionTable = new OptionTable<WriteOptions>('transaction', kinds);
const publishTable = new OptionTable<WriteOptions>('publish', kinds);

const END_OF_TURN: RequestTurn = { field: TurnFlag.named | TurnFlag.ends, overtakes: null };

export abstract class TransactionRequests<V> extends KeyRequests<V> {
  readonly #codec: Codec<V>;
  readonly #ports: ClientPorts;
  readonly #patienceMs: number;
  readonly #queues: KeyQueues<string, LocalTurn> = new KeyQueues();
  readonly #reserved: { succeededAtMs: number } = { succeededAtMs: Number.NEGATIVE_INFINITY };

  /** @internal */
  constructor(settings: ClientSettings<V>, ports: ClientPorts) {
    super(settings, ports.clock);
    this.#codec = settings.codec;
    this.#ports = ports;
    this.#patienceMs = settings.isTimeoutDefault ? settings.timeoutMs : 0;
  }

  /** The number of partitions in the cluster. */
  abstract get partitions(): number;

  /**
   * Evaluates up to 128 checks and gets, and applies up to 128 writes and messages, all or none. All keys and channels
   * must share a `{tag}`. Checks and gets see the keys as they are before the writes, and each key may be written once.
   * @throws KeyvalError KV_CONFLICT if a check fails or an `incr` leaves its range, with the operation's position in
   *   `error.index`; KV_CROSS_PARTITION if the keys have different tags; KV_TOO_LARGE above 1 MiB or 64 KiB per value;
   *   KV_FENCED, KV_NOT_INTEGER or KV_OUT_OF_MEMORY; KV_AMBIGUOUS if it is unknown whether all writes were applied or
   *   none. A call with both gets and writes is retried while the keys that it gets change, and fails at the timeout
   *   with a KV_CONFLICT that has no index.
   * @example
   * ```ts
   * const { revision, sum } = await kv.atomic([
   *   { check: 'order/{7}/state', exists: false },
   *   { put: 'order/{7}/state', value: 'paid' },
   *   { incr: 'order/{7}/payments', max: 1 },
   * ]);
   * ```
   */
  atomic<T extends V = V>(
    operations: readonly AtomicOperation<V>[],
    options?: WriteOptions,
  ): Promise<AtomicResult<Stated<T>>>;
  /** @internal The writes are applied only if `accept` resolves for the results of the gets. */
  atomic(
    operations: readonly AtomicOperation<V>[],
    options: WriteOptions | undefined,
    accept: AcceptValues<V>,
  ): Promise<AtomicResult<V>>;
  async atomic(
    operations: readonly AtomicOperation<V>[],
    options?: WriteOptions,
    accept?: AcceptValues<V>,
  ): Promise<AtomicResult<V>> {
    validateOptions(atomicTable, options);
    return runAtomic(this.#parts(options), operations, accept);
  }

  /**
   * Runs `body` as a strictly serializable transaction over keys that share a `{tag}`, and returns its result.
   *
   * If another client changes a key that `body` has read, `body` is run again, so it must have no other side effects.
   * Transactions that have met such a change take turns on their keys. If neither the call nor the client has a
   * `timeoutMs`, a transaction waits for its turn for as long as those before it keep committing.
   * `timeoutMs` limits each request, and also the time in which further runs may start. It does not interrupt `body`,
   * but `signal` does end the call while `body` runs. If `body` throws, nothing is written and the error is rethrown.
   * @throws KeyvalError KV_CONFLICT if no run succeeded before the timeout; otherwise the errors of `atomic`.
   * @example
   * ```ts
   * await kv.transaction(async (tx) => {
   *   const [from, to] = await tx.getMany(['{bank}/a', '{bank}/b']);
   *   tx.put('{bank}/a', String(Number(from) - 10));
   *   tx.put('{bank}/b', String(Number(to) + 10));
   * });
   * ```
   */
  async transaction<T>(body: (tx: Transaction<V>) => Promise<T> | T, options?: WriteOptions): Promise<T> {
    validateOptions(transactionTable, options);
    return runTransaction(this.#parts(options), body);
  }

  /**
   * Sends a message to the current subscribers of a channel, and returns its revision. The message is replicated but
   * not stored, and a retry after a failover never publishes it twice. Channels are separate from keys.
   * @throws KeyvalError KV_TOO_LARGE if the message exceeds 64 KiB; KV_FORBIDDEN unless the user may write the channel's
   *   name; KV_FENCED; KV_VERSION if the cluster has an old member; KV_AMBIGUOUS if it may have been published.
   * @example
   * ```ts
   * await kv.publish('news', 'version 2 is out');
   * ```
   */
  async publish(channel: Key, value: V, options?: WriteOptions): Promise<bigint> {
    validateOptions(publishTable, options);
    return this.#commit([{ publish: channel, value }], options);
  }

  /** @internal Writes an ephemeral key for `Lock.put`. `options.fence` must be the key's lock. */
  async putEphemeral(key: Key, value: V, options: PutOptions): Promise<bigint> {
    const { ttlMs, ifAbsent, ifRevision, ...request } = options;
    const operations: AtomicOperation<V>[] = [
      { put: key, value, ephemeral: true, ...(ttlMs !== undefined && { ttlMs }) },
    ];
    if (ifAbsent) operations.push({ check: key, exists: false });
    if (ifRevision !== undefined) operations.push({ check: key, revision: ifRevision });
    return this.#commit(operations, request);
  }

  /** Runs operations that the caller did not pass as a list, and returns the revision. */
  async #commit(operations: readonly AtomicOperation<V>[], options: WriteOptions | undefined): Promise<bigint> {
    try {
      return (await runAtomic(this.#parts(options), operations)).revision;
    } catch (error) {
      throw withoutIndex(error);
    }
  }

  #parts(options: WriteOptions | undefined): TransactionParts<V> {
    return {
      codec: this.#codec,
      ports: this.#ports,
      queues: this.#queues,
      order: this.order,
      reserved: this.#reserved,
      isReserved: false,
      isFenced: options?.fence !== undefined,
      deadlineMs: this.deadline(options),
      patienceMs: this.#patienceOf(options),
      signal: options?.signal,
      partitions: () => this.partitions,
      send: (opcode, first, payload, turn) => this.#send(opcode, first, payload, turn, options),
      endTurn: (first, payload) => void this.#send(MGET, first, payload, END_OF_TURN, {}).catch(() => undefined),
    };
  }

  #patienceOf(options: WriteOptions | undefined): number {
    return options?.timeoutMs === undefined ? this.#patienceMs : 0;
  }

  #send(
    opcode: number,
    first: Step,
    payload: Uint8Array,
    turn: RequestTurn | undefined,
    options: WriteOptions | undefined,
  ): Promise<Uint8Array> {
    return new Promise<unknown>((resolve, reject) => {
      // A key as text gives better error messages, and is the same as its bytes if it is ASCII.
      const key = /^[ -~]*$/.test(first.key) ? first.key : keyBytesOf(first);
      const operation = new Operation(opcode, key, payload, this.deadline(options), resolve, reject);
      operation.shape = opcode === ATOM ? Shape.body : Shape.raw;
      const waitsUntilMs = (): number => this.#reserved.succeededAtMs + this.#patienceOf(options);
      operation.ordering = { overtakes: turn?.overtakes ?? null, waitsUntilMs };
      if (opcode === ATOM) {
        applyFence(operation, options?.fence);
        operation.operation = turn?.field ?? 0;
      } else operation.flags = this.freshReadFlags | (turn?.field ?? 0);
      this.submit(operation, options?.signal);
      // The sender clears the turn's ID for an older node.
      if (operation.attempts > 0 && operation.operation !== 0) turn?.onSent?.();
    }) as Promise<Uint8Array>;
  }
}
