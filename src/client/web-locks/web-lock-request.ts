/** Runs one call of `request`: queues for the lock, calls the callback, and releases the lock (C29, C30). */

import { onAbort } from '../../base/abort-listeners.ts';
import { describeValue } from '../../base/option-table.ts';
import { hasReason, KeyvalError, rejectWithCaller } from '../../errors.ts';
import { LOCK_STEALS } from '../../protocol/write.ts';
import { withTimeout } from '../../waiting.ts';
import type { ClientCore } from '../client-core.ts';
import { runWithoutContext } from '../connection/async-context.ts';
import { defineInspect } from '../input/inspect.ts';
import { formatKey } from '../input/key-in-errors.ts';
import type { Lock } from '../locks/lock.ts';
import { keyOfName } from './names.ts';
import type { Step, StepOrder } from './step-order.ts';
import type { WebLock, WebLockCallback, WebLockMode } from './types.ts';

/** The state that all lock managers of one client share. */
export interface WebLockHost {
  readonly core: Pick<ClientCore<unknown>, 'lock' | 'dispatcher' | 'drain'> & {
    readonly settings: { readonly timeoutMs: number };
  };
  readonly order: StepOrder;
  /** The requests whose callbacks are running, by key. */
  readonly holders: Map<string, Set<WebLockRequest>>;
}

const ignore = (): void => undefined;

export class WebLockRequest {
  readonly #host: WebLockHost;
  readonly #prefix: string;
  readonly #key: string;
  readonly #arguments: RequestArguments;
  readonly #result: PromiseWithResolvers<unknown> = Promise.withResolvers();
  /** Resolves with null if the request ends without a lock. */
  readonly #grant: PromiseWithResolvers<Lock<unknown> | null> = Promise.withResolvers();
  /** Ends the wait for the lock. The caller's signal cannot do so directly, because a cancellation is ordered too. */
  readonly #wait: AbortController = new AbortController();
  readonly #loss: AbortController = new AbortController();
  #isAcknowledged = false;
  #hasFailed = false;
  #token = 0n;
  /** The result of the lock request once it has been sent. It resolves with null if the request failed. */
  #sent: Promise<Lock<unknown> | null> | null = null;
  /** Resolves when the node has acknowledged the cancellation of a failed request. */
  #cancellation: Promise<void> | null = null;

  /** @throws DOMException NotSupportedError if the name is too long. */
  constructor(host: WebLockHost, prefix: string, given: RequestArguments) {
    this.#host = host;
    this.#prefix = prefix;
    this.#key = keyOfName(prefix, given.name);
    this.#arguments = given;
  }

  /** Starts the request and returns the promise for its caller. */
  start(): Promise<unknown> {
    this.#run().catch(this.#result.reject);
    return this.#result.promise;
  }

