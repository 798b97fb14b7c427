/**
 * A fake network channel for the fuzzer. It accepts all writes without backpressure and buffers them for inspection.
 */
import type { Channel, ChannelHandler } from '../../../src/base/ports.ts';

export class RecordingChannel implements Channel {
  readonly remoteAddress = '127.0.0.9:1';
  handler: ChannelHandler | null = null;
  ending = false;
  closed = false;
  readonly #sent: Uint8Array[] = [];

  write(bytes: Uint8Array): boolean {
    this.#sent.push(bytes.slice());
    return true;
  }

  /** Passes a chunk to the handler and then overwrites it, because a real socket reuses its buffer. */
  receive(bytes: Uint8Array): void {
    if (this.closed) return;
    const chunk = bytes.slice();
    this.handler?.received(chunk);
    chunk.fill(0xa5);
  }

  /** Returns the chunks that were written since the last call. */
  take(): Uint8Array[] {
    return this.#sent.splice(0);
  }

  pause(): void {}

  resume(): void {}

  end(): void {
    this.ending = true;
  }

  destroy(): void {
    this.ending = true;
    this.close();
  }

  /** Simulates that the remote side closes the connection. */
  close(): void {
    if (this.closed) return;
    this.closed = true;
    this.handler?.ended(null);
  }
}
