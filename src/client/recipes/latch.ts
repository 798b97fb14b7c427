/**
 * Implements `latch` (C25). The key `state.round` holds the count and a random ID of the current round, and
 * `state.counted` the number of participants so far. Each participant has a key that names the round in which it was
 * counted, so the keys of an earlier round are harmless.
 */
import { number, OptionTable, signal } from '../../base/option-table.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { KEEP_SUFFIX } from '../../protocol/limits.ts';
import { defineInspect } from '../input/inspect.ts';
import { formatKey } from '../input/key-in-errors.ts';
import {
  countMismatchError,
  DURATION_MS_MAX,
  escapeId,
  requireInteger,
  requireName,
  stateKey,
  statePrefix,
} from '../input/recipe-names.ts';
import { type RequestOptions, requestKinds, validateOptions } from '../input/request-options.ts';
import { withoutIndex } from '../transactions/operations.ts';
import { CallScope, type RecipeCore, unavailableError } from './call-scope.ts';
import type { StateView } from './state-view.ts';
import { statesOf } from './states.ts';

/** The options of `latch`. */
export interface LatchOptions {
  /** Resets the latch this many milliseconds after its first `countDown`. By default, it lasts until `reset`. */
  readonly ttlMs?: number;
}

/** The options of `Latch.wait`. */
export interface LatchWaitOptions {
  /** Ends the call with KV_ABORTED. */
  readonly signal?: AbortSignal;
  /** The maximum time to wait, in milliseconds; 0 checks only once. By default, there is no limit. */
  readonly waitMs?: number;
}

/** A participant's key must not expire before its round, whose TTL a failover can prolong. */
const PARTICIPANT_EXTRA_TTL_MS = 3_600_000;
const DELETES_MAX = 256;
const latchTable = new OptionTable<LatchOptions>('latch', { ttlMs: number });
const countDownTable = new OptionTable<RequestOptions>('latch.countDown', requestKinds);
const resetTable = new OptionTable<RequestOptions>('latch.reset', requestKinds);
const waitTable = new OptionTable<LatchWaitOptions>('latch.wait', { signal, waitMs: number });

/**
 * Opens once `count` different participants have counted down, and stays open until it is reset.
 * @example
 * ```ts
 * const loaded = kv.latch('import-42/loaded', 3, { ttlMs: 86_400_000 });
 * await loaded.countDown('shard-1');
 * await loaded.wait({ waitMs: 60_000 });
 * ```
 */
export class Latch {
  /** The name of the latch, which is the prefix of its keys. */
  readonly name: string;
  /** The number of participants that must count down. */
  readonly count: number;
  /** The full name. Unlike `name`, it includes the prefix of a namespace. */
  readonly #fullName: string;
  readonly #core: RecipeCore<unknown>;
  readonly #view: StateView;
  readonly #ttlMs: number;
  readonly #prefix: string;
  readonly #roundKey: string;
  readonly #countedKey: string;

  /** @internal Applications call `Client.latch`. */
  constructor(
    core: RecipeCore<unknown>,
    view: StateView,
    name: string,
    count: number,
    options: LatchOptions,
    relativeName: string = name,
  ) {
    requireName('latch', name);
    requireInteger('latch', 'the count', count, Number.MAX_SAFE_INTEGER);
    validateOptions(latchTable, options);
    const { ttlMs = Number.POSITIVE_INFINITY } = options;
    if (ttlMs !== Number.POSITIVE_INFINITY) requireInteger('latch', 'ttlMs', ttlMs, DURATION_MS_MAX);
    this.#core = core;
    this.#view = view;
    this.name = relativeName;
    this.#fullName = name;
    this.count = count;
    this.#ttlMs = ttlMs;
    this.#prefix = statePrefix(name, 'latch');
    this.#roundKey = stateKey(name, 'latchRound');
    this.#countedKey = stateKey(name, 'latchCounted');
  }

