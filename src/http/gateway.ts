/**
 * The entry point for all HTTP requests. Health probes are served first. Every other request passes the TLS check, the
 * host and origin checks, authentication, routing and the permission check, in that order. The dashboard's files are
 * served after the host check.
 */
import { KeyvalError, usage } from '../errors.ts';
import { Clients, type OpenClient } from '../gateway/clients.ts';
import type { MemberMap } from '../gossip/vine/member/member-map.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';
import { SUPERUSER } from '../node/access/access.ts';
import type { User } from '../node/access/user.ts';
import type { Node } from '../node/node.ts';
import { BrowserGuard, type HttpSettings, servePreflight } from './browsers.ts';
import { requirePermission } from './call.ts';
import { isBrowserAtRoot, isDashboardPath, type LoadUiFiles, serveDashboard } from './dashboard.ts';
import { EventStreams } from './event-streams.ts';
import { sendReconnect, shouldReconnect } from './feeds.ts';
import { Logins } from './logins.ts';
import { Parameters, percentDecoded } from './parameters.ts';
import { sendError, statusOf } from './responses.ts';
import { isStreamTarget, type Methods, routeOf, routes, variantOf } from './routes.ts';
import { serveAnonymous, serveProbe } from './status/routes.ts';
import { kindOfRequest, namesOneKey } from './top.ts';

const NO_QUERY = new Parameters('', []);
const PATHS = [...routes.keys()]
  .filter((path) => !path.includes('?'))
  .map((path) => path.replace(/\{(\w+)\}/, (_, name: string) => name.toUpperCase()));
const HINTS: Readonly<Record<string, string>> = {
  '/kv': '; use GET /kv/ to list keys, or /kv?key=KEY for a single key',
  '/kv/': '; send a value to /kv/KEY, or a form to /kv',
  '/channel/': '; specify a channel, as in /channel/NAME',
  '/vine/': '; specify a key, as in /vine/KEY',
};

export class Gateway {
  readonly #gossipMap: MemberMap | null;
  readonly #settings: HttpSettings;
  readonly #node: Node;
  readonly #clients: Clients;
  readonly #streams: EventStreams;
  readonly #browsers: BrowserGuard;
  readonly #logins: Logins;
  readonly #loadUiFiles: LoadUiFiles;

  /** `gossipMap` is null if the node runs with gossip off. */
  constructor(
    node: Node,
    settings: HttpSettings,
    openClient: OpenClient,
    gossipMap: MemberMap | null,
    loadUiFiles: LoadUiFiles,
  ) {
    this.#loadUiFiles = loadUiFiles;
    this.#gossipMap = gossipMap;
    this.#node = node;
    this.#settings = settings;
    this.#clients = new Clients(node.context, openClient);
    this.#streams = new EventStreams(node.context.ports.timers, node.context.memory);
    this.#browsers = new BrowserGuard(settings, node.context.settings.address);
    this.#logins = new Logins(node.context.access);
  }

