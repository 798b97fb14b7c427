/** Keeps web pages from using a visitor's browser against a node: by DNS rebinding, forms, scripts or images. */
import { parseAddress } from '../base/address.ts';
import { nameOf } from '../client/input/naming.ts';
import { KeyvalError } from '../errors.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';
import type { HttpSettings } from './http-options.ts';

/** Nobody can make an IP address mean another machine. */
const IP_ADDRESS = /^(?:\d+\.\d+\.\d+\.\d+|\[[0-9a-f:.]+\])(?::\d+)?$/i;
const EXPOSED = 'ETag, X-TTL, X-Age-Ms, X-Value-Type, Link, Location, Retry-After';
const ALLOWED = 'Authorization, Content-Type, If-Match, If-None-Match, X-TTL, Fencing-Token, Fencing-Key, Lock-Session';

export class Browsers {
  readonly #hosts: ReadonlySet<string | undefined>;
  readonly #origins: readonly string[];

  constructor({ hosts, origins }: HttpSettings, ownAddress: string) {
    this.#hosts = new Set(['localhost', parseAddress(ownAddress)?.host.toLowerCase(), ...hosts]);
    this.#origins = origins;
  }

  /** @throws KeyvalError KV_FORBIDDEN */
  check({ headers, connection, answerHeaders }: Pick<HttpExchange, 'headers' | 'connection' | 'answerHeaders'>): void {
    const { host, origin } = headers;
    // Over TLS the browser has compared the name with the node's certificate.
    if (host !== undefined && !connection.facts.isTls && !this.#isOwn(host))
      throw forbidden(`this node does not answer to the host ${nameOf(host)}; add the name to --http-hosts`);
    if (origin === undefined) {
      const site = headers['sec-fetch-site'];
      if (site !== 'cross-site' && site !== 'same-site') return;
      throw forbidden('other sites may not link to this node, or embed its answers');
    }
    if (!this.#origins.includes(origin))
      throw forbidden(`pages of ${nameOf(origin)} may not use this node; add the origin to --http-origins`);
    answerHeaders.push('Access-Control-Allow-Origin', origin, 'Access-Control-Expose-Headers', EXPOSED);
  }

  #isOwn(host: string): boolean {
    return IP_ADDRESS.test(host) || this.#hosts.has(host.replace(/\.?(?::\d+)?$/, '').toLowerCase());
  }
}

/** A browser asks this without credentials, before it lets a page of an allowed origin send any. */
export function answerPreflight(exchange: HttpExchange): void {
  exchange.connection.isLast = true;
  exchange.answerHeaders.push('Access-Control-Allow-Methods', 'GET, HEAD, PUT, POST, DELETE');
  exchange.answerHeaders.push('Access-Control-Allow-Headers', ALLOWED, 'Access-Control-Max-Age', '600');
  exchange.answer(204, null);
}

function forbidden(message: string): KeyvalError {
  return new KeyvalError('KV_FORBIDDEN', message);
}
