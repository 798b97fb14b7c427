/** Sends the requests of the transactions of a client or a view, and holds the state that those transactions share. */

import { KeyQueues } from '../../base/key-queues.ts';
import { usage, withKey } from '../../errors.ts';
import { ATOM, MGET } from '../../protocol/opcode.ts';
import { TurnFlag } from '../../protocol/turn-codec.ts';
import { WriteFlag } from '../../protocol/write.ts';
import { Shape } from '../connection/reply-decoders.ts';
import { applyFence } from '../input/fence.ts';
import type { Key } from '../input/key-buffer.ts';
import type { PutOptions, WriteOptions } from '../input/request-options.ts';
import { notifyAll } from '../locks/listeners.ts';
import { Operation } from '../requests/operation.ts';
import type { Requester } from '../requests/requester.ts';
import type { RequestTurn } from './attempt.ts';
import type { LocalTurn } from './contention.ts';
import { type AtomicOperation, keyBytesOf, type Step, withoutIndex } from './operations.ts';
import { runAtomic, type TransactionParts } from './run.ts';

const WARNED_KEYS_MAX = 100;
const END_OF_TURN: RequestTurn = { field: TurnFlag.named | TurnFlag.ends, overtakes: null };

/** @internal */
export class Transactions<V> {
  readonly #requester: Requester<V>;
  readonly #queues: KeyQueues<string, LocalTurn> = new KeyQueues();
  /** The queues of the transactions that fail fast, which must not queue behind one that waits out an outage. */
  readonly #failFastQueues: KeyQueues<string, LocalTurn> = new KeyQueues();
  readonly #reserved: { succeededAtMs: number } = { succeededAtMs: Number.NEGATIVE_INFINITY };
  readonly #warnedKeys: Set<string> = new Set();
  readonly #warnOnce = (key: string, text: string): void => {
    if (this.#warnedKeys.has(key) || this.#warnedKeys.size === WARNED_KEYS_MAX) return;
    this.#warnedKeys.add(key);
    notifyAll([this.#requester.core.warn], usage(text));
  };

  constructor(requester: Requester<V>) {
    this.#requester = requester;
  }

  /** Writes an ephemeral key if the conditions in `options` are met. */
  async putEphemeral(key: Key, value: V, options: PutOptions): Promise<bigint> {
    const { ttlMs, ifAbsent, ifRevision, ...request } = options;
    const operations: AtomicOperation<V>[] = [
      { put: key, value, ephemeral: true, ...(ttlMs !== undefined && { ttlMs }) },
    ];
    if (ifAbsent) operations.push({ check: key, exists: false });
    if (ifRevision !== undefined) operations.push({ check: key, revision: ifRevision });
    try {
      return await this.commit(operations, request);
    } catch (error) {
      throw withKey(error, key);
    }
  }

  /** Runs operations that the caller did not pass as a list, and returns the revision. */
  async commit(operations: readonly AtomicOperation<V>[], options: WriteOptions | undefined): Promise<bigint> {
    try {
      return (await runAtomic(this.partsFor(options), operations)).revision;
    } catch (error) {
      throw withoutIndex(error);
    }
  }

  /** Returns what `runAtomic` and `runTransaction` need for a call with these options. */
  partsFor(options: WriteOptions | undefined): TransactionParts<V> {
    const { core, settings } = this.#requester;
    const { ports, order, router } = core.dispatcher;
    return {
      codec: settings.codec,
      ports,
      queues: (options?.failFast ?? settings.failFast) ? this.#failFastQueues : this.#queues,
      order,
      reserve: (written, read) => core.reserve(options?.fence, written, read),
      reserved: this.#reserved,
      warnOnce: this.#warnOnce,
      isReserved: false,
      isFenced: options?.fence !== undefined,
      deadlineMs: this.#requester.deadline(options),
      patienceMs: this.#patienceOf(options),
      signal: options?.signal,
      partitions: () => router.partitions,
      send: (opcode, first, payload, turn) => this.#send(opcode, first, payload, turn, options),
      endTurn: (first, payload) => void this.#send(MGET, first, payload, END_OF_TURN, {}).catch(() => undefined),
    };
  }

  #patienceOf(options: WriteOptions | undefined): number {
    const { settings, core } = this.#requester;
    return options?.timeoutMs === undefined && settings.isTimeoutDefault ? core.settings.timeoutMs : 0;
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
      const operation = new Operation(opcode, key, payload, this.#requester.deadline(options), resolve, reject);
      operation.caller = resolve;
      operation.shape = opcode === ATOM ? Shape.body : Shape.raw;
      operation.failsFast = options?.failFast;
      const waitsUntilMs = (): number => this.#reserved.succeededAtMs + this.#patienceOf(options);
      operation.ordering = { overtakes: turn?.overtakes ?? null, waitsUntilMs };
      turn?.pageOf?.add(operation);
      if (turn?.readsAhead) operation.storeWaitUntilMs = Number.NEGATIVE_INFINITY;
      if (opcode === ATOM) {
        applyFence(operation, options?.fence);
        if (turn?.reportsKeys) operation.flags |= WriteFlag.reportsKeys;
        operation.turnId = turn?.field ?? 0;
      } else operation.flags = this.#requester.freshReadFlags | (turn?.field ?? 0);
      this.#requester.target.submit(operation, options?.signal);
      if (operation.attempts > 0 && operation.turnId !== 0) turn?.onSent?.();
    }) as Promise<Uint8Array>;
  }
}
