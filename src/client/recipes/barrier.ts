/**
 * Implements `barrier` (C25). Each participant writes an ephemeral *arrival*, whose first revision is its *ticket*. The
 * *gate* holds the highest ticket that has passed, and the next `count` tickets form a *group*. Each member confirms in
 * its arrival that it has seen the complete group. When all have done so, any of them advances the gate.
 */
import { onAbort } from '../../base/abort-listeners.ts';
import { number, OptionTable, signal } from '../../base/option-table.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { LOCK_SKIPS_GRACE } from '../../protocol/write.ts';
import { defineInspect } from '../input/inspect.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { countMismatchError, requireInteger, requireName, stateKey, statePrefix } from '../input/recipe-names.ts';
import { validateOptions } from '../input/request-options.ts';
import type { Lock } from '../locks/lock.ts';
import { BarrierState, gateKeyOf, passedTicket } from './barrier-state.ts';
import { CallScope, type RecipeCore, unavailableError, unwrapAbort } from './call-scope.ts';
import type { StateView } from './state-view.ts';

/** The options of `Barrier.wait`. */
export interface BarrierWaitOptions {
  /** Withdraws the participant and ends the call with KV_ABORTED, unless the barrier has already opened for it. */
  readonly signal?: AbortSignal;
  /** The maximum time to wait, in milliseconds. It must be above 0. By default, there is no limit. */
  readonly waitMs?: number;
  /** How long this participant delays the others if it crashes. The default is the client's `leaseMs`. */
  readonly leaseMs?: number;
}

/** Every client watches all participants, so the work can grow with the square of the count. */
const COUNT_MAX = 1024;
/** The gate only has to outlive members of its group that are cut off and have not seen it yet. */
const GATE_TTL_MS = 86_400_000;
/** How long a participant that may have been counted tries to withdraw after its call has ended. */
const WITHDRAWAL_MS = 2000;
const waitTable = new OptionTable<BarrierWaitOptions>('barrier.wait', { signal, waitMs: number, leaseMs: number });

/**
 * Makes callers wait until `count` of them are waiting, and then lets those continue together. It can be used again:
 * further callers form the next group, in the order of their arrival.
 * @example
 * ```ts
 * await kv.barrier('load-test/start', 5).wait({ waitMs: 60_000 });
 * ```
 */
export class Barrier {
  /** The name of the barrier, which is the prefix of its keys. */
  readonly name: string;
  /** The number of participants that pass together. */
  readonly count: number;
  /** The full name. Unlike `name`, it includes the prefix of a namespace. */
  readonly #fullName: string;
  readonly #core: RecipeCore<unknown>;
  readonly #view: StateView;

  /** @internal Applications call `Client.barrier`. */
  constructor(core: RecipeCore<unknown>, view: StateView, name: string, count: number, relativeName: string = name) {
    requireName('barrier', name);
    requireInteger('barrier', 'the count', count, COUNT_MAX);
    this.#core = core;
    this.#view = view;
    this.name = relativeName;
    this.#fullName = name;
    this.count = count;
  }

