/** Implements `idempotent`: a lock on `ID/.keep`, and a record of the work in the same key (C51). */
import { onAbort } from '../../base/abort-listeners.ts';
import { bytes, describeValue, number, OptionTable, text } from '../../base/option-table.ts';
import { KEEP_SUFFIX } from '../../base/protected-keys.ts';
import { KeyvalError, usage, withKey } from '../../errors.ts';
import type { ClientCore } from '../client-core.ts';
import { decodeValue, jsonCodec } from '../input/codecs.ts';
import { fenceNamed } from '../input/fence.ts';
import { decodeRecord, hashFingerprint, type IdempotencyRecord } from '../input/idempotency-records.ts';
import { keyText } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { type LockOptions, lockSettings } from '../input/lock-options.ts';
import { DURATION_MS_MAX, requireBody, requireInteger } from '../input/recipe-names.ts';
import { requestKinds, validateOptions } from '../input/request-options.ts';
import type { KeyAccess } from '../key-access.ts';
import { Body, FLOW_ADVICE } from '../locks/flows.ts';
import type { Lock } from '../locks/lock.ts';
import { LockCall } from '../locks/lock-call.ts';
import { Attempt, noResultError } from './idempotent-attempt.ts';

/** The options of `idempotent`. Apart from `ttlMs` and `fingerprint`, they have the same meaning as for a lock. */
export interface IdempotentOptions
  extends Pick<
    LockOptions,
    'waitMs' | 'signal' | 'timeoutMs' | 'failFast' | 'leaseMs' | 'delayMs' | 'maxHoldMs' | 'label'
  > {
  /** How long the ID is remembered after its work has returned, in milliseconds. It must outlast all duplicates. */
  readonly ttlMs: number;
  /** The payload of the request. A call with the same ID and another fingerprint fails. Only a hash is stored. */
  readonly fingerprint?: string | Uint8Array | undefined;
}

/** One attempt at the work of `idempotent`. Pass it as the `fence` of writes. */
export interface IdempotentRun {
  /** The key of the lock and of the record, `ID/.keep`. In a namespace, it is relative to the prefix. */
  readonly key: string;
  /** The key of the lock with its namespace's prefix, which identifies the lock to an external resource. */
  readonly fullKey: string;
  /** The fencing token. It is greater than that of every earlier attempt. */
  readonly token: bigint;
  /**
   * Aborts when the lock is lost or reaches `maxHoldMs`, the caller's signal aborts or a shutdown signals the job. To
   * stop early, throw: work that returns while it holds the lock is done.
   */
  readonly signal: AbortSignal;
  /** True until the lock is released or lost. Reading this property checks the lease against the local clock. */
  readonly held: boolean;
  /** True if an earlier attempt had started, so that some or all of the work may already have taken effect. */
  readonly isRetry: boolean;
}

type Method = (...args: never[]) => unknown;
type JsonElement<T> = T extends undefined ? null : Jsonified<T>;

/** The type of a `T` that has been converted to JSON and back. A `Date` becomes a string, and methods disappear. */
export type Jsonified<T> = unknown extends T
  ? T
  : T extends { toJSON(...args: never[]): infer Converted }
    ? Converted
    : T extends string | number | boolean
      ? T
      : T extends readonly unknown[]
        ? { [Index in keyof T]: JsonElement<T[Index]> }
        : T extends object
          ? { [Name in keyof T as T[Name] extends Method ? never : Name]: Jsonified<T[Name]> }
          : T;

/** How long a call waits for an ID whose work seems to be its own caller. The async context is only a hint (L22). */
const NESTED_WAIT_MS = 2000;
/** The range of the interval at which a queued call reads the record. Within it, the interval is half of the TTL. */
const POLL_MS = { min: 100, max: 3000 } as const;

const table = new OptionTable<IdempotentOptions>('idempotent', {
  ...requestKinds,
  ttlMs: number,
  fingerprint: bytes,
  waitMs: number,
  leaseMs: number,
  delayMs: number,
  maxHoldMs: number,
  label: text,
});

