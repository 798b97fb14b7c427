/**
 * Protects the HTTP API from malicious web pages. Checks the Host, Origin and Sec-Fetch-Site headers to block DNS
 * rebinding and cross-site requests from forms, scripts or images.
 */

import { parseAddress } from '../base/address.ts';
import type { Channel, ChannelHandler } from '../base/ports.ts';
import { formatKey } from '../client/input/key-in-errors.ts';
import { KeyvalError } from '../errors.ts';
import type { HttpConnection } from '../io/http/http-connections.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';
import type { Node } from '../node/node.ts';

/** The validated node options for the HTTP API. */
export interface HttpSettings {
  readonly hosts: readonly string[];
  readonly origins: readonly string[];
  readonly prefixDelete: 'path' | 'explicit';
  readonly ui: boolean;
}

/** Matches a Host header that is an IP address. Such hosts are always allowed, because DNS rebinding needs a name. */
const IP_ADDRESS = /^(?:\d+\.\d+\.\d+\.\d+|\[[0-9a-f:.]+\])(?::\d+)?$/i;
const EXPOSED = 'ETag, X-TTL, X-Age-Ms, X-Value-Type, Link, Location, Retry-After';
const ALLOWED =
  'Authorization, Content-Type, If-Match, If-None-Match, X-TTL, Fencing-Token, Fencing-Key, Lock-Session, Last-Event-ID';

export class BrowserGuard {
  readonly #hosts: ReadonlySet<string | undefined>;
  readonly #origins: readonly string[];
  readonly #servesDashboard: boolean;

  constructor({ hosts, origins, ui }: HttpSettings, ownAddress: string) {
    this.#servesDashboard = ui;
    this.#hosts = new Set(['localhost', parseAddress(ownAddress)?.host.toLowerCase(), ...hosts]);
    this.#origins = origins;
  }

  /**
   * Validates the request's host and origin, and adds the CORS response headers for an allowed origin.
   * @throws KeyvalError KV_FORBIDDEN if the host or the origin is not allowed.
   */
  check(exchange: Pick<HttpExchange, 'headers' | 'connection' | 'responseHeaders'>): void {
    this.checkHost(exchange);
    const { headers, responseHeaders } = exchange;
    const { origin } = headers;
    if (origin === undefined) {
      const site = headers['sec-fetch-site'];
      if (site !== 'cross-site' && site !== 'same-site') return;
      throw forbidden(
        'cross-site requests without an Origin header, such as links and embedded content, are not allowed',
      );
    }
    if (this.#servesDashboard && isFromDashboard(headers)) return;
    if (!this.#origins.includes(origin))
      throw forbidden(
        `requests from the origin ${formatKey(origin)} are not allowed; add the origin to --http-origins`,
      );
    responseHeaders.push('Access-Control-Allow-Origin', origin, 'Access-Control-Expose-Headers', EXPOSED);
  }

  /** @throws KeyvalError KV_FORBIDDEN if the host is not allowed. */
  checkHost({ headers: { host }, connection }: Pick<HttpExchange, 'headers' | 'connection'>): void {
    // TLS connections need no host check, because the browser has verified the name against the node's certificate.
    if (host !== undefined && !connection.info.isTls && !this.#isAllowedHost(host))
      throw forbidden(`the host ${formatKey(host)} is not allowed on this node; add the name to --http-hosts`);
  }

  #isAllowedHost(host: string): boolean {
    return IP_ADDRESS.test(host) || this.#hosts.has(host.replace(/\.?(?::\d+)?$/, '').toLowerCase());
  }
}

/**
 * Returns true if a script of the node's own origin sent the request. A page of another origin cannot set
 * X-Requested-With, because the response to its preflight request does not allow that header. This also holds behind a
 * proxy that changes the scheme or port, where Origin cannot be compared with Host.
 */
function isFromDashboard(headers: HttpExchange['headers']): boolean {
  return headers['x-requested-with'] === 'keyval' && (headers['sec-fetch-site'] ?? 'same-origin') === 'same-origin';
}

/** Responds to a CORS preflight request. Browsers send these without credentials, so no login is required. */
export function servePreflight(exchange: HttpExchange): void {
  exchange.connection.isLast = true;
  exchange.responseHeaders.push('Access-Control-Allow-Methods', 'GET, HEAD, PUT, POST, PATCH, DELETE');
  exchange.responseHeaders.push('Access-Control-Allow-Headers', ALLOWED, 'Access-Control-Max-Age', '600');
  exchange.respond(204, null);
}

function forbidden(message: string): KeyvalError {
  return new KeyvalError('KV_FORBIDDEN', message);
}

/**
 * Decides whether a node accepts a WebSocket upgrade, using the same TLS, `Host` and `Origin` checks as for HTTP. The
 * client authenticates afterwards, over the binary protocol.
 */
export class WebSocketGate {
  readonly #node: Node;
  readonly #browsers: BrowserGuard;

  constructor(node: Node, settings: HttpSettings) {
    this.#node = node;
    // The dashboard opens no WebSocket, so the exception for its requests does not apply.
    this.#browsers = new BrowserGuard({ ...settings, ui: false }, node.context.settings.address);
  }

  /** Logs and returns the reason to reject the upgrade, or returns null to allow it. */
  rejectionOf(connection: HttpConnection, headers: HttpExchange['headers']): KeyvalError | null {
    try {
      if (connection.info.isPlainRejected)
        throw new KeyvalError('KV_TLS', 'this node accepts only TLS connections (--tls require); connect with wss://');
      // Version 8 of the WebSocket protocol has another name for the header.
      const origin = headers.origin ?? (headers['sec-websocket-origin'] as string | undefined);
      this.#browsers.check({ headers: { ...headers, origin }, connection, responseHeaders: [] });
      return null;
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      this.#node.refusedByGateway(connection.remoteAddress, error);
      return error;
    }
  }

  accept(channel: Channel): ChannelHandler {
    return this.#node.accept(channel);
  }
}
