/**
 * A connection from the liveness thread to one other node, used to report that this node's main thread has stalled. It
 * stays open so that a report needs no new login.
 */
import { parseAddress } from '../../base/address.ts';
import type { Address, Channel, ChannelHandler, Transport } from '../../base/ports.ts';
import type { Turn } from '../../base/turn.ts';
import { KeyvalError } from '../../errors.ts';
import { DecodeStatus, FrameDecoder } from '../../protocol/frame-decoder.ts';
import { FRAME_LENGTH_MAX, LOGIN_TIMEOUT_MS, PEER_CONNECT_TIMEOUT_MS } from '../../protocol/limits.ts';
import { Caller, type HelloFields } from '../../protocol/login.ts';
import { type Stall, writeStall } from '../../protocol/peer-codec.ts';
import { WriterQueue } from '../../protocol/writer-queue.ts';
import { systemCrypto, systemRandom } from '../process/random.ts';

const DIAL_AGAIN_MS = 1000;
/** Stall reports are dropped while this many bytes are waiting to be sent to the peer. */
const UNSENT_BYTES_MAX = 4096;

export interface LivenessLinkHost {
  readonly transport: Transport;
  readonly turn: Turn;
  readonly secret: Uint8Array | null;
}

export class LivenessLink {
  /** The handshake fields to send at the next login. */
  hello: HelloFields;
  readonly #host: LivenessLinkHost;
  readonly #name: string;
  readonly #address: Address | null;
  #login: Login | null = null;
  #isDialling = false;
  #isClosed = false;
  #dialledMs: number = Number.NEGATIVE_INFINITY;

  constructor(address: string, hello: HelloFields, host: LivenessLinkHost) {
    this.#name = address;
    this.#address = parseAddress(address);
    this.hello = hello;
    this.#host = host;
  }

  /** Reconnects if the connection is down, and enforces the login timeout. Call this periodically. */
  maintain(nowMs: number): void {
    if (this.#login !== null) return this.#login.check(nowMs - this.#dialledMs);
    if (this.#address === null || this.#isDialling || nowMs - this.#dialledMs < DIAL_AGAIN_MS) return;
    this.#dialledMs = nowMs;
    this.#isDialling = true;
    void this.#dial(this.#address);
  }

  async #dial(address: Address): Promise<void> {
    try {
      const opened = (channel: Channel): ChannelHandler => this.#onOpen(channel);
      await this.#host.transport.connect(address, opened, PEER_CONNECT_TIMEOUT_MS);
    } catch {
      // The next periodic check retries the connection.
    } finally {
      this.#isDialling = false;
    }
  }

  #onOpen(channel: Channel): ChannelHandler {
    const { turn, secret } = this.#host;
    const caller = new Caller(this.hello, secret, systemCrypto, systemRandom, this.#name);
    const login = new Login(channel, new WriterQueue(channel, turn), caller, () => {
      if (this.#login === login) this.#login = null;
    });
    this.#login = login;
    if (this.#isClosed) channel.destroy();
    return login;
  }

  sendStall(stall: Stall): void {
    this.#login?.sendStall(stall);
  }

  close(): void {
    this.#isClosed = true;
    this.#login?.close();
  }
}

/** Handles one connection: logs in, then sends stall reports. The peer sends nothing after the login. */
class Login implements ChannelHandler {
  readonly #channel: Channel;
  readonly #queue: WriterQueue;
  readonly #caller: Caller;
  readonly #onEnd: () => void;
  readonly #decoder: FrameDecoder = new FrameDecoder(FRAME_LENGTH_MAX);
  #isLoggedIn = false;

  constructor(channel: Channel, queue: WriterQueue, caller: Caller, onEnd: () => void) {
    this.#channel = channel;
    this.#queue = queue;
    this.#caller = caller;
    this.#onEnd = onEnd;
    caller.start(queue.frames);
  }

  received(chunk: Uint8Array): void {
    this.#decoder.push(chunk);
    for (let status = this.#decoder.next(); status !== DecodeStatus.needMore; status = this.#decoder.next()) {
      if (status === DecodeStatus.badLength || !this.#processLoginFrame()) return this.#channel.destroy();
    }
  }

  /** Processes the current frame as a login step. Returns false if the login fails or has already completed. */
  #processLoginFrame(): boolean {
    if (this.#isLoggedIn) return false;
    try {
      this.#isLoggedIn = this.#caller.received(this.#decoder, this.#queue.frames) !== null;
      return true;
    } catch (error) {
      if (error instanceof KeyvalError) return false;
      throw error;
    }
  }

  check(ageMs: number): void {
    if (!this.#isLoggedIn && ageMs > LOGIN_TIMEOUT_MS) this.#channel.destroy();
  }

  sendStall(stall: Stall): void {
    if (this.#isLoggedIn && this.#queue.queuedBytes < UNSENT_BYTES_MAX) writeStall(this.#queue.frames, stall);
  }

  drained(): void {
    this.#queue.drained();
  }

  ended(): void {
    this.#queue.close();
    this.#onEnd();
  }

  close(): void {
    this.#channel.end();
  }
}
