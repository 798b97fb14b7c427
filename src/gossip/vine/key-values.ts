/**
 * Implements the object that `vine.on('data', key)` returns when called without a callback. It is both a promise and an
 * async iterable, and starts watching the key only when it is awaited or iterated.
 */
import { describeValue } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import type { VineBackend } from './backend.ts';
import { Subscription } from './subscription.ts';
import type { KeyValues } from './types.ts';
import { decodeValue } from './values.ts';

const DONE = { done: true, value: undefined } as const;

/** Creates and tracks a vine's async iterators, so that all of them can be ended with the vine. */
export class Iterators {
  readonly #backend: VineBackend;
  readonly #open = new Set<ValueIterator>();
  #isEnded = false;

  constructor(backend: VineBackend) {
    this.#backend = backend;
  }

  get size(): number {
    return this.#open.size;
  }

  valuesOf(key: string): KeyValues {
    let promise: Promise<unknown> | undefined;
    const first = (): Promise<unknown> => {
      promise ??= this.#first(key);
      return promise;
    };
    return {
      // biome-ignore lint/suspicious/noThenProperty: it is made to be awaited
      then: (fulfilled, rejected) => first().then(fulfilled, rejected),
      catch: (rejected) => first().catch(rejected),
      finally: (settled) => first().finally(settled),
      [Symbol.asyncIterator]: () => this.#iterate(key),
    };
  }

  /** Ends all iterators. If `failure` is not null, their `for await` loops throw it. */
  end(failure: Error | null): void {
    this.#isEnded = true;
    for (const iterator of this.#open) iterator.end(failure);
  }

  #iterate(key: string): AsyncIterator<unknown> {
    if (this.#isEnded) return { next: async () => DONE };
    const iterator: ValueIterator = new ValueIterator(this.#backend, key, () => this.#open.delete(iterator));
    this.#open.add(iterator);
    return iterator;
  }

  async #first(key: string): Promise<unknown> {
    for await (const value of this.valuesOf(key)) return value;
    throw new KeyvalError('KV_CLOSED', `the vine ended before ${describeValue(key)} had a value`);
  }
}

/**
 * Iterates over the values of one key. It is not an async generator, because a generator's `return` would wait for a
 * pending `next` that may never settle.
 */
class ValueIterator implements AsyncIterator<unknown> {
  readonly #subscription: Subscription;
  readonly #timers: VineBackend['timers'];
  readonly #ended: () => void;
  readonly #readers: (() => void)[] = [];
  #failure: Error | null = null;
  #isEnded = false;

  constructor(backend: VineBackend, key: string, ended: () => void) {
    this.#timers = backend.timers;
    this.#ended = ended;
    this.#subscription = new Subscription(backend, key, {
      wake: () => this.#wake(),
      failed: (error) => this.end(error),
    });
  }

  async next(): Promise<IteratorResult<unknown>> {
    // Yield to the event loop first, so that a loop that writes the key it is reading cannot starve network I/O.
    this.#timers.atTurnEnd(() => this.#wake());
    while (!this.#isEnded) {
      await new Promise<void>((resolve) => this.#readers.push(resolve));
      const [change] = this.#isEnded ? [] : this.#subscription.take();
      if (change !== undefined) return { done: false, value: decodeValue(change.value) };
    }
    if (this.#failure !== null) throw this.#failure;
    return DONE;
  }

  async return(): Promise<IteratorResult<unknown>> {
    this.end(null);
    return DONE;
  }

  end(failure: Error | null): void {
    this.#isEnded = true;
    this.#failure = failure;
    this.#subscription.end();
    this.#ended();
    this.#wake();
  }

  #wake(): void {
    for (const reader of this.#readers.splice(0)) reader();
  }
}
