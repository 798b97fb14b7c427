/**
 * Performs the server side of the WebSocket handshake. An upgraded connection is detached from the HTTP server and
 * handled like any other client connection.
 */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import type { WebSocketServer } from 'ws';
import type { Channel, ChannelHandler } from '../../../base/ports.ts';
import type { KeyvalError } from '../../../errors.ts';
import type { HttpConnection } from '../../http/http-connections.ts';
import { SUBPROTOCOL, WebSocketChannel, WS_OPTIONS } from './channel.ts';
import { loadWs } from './library.ts';

/**
 * The interval between WebSocket pings, which keep proxies from closing idle connections (typically after 30 to 60 s).
 * The node sends the pings because a client's event loop may be blocked, and for the same reason a missing pong is not
 * an error.
 */
export const PING_INTERVAL_MS = 5000;

export interface WebSocketOwner {
  /** Returns the reason to reject the upgrade, or null to allow it. */
  rejectionOf(connection: HttpConnection, headers: IncomingHttpHeaders): KeyvalError | null;
  accept(channel: Channel): ChannelHandler;
}

export class WebSocketUpgrades {
  readonly #owner: WebSocketOwner;
  #server: WebSocketServer | null = null;

  constructor(owner: WebSocketOwner) {
    this.#owner = owner;
  }

  /** Replies to an upgrade request for any path. `head` holds the bytes that arrived after the request. */
  upgrade(connection: HttpConnection, request: IncomingMessage, head: Buffer): void {
    const { socket, info } = connection;
    const rejection = this.#owner.rejectionOf(connection, request.headers);
    if (rejection !== null) {
      socket.resume();
      return connection.reject('403 Forbidden', rejection.code, rejection.message);
    }
    this.#server ??= createServer();
    this.#server.handleUpgrade(request, socket, head, (webSocket) => {
      connection.all.release(connection);
      const channel = new WebSocketChannel(webSocket, socket, (opened) => this.#owner.accept(opened));
      channel.certificateName = info.certificateName;
      channel.tlsFault = info.tlsFault ?? null;
      const pings = setInterval(() => channel.ping(), PING_INTERVAL_MS).unref();
      socket.once('close', () => clearInterval(pings));
    });
  }
}

function createServer(): WebSocketServer {
  return new (loadWs().WebSocketServer)({
    ...WS_OPTIONS,
    noServer: true,
    clientTracking: false,
    handleProtocols: (offered) => offered.has(SUBPROTOCOL) && SUBPROTOCOL,
  });
}

/** Returns true if an upgrade request asks for WebSocket, as opposed to the `h2c` of `curl --http2`, for example. */
export function offersWebSocket({ headers }: IncomingMessage): boolean {
  return headers.upgrade?.toLowerCase() === 'websocket';
}
