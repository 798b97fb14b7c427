/** Defines and validates the arguments and options of `connect`, and applies their defaults. */
import { DEFAULT_ENDPOINT } from '../../base/address.ts';
import { isWebSocketEndpoint } from '../../base/endpoint.ts';
import {
  anything,
  bytes,
  flag,
  type Kind,
  type Kinds,
  number,
  OptionTable,
  signal,
  text,
} from '../../base/option-table.ts';
import type { TlsSettings } from '../../base/ports.ts';
import { normalizeSecret } from '../../base/secret.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { CACHED_READ, ReadsFlag } from '../../protocol/client-codec.ts';
import { bufferCodec, type Codec, jsonCodec, stringCodec } from './codecs.ts';
import { type Endpoint, type HostAndPort, hasTlsScheme, isOptionsObject, parseEndpoints } from './endpoints.ts';
import { validateLease } from './lock-options.ts';
import { validateOptions } from './request-options.ts';
import { type TlsOptions, tlsSettingsOf } from './tls-options.ts';
import { type UserLogin, userLoginOf } from './user-login.ts';

/**
 * The consistency level of a read.
 *
 * - `strict`: returns the latest value without relying on clocks, at the cost of a round trip between the nodes.
 * - `lease`: returns the latest value, provided that the nodes' clocks run at about the same rate.
 * - `cached`: like `lease`, but a hot key may be served from a cached copy that is no older than the nodes'
 *   `--hot-copy`.
 * - `stale`: returns the possibly outdated value of any connected replica, even while the primary is unavailable.
 *
 * For `cached` and `stale` reads, `getEntry` reports how old the value may be. Scans always read from the primary.
 */
export type ReadMode = 'strict' | 'lease' | 'cached' | 'stale';

export const DEFAULT_LEASE_MS = 10_000;
export const DEFAULT_TIMEOUT_MS = 5000;
export const CONNECT_TIMEOUT_MS = 5000;

/** Selects which threads renew lock leases. See {@link ConnectOptions.renewal}. */
export type RenewalMode = 'thread' | 'main';

/** The options of `connect`. An unknown option or a value of the wrong type is rejected with KV_USAGE. */
export interface ConnectOptions<V = string> {
  /**
   * How values are converted to and from bytes: `string` (UTF-8, the default), `buffer`, `json`, or a custom {@link
   * Codec}.
   */
  readonly codec?: 'string' | 'buffer' | 'json' | Codec<V>;
  /**
   * The default timeout of each request, in milliseconds. The default is 5000. It does not limit the wait for a busy
   * lock. The default grows to at most 9000 if the round trip to every node exceeds 100 ms.
   */
  readonly timeoutMs?: number;
  /** How long `connect` waits for the first node to accept the connection, in milliseconds. The default is 5000. */
  readonly connectTimeoutMs?: number;
  /**
   * Makes `connect` return a client even while the cluster is down: as soon as all endpoints have failed, or after 2.5 s
   * if they do not reply. `lead`, `leaders`, `register`, `mirror`, `watch` and `subscribe` then wait for the cluster,
   * unless they have their own `timeoutMs`. The default is false.
   */
  readonly startOffline?: boolean;
  /**
   * Makes a call fail immediately, without being executed, once its partition has been unavailable for 2.5 s, which is
   * longer than a failover takes. By default, every call waits for its `timeoutMs`, but the adapters fail fast unless
   * the client has an explicit `timeoutMs`.
   */
  readonly failFast?: boolean;
  /**
   * The lease of the client's session, and thus of its locks, in milliseconds: from 100 to the nodes' `--max-lease`,
   * which is at most 60,000. The default is 10,000, or `--max-lease` if that is lower. The client renews the lease when
   * a third of it has elapsed.
   */
  readonly leaseMs?: number;
  /**
   * Which threads renew the leases of held locks. With `thread` (the default), a worker thread with its own connections
   * takes over while the main thread is busy. With `main`, only the main thread renews, so locks are lost if it is
   * blocked for a full lease.
   */
  readonly renewal?: RenewalMode;
  /**
   * How long the main thread's event loop may be blocked before the client treats the process as hung and gives up its
   * locks, in milliseconds. It applies only with `renewal: 'thread'`. The default is half the lease, and the minimum is
   * 100. The value may exceed the lease, and Infinity disables the check.
   */
  readonly hangBudgetMs?: number;
  /**
   * Whether locks are released immediately when the process exits, instead of when their lease expires.
   *
   * - `'exit'` (the default): release them on a normal exit, on `process.exit()` and on an uncaught error.
   * - `true`: also release them on SIGTERM, SIGINT and SIGHUP, unless the program handles the signal itself.
   * - `false`: never release them on exit.
   */
  readonly releaseOnExit?: boolean | 'exit';
  /**
   * Whether a nested lock call continues to wait, with a warning, when it has waited 3 seconds for the callback in whose
   * async context it runs. By default, it fails with KV_DEADLOCK.
   */
  readonly strictTurns?: boolean;
  /**
   * The default consistency level of reads. If unset, it is `cached` when `nearCache` is on, and otherwise the nodes'
   * `--reads`.
   */
  readonly reads?: ReadMode;
  /** Caches frequently read keys in this process and serves `cached` reads from that cache. The default is false. */
  readonly nearCache?: boolean | NearCacheOptions;
  /**
   * Uses TLS for all connections. The nodes' certificates are always verified. The default is true for `keyvals://` and
   * `wss://` endpoints, and false otherwise.
   */
  readonly tls?: boolean | TlsOptions;
  /**
   * Whether the client also dials the addresses that the nodes advertise; default true, or false with WebSocket
   * endpoints. With `false` it only dials the given endpoints, and the nodes there relay its connections to the other
   * nodes.
   */
  readonly directRouting?: boolean;
  /** The name of the cluster, which must match the nodes' `--cluster`. The default is `keyval`. */
  readonly cluster?: string;
  /**
   * The cluster's shared secret, required if the nodes run with `--secret-file`. It takes precedence over a secret in
   * the URL.
   */
  readonly secret?: string | Uint8Array;
  /**
   * The user to log in as, if the nodes run with `--users`. It takes precedence over a user in the URL and over any
   * secret.
   */
  readonly user?: string;
  /** The user's password. The client proves that it knows the password without sending it. */
  readonly password?: string;
  /**
   * The client's name, which identifies it in session and lock listings and as a voter in elections. The default is
   * `hostname:pid`.
   */
  readonly name?: string;
  /**
   * Adds the application's call site to the stack trace of errors, at a cost of a few microseconds per call. The
   * default is false.
   */
  readonly traceCalls?: boolean;
  /** Aborts the connection attempt. It has no effect after `connect` has resolved. */
  readonly signal?: AbortSignal;
}

