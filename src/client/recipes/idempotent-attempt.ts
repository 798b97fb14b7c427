/** One attempt at the work of `idempotent`, with the writes of its record before and after the work (C51). */
import { hasTrait, KeyvalError, reasonOf, withKey } from '../../errors.ts';
import type { ClientCore } from '../client-core.ts';
import { jsonCodec } from '../input/codecs.ts';
import { encodeRecord, type IdempotencyRecord } from '../input/idempotency-records.ts';
import { formatKey } from '../input/key-in-errors.ts';
import type { PutOptions, RequestOptions } from '../input/request-options.ts';
import type { Lock } from '../locks/lock.ts';
import { limitWarnings } from '../requests/error-classification.ts';
import { CallScope } from './call-scope.ts';

/** The record of running work lasts at least this long, so that it outlives work that takes longer than `ttlMs`. */
const RUNNING_TTL_MS_MIN = 86_400_000;

/** Each client's reporter of final writes that it has to retry. */
const reporters: WeakMap<object, (cause: KeyvalError) => void> = new WeakMap();

/** @internal The caller must hold the lock, and must have found the work unfinished under it. */
export class Attempt implements Disposable {
  readonly #core: ClientCore<unknown>;
  readonly #lock: Lock<unknown>;
  readonly #key: string;
  readonly #hash: string | null;
  readonly #ttlMs: number;
  /** The writes ignore the signal, because work that has returned must be recorded even after it. */
  readonly #write: PutOptions;
  readonly #call: CallScope;
  /** The revision of the record `started`. */
  #startRevision = 0n;
  /** True once the record `storing` is written, after which no caller repeats the work. */
  #isMarked = false;

  constructor(
    core: ClientCore<unknown>,
    lock: Lock<unknown>,
    hash: string | null,
    { ttlMs, signal, ...request }: RequestOptions & { readonly ttlMs: number },
  ) {
    this.#core = core;
    this.#lock = lock;
    this.#key = lock.fullKey;
    this.#hash = hash;
    this.#ttlMs = ttlMs;
    this.#write = { ...request, fence: lock };
    // A shutdown signals a job through its lock.
    this.#call = new CallScope(core, `the work for ${formatKey(this.#key)}`, signal, () => true);
    this.#call.endOn(lock.signal);
  }

  get signal(): AbortSignal {
    return this.#call.signal;
  }

  /**
   * Records the start, runs `work`, and returns the record of its result.
   * @throws the error of the first write or of `work`; KeyvalError KV_NO_RESULT or KV_NOT_RECORDED if `work` has returned.
   */
  async run(work: () => unknown): Promise<IdempotencyRecord> {
    this.signal.throwIfAborted();
    this.#startRevision = await this.#put('started', { ttlMs: Math.max(this.#ttlMs, RUNNING_TTL_MS_MIN) });
    let value: unknown;
    try {
      this.#lock.assertHeld();
      this.signal.throwIfAborted();
      value = await work();
    } catch (error) {
      // The release follows this request on the same connection. If it fails, the record only lasts longer.
      if (this.#ttlMs < RUNNING_TTL_MS_MIN && this.#lock.held)
        this.#lock.host.bytes.expire(this.#key, this.#ttlMs, this.#write).catch(() => undefined);
      throw error;
    }
    let result: Uint8Array | undefined;
    try {
      result = value === undefined ? undefined : jsonCodec.encode(value);
    } catch (error) {
      return await this.#dropResult(error);
    }
    return await this.#finish({ state: 'done', hash: this.#hash, result });
  }

  [Symbol.dispose](): void {
    this.#call[Symbol.dispose]();
  }

  #put(state: IdempotencyRecord['state'], options: PutOptions, result?: Uint8Array): Promise<bigint> {
    const value = encodeRecord({ state, hash: this.#hash, result });
    return this.#lock.host.bytes.put(this.#key, value, { ...this.#write, ttlMs: this.#ttlMs, ...options });
  }

  /** Records the work as done without its result, and throws KV_NO_RESULT. */
  async #dropResult(cause: unknown): Promise<never> {
    await this.#finish({ state: 'lost', hash: this.#hash });
    throw noResultError(this.#key, cause);
  }

  /** Writes the final record. It tries once even after the signal has aborted, and otherwise until then. */
  async #finish(record: IdempotencyRecord): Promise<IdempotencyRecord> {
    const { state, result } = record;
    for (; ; await this.#call.backOff()) {
      try {
        this.#lock.assertHeld();
        await this.#put(state, {}, result);
        return record;
      } catch (thrown) {
        const error = thrown as KeyvalError;
        const isRejected = isRejectedForGood(error, result?.length ?? 0);
        if (result !== undefined && isRejected) return await this.#dropResult(error);
        if (result !== undefined && error.code === 'KV_OUT_OF_MEMORY') await this.#markStoring();
        if (isRejected || !hasTrait(error.code, 'transient') || this.signal.aborted)
          throw this.#isMarked ? noResultError(this.#key, error) : notRecordedError(this.#key, error);
        this.#warn(error);
      }
    }
  }

  /** Tries to record that the work has returned, so that a crash during the wait for free memory does not repeat it. */
  async #markStoring(): Promise<void> {
    if (this.#isMarked) return;
    // The condition protects the result if an earlier write with an unknown outcome has stored it.
    const options = { ifRevision: this.#startRevision };
    this.#isMarked = await this.#put('storing', options).then(
      () => true,
      () => false,
    );
  }

  #warn(cause: KeyvalError): void {
    const { dispatcher, warn } = this.#core;
    const report = reporters.get(this.#core) ?? limitWarnings(dispatcher.ports.clock, warn, retryText);
    reporters.set(this.#core, report);
    report(cause);
  }
}

/** Returns true if no retry can make the cluster accept a record with a result of `resultBytes`. */
function isRejectedForGood(error: KeyvalError, resultBytes: number): boolean {
  const reason = reasonOf(error);
  if (reason?.kind === 'quota') return resultBytes > reason.quotaBytesMax;
  return reason?.kind === 'rejected-row' || error.code === 'KV_TOO_LARGE';
}

function retryText({ message }: KeyvalError): string {
  return `idempotent cannot record finished work yet, and retries under its lock: ${message}`;
}

/** @internal Creates the error for work that is done but has no stored result. Only its own caller knows the `cause`. */
export function noResultError(key: string, cause?: unknown): KeyvalError {
  const why = cause instanceof Error ? `: ${cause.message}` : '; the call that ran it has reported the reason';
  const text = `the work for ${formatKey(key)} is done and will not run again, but its result could not be stored${why}`;
  return withKey(new KeyvalError('KV_NO_RESULT', text, { cause }), key);
}

function notRecordedError(key: string, cause: KeyvalError): KeyvalError {
  const text = `the work for ${formatKey(key)} ran, but may not be recorded as done, so the next call may run it again: ${cause.message}`;
  return withKey(new KeyvalError('KV_NOT_RECORDED', text, { cause }), key);
}
