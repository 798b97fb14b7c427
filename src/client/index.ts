/** `connect`: a client over real sockets. */
import { hostname } from 'node:os';
import { Turn } from '../base/turn.ts';
import { KeyvalError } from '../errors.ts';
import { tcpTransport } from '../io/net/tcp-transport.ts';
import { systemClock, systemTimers, threadOriginMs } from '../io/process/clock.ts';
import { programEnd } from '../io/process/program-end.ts';
import { systemCrypto, systemRandom } from '../io/process/random.ts';
import { loadTls } from '../io/tls/tls-client.ts';
import { tracedTo } from './call-traces.ts';
import { Client } from './client.ts';
import type { ClientPorts } from './connection/node-link.ts';
import { firstConnection } from './first-connection.ts';
import { type ConnectTarget, resolveConnectArguments } from './input/connect-arguments.ts';
import type { Endpoint, HostAndPort } from './input/endpoints.ts';
import { type ConnectOptions, clientSettings } from './input/options.ts';
import { RenewalThread } from './renewal/thread.ts';

/**
 * Connects to a cluster through any of its nodes: `keyval://host,host:port`, a `URL`, `{ host, port }`, or a list of these.
 * Without endpoints it uses the environment variable KEYVAL_ENDPOINTS, or else the local node at 127.0.0.1:6234. The URL may
 * contain the secret (`keyval://:SECRET@host`), and `keyvals://` selects TLS. `ws://host:port` and `wss://host/path` use WebSocket.
 * @throws KeyvalError KV_UNREACHABLE, KV_UNAUTHORIZED, KV_WRONG_CLUSTER, KV_TLS, KV_USAGE
 * @example
 * const kv = await connect();
 * const users = await connect({ host: 'db1', port: 6234, codec: 'json' });
 * const cluster = await connect('keyval://db1,db2,db3', { timeoutMs: 2000 });
 */
export async function connect(
  options?: HostAndPort & ConnectOptions<string> & { readonly codec?: 'string' },
): Promise<Client<string>>;
export async function connect(
  options: HostAndPort & ConnectOptions<Uint8Array> & { readonly codec: 'buffer' },
): Promise<Client<Uint8Array>>;
export async function connect(
  endpoints: Endpoint | readonly Endpoint[] | undefined,
  options?: ConnectOptions<string> & { readonly codec?: 'string' },
): Promise<Client<string>>;
export async function connect(
  endpoints: Endpoint | readonly Endpoint[] | undefined,
  options: ConnectOptions<Uint8Array> & { readonly codec: 'buffer' },
): Promise<Client<Uint8Array>>;
export async function connect<V = unknown>(options: HostAndPort & ConnectOptions<V>): Promise<Client<V>>;
export async function connect<V = unknown>(
  endpoints: Endpoint | readonly Endpoint[] | undefined,
  options: ConnectOptions<V>,
): Promise<Client<V>>;
export async function connect<V>(target?: ConnectTarget<V>, given: ConnectOptions<V> = {}): Promise<Client<V>> {
  const { endpoints, options } = resolveConnectArguments(target, given, process.env.KEYVAL_ENDPOINTS);
  const settings = clientSettings(endpoints, options, `${hostname()}:${process.pid}`);
  if (options.signal?.aborted)
    throw new KeyvalError('KV_ABORTED', 'aborted before connecting', { cause: options.signal.reason });
  if (settings.tls !== null) loadTls(settings.tls);
  const client = new Client<V>(settings, systemPorts());
  const connected = firstConnection(client, settings.connectTimeoutMs, options.signal);
  await (settings.traceCalls ? tracedTo(connect as () => unknown, connected) : connected);
  return client;
}

/** A turn with this many requests is busy: answers that set more going are about to arrive. */
const BUSY_TURN = 4;

/** For all clients of this thread. */
const renewal: RenewalThread = new RenewalThread(threadOriginMs());

/** Real clock, timers, randomness and sockets. */
export function systemPorts(): ClientPorts {
  return {
    transport: tcpTransport,
    timers: systemTimers,
    clock: systemClock,
    random: systemRandom,
    crypto: systemCrypto,
    turn: new Turn(systemTimers.atTurnEnd, { soon: systemTimers.soon, busyAt: BUSY_TURN }),
    renewal,
    programEnd,
  };
}