  async #run(): Promise<void> {
    const { signal, callback } = this.#arguments;
    const unlisten = signal === undefined ? ignore : onAbort(signal, () => this.#onAborted(signal.reason));
    const earlierSteps = this.#host.order.finished(this.#prefix);
    // A drain sees only lock requests that were sent, so it must wait until this one has had its turn.
    const { drain } = this.#host.core;
    const sending = drain.phase === 'open' ? drain.enter([]) : null;
    void this.#inOrder((outage) => this.#send(outage))
      .catch((error) => this.#fail(error))
      .finally(() => sending?.[Symbol.dispose]());
    const lock = await this.#grant.promise;
    await earlierSteps; // Callbacks for different names start in the order of their requests too.
    unlisten();
    if (this.#hasFailed) return;
    if (lock === null) this.#result.resolve(callback(null));
    else await this.#hold(lock);
  }

  #inOrder<T>(step: Step<T>): Promise<T> {
    return this.#host.order.run(this.#prefix, this.#key, step);
  }

  /** Sends the lock request, and settles when the node has queued, granted or rejected it. */
  async #send(outage: KeyvalError | null): Promise<void> {
    if (this.#hasFailed) return;
    if (outage !== null) throw outage;
    const { mode, ifAvailable, steal } = this.#arguments;
    const { promise: queued, resolve: onQueued } = Promise.withResolvers<void>();
    const onCancel = (acknowledged: Promise<void>): void => {
      this.#cancellation = acknowledged;
    };
    const granted = this.#host.core
      .lock(
        this.#key,
        {
          mode: mode === 'shared' ? 'protected-read' : 'exclusive',
          waitMs: ifAvailable ? 0 : Number.POSITIVE_INFINITY,
          fetch: false,
          signal: this.#wait.signal,
        },
        { flags: steal ? LOCK_STEALS : 0, progress: { onQueued, onCancel } },
      )
      .catch((error: KeyvalError) => this.#onRejected(error));
    granted.then(this.#grant.resolve, (error) => this.#fail(error));
    this.#sent = granted.catch(() => null);
    await Promise.race([queued, granted]);
    this.#isAcknowledged = true;
  }

  /** Returns null if the error only means that there is no lock to hold. Otherwise throws the error for the caller. */
  #onRejected(error: KeyvalError): null {
    const isBusy = error.code === 'KV_LOCK_BUSY';
    if (this.#hasFailed || (this.#arguments.ifAvailable && (isBusy || hasReason(error, 'too-early')))) return null;
    // A request without a time limit is reported as busy if its lock was stolen before a retry could fetch the grant.
    if (isBusy) throw this.#abortError('was stolen before its grant arrived', error);
    throw error.code === 'KV_LOCK_LOST' ? this.#lostError(error) : error;
  }

  #onAborted(reason: unknown): void {
    this.#fail(reason);
    if (!this.#isAcknowledged) this.#wait.abort(); // No later step for the key has started, so none is overtaken.
    this.#inOrder((outage) => this.#withdraw(outage)).catch(ignore); // The client repeats it in the background.
  }

  /** Cancels the request, or releases its lock if it was granted before the callback could be called. */
  async #withdraw(outage: KeyvalError | null): Promise<void> {
    this.#wait.abort();
    const lock = await this.#sent;
    if (lock !== null) return lock.release({ confirm: outage === null });
    if (this.#cancellation === null || outage !== null) return;
    const { dispatcher, settings } = this.#host.core;
    const ms = settings.timeoutMs;
    const timeoutError = (): KeyvalError =>
      new KeyvalError(
        'KV_DEADLINE',
        `a cancelled request for the lock on ${formatKey(this.#key)} was not acknowledged within ${ms} ms`,
      );
    const timers = dispatcher.session.pauses.timeouts(dispatcher.ports);
    await withTimeout(this.#cancellation, { timers, ms, timeoutError });
  }

  /** Calls the callback, releases the lock, and settles the caller's promise. A loss rejects that promise earlier. */
  async #hold(lock: Lock<unknown>): Promise<void> {
    const { name, mode, callback, steal } = this.#arguments;
    const { holders } = this.#host;
    const others = holders.get(this.#key) ?? new Set();
    this.#token = lock.token;
    // As in a browser, this client's own holders learn of the theft before the new holder starts.
    for (const other of steal ? others : [])
      if (other.#token < this.#token) other.#lose(this.#abortError('was stolen by this client'));
    let isRunning = true;
    lock.on('lost', ({ error }) => isRunning && this.#lose(this.#lostError(error)));
    if (!lock.held) return;
    using running = this.#host.core.drain.enter([lock], true);
    const { stopSignal } = lock.grant;
    const onStop = (): void => {
      if (lock.held) this.#loss.abort(this.#lostError(stopSignal.reason));
    };
    if (stopSignal.aborted) onStop();
    else onAbort(stopSignal, onStop);
    holders.set(this.#key, others.add(this));
    const outcome = running
      .run(async () => {
        lock.grant.requireUninterrupted();
        return callback(new GrantedWebLock(name, mode, lock, this.#loss.signal));
      })
      .then((result) => this.#unlessInterrupted(lock, result));
    await outcome.then(ignore, ignore);
    const wasHeld = lock.held; // This checks the lease, and reports a loss that no timer has detected yet.
    isRunning = false;
    others.delete(this);
    if (others.size === 0) holders.delete(this.#key);
    if (wasHeld) await this.#release(lock);
    outcome.then(this.#result.resolve, this.#result.reject);
  }

  /** Returns the callback's result, or throws an AbortError if a shutdown has aborted its signal. */
  #unlessInterrupted(lock: Lock<unknown>, result: unknown): unknown {
    try {
      lock.grant.throwIfInterrupted();
      return result;
    } catch (error) {
      throw this.#lostError(error as KeyvalError);
    }
  }

  /**
   * Releases the lock and waits for the acknowledgement, so that every client finds it released afterwards. If none
   * arrives, the callback's result still counts, and the lock is freed by a repetition or by the end of the session.
   */
  #release(lock: Lock<unknown>): Promise<void> {
    return this.#inOrder(async () => (lock.held ? lock.release({ confirm: true }) : undefined)).then(
      () => {
        if (lock.grant.loss?.cause === 'broken') this.#lose(this.#lostError(lock.grant.loss.error));
      },
      (error: KeyvalError) => {
        if (error.code === 'KV_NOT_HELD') this.#lose(this.#abortError('was stolen or lost before its release', error));
      },
    );
  }

  #lose(error: DOMException): void {
    rejectWithCaller(this.#result.resolve, error);
    runWithoutContext(() => this.#loss.abort(error));
  }

  #lostError(cause: KeyvalError): DOMException {
    return Object.assign(new DOMException(cause.message, 'AbortError'), { cause });
  }

  #abortError(problem: string, cause?: KeyvalError): DOMException {
    return this.#lostError(
      new KeyvalError('KV_LOCK_LOST', `the lock on ${formatKey(this.#key)} ${problem}`, { cause }),
    );
  }

  #fail(reason: unknown): void {
    this.#hasFailed = true;
    if (reason === this.#arguments.signal?.reason) this.#result.reject(reason);
    else rejectWithCaller(this.#result.resolve, reason);
    this.#grant.resolve(null);
  }
}

/** The lock object that the callback of a Web Lock request receives. */
class GrantedWebLock implements WebLock {
  readonly #name: string;
  readonly #mode: WebLockMode;
  readonly #lock: Lock<unknown>;
  readonly #signal: AbortSignal;

  constructor(name: string, mode: WebLockMode, lock: Lock<unknown>, signal: AbortSignal) {
    this.#name = name;
    this.#mode = mode;
    this.#lock = lock;
    this.#signal = signal;
  }

  get name(): string {
    return this.#name;
  }

  get mode(): WebLockMode {
    return this.#mode;
  }

  get key(): string {
    return this.#lock.key as string;
  }

  get fullKey(): string {
    return this.#lock.fullKey;
  }

  get token(): bigint {
    return this.#lock.token;
  }

  get signal(): AbortSignal {
    void this.#lock.signal; // This checks the lease, so that a synchronous loop notices an expiry.
    return this.#signal;
  }

  get [Symbol.toStringTag](): string {
    return 'Lock';
  }
}

defineInspect(GrantedWebLock, ({ name, mode, token }) => ({ name, mode, token }));

interface RequestArguments {
  readonly name: string;
  readonly mode: WebLockMode;
  readonly ifAvailable: boolean;
  readonly steal: boolean;
  readonly signal: AbortSignal | undefined;
  readonly callback: WebLockCallback<unknown>;
}

/**
 * Returns the arguments of `request(name, callback)` or `request(name, options, callback)`.
 * @throws TypeError if an argument has the wrong type; DOMException NotSupportedError if the name is reserved or the
 *   options conflict; the signal's reason if it has already aborted.
 */
export function parseRequestArguments(given: readonly unknown[]): RequestArguments {
  if (given.length < 2) throw new TypeError(`request requires a name and a callback, got ${given.length} argument(s)`);
  const name = `${given[0]}`;
  const options = convertOptions(given.length > 2 ? given[1] : undefined);
  const callback = given[given.length > 2 ? 2 : 1];
  if (typeof callback !== 'function')
    throw new TypeError(`request requires a function after the name and options, got ${describeValue(callback)}`);
  const request = { name, ...options, callback: callback as WebLockCallback<unknown> };
  const problem = unsupportedUse(request);
  if (problem !== null) throw new DOMException(problem, 'NotSupportedError');
  request.signal?.throwIfAborted();
  return request;
}

/** Converts a WebIDL dictionary, whose members are read once each and in alphabetical order. */
function convertOptions(given: unknown): Omit<RequestArguments, 'name' | 'callback'> {
  const options = (given ?? {}) as Readonly<Record<string, unknown>>;
  if (typeof options !== 'object' && typeof options !== 'function')
    throw new TypeError(`options must be an object, got ${describeValue(options)}`);
  const ifAvailable = Boolean(options.ifAvailable);
  const { mode: givenMode = 'exclusive' } = options;
  const mode = `${givenMode}`;
  if (mode !== 'exclusive' && mode !== 'shared')
    throw new TypeError(`mode must be 'exclusive' or 'shared', got ${describeValue(mode)}`);
  const { signal } = options;
  if (signal !== undefined && !(signal instanceof AbortSignal))
    throw new TypeError(`signal must be an AbortSignal, got ${describeValue(signal)}`);
  return { ifAvailable, mode, signal, steal: Boolean(options.steal) };
}

function unsupportedUse({ name, mode, ifAvailable, steal, signal }: RequestArguments): string | null {
  if (name.startsWith('-')) return "lock names that start with '-' are reserved; choose another name";
  if (steal && ifAvailable) return 'steal and ifAvailable cannot be combined; pass only one of them';
  if (steal && mode !== 'exclusive') return "steal requires the mode 'exclusive', got 'shared'";
  if (signal !== undefined && (steal || ifAvailable))
    return 'signal cannot be combined with steal or ifAvailable, because such a request does not wait';
  return null;
}