  /**
   * Counts the participant with this ID, and returns how many are still missing. An ID counts only once, so it is safe
   * to repeat the call after an error or a restart.
   * @throws KeyvalError KV_USAGE if the latch is in use with another count; the errors of `Client.put`.
   * @example
   * ```ts
   * const missing = await kv.latch('import-42/loaded', 3).countDown('shard-1');
   * ```
   */
  async countDown(id: string, options: RequestOptions = {}): Promise<number> {
    validateOptions(countDownTable, options);
    using _running = this.#core.drain.enter([]);
    const key = stateKey(this.#fullName, 'latchId', escapeId(id));
    for (;;) {
      try {
        return await this.#tryCountDown(key, options);
      } catch (error) {
        // A conflict means that the round has started, ended or been completed, or that this ID has been counted.
        if ((error as KeyvalError).code !== 'KV_CONFLICT') throw withoutIndex(error);
      }
    }
  }

  async #tryCountDown(key: string, options: RequestOptions): Promise<number> {
    const view = this.#view;
    const reads = [{ get: this.#roundKey }, { get: this.#countedKey }, { get: key }];
    const [round = null, counted = null, countedIn = null] = (await view.atomic(reads, options)).values;
    if (round === null) return this.#startRound(key, options);
    const missing = this.#missing(round, counted);
    if (missing === 0 || countedIn === round) return missing;
    const ttlMs = (await view.getEntry(this.#roundKey, options))?.ttlMs ?? Number.POSITIVE_INFINITY;
    const { sum } = await view.atomic(
      [
        { check: this.#roundKey, value: round },
        countedIn === null ? { check: key, exists: false } : { check: key, value: countedIn },
        { incr: this.#countedKey, max: this.count, ttlMs: Math.max(1, ttlMs) },
        { put: key, value: round, ttlMs: ttlMs + PARTICIPANT_EXTRA_TTL_MS },
      ],
      options,
    );
    return this.count - Number(sum);
  }

  async #startRound(key: string, options: RequestOptions): Promise<number> {
    const id = Buffer.alloc(8);
    this.#core.dispatcher.ports.random.fill(id);
    const [round, ttlMs] = [`${this.count} ${id.toString('hex')}`, this.#ttlMs];
    await this.#view.atomic(
      [
        { check: this.#roundKey, exists: false },
        { put: this.#roundKey, value: round, ttlMs },
        { put: this.#countedKey, value: '1', ttlMs },
        { put: key, value: round, ttlMs: ttlMs + PARTICIPANT_EXTRA_TTL_MS },
      ],
      options,
    );
    return this.count - 1;
  }

  /** Returns the number of missing participants, given the values of the two state keys. */
  #missing(round: string | null | undefined, counted: string | null | undefined): number {
    if (round === null || round === undefined) return this.count;
    const inUse = Number.parseInt(round, 10);
    if (inUse !== this.count) throw countMismatchError('latch', this.#fullName, this.count, inUse);
    return Math.max(0, this.count - Number(counted ?? 0));
  }

  /**
   * Waits until the latch is open, also across outages. It needs only the `read` permission.
   * @throws KeyvalError KV_LOCK_BUSY if `waitMs` elapses; KV_ABORTED if the signal aborts; KV_USAGE if the latch is in use
   *   with another count; KV_FORBIDDEN, KV_OUT_OF_MEMORY or KV_CLOSED.
   * @example
   * ```ts
   * await kv.latch('import-42/loaded', 3).wait({ waitMs: 60_000 });
   * ```
   */
  async wait(options: LatchWaitOptions = {}): Promise<void> {
    validateOptions(waitTable, options);
    const { waitMs = Number.POSITIVE_INFINITY } = options;
    if (!(waitMs >= 0)) throw usage(`waitMs must be 0 or more, got ${waitMs}`);
    const subject = `the latch ${formatKey(this.#fullName)}`;
    const failure = `${subject} did not open within ${waitMs} ms`;
    let missing = this.count;
    const busyError = (): KeyvalError => {
      const progress = `different IDs that have counted down: ${this.count - missing} of ${this.count}`;
      return new KeyvalError('KV_LOCK_BUSY', `${failure}; ${progress}`);
    };
    using call = new CallScope(this.#core, `the wait for ${subject}`, options.signal);
    const { signal } = call;
    if (waitMs === 0) {
      const read = () => this.#view.atomic([{ get: this.#roundKey }, { get: this.#countedKey }], { signal });
      const [round, counted] = (await call.retry(read, Number.NEGATIVE_INFINITY)).values;
      missing = this.#missing(round, counted);
      if (missing === 0) return;
      throw busyError();
    }
    let isSynced = false;
    const onSyncChange = (value: boolean): void => {
      isSynced = value;
    };
    call.endAfter(waitMs, () => (isSynced ? busyError() : unavailableError(failure, call.lastOutage)));
    await call.retry(async () => {
      for await (const state of statesOf(this.#view.watch({ prefix: `${this.#prefix}state.`, signal }), onSyncChange)) {
        missing = this.#missing(state.get(this.#roundKey)?.value, state.get(this.#countedKey)?.value);
        if (missing === 0) return;
      }
    });
  }

  /**
   * Deletes the latch's keys, whatever count it was used with. It is then closed, and every ID counts again. Callers of
   * `wait` continue to wait.
   * @throws KeyvalError the errors of `Client.atomic`. It is safe to repeat the call.
   * @example
   * ```ts
   * await kv.latch('import-42/loaded', 3).reset();
   * ```
   */
  async reset(options: RequestOptions = {}): Promise<void> {
    validateOptions(resetTable, options);
    using _running = this.#core.drain.enter([]);
    const view = this.#view;
    const ended = await view.atomic([{ delete: this.#roundKey }, { delete: this.#countedKey }], options);
    const prefix = stateKey(this.#fullName, 'latchId').slice(0, -KEEP_SUFFIX.length);
    const old: { readonly key: string; readonly revision: bigint }[] = [];
    const deleteOld = (): Promise<unknown> =>
      Promise.all(
        old
          .splice(0)
          .map(({ key, revision }) => view.delete(key, { ...options, ifRevision: revision }).catch(unlessConflict)),
      );
    for await (const { key, revision } of view.range({ ...options, prefix, values: false })) {
      // Newer keys belong to the next round, and keys with further segments to a recipe with a longer name.
      const isOwn = key.slice(key.indexOf('/', prefix.length)) === KEEP_SUFFIX;
      if (isOwn && revision < ended.revision && old.push({ key, revision }) === DELETES_MAX) await deleteOld();
    }
    await deleteOld();
  }
}

defineInspect(Latch, ({ name, count }) => ({ name, count }));

function unlessConflict(error: KeyvalError): void {
  if (error.code !== 'KV_CONFLICT') throw error;
}