export const codecKind: Kind = {
  words: 'string, buffer, json, or an object with encode() and decode()',
  accepts: (value) => typeof value === 'string' || isCodec(value),
};

function isCodec(value: unknown): boolean {
  const { encode, decode } = (value ?? {}) as Partial<Codec<unknown>>;
  return typeof encode === 'function' && typeof decode === 'function';
}

/** The options of `connect` that an adapter also accepts. */
export type ConnectionOptions = Omit<ConnectOptions, 'codec' | 'reads' | 'nearCache' | 'signal'>;

export const connectionKinds: Kinds<ConnectionOptions> = {
  timeoutMs: number,
  connectTimeoutMs: number,
  startOffline: flag,
  failFast: flag,
  leaseMs: number,
  renewal: text,
  hangBudgetMs: number,
  strictTurns: flag,
  releaseOnExit: { words: "true, false or 'exit'", accepts: (value) => typeof value === 'boolean' || value === 'exit' },
  tls: anything,
  directRouting: flag,
  cluster: text,
  secret: bytes,
  user: text,
  password: anything, // Validated separately, because an error from this table would reveal the value.
  name: text,
  traceCalls: flag,
};

const connectTable: OptionTable<ConnectOptions<never>> = new OptionTable('connect', {
  codec: codecKind,
  ...connectionKinds,
  reads: text,
  nearCache: anything,
  signal,
});

export interface ClientSettings<V> {
  /** @internal See `HelloFlag.internal`. */
  readonly isInternal?: boolean;
  readonly endpoints: readonly string[];
  readonly codec: Codec<V>;
  readonly timeoutMs: number;
  readonly connectTimeoutMs: number;
  readonly startOffline: boolean;
  readonly failFast: boolean;
  /** The value of `failFast` for the calls of adapters. */
  readonly adaptersFailFast: boolean;
  /** True if the option `timeoutMs` was not given. */
  readonly isTimeoutDefault: boolean;
  readonly leaseMs: number;
  /** True if the cluster's limit (`--max-lease`) may replace a longer `leaseMs`. */
  readonly isLeaseFlexible: boolean;
  readonly renewal: RenewalMode;
  readonly hangBudgetMs: number;
  /** True if `hangBudgetMs` was not specified, so that it follows the lease. */
  readonly isHangBudgetDefault: boolean;
  readonly releaseOnExit: boolean | 'exit';
  readonly strictTurns: boolean;
  /** The `ReadsFlag` for reads that do not specify a consistency level. */
  readonly readFlags: number;
  readonly nearCache: NearCacheSettings | null;
  readonly tls: TlsSettings | null;
  readonly directRouting: boolean;
  readonly cluster: string;
  readonly secret: Uint8Array | null;
  readonly user: UserLogin | null;
  readonly name: string;
  /** True if the caller specified `name`, false if it is the default. */
  readonly isNamed: boolean;
  readonly traceCalls: boolean;
}