/** @internal Runs `work` unless it is recorded as done, and returns the recorded result. */
export async function idempotent<T>(
  { core, bytes: view }: { readonly core: ClientCore<unknown>; readonly bytes: KeyAccess<Uint8Array> },
  prefix: string,
  id: string,
  options: IdempotentOptions,
  work: (run: IdempotentRun) => PromiseLike<T> | T,
): Promise<Jsonified<T>> {
  if (typeof id !== 'string') throw usage(`idempotent: the ID must be a string, got ${describeValue(id)}`);
  if (id === '') throw new KeyvalError('KV_BAD_KEY', 'idempotent: the ID is empty; give each request its own ID');
  requireBody('idempotent(id, { ttlMs }, work)', work);
  validateOptions(table, options);
  requireInteger('idempotent', 'ttlMs', options?.ttlMs, DURATION_MS_MAX);
  const { ttlMs, fingerprint, ...lockOptions } = options;
  // The options are checked here, because a duplicate of finished work needs no lock.
  const { timeoutMs, failFast, signal } = lockSettings(lockOptions, core.settings);
  const key = prefix + id + KEEP_SUFFIX;
  const hash = fingerprint === undefined ? null : hashFingerprint(fingerprint);
  const request = { timeoutMs, failFast, ...(signal && { signal }) };
  const read = (): Promise<Uint8Array | null> => view.getFresh(key, request);

  using waiting = core.drain.enter([]);
  const readFinal = async (): Promise<IdempotencyRecord | null> => {
    const record = parseRecord(key, await read(), hash);
    return record?.state === 'done' || record?.state === 'lost' ? record : null;
  };
  const seen = await readFinal();
  if (seen !== null) return resultOf(key, seen);
  const final = await runLocked(core, key, { ...lockOptions, ttlMs }, readFinal, async (lock) => {
    waiting[Symbol.dispose](); // From here on, a shutdown waits for the job, which may itself await `close`.
    const { content } = lock;
    const earlier = parseRecord(key, content === null ? await read() : content.bytes, hash);
    if (earlier !== null && earlier.state !== 'started') return earlier;
    using attempt = new Attempt(core, lock, hash ?? earlier?.hash ?? null, { ...request, ttlMs });
    return await attempt.run(() =>
      work({
        ...fenceNamed(id + KEEP_SUFFIX, lock),
        signal: attempt.signal,
        get held() {
          return lock.held;
        },
        isRetry: earlier !== null,
      }),
    );
  });
  return resultOf(key, final);
}

/**
 * Runs `job` under the lock. Unlike `Client.lock`, it returns the job's record even if the lock is lost afterwards. The
 * lock of finished work can pass to a duplicate that has died, so the wait also ends when `readFinal` finds a record.
 */
async function runLocked(
  core: ClientCore<unknown>,
  key: string,
  { ttlMs, signal, ...options }: LockOptions & { readonly ttlMs: number },
  readFinal: () => Promise<IdempotencyRecord | null>,
  job: (lock: Lock<unknown>) => Promise<IdempotencyRecord>,
): Promise<IdempotencyRecord> {
  const { waitMs = Number.POSITIVE_INFINITY } = options;
  const isNested = waitMs > NESTED_WAIT_MS && Body.current?.lockOn(keyText(key), core.flows) !== undefined;
  const waiting = new AbortController();
  const call = new LockCall(core, true, key, {
    ...options,
    ...(isNested && { waitMs: NESTED_WAIT_MS }),
    signal: waiting.signal,
  });
  let outcome: Promise<IdempotencyRecord> | IdempotencyRecord | null = null;
  let isQueued = true;
  const { timers } = core.dispatcher.ports;
  const pollMs = Math.min(POLL_MS.max, Math.max(POLL_MS.min, Math.floor(ttlMs / 2)));
  const poll = async (): Promise<void> => {
    const record = await readFinal().catch(() => null); // The request for the lock reports every error that matters.
    if (!isQueued) return;
    outcome = record;
    if (record !== null) return waiting.abort();
    timer = timers.after(pollMs, () => void poll());
  };
  let timer = timers.after(pollMs, () => void poll());
  if (signal?.aborted) waiting.abort(signal.reason);
  const unlisten = signal && onAbort(signal, () => waiting.abort(signal.reason));
  const endWait = (): void => {
    isQueued = false;
    timer.cancel();
    unlisten?.();
  };
  try {
    return await call.run((lock) => {
      endWait();
      outcome ??= job(lock);
      return outcome;
    }, true);
  } catch (error) {
    endWait();
    const isBusy = (error as KeyvalError | null)?.code === 'KV_LOCK_BUSY';
    if (isBusy) outcome ??= await readFinal().catch(() => null);
    if (outcome !== null) return await outcome;
    if (!isNested || !isBusy) throw error;
    const message = `a call of idempotent has waited ${NESTED_WAIT_MS} ms for ${formatKey(key)}, whose work seems to be its own caller; give the inner step another ID; ${FLOW_ADVICE}`;
    throw withKey(new KeyvalError('KV_DEADLOCK', message, { cause: error }), key);
  }
}

/**
 * Returns the record in a key's value, or null if the key does not exist.
 * @throws KeyvalError KV_USAGE if the value is not a record; KV_CONFLICT if it has another fingerprint than `hash`.
 */
function parseRecord(key: string, value: Uint8Array | null, hash: string | null): IdempotencyRecord | null {
  if (value === null) return null;
  const record = decodeRecord(value);
  if (record === null) {
    const message = `${formatKey(key)} holds a value that is not a record of idempotent; call it in a namespace of its own`;
    throw withKey(usage(message), key);
  }
  if (hash === null || record.hash === null || record.hash === hash) return record;
  const message = `${formatKey(key)} was first used with another fingerprint; send the same payload again, or use a new ID`;
  throw withKey(new KeyvalError('KV_CONFLICT', message), key);
}

/** Decodes the result for every caller, including the one that ran the work, so that all get the same value. */
function resultOf<T>(key: string, { state, result }: IdempotencyRecord): T {
  if (state !== 'done') throw noResultError(key);
  return (result === undefined ? undefined : decodeValue(jsonCodec, result, key)) as T;
}
