/** Splits the target of a request (RFC 9112, section 3.2) and determines the host that it addresses. */
import { KeyvalError } from '../errors.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';

export interface RequestTarget {
  /** The host and port of a target in absolute form, which take precedence over the Host header. */
  readonly authority: string | undefined;
  /** The path as it was sent: still percent-encoded, and not normalized. */
  readonly path: string;
  /** The query without its question mark. */
  readonly search: string;
}

const ABSOLUTE_FORM = /^https?:\/\/([^/?#]*)/i;
const HOST = /^(?:\[[\w:.%-]+\]|[\w.~%!$&'()*+,;=-]*)(?::\d*)?$/;

export function parseTarget(url: string): RequestTarget {
  const absolute = url.startsWith('/') ? null : ABSOLUTE_FORM.exec(url);
  const rest = absolute === null ? url : url.slice(absolute[0].length);
  const pathEnd = rest.search(/[?#]|$/);
  return { authority: absolute?.[1], path: rest.slice(0, pathEnd), search: rest.slice(pathEnd + 1) };
}

/**
 * Returns the host that the request addresses. Only an HTTP/1.0 request may have none.
 *
 * @throws KeyvalError KV_BAD_REQUEST if the Host header is missing, repeated or invalid.
 */
export function hostOf(exchange: HttpExchange, { authority }: RequestTarget): string | undefined {
  const count = exchange.countHeader('host');
  if (count > 1 || (count === 0 && !exchange.isHttp10))
    throw new KeyvalError('KV_BAD_REQUEST', `the request must have one Host header, but it has ${count}`);
  const host = authority ?? exchange.headers.host;
  // Some clients omit the brackets of an IPv6 address.
  if (host === undefined || HOST.test(host) || /^[\da-f:]+$/i.test(host)) return host;
  throw new KeyvalError('KV_BAD_REQUEST', 'the host of the request must be a name or an address with an optional port');
}
