/** Gives the result of a session store's method to its callback, or returns it as a promise. */

export type Callback<T = void> = (error: unknown, result?: T) => void;

/** A promise whose failure is a process warning, instead of an unhandled rejection, if its caller ignores it. */
class OptionalResult<T> extends Promise<T> {
  static override readonly [Symbol.species]: PromiseConstructor = Promise;
  #isObserved = false;

  constructor(result: Promise<T>) {
    super((resolve) => resolve(result));
    super.then(undefined, (error: Error) => process.nextTick(() => this.#isObserved || process.emitWarning(error)));
  }

  // biome-ignore lint/suspicious/noThenProperty: `await`, `catch` and `finally` all call this method of a subclass
  override then<A = T, B = never>(
    onResult?: ((result: T) => A | PromiseLike<A>) | null,
    onError?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.#isObserved = true;
    return super.then(onResult, onError);
  }
}

/**
 * Passes a result to the callback, or returns it if there is no callback. The callback runs outside the promise chain,
 * so that an exception from it is an ordinary uncaught exception. A call such as `request.session.destroy()` has no
 * callback and ignores the promise, so its failure must not end the process.
 * @internal
 */
export function deliver<T>(result: Promise<T>, callback: Callback<T> | undefined): Promise<T> | undefined {
  if (!callback) return new OptionalResult(result);
  result.then(
    (value) => process.nextTick(callback, null, value),
    (error: unknown) => process.nextTick(callback, error),
  );
  return undefined;
}