  /** Handles one request. Always sends a response: any error is turned into an error response. */
  async serve(exchange: HttpExchange): Promise<void> {
    const { url, method, headers, connection } = exchange;
    const target = parseTarget(url);
    const { path } = target;
    let caller: User | null = null;
    try {
      if (path === '/livez' || path === '/readyz') return serveProbe(exchange, path, target.search, this.#node);
      if (connection.info.isPlainRejected)
        throw new KeyvalError('KV_FORBIDDEN', 'this node accepts only TLS connections (--tls require); use https://');
      headers.host = hostOf(exchange, target);
      if (isDashboardPath(path) || (this.#settings.ui && isBrowserAtRoot(exchange, path))) {
        this.#browsers.checkHost(exchange);
        return await serveDashboard(exchange, path, this.#settings.ui ? this.#loadUiFiles : null);
      }
      this.#browsers.check(exchange);
      if (method === 'OPTIONS' && headers.origin !== undefined) return servePreflight(exchange);
      const user = this.#logins.known(exchange) ?? (await this.#logins.logIn(exchange));
      connection.all.admit(connection, this.#node.context.access.shareOf(user));
      caller = user;
      connection.userName = user === SUPERUSER ? '' : user.name;
      connection.userAgent = headers['user-agent'] ?? '';
      const { users, sampler } = this.#node.requestStats;
      users.of(user).requests += 1;
      sampler.current?.countRequest(kindOfRequest(method, path), 'http', connection, user, headers['user-agent'] ?? '');
      if (url.includes('#')) throw usage('the URL must not contain #; encode it as %23');
      const working = this.#route(exchange, caller, target);
      if (working !== undefined) await working;
    } catch (error) {
      if (path === '/whoami' && (method === 'GET' || method === 'HEAD') && isMissingLogin(exchange, error))
        return serveAnonymous(exchange, this.#node, error);
      this.#fail(exchange, target, error instanceof KeyvalError ? error : this.#toInternalError(error), caller);
    }
  }

  #fail(exchange: HttpExchange, { path, search }: RequestTarget, error: KeyvalError, caller: User | null): void {
    const isLoggedIn = caller !== null;
    const { connection } = exchange;
    // Do not count the error in the metrics if the caller has disconnected, because no status is sent.
    if (!connection.isClosed) this.#node.requestStats.httpFailed(statusOf(error), caller);
    if (!isLoggedIn) connection.isLast = true;
    if (!isLoggedIn && isWorthLogging(exchange, error)) this.#node.refusedByGateway(connection.remoteAddress, error);
    if (isStreamTarget(path, search) && shouldReconnect(exchange, error)) sendReconnect(exchange, error);
    else sendError(exchange, error);
  }

  #route(exchange: HttpExchange, caller: User, { path, search }: RequestTarget): Promise<void> | void {
    const [methods, encoded, selector] = routeOf(path, search);
    if (methods === undefined && routes.has(`${path}?key`))
      throw usage(`the key is missing; use ${path}/KEY or ${path}?key=KEY`);
    if (methods === undefined) throw unknownPath(this.#settings.ui);
    const route = variantOf(methods[exchange.method === 'HEAD' ? 'GET' : exchange.method], search);
    if (route === undefined) return rejectMethod(exchange, methods, path);
    const query = search === '' ? NO_QUERY : new Parameters(search, route.query ?? []);
    const key = selector === undefined ? percentDecoded(encoded) : (query.bytes(selector) as Buffer);
    if (selector === 'key' && key.length === 0)
      throw new KeyvalError('KV_BAD_KEY', 'the parameter key must not be empty');
    const sample = this.#node.requestStats.sampler.current;
    if (sample !== null && namesOneKey(exchange.method, path, selector))
      sample.countKey(kindOfRequest(exchange.method, path), key);
    if (route.right !== null) requirePermission(caller, route.right, key);
    return route.serve({
      exchange,
      caller,
      key,
      query,
      node: this.#node,
      clients: this.#clients,
      streams: this.#streams,
      settings: this.#settings,
      gossipMap: this.#gossipMap,
    });
  }

  #toInternalError(error: unknown): KeyvalError {
    this.#node.context.log.write('error', 'HTTP request failed', { stack: `${(error as Error).stack}` });
    return new KeyvalError(
      'KV_INTERNAL',
      "internal error; this is a bug in keyval, please report it with the error from the node's log",
    );
  }

  /** Closes the internal clients. Locks that were acquired over HTTP are not released. */
  close(): Promise<void> {
    return this.#clients.close();
  }
}

/**
 * Returns true if a rejected login should be logged. A request without credentials is not logged, because browsers and
 * wget always try that first. An invalid certificate was already logged when the connection was accepted.
 */
function isWorthLogging(exchange: HttpExchange, { code }: KeyvalError): boolean {
  return !exchange.connection.info.tlsFault && (hasCredentials(exchange) || code !== 'KV_UNAUTHORIZED');
}

function isMissingLogin(exchange: HttpExchange, error: unknown): error is KeyvalError {
  return error instanceof KeyvalError && error.code === 'KV_UNAUTHORIZED' && !hasCredentials(exchange);
}

function hasCredentials({ headers, connection: { info } }: HttpExchange): boolean {
  return headers.authorization !== undefined || info.certificateName !== null;
}

function unknownPath(hasDashboard: boolean): KeyvalError {
  const paths = hasDashboard ? [...PATHS, '/ui/'] : PATHS;
  return new KeyvalError('KV_NOT_FOUND', `unknown path; the valid paths are ${paths.join(', ')}, /livez and /readyz`);
}

function rejectMethod(exchange: HttpExchange, methods: Methods, path: string): void {
  const allowed = Object.keys(methods).join(', ').replace('GET', 'GET, HEAD');
  const hint = HINTS[path] ?? (path.endsWith('/') ? '; for a key that ends in a slash, use the parameter key' : '');
  exchange.responseHeaders.push('Allow', allowed);
  sendError(exchange, usage(`this path supports ${allowed}, not ${exchange.method}${hint}`), 405);
}

interface RequestTarget {
  /** The host and port of a target in absolute form, which take precedence over the Host header. */
  readonly authority: string | undefined;
  /** The path as it was sent: still percent-encoded, and not normalized. */
  readonly path: string;
  /** The query without its question mark. */
  readonly search: string;
}

const ABSOLUTE_FORM = /^https?:\/\/([^/?#]*)/i;
const HOST = /^(?:\[[\w:.%-]+\]|[\w.~%!$&'()*+,;=-]*)(?::\d*)?$/;

/** Splits the target of a request (RFC 9112, section 3.2). */
function parseTarget(url: string): RequestTarget {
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
function hostOf(exchange: HttpExchange, { authority }: RequestTarget): string | undefined {
  const count = exchange.countHeader('host');
  if (count > 1 || (count === 0 && !exchange.isHttp10))
    throw new KeyvalError('KV_BAD_REQUEST', `the request must have one Host header, but it has ${count}`);
  const host = authority ?? exchange.headers.host;
  // Some clients omit the brackets of an IPv6 address.
  if (host === undefined || HOST.test(host) || /^[\da-f:]+$/i.test(host)) return host;
  throw new KeyvalError('KV_BAD_REQUEST', 'the host of the request must be a name or an address with an optional port');
}
