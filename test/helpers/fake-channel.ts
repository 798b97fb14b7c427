/**
 * A channel that accepts writes immediately or holds them until `drain`. Held bytes are read only when it drains, so a
 * test notices if the writer has changed them in the meantime.
 */
import type { Channel, ChannelHandler } from '../../src/base/ports.ts';

export class FakeChannel implements Channel {
  readonly remoteAddress = 'fake:1';
  /** Is called when the held bytes have been sent. */
  handler: Pick<ChannelHandler, 'drained'> | null = null;
  /** Whether the next write is held. */
  holds = false;
  paused = false;
  ended = false;
  destroyed = false;
  /** Number of writes so far. */
  writes = 0;
  readonly #sent: Uint8Array[] = [];
  #held: Uint8Array[] = [];

  write(bytes: Uint8Array): boolean {
    this.writes += 1;
    if (this.holds || this.#held.length > 0) this.#held.push(bytes);
    else this.#sent.push(bytes.slice());
    return this.#held.length === 0;
  }

  /** Sends the held bytes and notifies the writer. */
  drain(): void {
    if (this.#held.length === 0) return;
    for (const bytes of this.#held) this.#sent.push(bytes.slice());
    this.#held = [];
    this.handler?.drained();
  }

  /** Drains repeatedly, until this many bytes have been sent or nothing is held. */
  drainBytes(bytes: number): void {
    const until = this.sentBytes + bytes;
    while (this.#held.length > 0 && this.sentBytes < until) this.drain();
  }

  get sentBytes(): number {
    return this.#sent.reduce((sum, { length }) => sum + length, 0);
  }

  get holding(): boolean {
    return this.#held.length > 0;
  }

  /** All bytes that have been sent. */
  get sent(): Uint8Array {
    return new Uint8Array(Buffer.concat(this.#sent));
  }

  pause(): void {
    this.paused = true;
  }

  resume(): void {
    this.paused = false;
  }

  end(): void {
    this.ended = true;
  }

  destroy(): void {
    this.destroyed = true;
  }
}
