/** Builds the requests of a client or a view with its codec, timeout and read mode, and submits them to the session. */

import type { OptionTable } from '../../base/option-table.ts';
import type { Clock } from '../../base/ports.ts';
import { usage } from '../../errors.ts';
import { LISTING_FLAG } from '../../protocol/client-codec.ts';
import * as op from '../../protocol/opcode.ts';
import { GETK } from '../../protocol/opcode.ts';
import type { ClientCore } from '../client-core.ts';
import { bindCodec } from '../connection/async-context.ts';
import { type Entry, Shape } from '../connection/reply-decoders.ts';
import { bufferCodec, jsonCodec, rawBytesCodec, stringCodec } from '../input/codecs.ts';
import { applyFence, requireRevision } from '../input/fence.ts';
import type { Key } from '../input/key-buffer.ts';
import { type ClientSettings, freshReadFlagsOf, readFlagsOf } from '../input/options.ts';
import {
  type ExpireOptions,
  type ReadOptions,
  type RequestOptions,
  validateOptions,
} from '../input/request-options.ts';
import { throwIfAborted } from './aborts.ts';
import type { Bounds } from './body-request.ts';
import type { Dispatcher } from './dispatcher.ts';
import { Operation, type Settle } from './operation.ts';

/** @internal */
export class Requester<V> {
  readonly core: ClientCore<unknown>;
  readonly settings: ClientSettings<V>;
  /** Takes each finished request. By default this is the core, so that a request passes through no further call. */
  readonly target: Pick<ClientCore<unknown>, 'submit'>;
  readonly #defaultReadFlags: number;
  /** The configured timeout, or null for the default, which the core adapts to the round-trip time. */
  readonly #timeoutMs: number | null;
  readonly #clock: Clock;

  /** @param isView True if the settings differ from the core's, so that each request has to carry them. */
  constructor(core: ClientCore<unknown>, settings: ClientSettings<V>, isView: boolean) {
    this.core = core;
    this.settings = settings;
    this.#defaultReadFlags = settings.readFlags;
    this.#timeoutMs = settings.isTimeoutDefault ? null : settings.timeoutMs;
    this.#clock = core.dispatcher.ports.clock;
    const { codec } = settings;
    const isCustom = !codec.isRaw && ![stringCodec, bufferCodec, jsonCodec].some((one: unknown) => one === codec);
    const submit = (operation: Operation, signal: AbortSignal | undefined): void => {
      if (operation.opcode === op.GETK) operation.codec ??= isCustom ? bindCodec(codec) : codec;
      operation.failsFast ??= settings.failFast;
      core.submit(operation, signal);
    };
    this.target = isView || isCustom ? { submit } : core;
  }

  /**
   * Returns the monotonic deadline for a request that starts now.
   * @throws KeyvalError KV_USAGE if `timeoutMs` is not positive.
   */
  deadline(options: RequestOptions | undefined, nowMs: number = this.#clock.monotonicMs()): number {
    const timeoutMs = options?.timeoutMs ?? this.#timeoutMs ?? this.core.settings.timeoutMs;
    if (!(timeoutMs > 0)) throw usage(`timeoutMs must be greater than 0, got ${timeoutMs}`);
    return nowMs + timeoutMs;
  }

  /**
   * Validates request options and returns the deadline and abort signal of the request.
   * @throws KeyvalError KV_USAGE if an option is invalid; KV_ABORTED if the signal is already aborted.
   */
  bounds(options: RequestOptions | undefined, table: OptionTable<RequestOptions>): Bounds {
    validateOptions(table, options);
    const deadlineMs = this.deadline(options);
    throwIfAborted(options?.signal);
    return { deadlineMs, signal: options?.signal, failsFast: options?.failFast };
  }