/** With a smaller budget, a few late timers would be mistaken for a hung main thread. */
const HANG_BUDGET_MS_MIN = 100;

/**
 * Validates the arguments of `connect` and returns the client's settings with all defaults applied.
 * @throws KeyvalError KV_USAGE if an endpoint or option is invalid.
 */
export function clientSettings<V>(
  endpoints: Endpoint | readonly Endpoint[],
  options: ConnectOptions<V>,
  defaultName: string,
): ClientSettings<V> {
  validateOptions(connectTable, options as ConnectOptions<never>);
  const leaseMs = validateLease(options.leaseMs ?? DEFAULT_LEASE_MS);
  const { addresses, secret, ...named } = parseEndpoints(endpoints);
  const user = userLoginOf(options.user ?? named.user, options.password ?? named.password);
  const nearCache = nearCacheOf(options.nearCache);
  return {
    endpoints: addresses,
    codec: codecOf(options.codec),
    timeoutMs: positive('timeoutMs', options.timeoutMs ?? DEFAULT_TIMEOUT_MS),
    connectTimeoutMs: positive('connectTimeoutMs', options.connectTimeoutMs ?? CONNECT_TIMEOUT_MS),
    startOffline: options.startOffline ?? false,
    failFast: options.failFast ?? false,
    adaptersFailFast: options.failFast ?? options.timeoutMs === undefined,
    isTimeoutDefault: options.timeoutMs === undefined,
    leaseMs,
    isLeaseFlexible: options.leaseMs === undefined,
    renewal: renewalOf(options.renewal ?? 'thread'),
    hangBudgetMs: hangBudgetOf(options.hangBudgetMs ?? defaultHangBudget(leaseMs)),
    isHangBudgetDefault: options.hangBudgetMs === undefined,
    releaseOnExit: options.releaseOnExit ?? 'exit',
    strictTurns: options.strictTurns ?? false,
    readFlags: readFlagsOf(options.reads, nearCache === null ? ReadsFlag.byNode : CACHED_READ),
    nearCache,
    tls: tlsSettingsOf(options.tls, hasTlsScheme(endpoints)),
    directRouting: options.directRouting ?? !addresses.some(isWebSocketEndpoint),
    cluster: options.cluster ?? 'keyval',
    secret: user === null ? secretOf(options.secret ?? secret) : null,
    user,
    name: options.name ?? defaultName,
    isNamed: options.name !== undefined,
    traceCalls: options.traceCalls ?? false,
  };
}

/** @throws KeyvalError KV_USAGE if no codec has this name. */
export function codecOf<V>(codec: ConnectOptions<V>['codec']): Codec<V> {
  if (typeof codec === 'object') return codec;
  const named = { string: stringCodec, buffer: bufferCodec, json: jsonCodec };
  const name = codec ?? 'string';
  if (!Object.hasOwn(named, name)) throw usage(`unknown codec '${name}'; use string, buffer or json`);
  return named[name] as Codec<unknown> as Codec<V>;
}

/**
 * Returns the request flags for a read consistency level, or `otherwise` if `reads` is undefined.
 * @throws KeyvalError KV_USAGE if the level is unknown.
 */
export function readFlagsOf(reads: ReadMode | undefined, otherwise: number): number {
  switch (reads) {
    case undefined:
      return otherwise;
    case 'strict':
    case 'lease':
    case 'stale':
      return ReadsFlag[reads];
    case 'cached':
      return CACHED_READ;
    default:
      throw usage(`unknown read mode '${reads}'; use strict, lease, cached or stale`);
  }
}

function renewalOf(renewal: RenewalMode): RenewalMode {
  if (renewal === 'thread' || renewal === 'main') return renewal;
  throw usage(`unknown renewal mode '${renewal}'; use thread or main`);
}

function defaultHangBudget(leaseMs: number): number {
  return Math.max(leaseMs / 2, HANG_BUDGET_MS_MIN);
}

/** Returns a copy of the settings with another lease. The default `hangBudgetMs` is recomputed for that lease. */
export function withLease<V>(settings: ClientSettings<V>, leaseMs: number): ClientSettings<V> {
  const hangBudgetMs = settings.isHangBudgetDefault ? defaultHangBudget(leaseMs) : settings.hangBudgetMs;
  return { ...settings, leaseMs, hangBudgetMs };
}

function hangBudgetOf(budgetMs: number): number {
  if (typeof budgetMs === 'number' && budgetMs >= HANG_BUDGET_MS_MIN) return budgetMs;
  throw usage(`hangBudgetMs must be ${HANG_BUDGET_MS_MIN} or more, got ${budgetMs}`);
}

