/**
 * Adapts a WebSocket to the `Channel` interface. The payloads of its binary messages form the same byte stream as a TCP
 * connection, so a message may hold several keyval frames or part of one. Backpressure and closing are handled by the
 * underlying socket.
 */
import type { Socket } from 'node:net';
import type { WebSocket } from 'ws';
import type { Channel, ChannelHandler } from '../../../base/ports.ts';
import { chunksTo, SocketChannel } from '../socket-channel.ts';

export const SUBPROTOCOL = 'keyval';
/**
 * The maximum size of a WebSocket message. `ws` buffers a message until it is complete, so this bounds the memory that
 * an unauthenticated connection can use.
 */
export const MESSAGE_BYTES_MAX: number = 64 * 1024;

/** The options passed to the `ws` package by both the client and the server. */
export const WS_OPTIONS: Readonly<Record<string, number | boolean>> = {
  maxPayload: MESSAGE_BYTES_MAX,
  // Limit the number of buffered fragments, because each has a large memory overhead.
  maxFragments: 1024,
  maxBufferedChunks: 4096,
  perMessageDeflate: false,
  autoPong: false,
  closeTimeout: 5000,
};

const NORMAL_CLOSURE = 1000;
const UNSUPPORTED_DATA = 1003;

const NO_HANDLER: ChannelHandler = { received: () => undefined, drained: () => undefined, ended: () => undefined };

export class WebSocketChannel extends SocketChannel {
  readonly #webSocket: WebSocket;
  #isPongInFlight = false;
  /** The payload of the latest ping that arrived while a pong was in flight. */
  #unansweredPing: Buffer | null = null;

  /** Wraps an open WebSocket. `socket` is its underlying TCP or TLS socket. */
  constructor(webSocket: WebSocket, socket: Socket, handlerOf: (channel: Channel) => ChannelHandler) {
    // The real handler may use the channel immediately, so it is created after the fields of this class.
    super(socket, () => NO_HANDLER);
    this.#webSocket = webSocket;
    this.handler = handlerOf(this);
    const deliver = chunksTo(this.handler);
    webSocket.on('message', (message: Buffer, isBinary) => {
      if (!isBinary) webSocket.close(UNSUPPORTED_DATA, 'keyval accepts only binary messages');
      else if (webSocket.readyState === webSocket.OPEN && !socket.destroyed) deliver(message);
    });
    webSocket.on('ping', (payload) => this.#onPing(payload));
    // After a protocol error `ws` sends a close frame with the reason and closes the socket.
    webSocket.on('error', (error) => {
      this.failure = error;
    });
  }

  protected override send(bytes: Uint8Array): void {
    const webSocket = this.#webSocket;
    if (webSocket.readyState !== webSocket.OPEN) return;
    let rest = bytes;
    for (; rest.length > MESSAGE_BYTES_MAX; rest = rest.subarray(MESSAGE_BYTES_MAX))
      webSocket.send(rest.subarray(0, MESSAGE_BYTES_MAX));
    webSocket.send(rest, this.onWritten);
  }

  /**
   * Sends a ping to keep proxies from closing an idle connection. Does nothing if data is already waiting to be sent.
   */
  ping(): void {
    const webSocket = this.#webSocket;
    if (webSocket.readyState === webSocket.OPEN && webSocket.bufferedAmount === 0)
      webSocket.ping(undefined, undefined, this.onWritten);
  }

  /**
   * Replies to a ping. If pings pile up, for example while the process is paused, only the first and the last get a
   * pong (RFC 6455 §5.5.3).
   */
  #onPing(payload: Buffer): void {
    if (this.#isPongInFlight) {
      this.#unansweredPing = payload;
      return;
    }
    this.#isPongInFlight = true;
    this.#webSocket.pong(payload, undefined, () => this.#onPongWritten());
  }

  #onPongWritten(): void {
    const payload = this.#unansweredPing;
    this.#isPongInFlight = false;
    this.#unansweredPing = null;
    // The pong may have been the last buffered data, so check whether the handler can resume writing.
    this.onWritten();
    if (payload !== null) this.#onPing(payload);
  }

  override pause(): void {
    this.#webSocket.pause();
  }

  override resume(): void {
    this.#webSocket.resume();
  }

  /** Sends a close frame and ends the socket without waiting for the other side's close frame. */
  override end(): void {
    this.#webSocket.close(NORMAL_CLOSURE);
    super.end();
  }
}
