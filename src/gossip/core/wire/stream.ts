/**
 * One TCP connection between two gossip members. After a handshake message in each direction, it carries messages with
 * a u32 length prefix, encrypted if a secret is configured.
 */
import { readU32 } from '../../../base/bytes.ts';
import type { Channel, ChannelHandler } from '../../../base/ports.ts';
import { type GossipContext, randomId } from '../context.ts';
import { concatBytes, decode, encode, type Layout, u32 } from './fields.ts';
import { GREETING_BYTES, type Handshake, type Keys, Kind, type VerifiedGreeting } from './handshake.ts';

/** Reading from the socket pauses when this many bytes are buffered beyond what the current read needs. */
const UNREAD_BYTES_MAX = 64 * 1024;

/** An expected failure of the connection or the peer, as opposed to a bug in this process. */
export class StreamError extends Error {}

/** A `catch` handler that returns null for a `StreamError` and rethrows any other error. */
export function ignoreStreamError(error: unknown): null {
  if (error instanceof StreamError) return null;
  throw error;
}

export class Stream implements ChannelHandler {
  /** The peer's incarnation (the random ID of its current process). 0 until the handshake completes. */
  id = 0;
  /** The address that this side dialed, or null if this side accepted the connection. */
  calledAt: string | null = null;
  /**
   * The maximum size of an incoming message. It stays small until the peer proves that it has the session key, because
   * its handshake message could be a replay.
   */
  bytesMax = 32;
  /** The timeout for each individual wait on the peer, in milliseconds. */
  timeoutMs = 10_000;
  /** The reason why the connection closed, or null while it is open. */
  failure: string | null = null;
  readonly #context: GossipContext;
  readonly #handshake: Handshake;
  readonly #channel: Channel;
  readonly #onClosed: (stream: Stream) => void;
  #keys: Keys = null;
  #sentCount = 0;
  #receivedCount = 0;
  #chunks: Uint8Array[] = [];
  #unread = 0;
  #wanted = 0;
  #isPaused = false;
  #isDrained = true;
  #waiters: (() => void)[] = [];

  constructor(context: GossipContext, handshake: Handshake, channel: Channel, onClosed: (stream: Stream) => void) {
    this.#context = context;
    this.#handshake = handshake;
    this.#channel = channel;
    this.#onClosed = onClosed;
  }

  async greet(address: string): Promise<void> {
    const nonce = randomId(this.#context.ports.random);
    this.calledAt = address;
    this.#write(this.#handshake.greeting(Kind.hello, nonce));
    const challenge = await this.#greeting(Kind.challenge);
    if (challenge.nonce !== nonce) throw this.#fail('the handshake reply has the wrong nonce and may be a replay');
    this.#keys = this.#handshake.keys(challenge, true);
  }

  async acceptGreeting(): Promise<void> {
    const hello = await this.#greeting(Kind.hello);
    const cookie = randomId(this.#context.ports.random);
    this.#keys = this.#handshake.keys({ ...hello, cookie }, false);
    this.#write(this.#handshake.greeting(Kind.challenge, hello.nonce, cookie, hello.secretIndex));
  }

  send<T>(layout: Layout<T>, message: T): void {
    this.#sentCount += 1;
    const sealed = this.#handshake.seal(this.#keys, this.#sentCount, encode(layout, message));
    this.#write(concatBytes([encode(u32, sealed.length), sealed]));
  }

  /**
   * Reads and decodes the next message. Calls must not overlap.
   * @throws StreamError if the connection closes or times out, or if the message is invalid.
   */
  async receive<T>(layout: Layout<T>): Promise<T> {
    const length = readU32(await this.#read(4), 0);
    this.#receivedCount += 1;
    const plain =
      length > this.bytesMax ? null : this.#handshake.open(this.#keys, this.#receivedCount, await this.#read(length));
    const message = plain && decode(layout, plain);
    if (message !== null) return message;
    this.#context.recordRejection('a message is damaged, replayed or too large', this.#channel.remoteAddress);
    throw this.#fail('received a corrupt, replayed or oversized message');
  }

  /** Resolves when the socket's write buffer has drained or the connection has closed. */
  flushed(): Promise<void> {
    return this.#until(() => this.#isDrained || this.failure !== null);
  }

  /** Sends a message and returns the message of the same type that the peer sends concurrently. */
  async swap<T>(layout: Layout<T>, message: T): Promise<T> {
    this.send(layout, message);
    const theirs = await this.receive(layout);
    await this.flushed();
    return theirs;
  }

  /** Closes the connection gracefully, after everything already sent has been delivered. */
  async end(): Promise<void> {
    if (this.failure === null) this.#channel.end();
    await this.#until(() => this.failure !== null);
  }

  close(): void {
    this.#fail('the connection was closed');
  }

  received(chunk: Uint8Array): void {
    if (this.failure !== null) return;
    this.#chunks.push(new Uint8Array(chunk));
    this.#unread += chunk.length;
    this.#throttle();
    if (this.#unread >= this.#wanted) this.#wake();
  }

  drained(): void {
    this.#isDrained = true;
    this.#wake();
  }

  /** Handles the closing of the socket. Data that has already been received can still be read. */
  ended(error: Error | null): void {
    this.failure ??= error?.message ?? 'the peer closed the connection';
    this.#onClosed(this);
    this.#wake();
  }

  async #greeting(kind: number): Promise<VerifiedGreeting> {
    const greeting = this.#handshake.read(await this.#read(GREETING_BYTES), kind, this.#channel.remoteAddress);
    if (greeting === null) throw this.#fail('the peer sent an invalid gossip handshake');
    this.id = greeting.id;
    return greeting;
  }

  #write(bytes: Uint8Array): void {
    if (this.failure !== null) return;
    this.#context.counts.bytesSent += bytes.length;
    if (!this.#channel.write(bytes)) this.#isDrained = false;
  }

  async #read(count: number): Promise<Uint8Array> {
    this.#wanted = count;
    this.#throttle();
    await this.#until(() => this.#unread >= count);
    if (this.#context.isStopped) throw this.#fail('this gossip member has shut down');
    const all = this.#chunks.length === 1 ? (this.#chunks[0] as Uint8Array) : concatBytes(this.#chunks);
    this.#chunks = all.length > count ? [all.subarray(count)] : [];
    this.#unread -= count;
    this.#wanted = 0;
    return all.subarray(0, count);
  }

  #throttle(): void {
    const isFull = this.#unread > this.#wanted + UNREAD_BYTES_MAX;
    if (isFull === this.#isPaused || this.failure !== null) return;
    this.#isPaused = isFull;
    if (isFull) this.#channel.pause();
    else this.#channel.resume();
  }

  async #until(isDone: () => boolean): Promise<void> {
    if (isDone()) return;
    const timer = this.#context.after(this.timeoutMs, () =>
      this.#fail(`the peer did not respond within ${this.timeoutMs} ms`),
    );
    while (!isDone() && this.failure === null) await new Promise<void>((resolve) => this.#waiters.push(resolve));
    timer.cancel();
    if (!isDone()) throw new StreamError(this.failure as string);
  }

  #wake(): void {
    for (const wake of this.#waiters.splice(0)) wake();
  }

  #fail(why: string): StreamError {
    if (this.failure === null) {
      this.failure = why;
      this.#channel.destroy();
      this.ended(null);
    }
    return new StreamError(why);
  }
}
