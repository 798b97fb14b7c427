/**
 * Buffers the changes that one listener or iterator has not received yet. Only the newest change of each key is
 * retained, and it is dropped if it equals the last value delivered (V19).
 */
import type { Change } from '../core/ports.ts';
import type { Unwatch, VineBackend } from './backend.ts';
import { isReserved } from './keys.ts';
import { isSameValue } from './values.ts';

export interface Subscriber {
  /**
   * Signals that `take` may return changes. This method and `failed` are always called asynchronously, never while the
   * gossip member is updating its state.
   */
  wake(): void;
  failed(error: Error): void;
}

export class Subscription {
  readonly #timers: VineBackend['timers'];
  readonly #subscriber: Subscriber;
  readonly #unwatch: Unwatch;
  readonly #delivered = new Map<string, Uint8Array>();
  #pending = new Map<string, Change>();
  #isDue = false;
  #isEnded = false;

  /** @param key The key to watch, or null to watch all keys. */
  constructor({ map, timers }: VineBackend, key: string | null, subscriber: Subscriber) {
    this.#timers = timers;
    this.#subscriber = subscriber;
    this.#unwatch = map.watch(
      key,
      (change) => this.#onChange(change),
      (error) => this.#later(() => subscriber.failed(error)),
    );
  }

  take(): Change[] {
    const changes = [...this.#pending.values()].filter(
      ({ key, value }) => !isSameValue(value, this.#delivered.get(key) ?? null),
    );
    this.#pending = new Map();
    for (const { key, value } of changes) {
      if (value === null) this.#delivered.delete(key);
      else this.#delivered.set(key, value);
    }
    return changes;
  }

  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#unwatch();
  }

  #onChange(change: Change): void {
    if (isReserved(change.key)) return;
    this.#pending.set(change.key, change);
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
