/**
 * Decides whether a node accepts a WebSocket upgrade, using the same TLS, `Host` and `Origin` checks as for HTTP. The
 * client authenticates afterwards, over the binary protocol.
 */
import type { Channel, ChannelHandler } from '../base/ports.ts';
import { KeyvalError } from '../errors.ts';
import type { HttpConnection } from '../io/http/http-connections.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';
import type { Node } from '../node/node.ts';
import type { HttpSettings } from './browsers.ts';
import { BrowserGuard } from './browsers.ts';

type Headers = HttpExchange['headers'];

export class WebSocketGate {
  readonly #node: Node;
  readonly #browsers: BrowserGuard;

  constructor(node: Node, settings: HttpSettings) {
    this.#node = node;
    // The dashboard opens no WebSocket, so the exception for its requests does not apply.
    this.#browsers = new BrowserGuard({ ...settings, ui: false }, node.context.settings.address);
  }

  /** Logs and returns the reason to reject the upgrade, or returns null to allow it. */
  rejectionOf(connection: HttpConnection, headers: Headers): KeyvalError | null {
    try {
      if (connection.info.isPlainRejected)
        throw new KeyvalError('KV_TLS', 'this node accepts only TLS connections (--tls require); connect with wss://');
      // Version 8 of the WebSocket protocol has another name for the header.
      const origin = headers.origin ?? (headers['sec-websocket-origin'] as string | undefined);
      this.#browsers.check({ headers: { ...headers, origin }, connection, answerHeaders: [] });
      return null;
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      this.#node.refusedOverHttp(connection.remoteAddress, error);
      return error;
    }
  }

  accept(channel: Channel): ChannelHandler {
    return this.#node.accept(channel);
  }
}