  /**
   * Arrives at the barrier and waits until it opens, also across outages. Each call is one participant. A participant
   * that aborts or crashes before the last one arrives does not count. If its group has already counted it when its signal
   * aborts or `waitMs` elapses, it passes with the group.
   * @throws KeyvalError KV_LOCK_BUSY if `waitMs` elapses; KV_ABORTED if the signal aborts; KV_USAGE if others are waiting
   *   with another count; KV_FORBIDDEN, KV_OUT_OF_MEMORY or KV_CLOSED.
   * @example
   * ```ts
   * await kv.barrier('load-test/start', 5).wait({ signal: AbortSignal.timeout(60_000) });
   * ```
   */
  async wait(options: BarrierWaitOptions = {}): Promise<void> {
    validateOptions(waitTable, options);
    const { signal, waitMs = Number.POSITIVE_INFINITY, ...lockOptions } = options;
    if (!(waitMs > 0)) throw usage(`barrier.wait: waitMs must be above 0, got ${waitMs}`);
    const subject = `the barrier ${formatKey(this.#fullName)}`;
    using call = new CallScope(this.#core, `the wait at ${subject}`, signal);
    // The arrival is a lock, which would delay the drain after the work that may need this wait has ended.
    call.endWhenUnneeded(this.#core, this.#core.drain.trackCaller());
    const id = Buffer.alloc(16);
    this.#core.dispatcher.ports.random.fill(id);
    const participant = new Participant(this.#view, { name: this.#fullName, count: this.count }, id.toString('hex'));
    call.endAfter(waitMs, () => {
      const failure = `${subject} did not open within ${waitMs} ms`;
      const { arrived } = participant;
      if (arrived === null) return unavailableError(failure, call.lastOutage);
      const advice =
        arrived < this.count
          ? ''
          : ", but not all have confirmed that they are alive, or the cluster accepts no writes; check 'keyval status'";
      return new KeyvalError(
        'KV_LOCK_BUSY',
        `${failure}; participants that have arrived: ${arrived} of ${this.count}${advice}`,
      );
    });
    const wanted = { ...lockOptions, fetch: false, label: 'barrier', signal: call.signal };
    await call.retry(async () => {
      // No other client locks this key, so there is no earlier holder to wait for after a restart.
      await using lock = await this.#core.lock(participant.key, wanted, { flags: LOCK_SKIPS_GRACE });
      using attempt = new CallScope(this.#core, `the wait at ${subject}`, undefined);
      attempt.endOn(lock.signal);
      await participant.pass(lock, call.signal, attempt).catch((error) => {
        throw unwrapAbort(error, attempt.signal);
      });
    });
  }
}

defineInspect(Barrier, ({ name, count }) => ({ name, count }));

/** The state of one `wait` call, which outlasts the loss of its arrival. */
class Participant {
  readonly key: string;
  readonly #view: StateView;
  readonly #barrier: Pick<Barrier, 'name' | 'count'>;
  readonly #prefix: string;
  readonly #gateKey: string;
  #ticket = 0n;
  #confirmed = 0n;
  /** The revision of the last write of the arrival. States from before it are skipped. */
  #written = 0n;
  /** The revision of the gate that this participant has last tried to replace. */
  #replacedGate: bigint | null = null;
  #arrived = 1;
  #watch: BarrierWatch | null = null;

  constructor(view: StateView, barrier: Pick<Barrier, 'name' | 'count'>, id: string) {
    this.#view = view;
    this.#barrier = barrier;
    this.#prefix = statePrefix(barrier.name, 'barrier');
    this.#gateKey = gateKeyOf(this.#prefix);
    this.key = stateKey(barrier.name, 'barrierArrival', id);
  }

  /** The number of participants in the next group, or null if the watch is not up to date. */
  get arrived(): number | null {
    return this.#watch?.isSynced ? this.#arrived : null;
  }

  /**
   * Writes the arrival under `lock`, and resolves when the gate has passed its ticket. If `ending` aborts first, the
   * participant withdraws, and still resolves if its group has counted it. `attempt` limits all requests.
   */
  async pass(lock: Lock<unknown>, ending: AbortSignal, attempt: CallScope): Promise<void> {
    const { signal } = attempt;
    ending.throwIfAborted();
    const unlisten = onAbort(ending, () => {
      if (this.#confirmed > 0n && this.#watch?.isSynced) attempt.endAfter(WITHDRAWAL_MS, () => ending.reason);
      else attempt.end(ending.reason);
    });
    this.#replacedGate = null;
    try {
      await this.#writeArrival(lock, signal);
      await this.#followGate(lock, AbortSignal.any([ending, signal]), signal);
    } catch (error) {
      if (!ending.aborted || signal.aborted || (await this.#withdraw(lock, signal))) throw error;
    } finally {
      unlisten();
      this.#watch = null;
    }
  }

  /** `signal` is for the writes. They outlast the watch, so that a withdrawal cannot overtake a confirmation. */
  async #followGate(lock: Lock<unknown>, watchSignal: AbortSignal, signal: AbortSignal): Promise<void> {
    this.#watch = BarrierWatch.of(this.#view, this.#prefix, this.#barrier.count);
    for await (const state of this.#watch.states(watchSignal)) {
      const { passed } = state;
      if (this.#ticket <= passed && this.#confirmed > 0n) return;
      if (state.revisionOf(this.key) !== this.#written) continue;
      // A group has passed without this participant, which therefore needs a new ticket.
      if (this.#ticket <= passed) await this.#writeArrival(lock, signal);
      else await this.#advance(state, lock, signal);
    }
  }

  /**
   * Deletes the arrival, unless the gate has passed it, and returns whether it did. The same transaction rewrites the
   * gate, so that the compare-and-set of a member that has already counted this participant fails.
   */
  async #withdraw(lock: Lock<unknown>, signal: AbortSignal): Promise<boolean> {
    for (;;) {
      const gate = await this.#view.getEntry(this.#gateKey, { signal });
      const passed = passedTicket(gate);
      if (this.#ticket <= passed) return this.#confirmed === 0n;
      // The check ignores the revision, so that participants that withdraw together do not conflict.
      const unchanged =
        gate === null ? { check: this.#gateKey, exists: false } : { check: this.#gateKey, value: gate.value };
      const rewritten = { put: this.#gateKey, value: `${passed}`, ttlMs: GATE_TTL_MS };
      try {
        await this.#view.atomic([unchanged, rewritten, { delete: this.key }], { fence: lock, signal });
        return true;
      } catch (error) {
        if ((error as KeyvalError).code !== 'KV_CONFLICT') throw error;
      }
    }
  }

  /** A participant that has confirmed may have been counted, so it retains its ticket and cannot be counted again. */
  async #writeArrival(lock: Lock<unknown>, signal: AbortSignal): Promise<void> {
    const { count } = this.#barrier;
    const value = this.#confirmed === 0n ? `${count}` : `${count} ${this.#ticket} ${this.#confirmed}`;
    this.#written = await this.#view.putEphemeral(this.key, value, { fence: lock, signal });
    if (this.#confirmed === 0n) this.#ticket = this.#written;
  }

  /** Confirms a complete group that includes this participant, or advances the gate once all its members have. */
  async #advance(state: BarrierState, lock: Lock<unknown>, signal: AbortSignal): Promise<void> {
    const { name, count } = this.#barrier;
    const { countInUse, gateRevision, lastTicket: last } = state;
    if (countInUse !== count) throw countMismatchError('barrier', name, count, countInUse);
    this.#arrived = state.groupSize;
    if (last === undefined || last < this.#ticket) return;
    if (this.#confirmed < last) {
      const previous = this.#confirmed;
      this.#confirmed = last;
      await this.#writeArrival(lock, signal).catch((error: KeyvalError) => {
        // No group can have counted a confirmation that was never written.
        if (error.outcome === 'not-done') this.#confirmed = previous;
        throw error;
      });
    } else if (this.#replacedGate !== gateRevision && state.isGroupConfirmed()) {
      this.#replacedGate = gateRevision;
      await this.#view.cas(this.#gateKey, gateRevision, `${last}`, { ttlMs: GATE_TTL_MS, fence: lock, signal });
    }
  }
}

/** The watches of each client, by their count and prefix. */
const watchesByView: WeakMap<StateView, Map<string, BarrierWatch>> = new WeakMap();

/** The one watch with which all of a client's participants follow a barrier, so that each event is decoded only once. */
class BarrierWatch {
  /** True if the state is up to date. */
  isSynced = false;
  /** The latest state, or null while the keys are being listed. */
  #state: BarrierState | null = null;
  #updates = 0;
  #failure: { readonly error: unknown } | null = null;
  readonly #listeners: Set<() => void> = new Set();
  readonly #aborter: AbortController = new AbortController();

  /** Returns the client's watch of a barrier, and starts it if necessary. The caller must then iterate over `states`. */
  static of(view: StateView, prefix: string, count: number): BarrierWatch {
    const watches = watchesByView.get(view) ?? new Map<string, BarrierWatch>();
    watchesByView.set(view, watches);
    const name = `${count} ${prefix}`;
    const running = watches.get(name);
    if (running !== undefined) return running;
    const watch = new BarrierWatch();
    watches.set(name, watch);
    onAbort(watch.#aborter.signal, () => watches.delete(name));
    watch.#run(view, prefix, count).catch((error: unknown) => watch.#fail(error));
    return watch;
  }

  async #run(view: StateView, prefix: string, count: number): Promise<void> {
    let state = new BarrierState(prefix, count);
    for await (const update of view.watch({ prefix, signal: this.#aborter.signal })) {
      if (update.type === 'changes') for (const event of update.events) state.apply(event);
      else this.isSynced = update.type === 'synced';
      if (update.type === 'synced') this.#state = state;
      if (update.type === 'reset') {
        state = new BarrierState(prefix, count);
        this.#state = null;
      }
      this.#notify();
    }
  }

  #fail(error: unknown): void {
    this.#failure = { error };
    this.isSynced = false;
    this.#aborter.abort();
    this.#notify();
  }

  #notify(): void {
    this.#updates += 1;
    for (const listener of this.#listeners) listener();
  }

  /**
   * Yields the latest state whenever it may have changed. The watch ends with its last iteration.
   * @throws the reason of `signal`, or the error of the watch.
   */
  async *states(signal: AbortSignal): AsyncGenerator<BarrierState, never, undefined> {
    let wake: (() => void) | undefined;
    const listener = (): void => wake?.();
    const unlisten = onAbort(signal, listener);
    this.#listeners.add(listener);
    try {
      for (let seen = 0; ;) {
        signal.throwIfAborted();
        if (this.#failure !== null) throw this.#failure.error;
        if (this.#state !== null && seen < this.#updates) {
          seen = this.#updates;
          yield this.#state;
        } else
          await new Promise<void>((resolve) => {
            wake = resolve;
          });
      }
    } finally {
      unlisten();
      this.#listeners.delete(listener);
      if (this.#listeners.size === 0) this.#aborter.abort();
    }
  }
}
