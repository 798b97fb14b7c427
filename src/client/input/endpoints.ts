/**
 * Parses the endpoints passed to `connect`. An endpoint is `host`, `host:port` or `[v6]:port`. Several can be separated
 * by commas, with an optional `keyval://` prefix and trailing slash. A `ws://` or `wss://` URL may also have a path.
 *
 * A URL may contain the cluster secret (`keyval://:SECRET@host`) or a login (`keyval://NAME:PASSWORD@host`). Error
 * messages never include these credentials.
 */
import { DEFAULT_HOST, formatAddress, parseAddress } from '../../base/address.ts';
import { isWebSocketEndpoint, parseEndpoint } from '../../base/endpoint.ts';
import { describeValue } from '../../base/option-table.ts';
import { usage } from '../../errors.ts';

/** The address of a node. */
export interface HostAndPort {
  /** A host name or an IP address. The default is 127.0.0.1. */
  readonly host?: string | undefined;
  /** The TCP port, as a number or a string of digits. The default is 6234. */
  readonly port?: number | string | undefined;
}

/** The address of one or more nodes: a string such as `keyval://db1,db2:7000`, a `URL`, or `{ host, port }`. */
export type Endpoint = string | { readonly href: string } | HostAndPort;

export interface Endpoints {
  /** The node addresses without duplicates, each as `host:port` or `ws[s]://host:port/path`. */
  readonly addresses: readonly string[];
  /** The cluster secret from the URL, or undefined if the URL contains none. */
  readonly secret: string | undefined;
  readonly user?: string;
  readonly password?: string;
}

type Login = Partial<Omit<Endpoints, 'addresses'>>;

/**
 * Matches a comma that separates endpoints. A comma that is followed by an @ before the next URL scheme is part of a
 * secret.
 */
const COMMA = /,(?!(?:(?!(?:keyvals?|wss?):\/\/).)*@)/is;
const ENDPOINT = /^\s*(keyvals?:\/\/)?(?:(.*)@)?(.*?)\/?\s*$/is;
const WEB_SOCKET_ENDPOINT = /^\s*(wss?:\/\/)(?:(.*)@)?(.*)$/is;
/** Matches the percent-encoded `%` that introduces an IPv6 zone ID in a URL (RFC 6874). */
const ZONE = /%25(?=\w+\])/;

/**
 * Parses endpoints into normalized addresses and the credentials that they contain.
 * @throws KeyvalError KV_USAGE if an endpoint is invalid or the endpoints contain different credentials.
 */
