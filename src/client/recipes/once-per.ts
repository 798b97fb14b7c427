/** Implements `oncePer`: a lock, and one marker key per period (C28). */
import { flag, number, OptionTable, text } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import type { ClientCore } from '../client-core.ts';
import { type Fence, fenceNamed } from '../input/fence.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { type LockOptions, lockSettings } from '../input/lock-options.ts';
import { DURATION_MS_MAX, requireBody, requireInteger, requireName, stateKey } from '../input/recipe-names.ts';
import { type RequestOptions, requestKinds, validateOptions } from '../input/request-options.ts';
import type { Lock } from '../locks/lock.ts';
import { CallScope, unwrapAbort } from './call-scope.ts';
import type { StateView } from './state-view.ts';

/** The options of `oncePer`. Apart from `periodMs` and `atMostOnce`, they have the same meaning as for a lock. */
export interface OncePerOptions
  extends Pick<
    LockOptions,
    'waitMs' | 'signal' | 'timeoutMs' | 'failFast' | 'leaseMs' | 'delayMs' | 'maxHoldMs' | 'label'
  > {
  /** The length of a period in milliseconds. Periods are counted from the Unix epoch, so days start at midnight UTC. */
  readonly periodMs: number;
  /** Whether a run that fails or crashes also uses up its period. By default, another caller may then run again. */
  readonly atMostOnce?: boolean;
}

/** One run of `oncePer`, as passed to its body. Pass it as the `fence` of writes. */
export interface PeriodRun {
  /** The name of the job, which is also the key of its lock. */
  readonly key: string;
  /** The key of the lock with its namespace's prefix, which identifies the lock to an external resource. */
  readonly fullKey: string;
  /** The fencing token. It is greater than that of every earlier run. */
  readonly token: bigint;
  /** Aborts when the lock is lost, the caller's signal aborts or a shutdown signals the job. */
  readonly signal: AbortSignal;
  /** True until the lock is released or lost. Reading this property checks the lease against the local clock. */
  readonly held: boolean;
  /** The number of the period: the Unix time of the call in milliseconds, divided by `periodMs` and rounded down. */
  readonly period: number;
}

const DAY_MS = 86_400_000;
const table = new OptionTable<OncePerOptions>('oncePer', {
  ...requestKinds,
  periodMs: number,
  atMostOnce: flag,
  waitMs: number,
  leaseMs: number,
  delayMs: number,
  maxHoldMs: number,
  label: text,
});

/** @internal The key that records whether a job has run in one period. The lock on the job's name guards it. */
export class PeriodMarker {
  readonly period: number;
  readonly #view: StateView;
  readonly #key: string;
  readonly #ttlMs: number;
  readonly #atMostOnce: boolean;

  constructor(view: StateView, name: string, options: Pick<OncePerOptions, 'periodMs' | 'atMostOnce'>, unixMs: number) {
    requireName('oncePer', name);
    requireInteger('oncePer', 'periodMs', options?.periodMs, DURATION_MS_MAX);
    const { periodMs, atMostOnce = false } = options;
    this.period = Math.floor(unixMs / periodMs);
    this.#view = view;
    this.#key = stateKey(name, 'period', `${periodMs}-${this.period}`);
    this.#ttlMs = 2 * periodMs + DAY_MS;
    this.#atMostOnce = atMostOnce;
  }

