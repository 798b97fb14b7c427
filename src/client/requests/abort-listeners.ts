/**
 * Lets any number of requests wait for one AbortSignal. Node.js searches a signal's list of listeners whenever one is
 * added or removed, so a listener per request would cost quadratic time. All callbacks of a signal therefore share one
 * listener.
 */

const callbacksBySignal: WeakMap<AbortSignal, AbortCallbacks> = new WeakMap();

class AbortCallbacks {
  readonly #signal: AbortSignal;
  readonly #callbacks: Set<() => void> = new Set();

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  add(callback: () => void): void {
    if (this.#callbacks.size === 0) this.#signal.addEventListener('abort', this.#onAbort);
    this.#callbacks.add(callback);
  }

  delete(callback: () => void): void {
    if (this.#callbacks.delete(callback) && this.#callbacks.size === 0)
      this.#signal.removeEventListener('abort', this.#onAbort);
  }

  readonly #onAbort = (): void => {
    for (const callback of [...this.#callbacks]) {
      if (!this.#callbacks.has(callback)) continue;
      this.delete(callback);
      callback();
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
  callbacks.add(callback);
  return () => callbacks.delete(callback);
}
