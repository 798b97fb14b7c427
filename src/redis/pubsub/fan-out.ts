/** Delivers messages in short slices, so that many subscribers or slow patterns cannot stall the node. */
import type { Clock, Timers } from '../../base/ports.ts';

/** The time and the output after which deliveries continue in the next event-loop turn. */
const SLICE = { ms: 5, bytes: 4 * 1024 * 1024 } as const;

/** The delivery of one message. Each step yields the number of bytes that it has sent. */
export type Delivery = IterableIterator<number, void, undefined>;

export class FanOut {
  readonly #ports: { readonly clock: Clock; readonly timers: Timers };
  /** The unfinished deliveries in round-robin order, with the functions that report their end. */
  readonly #queue: Map<Delivery, () => void> = new Map();
  /** The time and bytes that deliveries may still use in this event-loop turn, or null if none has run in it. */
  #left: { ms: number; bytes: number } | null = null;

  constructor(ports: { readonly clock: Clock; readonly timers: Timers }) {
    this.#ports = ports;
  }

  /** Runs a delivery, and returns a promise unless it has already ended. */
  run(delivery: Delivery): Promise<void> | undefined {
    if (this.#queue.size === 0 && this.#advance(delivery)) return undefined;
    return new Promise((resolve) => this.#queue.set(delivery, resolve));
  }

  /** Returns true if the delivery has ended within the slice. */
  #advance(delivery: Delivery): boolean {
    const { clock, timers } = this.#ports;
    if (this.#left === null) timers.atTurnEnd(() => this.#onTurnEnd());
    this.#left ??= { ...SLICE };
    const left = this.#left;
    const endMs = clock.monotonicMs() + left.ms;
    while (left.ms > 0 && left.bytes > 0) {
      const step = delivery.next();
      left.ms = endMs - clock.monotonicMs();
      if (step.done) return true;
      left.bytes -= step.value;
    }
    return false;
  }

  #onTurnEnd(): void {
    this.#left = null;
    for (const [delivery, resolve] of this.#queue) {
      this.#queue.delete(delivery);
      if (!this.#advance(delivery)) return void this.#queue.set(delivery, resolve);
      resolve();
    }
  }
}