  /** Returns true if the period is used up. A result of false is final only while the lock is held. */
  async isDone(options: RequestOptions = {}): Promise<boolean> {
    return (await this.#view.get(this.#key, options)) === 'done';
  }

  /** Writes the marker before the job runs, so that a caller that cannot write it does not run the job at all. */
  async start(fence: Fence, options: RequestOptions = {}): Promise<void> {
    await this.#view.put(this.#key, this.#atMostOnce ? 'done' : 'open', { ...options, fence, ttlMs: this.#ttlMs });
  }

  /** Records that the job has succeeded. */
  async finish(fence: Fence, options: RequestOptions = {}): Promise<void> {
    if (!this.#atMostOnce) await this.#view.put(this.#key, 'done', { ...options, fence, ttlMs: this.#ttlMs });
  }
}

/** @internal Runs `body` unless the current period is used up, and returns whether it ran. */
export async function oncePer(
  core: ClientCore<unknown>,
  view: StateView,
  name: string,
  options: OncePerOptions,
  body: (run: PeriodRun) => unknown,
  relativeName: string = name,
): Promise<boolean> {
  requireBody('oncePer(name, { periodMs }, body)', body);
  validateOptions(table, options);
  const marker = new PeriodMarker(view, name, options, core.dispatcher.ports.clock.unixMs());
  const { periodMs: _period, atMostOnce: _once, ...lockOptions } = options;
  // The options are checked here, because a period that is used up needs no lock.
  const { timeoutMs, failFast } = lockSettings(lockOptions, core.settings);
  // A call that may still lock outlasts the start of a shutdown. Once it has started, it is signalled as a job.
  const isAdmitted = core.drain.trackCaller();
  let hasStarted = false;
  const isBusy = (): boolean => hasStarted || isAdmitted();
  using call = new CallScope(core, `the run of ${formatKey(name)}`, options.signal, isBusy);
  const { signal } = call;
  call.endOnDrain(core, isBusy);
  try {
    if (await marker.isDone({ timeoutMs, failFast, signal })) return false;
    await using lock = await core.lock(name, { ...lockOptions, fetch: false, signal });
    call.endOn(lock.signal);
    if (await marker.isDone({ timeoutMs, failFast, signal })) return false;
    signal.throwIfAborted();
    hasStarted = true;
    using running = core.drain.enter([lock], true);
    running.onStop = call.close;
    await marker.start(lock, { timeoutMs, failFast }).catch(throwAsLoss);
    signal.throwIfAborted();
    lock.throwIfLost();
    await runJob(core, relativeName, lock, signal, (run) =>
      running.run(() => body(Object.assign(run, { period: marker.period }))),
    );
    if (options.signal?.aborted) signal.throwIfAborted();
    lock.throwIfLost();
    await marker.finish(lock, { timeoutMs, failFast }).catch(throwAsLoss);
    return true;
  } catch (error) {
    throw unwrapAbort(error, signal);
  }
}

/**
 * @internal Calls `body` with a run that `lock` fences.
 * @throws the reason of `signal` if `body` could see it abort, because it may then have returned early. During a
 *   shutdown, it is enough that the signal has aborted.
 */
export async function runJob(
  core: Pick<ClientCore<unknown>, 'onDrain' | 'onClose'>,
  name: string,
  lock: Lock<unknown>,
  signal: AbortSignal,
  body: (run: Omit<PeriodRun, 'period'>) => Promise<unknown>,
): Promise<void> {
  const run: Omit<PeriodRun, 'period'> = {
    ...fenceNamed(name, lock),
    get signal() {
      noticedSignals.set(run, signal);
      return signal;
    },
    get held() {
      if (!lock.held) noticedSignals.set(run, signal);
      return lock.held;
    },
  };
  // Logging a run does not count as reading its signal.
  const toJSON = (): object => {
    const wasNoticed = noticedSignals.has(run);
    const fields = { ...run };
    if (!wasNoticed) noticedSignals.delete(run);
    return fields;
  };
  const subscriptions = [core.onDrain, core.onClose].map((on) => on(() => noticedSignals.set(run, signal)));
  try {
    await body(Object.defineProperty(run, 'toJSON', { value: toJSON }));
    throwIfStoppedEarly(run);
  } finally {
    for (const unsubscribe of subscriptions) unsubscribe();
    noticedSignals.set(run, signal); // The span of an abandoned callback must fail when it returns.
  }
}

/**
 * The signal of each run whose client shuts down, or whose callback has read it or has found its lock lost. Outside a
 * shutdown, a run that ignores its signal can therefore succeed although it has exceeded `maxHoldMs`.
 */
const noticedSignals: WeakMap<object, AbortSignal> = new WeakMap();

/** @internal Throws the reason of a run's signal if that may be why its callback has returned. */
export function throwIfStoppedEarly(run: object): void {
  noticedSignals.get(run)?.throwIfAborted();
}

function throwAsLoss(error: KeyvalError): never {
  if (error.code !== 'KV_FENCED') throw error;
  throw new KeyvalError('KV_LOCK_LOST', `oncePer lost its lock: ${error.message}`, { cause: error });
}
