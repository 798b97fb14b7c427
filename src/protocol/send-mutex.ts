/**
 * A FIFO mutex for sending on a connection. A sender that needs several writes for one frame holds the mutex
 * throughout, so that no other frame is interleaved with it.
 */
export class SendMutex {
  #held = false;
  readonly #waiting: (() => void)[] = [];

  get held(): boolean {
    return this.#held;
  }

  /** Resolves when the caller holds the mutex. */
  acquire(): Promise<void> {
    if (!this.#held) {
      this.#held = true;
      return Promise.resolve();
    }
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** Releases the mutex and passes it to the next waiter, if there is one. */
  release(): void {
    const next = this.#waiting.shift();
    if (next === undefined) this.#held = false;
    else next();
  }
}