  /** Returns the protocol flags for the consistency level of a read. */
  readFlags(options: ReadOptions | undefined): number {
    return readFlagsOf(options?.reads, this.#defaultReadFlags);
  }

  get freshReadOptions(): ReadOptions {
    return freshReadFlagsOf(this.#defaultReadFlags) === this.#defaultReadFlags ? {} : { reads: 'strict' };
  }

  /** The protocol flags for reads that must not be stale or cached, whatever the client's default is. */
  get freshReadFlags(): number {
    return this.readFlags(this.freshReadOptions);
  }

  /** Builds and submits a request using a single promise. An exception from `encode` or `fill` rejects that promise. */
  request<T>(
    opcode: number,
    key: Key,
    encode: (() => Uint8Array) | null,
    shape: number,
    options: RequestOptions | undefined,
    fill: (operation: Operation) => void,
  ): Promise<T> {
    return new Promise<unknown>((resolve, reject) => {
      const payload = encode === null ? null : encode();
      const nowMs = this.#clock.monotonicMs();
      const operation = new Operation(opcode, key, payload, this.deadline(options, nowMs), resolve, reject);
      operation.caller = resolve;
      operation.sentAtMs = nowMs;
      operation.shape = shape;
      fill(operation);
      operation.failsFast = options?.failFast;
      this.target.submit(operation, options?.signal);
    }) as Promise<T>;
  }

  read<T>(key: Key, shape: number, options: ReadOptions | undefined, table: OptionTable<ReadOptions>): Promise<T> {
    // This does the work of `request` without its callback, which the most frequent request would have to allocate.
    return new Promise<unknown>((resolve, reject) => {
      const nowMs = this.#clock.monotonicMs();
      const operation = new Operation(op.GETK, key, null, this.deadline(options, nowMs), resolve, reject);
      validateOptions(table, options);
      operation.caller = resolve;
      operation.sentAtMs = nowMs;
      operation.shape = shape;
      operation.flags = options === undefined ? this.#defaultReadFlags : this.readFlags(options);
      operation.failsFast = options?.failFast;
      this.target.submit(operation, options?.signal);
    }) as Promise<T>;
  }

  /** Reads several keys. They share one promise, because a promise per key would add garbage collection work. */
  readMany<T>(keys: readonly Key[], options: ReadOptions | undefined): Promise<(T | null)[]> | (T | null)[] {
    const values = new Array<T | null>(keys.length).fill(null);
    const { promise, resolve, reject } = Promise.withResolvers<(T | null)[]>();
    const [deadlineMs, flags] = [this.deadline(options), this.readFlags(options)];
    let left = keys.length;
    keys.forEach((key, index) => {
      const onValue = (value: unknown): void => {
        values[index] = value as T | null;
        left -= 1;
        if (left === 0) resolve(values);
      };
      const operation = new Operation(op.GETK, key, null, deadlineMs, onValue, reject);
      operation.caller = resolve;
      operation.shape = Shape.value;
      operation.flags = flags;
      operation.failsFast = options?.failFast;
      this.target.submit(operation, options?.signal);
    });
    return keys.length === 0 ? values : promise;
  }

  /** Reads the stored bytes of an entry whose value a page lacks. The read does not count as a use of the key. */
  getListedEntry(key: Key, options: ReadOptions): Promise<Entry<Uint8Array> | null> {
    return this.request(op.GETK, key, null, Shape.entry, options, (operation) => {
      operation.flags = this.readFlags(options) | LISTING_FLAG;
      operation.codec = rawBytesCodec;
    });
  }

  sendTtlRequest(
    key: Key,
    span: number,
    options: ExpireOptions | undefined,
    table: OptionTable<ExpireOptions>,
  ): Promise<boolean> {
    return this.request(op.TTLK, key, null, Shape.found, options, (operation) => {
      validateOptions(table, options);
      operation.span = span;
      applyFence(operation, options?.fence);
      if (options?.ifRevision !== undefined) requireRevision(operation, options.ifRevision);
    });
  }
}

/**
 * Reads a key within the client's default timeout. `fill` sets the request's flags and the shape of its result, which
 * must match `T`. An exception from `fill` rejects the promise.
 */
export function sendCustomRead<T>(
  { dispatcher, timeoutMs }: { readonly dispatcher: Dispatcher; readonly timeoutMs: number },
  key: Key,
  fill: (operation: Operation) => void,
): Promise<T> {
  const deadlineMs = dispatcher.ports.clock.monotonicMs() + timeoutMs;
  return new Promise((resolve, reject) => {
    const operation = new Operation(GETK, key, null, deadlineMs, resolve as Settle, reject);
    fill(operation);
    dispatcher.submit(operation);
  });
}