function positive(name: string, value: number): number {
  if (typeof value !== 'number' || !(value > 0)) throw usage(`${name} must be above 0, got ${value}`);
  return value;
}

function secretOf(secret: string | Uint8Array | undefined): Uint8Array | null {
  if (secret === undefined) return null;
  const bytes = typeof secret === 'string' ? new TextEncoder().encode(secret) : secret;
  if (normalizeSecret(bytes).length === 0) throw usage('the secret is empty');
  return bytes;
}

/** @internal Returns the flags of a read that never returns a stale or cached value, given the client's default flags. */
export function freshReadFlagsOf(flags: number): number {
  return flags === ReadsFlag.stale || flags === CACHED_READ ? ReadsFlag.strict : flags;
}

/** The limits of the near cache, which caches frequently read keys inside the client's process. */
export interface NearCacheOptions {
  /** The maximum number of cached keys, up to 1,000,000. The default is 10,000. The cache also never exceeds 64 MiB. */
  readonly keys?: number;
  /**
   * The maximum age of a cached value, in milliseconds. The nodes' `--hot-copy` setting is both the default and the
   * upper limit.
   */
  readonly maxAgeMs?: number;
}

export type NearCacheSettings = Required<NearCacheOptions>;

const KEYS_MAX = 1_000_000;
const table: OptionTable<NearCacheOptions> = new OptionTable('connect, nearCache', { keys: number, maxAgeMs: number });

/**
 * Returns the near cache settings, or null if the cache is disabled.
 * @throws KeyvalError KV_USAGE if an option is invalid.
 */
export function nearCacheOf(given: boolean | NearCacheOptions = false): NearCacheSettings | null {
  if (given === false) return null;
  const options = given === true ? {} : given;
  validateOptions(table, options);
  const { keys = 10_000, maxAgeMs = Number.POSITIVE_INFINITY } = options;
  if (!Number.isInteger(keys) || keys < 1 || keys > KEYS_MAX)
    throw usage(`nearCache.keys must be an integer from 1 to ${KEYS_MAX}, got ${keys}`);
  if (!(maxAgeMs >= 1)) throw usage(`nearCache.maxAgeMs must be 1 or more, got ${maxAgeMs}`);
  return { keys, maxAgeMs: Math.floor(maxAgeMs) };
}

/** The first argument of `connect`. */
export type ConnectTarget<V> = Endpoint | readonly Endpoint[] | (HostAndPort & ConnectOptions<V>) | undefined;

interface ConnectArguments<V> {
  readonly endpoints: Endpoint | readonly Endpoint[];
  readonly options: ConnectOptions<V>;
}

/** The option names that other client libraries use for server addresses. `connect` rejects them with a hint. */
const FOREIGN_ADDRESS_OPTIONS: readonly string[] = ['url', 'hosts', 'endpoints', 'socket'];

/**
 * Returns the endpoints and the options of a `connect` call. If the call names no node, the endpoints are `variable`,
 * the value of KEYVAL_ENDPOINTS, or else the local node. An option in the second argument overrides the same option in
 * the first.
 * @throws KeyvalError KV_USAGE
 */
export function resolveConnectArguments<V>(
  target: ConnectTarget<V>,
  options: ConnectOptions<V>,
  variable: string | undefined,
): ConnectArguments<V> {
  if (target === undefined) return { endpoints: defaultEndpoints(variable), options };
  if (!isOptionsObject(target)) return { endpoints: target, options };
  const { host, port, ...inline } = target as HostAndPort & ConnectOptions<V>;
  const foreign = FOREIGN_ADDRESS_OPTIONS.find((name) => Reflect.get(inline, name) !== undefined);
  if (foreign !== undefined) {
    const fix = "pass the endpoints first, as in connect('db1,db2', options), or use { host, port }";
    throw usage(`connect: unknown option '${foreign}'; ${fix}`);
  }
  const endpoints = host === undefined && port === undefined ? defaultEndpoints(variable) : { host, port };
  // A second argument that is not an object is passed through, so that option validation rejects it later.
  if (!isOptionsObject(options)) return { endpoints, options };
  const overrides = Object.entries(options).filter(([, value]) => value !== undefined);
  return { endpoints, options: { ...inline, ...Object.fromEntries(overrides) } };
}

/**
 * Returns the value of KEYVAL_ENDPOINTS, or the local node if the variable is unset or empty. An invalid value throws
 * KV_USAGE and never falls back to the local node.
 */
function defaultEndpoints(variable: string | undefined): string {
  if (variable === undefined || variable === '') return DEFAULT_ENDPOINT;
  try {
    parseEndpoints(variable);
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
    throw new KeyvalError(error.code, `KEYVAL_ENDPOINTS: ${error.message}`);
  }
  return variable;
}
