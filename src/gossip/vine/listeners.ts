/**
 * Manages a vine's event listeners. If a listener throws or rejects, the failure is emitted as an `error` event and
 * affects neither the gossip member nor the other listeners.
 */
import { describeValue } from '../../base/option-table.ts';
import { hasTrait, type KeyvalError, usage } from '../../errors.ts';
import type { Unwatch, VineBackend } from './backend.ts';
import { checkedKey } from './keys.ts';
import { Subscription } from './subscription.ts';
import { decodeValue } from './values.ts';

const EVENTS = ['data', 'member', 'quorum', 'expire', 'error'] as const;

type EventName = (typeof EVENTS)[number];
type Callback = (...values: unknown[]) => unknown;

/** The parsed arguments of `on`, `once` or `off`. */
export interface ListenerSpec {
  readonly event: EventName;
  readonly key: string | null;
  readonly callback: Callback | undefined;
}

interface Listener extends ListenerSpec {
  readonly isOnce: boolean;
  unwatch?: Unwatch;
}

type Index<K> = Map<K, Set<Listener>>;

const NONE: ReadonlySet<Listener> = new Set();

/**
 * Parses the arguments of `on`, `once` or `off`.
 * @throws KeyvalError KV_USAGE for an unknown event or a listener that is not a function, or KV_BAD_KEY for an invalid
 *   key.
 */
export function parseListenerArguments(name: unknown, second: unknown, third: unknown): ListenerSpec {
  const event = name === 'gossip' ? 'data' : EVENTS.find((known) => known === name);
  if (event === undefined)
    throw usage(`unknown vine event ${describeValue(name)}; expected one of gossip, ${EVENTS.join(', ')}`);
  const hasKey = event === 'data' && typeof second !== 'function';
  const callback = hasKey ? third : second;
  if (typeof callback !== 'function' && !(hasKey && callback === undefined))
    throw usage(`the listener for '${name}' must be a function, got ${describeValue(callback)}`);
  return { event, key: hasKey ? checkedKey(second) : null, callback: callback as Callback | undefined };
}

export class Listeners {
  readonly #backend: VineBackend;
  readonly #all = new Set<Listener>();
  // These indexes let `off` and `emit` find the matching listeners without scanning all of them.
  readonly #byEvent: Index<EventName> = new Map();
  readonly #byKey: Index<string | null> = new Map();
  readonly #byCallback: Index<Callback | undefined> = new Map();

  constructor(backend: VineBackend) {
    this.#backend = backend;
  }

  add(spec: ListenerSpec, isOnce: boolean): void {
    const listener: Listener = { ...spec, isOnce };
    if (spec.event === 'data') listener.unwatch = this.#watchData(listener);
    if (spec.event === 'member') listener.unwatch = this.#watchMembers(listener);
    this.#all.add(listener);
    addTo(this.#byEvent, listener.event, listener);
    addTo(this.#byKey, listener.key, listener);
    addTo(this.#byCallback, listener.callback, listener);
  }

  /** Removes the matching listeners. A null key matches any key, and an undefined callback matches any callback. */
  remove({ event, key, callback }: ListenerSpec): void {
    const ofKey = key === null ? this.#all : (this.#byKey.get(key) ?? NONE);
    const ofCallback = callback === undefined ? this.#all : (this.#byCallback.get(callback) ?? NONE);
    for (const one of ofKey.size < ofCallback.size ? ofKey : ofCallback)
      if (one.event === event && ofKey.has(one) && ofCallback.has(one)) this.#drop(one);
  }

  /** Calls the listeners of an event. Resolves when all of them have finished. */
  async emit(event: EventName, ...values: unknown[]): Promise<void> {
    await Promise.all(this.#of(event).map((listener) => this.#call(listener, values)));
  }

  /**
   * Emits an `error` event. If there is no listener, throws the error as an uncaught exception.
   * @param isKnown True if the user also gets the error from a rejected promise, in which case it is never thrown.
   */
  report(error: unknown, isKnown = false): void {
    if (this.#of('error').length > 0) void this.emit('error', error);
    else if (!isKnown) throwUncaught(error);
  }

  /** Like `report`, for a write or an election that failed in the background. An outage never ends the process. */
  reportFailure(error: Error): void {
    const isOutage = hasTrait((error as KeyvalError).code, 'unavailable');
    if (isOutage && this.#backend.warn && this.#of('error').length === 0) this.#backend.warn(error as KeyvalError);
    else this.report(error);
  }

  /** Removes all listeners except those for `error`, which are still needed because pending writes may fail. */
  end(): void {
    for (const listener of this.#all) if (listener.event !== 'error') this.#drop(listener);
  }

  #of(event: EventName): Listener[] {
    return [...(this.#byEvent.get(event) ?? NONE)];
  }

  #drop(listener: Listener): void {
    if (!this.#all.delete(listener)) return;
    deleteFrom(this.#byEvent, listener.event, listener);
    deleteFrom(this.#byKey, listener.key, listener);
    deleteFrom(this.#byCallback, listener.callback, listener);
    listener.unwatch?.();
  }

  #watchData(listener: Listener): Unwatch {
    const subscription: Subscription = new Subscription(this.#backend, listener.key, {
      wake: () => {
        for (const { key, value, origin, timeMs } of subscription.take()) {
          const values = [decodeValue(value), { key, origin, timeMs }];
          void this.#call(listener, listener.key === null ? [key, ...values] : values);
        }
      },
      failed: (error) => this.#failed(listener, error),
    });
    return () => subscription.end();
  }

  #watchMembers(listener: Listener): Unwatch {
    const { map, timers } = this.#backend;
    return map.watchMembers(
      (member) => timers.atTurnEnd(() => void this.#call(listener, [structuredClone(member)])),
      (error) => timers.atTurnEnd(() => this.#failed(listener, error)),
    );
  }

  #failed(listener: Listener, error: Error): void {
    if (!this.#all.has(listener)) return;
    this.#drop(listener);
    this.report(error);
  }

  async #call(listener: Listener, values: unknown[]): Promise<void> {
    if (!this.#all.has(listener)) return;
    const { event, callback, isOnce } = listener;
    if (isOnce) this.#drop(listener);
    try {
      await callback?.(...values);
    } catch (error) {
      if (event === 'error') throwUncaught(error);
      else this.report(error);
    }
  }
}

function addTo<K>(index: Index<K>, key: K, listener: Listener): void {
  index.set(key, (index.get(key) ?? new Set<Listener>()).add(listener));
}

function deleteFrom<K>(index: Index<K>, key: K, listener: Listener): void {
  const listeners = index.get(key);
  if (listeners?.delete(listener) && listeners.size === 0) index.delete(key);
}

function throwUncaught(error: unknown): void {
  queueMicrotask(() => {
    throw error;
  });
}
