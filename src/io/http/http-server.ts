/**
 * Runs the built-in HTTP server of Node.js on sockets passed in by the acceptor. Pipelined requests on a connection are
 * handled one at a time.
 */
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { KeyvalError } from '../../errors.ts';
import type { HttpConnectionInfo } from '../net/acceptor.ts';
import { offersWebSocket, type WebSocketOwner, WebSocketUpgrades } from '../net/web-socket/server.ts';
import { type HttpConnection, HttpConnections, type HttpLimits } from './http-connections.ts';
import { HttpExchange } from './http-exchange.ts';

const HEAD_BYTES_MAX: number = 16 * 1024;
const PIPELINED_MAX = 64;
const CLOSE_POLL_MS = 5;
/**
 * How long a closing server still serves one more request on each idle connection. A request that crosses the close of
 * its connection gets no response, so its sender cannot know whether it took effect. In this time, a busy proxy uses
 * up its pooled connections, each of which ends with `Connection: close`.
 */
const DRAIN_MS = 250;

export class HttpServer {
  readonly #connections: HttpConnections;
  readonly #serve: (exchange: HttpExchange) => void;
  readonly #upgrades: WebSocketUpgrades;
  #server: Server | null = null;
  #isClosed = false;

  constructor(limits: HttpLimits, serve: (exchange: HttpExchange) => void, webSockets: WebSocketOwner) {
    this.#upgrades = new WebSocketUpgrades(webSockets);
    this.#connections = new HttpConnections(limits);
    this.#serve = serve;
  }

  get connections(): Iterable<HttpConnection> {
    return this.#connections;
  }

  accept(socket: Socket, info: HttpConnectionInfo): void {
    if (this.#isClosed || socket.destroyed) return void socket.destroy();
    const connection = this.#connections.add(socket, info);
    connection.isLast = this.#connections.isClosing;
    // Node.js calls `destroySoon` after the last response. Replace it with a graceful close.
    socket.destroySoon = (): void => connection.end();
    this.#server ??= this.#create();
    this.#server.emit('connection', socket);
    socket.resume();
  }

  /**
   * Creates the Node.js server. Its built-in timeouts apply only if it listens on a port itself, so `HttpConnections`
   * enforces the timeouts instead.
   */
  #create(): Server {
    // A static import of node:http would also load its WebSocket client, which slows down every node startup.
    const { createServer } = process.getBuiltinModule('node:http');
    const request = this.#onRequest.bind(this);
    return createServer(
      {
        shouldUpgradeCallback: offersWebSocket,
        maxHeaderSize: HEAD_BYTES_MAX,
        keepAliveTimeout: 0,
        requireHostHeader: false,
        insecureHTTPParser: false,
      },
      request,
    )
      .on('checkContinue', request)
      .on('checkExpectation', request)
      .on('upgrade', (upgrade, _, head) => this.#onUpgrade(upgrade, head))
      .on('clientError', (error, socket) => this.#onClientError(error, socket as Socket));
  }

  #onRequest(request: IncomingMessage, response: ServerResponse): void {
    const connection = this.#connections.of(request.socket);
    if (connection === undefined) return;
    connection.requests += 1;
    connection.framesIn += 1;
    if (connection.requests > PIPELINED_MAX) return void connection.socket.destroy();
    if (response.socket !== null) this.#startExchange(connection, request, response);
    else response.once('socket', () => setImmediate(() => this.#startExchange(connection, request, response)));
  }

  #onUpgrade(request: IncomingMessage, head: Buffer): void {
    const connection = this.#connections.of(request.socket);
    // Reject the upgrade if a pipelined request is pending, because its response would corrupt the WebSocket stream.
    if (connection?.requests !== 0 || this.#connections.isClosing) return void request.socket.destroy();
    this.#upgrades.upgrade(connection, request, head);
  }

  #startExchange(connection: HttpConnection, request: IncomingMessage, response: ServerResponse): void {
    if (connection.isClosed) return;
    connection.enter('work');
    response.on('finish', () => {
      connection.requests -= 1;
      if (connection.isLast) connection.end();
      else connection.enter('idle');
    });
    this.#serve(new HttpExchange(connection, request, response));
  }

  #onClientError({ code, message }: NodeJS.ErrnoException, socket: Socket): void {
    const connection = this.#connections.of(socket);
    if (connection === undefined || !code?.startsWith('HPE_')) return void socket.destroy();
    const text = `the request is not valid HTTP/1.1, or its body does not match Content-Length: ${message}`;
    // An earlier request is still being processed and may take effect. Do not send an error now, because the client
    // would mistake it for the response to that request.
    if (connection.phase === 'work' || connection.phase === 'response') {
      connection.isLast = true;
      connection.parseError = new KeyvalError('KV_BAD_REQUEST', text);
      connection.abort();
    } else if (code === 'HPE_HEADER_OVERFLOW') {
      const limit = `the URL and headers of the request exceed the limit of ${HEAD_BYTES_MAX} bytes`;
      connection.reject('431 Request Header Fields Too Large', 'KV_TOO_LARGE', limit);
    } else connection.reject('400 Bad Request', 'KV_BAD_REQUEST', text);
  }

  /** Aborts requests that are waiting, gives the remaining requests `graceMs` to finish, and closes all connections. */
  async close(graceMs: number): Promise<void> {
    const connections = this.#connections;
    connections.isClosing = true;
    for (const connection of connections) {
      connection.isLast = true;
      connection.abort();
    }
    const mustWait = (ms: number): boolean =>
      [...connections].some(({ requests, isClosed }) => !isClosed && (requests > 0 || ms < DRAIN_MS));
    for (let ms = 0; ms < graceMs && mustWait(ms); ms += CLOSE_POLL_MS) await delay(CLOSE_POLL_MS);
    this.#isClosed = true;
    for (const { socket } of connections) socket.destroy();
  }
}
