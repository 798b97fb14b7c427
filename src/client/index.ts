/** Implements `connect`, which creates a client that uses real sockets, timers and clocks. */
import { hostname } from 'node:os';
import { Turn } from '../base/turn.ts';
import { KeyvalError } from '../errors.ts';
import { tcpTransport } from '../io/net/tcp-transport.ts';
import { systemClock, systemTimers, threadOriginMs } from '../io/process/clock.ts';
import { programEnd } from '../io/process/program-end.ts';
import { systemCrypto, systemRandom } from '../io/process/random.ts';
import { loadTls } from '../io/tls/tls-client.ts';
import { traceCall } from './call-traces.ts';
import { Client } from './client.ts';
import { detachPorts } from './connection/async-context.ts';
import type { ClientPorts } from './connection/node-link.ts';
import { waitForFirstConnection } from './first-connection.ts';
import type { Endpoint, HostAndPort } from './input/endpoints.ts';
import {
  type ClientSettings,
  type ConnectOptions,
  type ConnectTarget,
  clientSettings,
  resolveConnectArguments,
} from './input/options.ts';
import { RenewalThread } from './renewal/thread.ts';

/**
 * Connects to a cluster and returns a client, which discovers the other nodes automatically. With `startOffline`, it also
 * returns a client while the cluster is down. If the endpoints lead to separate clusters, it uses that of their majority,
 * and fails with KV_WRONG_CLUSTER if there is none.
 *
 * Without `host` or `port`, it connects to the nodes in the environment variable KEYVAL_ENDPOINTS, or else to
 * 127.0.0.1:6234. Values are strings unless you set `codec`.
 * @throws KeyvalError KV_UNREACHABLE if no node replies within `connectTimeoutMs`; KV_UNAUTHORIZED, KV_WRONG_CLUSTER or
 *   KV_TLS if the handshake fails; KV_USAGE if an option is invalid; KV_ABORTED if the signal aborts.
 * @example
 * ```ts
 * const local = await connect();
 * const remote = await connect({ host: 'db1', port: 6234, timeoutMs: 2000 });
 * ```
 */
export async function connect(
  options?: HostAndPort & ConnectOptions<string> & { readonly codec?: 'string' },
): Promise<Client<string>>;
/**
 * Connects to a cluster and returns a client whose values are bytes.
 * @example
 * ```ts
 * const files = await connect({ host: 'db1', codec: 'buffer' });
 * ```
 */
export async function connect(
  options: HostAndPort & ConnectOptions<Uint8Array> & { readonly codec: 'buffer' },
): Promise<Client<Uint8Array>>;
/**
 * Connects to a cluster through any of the given nodes, and returns a client whose values are strings.
 *
 * `endpoints` is a string such as `keyval://host,host:port`, a `URL`, `{ host, port }`, or a list of these. A URL may
 * contain the cluster secret (`keyval://:SECRET@host`) or a login (`keyval://NAME:PASSWORD@host`). `keyvals://` selects
 * TLS, and `ws://host:port` and `wss://host/path` select WebSocket.
 * @throws KeyvalError KV_UNREACHABLE if no node replies within `connectTimeoutMs`; KV_UNAUTHORIZED, KV_WRONG_CLUSTER or
 *   KV_TLS if the handshake fails; KV_USAGE if an argument is invalid; KV_ABORTED if the signal aborts.
 * @example
 * ```ts
 * const kv = await connect('keyval://db1,db2,db3', { timeoutMs: 2000 });
 * ```
 */
export async function connect(
  endpoints: Endpoint | readonly Endpoint[] | undefined,
  options?: ConnectOptions<string> & { readonly codec?: 'string' },
): Promise<Client<string>>;
/**
 * Connects to a cluster through any of the given nodes, and returns a client whose values are bytes.
 * @example
 * ```ts
 * const files = await connect('keyval://db1,db2,db3', { codec: 'buffer' });
 * ```
 */
export async function connect(
  endpoints: Endpoint | readonly Endpoint[] | undefined,
  options: ConnectOptions<Uint8Array> & { readonly codec: 'buffer' },
): Promise<Client<Uint8Array>>;
/**
 * Connects to a cluster and returns a client whose values have the type `V`, for use with the JSON codec or a custom
 * codec.
 * @example
 * ```ts
 * const users = await connect<{ name: string }>({ host: 'db1', codec: 'json' });
 * ```
 */
export async function connect<V = unknown>(options: HostAndPort & ConnectOptions<V>): Promise<Client<V>>;
/**
 * Connects to a cluster through any of the given nodes, and returns a client whose values have the type `V`.
 * @example
 * ```ts
 * const users = await connect<{ name: string }>('keyval://db1,db2,db3', { codec: 'json' });
 * ```
 */
export async function connect<V = unknown>(
  endpoints: Endpoint | readonly Endpoint[] | undefined,
  options: ConnectOptions<V>,
): Promise<Client<V>>;
export async function connect<V>(target?: ConnectTarget<V>, given: ConnectOptions<V> = {}): Promise<Client<V>> {
  const { endpoints, options } = resolveConnectArguments(target, given, process.env.KEYVAL_ENDPOINTS);
  const settings = systemSettings(endpoints, options);
  if (options.signal?.aborted)
    throw new KeyvalError('KV_ABORTED', 'aborted before connecting', { cause: options.signal.reason });
  const client = systemClient(settings);
  const wait = (): Promise<void> => waitForFirstConnection(client, settings, options.signal);
  await traceCall({ settings, name: 'connect', key: null }, connect as () => unknown, wait);
  return client;
}

/**
 * Returns the settings of a client in this process.
 * @throws KeyvalError KV_USAGE if an endpoint or option is invalid.
 */
export function systemSettings<V>(
  endpoints: Endpoint | readonly Endpoint[],
  options: ConnectOptions<V>,
): ClientSettings<V> {
  return clientSettings(endpoints, options, `${hostname()}:${process.pid}`);
}

/**
 * Creates a client that uses real sockets. It starts to connect immediately.
 * @param acceptsAnyCluster If true, the client uses the cluster that replies first, instead of that of the majority.
 */
export function systemClient<V>(
  settings: ClientSettings<V>,
  { acceptsAnyCluster = false }: { readonly acceptsAnyCluster?: boolean } = {},
): Client<V> {
  if (settings.tls !== null) loadTls(settings.tls);
  const client = new Client<V>(settings, systemPorts());
  client.dispatcher.checksEndpoints = true;
  if (!acceptsAnyCluster) client.dispatcher.survey.startChoice();
  return client;
}

/**
 * An event-loop turn with this many requests counts as busy: replies that trigger further requests are likely to arrive
 * soon.
 */
const BUSY_TURN = 4;

/** The lock renewal worker, shared by all clients that were created on this thread. */
const renewal: RenewalThread = new RenewalThread(threadOriginMs());

/** Returns the real clock, timers, random source and sockets for a client. Simulations substitute their own. */
export function systemPorts(): ClientPorts {
  return detachPorts({
    transport: tcpTransport,
    timers: systemTimers,
    clock: systemClock,
    random: systemRandom,
    crypto: systemCrypto,
    turn: new Turn(systemTimers.atTurnEnd, { soon: systemTimers.soon, busyAt: BUSY_TURN }),
    renewal,
    programEnd,
  });
}
