/**
 * Performs the client side of the WebSocket handshake on a socket that is already connected and, with TLS, verified.
 */
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { Channel, ChannelHandler } from '../../../base/ports.ts';
import { KeyvalError } from '../../../errors.ts';
import { SUBPROTOCOL, WebSocketChannel, WS_OPTIONS } from './channel.ts';
import { loadWs } from './library.ts';

const REJECTION_CHARACTERS_MAX = 4096;

/**
 * Upgrades `socket` to a WebSocket for `url`. Redirects are not followed. If this fails, the caller must destroy the
 * socket.
 * @throws KeyvalError KV_TLS or KV_FORBIDDEN if a node rejects the upgrade; Error for any other failure
 */
export function upgradeToWebSocket(
  socket: Socket,
  url: string,
  handlerOf: (channel: Channel) => ChannelHandler,
): Promise<Channel> {
  return new Promise((resolve, reject) => {
    const webSocket = new (loadWs().WebSocket)(url, SUBPROTOCOL, { ...WS_OPTIONS, createConnection: () => socket });
    webSocket.on('error', (cause) => reject(new Error(`the WebSocket handshake failed: ${cause.message}`, { cause })));
    webSocket.once('unexpected-response', (_, response) => {
      void readStart(response).then((body) => reject(nodeRejectionIn(body) ?? unexpectedStatus(response)));
    });
    webSocket.once('open', () => resolve(new WebSocketChannel(webSocket, socket, handlerOf)));
  });
}

function readStart(response: IncomingMessage): Promise<string> {
  return new Promise((resolve) => {
    let body = '';
    response.setEncoding('utf8').on('data', (text: string) => {
      body += text;
      if (body.length > REJECTION_CHARACTERS_MAX) response.destroy();
    });
    response.on('error', () => resolve(body)).on('close', () => resolve(body));
  });
}

function nodeRejectionIn(body: string): KeyvalError | null {
  try {
    const { code, message } = JSON.parse(body);
    return code === 'KV_TLS' || code === 'KV_FORBIDDEN' ? new KeyvalError(code, String(message)) : null;
  } catch {
    return null;
  }
}

function unexpectedStatus({ statusCode = 0 }: IncomingMessage): Error {
  const fix =
    statusCode >= 500
      ? 'check that the proxy can reach a node'
      : 'check the path, that the proxy forwards the Upgrade and Connection headers, that the node supports WebSocket, and that the URL starts with wss:// if the port uses TLS';
  return new Error(`expected HTTP status 101 for the WebSocket handshake, got ${statusCode}; ${fix}`);
}
