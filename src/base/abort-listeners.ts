/**
 * Lets any number of requests wait for one AbortSignal. Node.js searches a signal's list of listeners whenever one is
 * added or removed, so a listener per request would cost quadratic time. All callbacks of a signal therefore share one
 * listener. They are linked in a list, which is never rehashed or copied as a set of many callbacks would be.
 */

const callbacksBySignal: WeakMap<AbortSignal, AbortCallbacks> = new WeakMap();

interface Subscription {
  /** Null once the subscription has ended. */
  callback: (() => void) | null;
  previous: Subscription | null;
  next: Subscription | null;
}

class AbortCallbacks {
  readonly #signal: AbortSignal;
  #first: Subscription | null = null;
  #last: Subscription | null = null;

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  add(callback: () => void): Subscription {
    const subscription: Subscription = { callback, previous: this.#last, next: null };
    if (this.#last === null) {
      this.#first = subscription;
      this.#signal.addEventListener('abort', this.#onAbort);
    } else this.#last.next = subscription;
    this.#last = subscription;
    return subscription;
  }

  delete(subscription: Subscription): void {
    const { callback, previous, next } = subscription;
    if (callback === null) return;
    if (previous === null) this.#first = next;
    else previous.next = next;
    if (next === null) this.#last = previous;
    else next.previous = previous;
    subscription.callback = null;
    subscription.previous = null;
    subscription.next = null;
    if (this.#first === null) this.#signal.removeEventListener('abort', this.#onAbort);
  }

  readonly #onAbort = (): void => {
    const due: Subscription[] = [];
    for (let one = this.#first; one !== null; one = one.next) due.push(one);
    for (const subscription of due) {
      const { callback } = subscription;
      this.delete(subscription);
      callback?.();
    }
  };
}

/**
 * Calls `callback` once when `signal` aborts, and returns a function that cancels the subscription. As with
 * `addEventListener`, nothing is called if the signal has already aborted. The callback must not throw.
 */
export function onAbort(signal: AbortSignal, callback: () => void): () => void {
  const callbacks = callbacksBySignal.get(signal) ?? new AbortCallbacks(signal);
  callbacksBySignal.set(signal, callbacks);
  return callbacks.delete.bind(callbacks, callbacks.add(callback));
}
