/** What one listener or iterator has yet to hear: of each key the newest change, unless it repeats the last one heard (V19). */
import type { Change } from '../core/ports.ts';
import type { Unwatch, VineBackend } from './backend.ts';
import { isReserved } from './keys.ts';
import { isSameValue } from './values.ts';

export interface Subscriber {
  /** There may be something to take. Both are called in a turn of their own, never from within the member. */
  wake(): void;
  failed(error: Error): void;
}

export class Subscription {
  readonly #timers: VineBackend['timers'];
  readonly #subscriber: Subscriber;
  readonly #unwatch: Unwatch;
  readonly #heard = new Map<string, Uint8Array>();
  #waiting = new Map<string, Change>();
  #isDue = false;
  #isEnded = false;

  /** A `key` of null: every key. */
  constructor({ map, timers }: VineBackend, key: string | null, subscriber: Subscriber) {
    this.#timers = timers;
    this.#subscriber = subscriber;
    this.#unwatch = map.watch(
      key,
      (change) => this.#note(change),
      (error) => this.#later(() => subscriber.failed(error)),
    );
  }

  take(): Change[] {
    const changes = [...this.#waiting.values()].filter(
      ({ key, value }) => !isSameValue(value, this.#heard.get(key) ?? null),
    );
    this.#waiting = new Map();
    for (const { key, value } of changes) {
      if (value === null) this.#heard.delete(key);
      else this.#heard.set(key, value);
    }
    return changes;
  }

  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#unwatch();
  }

  #note(change: Change): void {
    if (isReserved(change.key)) return;
    this.#waiting.set(change.key, change);
    if (this.#isDue) return;
    this.#isDue = true;
    this.#later(() => {
      this.#isDue = false;
      this.#subscriber.wake();
    });
  }

  #later(run: () => void): void {
    this.#timers.atTurnEnd(() => {
      if (!this.#isEnded) run();
    });
  }
}
