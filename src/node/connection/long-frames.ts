/**
 * Limits how many clients send a *long frame* concurrently, which is a transaction above the usual frame limit. The node
 * stops reading from the others, so they need no more memory than a connection with an ordinary frame.
 */

/** Each long frame takes up to 8 MiB, so together they fit the smallest reserve for buffers. */
export const LONG_FRAMES_MAX = 4;
/** A client can send this much of a long frame before it queues, so that a mere header delays no other client. */
export const UNQUEUED_BYTES_MAX: number = 512 * 1024;
/** The time within which a client must finish its long frame while others are waiting. */
export const CONTENDED_FRAME_MS = 3000;

export interface LongFrameSender {
  onLongFrameAdmitted(): void;
}

export class LongFrames {
  readonly #admitted: Set<LongFrameSender> = new Set();
  readonly #waiting: Set<LongFrameSender> = new Set();
  readonly #defer: (run: () => void) => void;

  constructor(defer: (run: () => void) => void) {
    this.#defer = defer;
  }

  get isContended(): boolean {
    return this.#waiting.size > 0;
  }

  /** Returns true if the sender may continue immediately. Otherwise, it is notified later. */
  join(sender: LongFrameSender): boolean {
    const isAdmitted = this.#admitted.size < LONG_FRAMES_MAX;
    (isAdmitted ? this.#admitted : this.#waiting).add(sender);
    return isAdmitted;
  }

  /** Removes a sender whose frame is complete or whose connection has closed, and admits the next. */
  leave(sender: LongFrameSender): void {
    this.#waiting.delete(sender);
    const [next] = this.#waiting;
    if (!this.#admitted.delete(sender) || next === undefined) return;
    this.#waiting.delete(next);
    this.#admitted.add(next);
    this.#defer(() => next.onLongFrameAdmitted());
  }
}