export function parseEndpoints(given: Endpoint | readonly Endpoint[]): Endpoints {
  const texts = (Array.isArray(given) ? given : [given]).flatMap((one) => splitEndpoints(textOf(one)));
  if (texts.length === 0) throw usage('no endpoint was given; use host, host:port or [v6]:port');
  const logins: Login[] = [];
  const isWebSocket = texts.some(isWebSocketEndpoint);
  const addresses = texts.map((text) => {
    if (isWebSocket) return parseWebSocketUrl(text, logins);
    const [, scheme, user, rest = ''] = ENDPOINT.exec(text) ?? [];
    if (scheme === undefined && /^\w+:\//.test(user ?? ''))
      throw usage('a URL must start with keyval://, keyvals://, ws:// or wss://');
    if (/^https?:\/\//i.test(rest))
      throw usage('an HTTP URL is not a valid endpoint; use ws:// or wss:// to connect through an HTTP proxy');
    if (user !== undefined) logins.push(parseLogin(user));
    const host = scheme === undefined ? rest : rest.replace(ZONE, '%');
    const address = parseAddress(host);
    if (address !== null && address.port > 0) return formatAddress(address);
    // Redact text that may be a credential whose @ is missing: anything after a leading colon, and a non-numeric port.
    const redacted = scheme === undefined ? rest : rest.replace(/(?<=^[^:[]+:)(?!\d{1,5}$).*/s, '…');
    throw usage(`'${redacted.replace(/^:.*/s, '')}' is not a valid endpoint; use host, host:port or [v6]:port`);
  });
  if (new Set(logins.map((login) => JSON.stringify(login))).size > 1)
    throw usage('the endpoints contain different secrets or users; use the same credentials for all of them');
  return { addresses: [...new Set(addresses)], secret: undefined, ...logins[0] };
}

/**
 * Returns the URL in `text` without its credentials, which are added to `logins`. Errors omit `text`: it may hold a
 * password.
 */
function parseWebSocketUrl(text: string, logins: Login[]): string {
  const [, scheme, user, rest] = WEB_SOCKET_ENDPOINT.exec(text) ?? [];
  // The second host of `wss://a,b` must not become a TCP endpoint.
  if (scheme === undefined) throw usage('if one endpoint is a WebSocket URL, each must start with ws:// or wss://');
  // Without this check, the text after an @ in the URL's path would be parsed as the host.
  if (user !== undefined && /[/?]/.test(user))
    throw usage('a WebSocket URL is ambiguous; write / and ? in a password as %2F and %3F, and @ in the path as %40');
  if (user !== undefined) logins.push(parseLogin(user));
  const address = parseEndpoint(scheme + rest);
  if (address?.webSocketUrl !== undefined && address.port > 0) return address.webSocketUrl;
  throw usage(`a WebSocket URL is invalid; write ${scheme}host, ${scheme}host:port or ${scheme}host:port/path`);
}

/** Returns true if any endpoint starts with `keyvals://` or `wss://`. The client then uses TLS for all nodes. */
export function hasTlsScheme(given: Endpoint | readonly Endpoint[]): boolean {
  return [given].flat().some((one) => /(?:^|,)\s*(?:keyvals|wss):\/\//i.test(textOf(one)));
}

/** Splits a comma-separated list of endpoints, leaving commas inside credentials intact. */
export function splitEndpoints(text: string): string[] {
  return text.split(COMMA);
}

function textOf(endpoint: unknown): string {
  if (typeof endpoint === 'string') return endpoint;
  const { href } = (endpoint ?? {}) as Partial<URL>;
  if (typeof href === 'string') return href;
  if (isOptionsObject(endpoint)) return hostAndPortText(endpoint);
  throw usage(`endpoints must be a string, a URL, { host, port } or a list of them, got ${describeValue(endpoint)}`);
}

/** Returns true for an object that can hold options: not a list, a `URL`, a promise or another built-in object. */
export function isOptionsObject(value: unknown): value is object {
  return Object.prototype.toString.call(value) === '[object Object]' && !('href' in (value as object));
}

function hostAndPortText({ host, port, ...others }: HostAndPort): string {
  const [other] = Object.keys(others);
  if (other !== undefined) throw usage(`an endpoint in a list accepts only host and port, got '${other}'`);
  if (host === undefined && port === undefined) throw usage('an endpoint in a list needs a host or a port');
  const name = host ?? DEFAULT_HOST;
  // The default port is 0 here, so a non-zero port in the result must have been part of `host`.
  const address = typeof name === 'string' ? parseAddress(name, 0) : null;
  if (address === null || (address.port !== 0 && port !== undefined)) {
    // The value is not shown, because a URL given here may contain a password.
    throw usage('host must be a host name or an IP address; pass a URL or several nodes as a string instead');
  }
  if (port === undefined) return name;
  if (!/^\d{1,5}$/.test(String(port)) || Number(port) < 1 || Number(port) > 65_535)
    throw usage(`port must be an integer from 1 to 65535, got ${describeValue(port)}`);
  return formatAddress({ host: address.host, port: Number(port) });
}

/** Parses the credentials before the @ of a URL: `user`, `user:password` or `:secret`. */
function parseLogin(text: string): Login {
  const colon = text.indexOf(':');
  if (colon < 0) return { user: unescaped(text) };
  const password = unescaped(text.slice(colon + 1));
  return colon === 0 ? { secret: password } : { user: unescaped(text.slice(0, colon)), password };
}

function unescaped(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // The text is not valid percent-encoding, so treat % as a literal character.
  }
}
