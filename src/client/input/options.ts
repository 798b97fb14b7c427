/** What `connect` takes, checked and with its defaults. */
import { isWebSocketEndpoint } from '../../base/endpoint.ts';
import { anything, bytes, flag, type Kind, number, OptionTable, signal, text } from '../../base/option-table.ts';
import type { TlsSettings } from '../../base/ports.ts';
import { bareSecret } from '../../base/secret.ts';
import { KeyvalError } from '../../errors.ts';
import { CACHED_READ, ReadsFlag } from '../../protocol/client-codec.ts';
import { bufferCodec, type Codec, jsonCodec, stringCodec } from './codecs.ts';
import { asksForTls, type Endpoint, parseEndpoints } from './endpoints.ts';
import { mustBeLease } from './lock-options.ts';
import { type NearCacheOptions, type NearCacheSettings, nearCacheOf } from './near-cache-options.ts';
import { mustFit } from './request-options.ts';
import { type TlsOptions, tlsSettingsOf } from './tls-options.ts';
import { type UserLogin, userLoginOf } from './user-login.ts';

/**
 * `strict`: the latest, whatever clocks do; costs a round between the nodes. `lease`: the latest, as long as clocks run
 * evenly. `stale`: what some replica holds, possibly old; any node that is connected is asked, and answers even while the
 * primary does not. `cached`: as `lease`, or from a copy of a popular key that is no older than the nodes' --hot-copy.
 * Of these two `getEntry` tells how old the value may be. Scans ask the primary all the same.
 */
export type ReadMode = 'strict' | 'lease' | 'cached' | 'stale';

export const USUAL_LEASE_MS = 10_000;

export type RenewalMode = 'thread' | 'main';

export interface ConnectOptions<V = string> {
  /** How values become bytes: `string` (UTF-8, the default), `buffer`, `json`, or your own. */
  readonly codec?: 'string' | 'buffer' | 'json' | Codec<V>;
  /** Deadline of a request in milliseconds; default 5000. */
  readonly timeoutMs?: number;
  /** How long `connect` waits for the first node; default 5000. */
  readonly connectTimeoutMs?: number;
  /**
   * Lease of the session, and so of its locks, in milliseconds: from 100 to the nodes' `--max-lease`, which is at most 60,000.
   * The default is 10,000, or `--max-lease` if that is lower. The lease is renewed after a third of it.
   */
  readonly leaseMs?: number;
  /**
   * Who renews the leases of a client that holds locks. `thread` (the default): while the main thread is busy, a worker thread
   * with connections of its own. `main`: the main thread alone; locks are lost when it is busy for a lease.
   */
  readonly renewal?: RenewalMode;
  /**
   * With `renewal: 'thread'`: a main thread that has not come round to anything for this long, in milliseconds, counts as hung,
   * and its locks as lost. Default: half the lease; 100 at least. More than the lease will do; Infinity: never.
   */
  readonly hangBudgetMs?: number;
  /**
   * Whether locks are free at once when the program ends, instead of after a lease. `'exit'` (the default): when it ends by
   * itself, by
   * `process.exit()` or an error that nobody catches. `true`: also when SIGTERM, SIGINT or SIGHUP ends it; a program that handles
   * the signal itself is left to do so. `false`: never.
   */
  readonly releaseOnExit?: boolean | 'exit';
  /** How fresh what is read must be; default: as the nodes were told (--reads), with `nearCache` `cached`. */
  readonly reads?: ReadMode;
  /** Keeps copies of keys that are read again and again in this process, for `cached` reads; default false. */
  readonly nearCache?: boolean | NearCacheOptions;
  /** TLS to all nodes, whose certificates are always verified. Default: true with `keyvals://` or `wss://`. */
  readonly tls?: boolean | TlsOptions;
  /**
   * Whether the client also dials the addresses that the nodes advertise; default true, or false with WebSocket endpoints.
   * With `false` it only dials the given endpoints, and the nodes there relay its connections to the other nodes.
   */
  readonly directRouting?: boolean;
  /** Name of the cluster; default `keyval`. */
  readonly cluster?: string;
  /** Shared secret, when the nodes have one (--secret-file); before one that stands in a URL. */
  readonly secret?: string | Uint8Array;
  /** User to log in as, when the nodes have --users; before one that stands in a URL, and before any secret. */
  readonly user?: string;
  /** Its password. It is proven, never sent. */
  readonly password?: string;
  /** Shown in listings of sessions, and votes in elections; default: host name and process id. */
  readonly name?: string;
  /** Errors tell where in the program the call was made. Costs some microseconds a call; default false. */
  readonly traceCalls?: boolean;
  /** Ends `connect`. */
  readonly signal?: AbortSignal;
}

const codec: Kind = {
  words: 'string, buffer, json, or an object with encode() and decode()',
  fits: (value) => typeof value === 'string' || isCodec(value),
};

function isCodec(value: unknown): boolean {
  const { encode, decode } = (value ?? {}) as Partial<Codec<unknown>>;
  return typeof encode === 'function' && typeof decode === 'function';
}

const connectTable: OptionTable<ConnectOptions<never>> = new OptionTable('connect', {
  codec,
  timeoutMs: number,
  connectTimeoutMs: number,
  leaseMs: number,
  renewal: text,
  hangBudgetMs: number,
  releaseOnExit: { words: "true, false or 'exit'", fits: (value) => typeof value === 'boolean' || value === 'exit' },
  reads: text,
  nearCache: anything,
  tls: anything,
  directRouting: flag,
  cluster: text,
  secret: bytes,
  user: text,
  password: anything, // a complaint from this table would show it
  name: text,
  traceCalls: flag,
  signal,
});

export interface ClientSettings<V> {
  readonly endpoints: readonly string[];
  readonly codec: Codec<V>;
  readonly timeoutMs: number;
  readonly connectTimeoutMs: number;
  readonly leaseMs: number;
  /** True if the cluster's limit (`--max-lease`) may replace a longer `leaseMs`. */
  readonly isLeaseFlexible: boolean;
  readonly renewal: RenewalMode;
  readonly hangBudgetMs: number;
  readonly releaseOnExit: boolean | 'exit';
  /** `ReadsFlag` of every read that does not say otherwise. */
  readonly readFlags: number;
  readonly nearCache: NearCacheSettings | null;
  readonly tls: TlsSettings | null;
  readonly directRouting: boolean;
  readonly cluster: string;
  readonly secret: Uint8Array | null;
  readonly user: UserLogin | null;
  readonly name: string;
  /** The caller has given the name. */
  readonly isNamed: boolean;
  readonly traceCalls: boolean;
}

/** Less would take a few late timers for a hang. */
const HANG_BUDGET_MS_MIN = 100;

/** @throws KeyvalError KV_USAGE naming the option */
export function clientSettings<V>(
  endpoints: Endpoint | readonly Endpoint[],
  options: ConnectOptions<V>,
  defaultName: string,
): ClientSettings<V> {
  mustFit(connectTable, options as ConnectOptions<never>);
  const leaseMs = mustBeLease(options.leaseMs ?? USUAL_LEASE_MS);
  const { addresses, secret, ...named } = parseEndpoints(endpoints);
  const user = userLoginOf(options.user ?? named.user, options.password ?? named.password);
  const nearCache = nearCacheOf(options.nearCache);
  return {
    endpoints: addresses,
    codec: codecOf(options.codec),
    timeoutMs: positive('timeoutMs', options.timeoutMs ?? 5000),
    connectTimeoutMs: positive('connectTimeoutMs', options.connectTimeoutMs ?? 5000),
    leaseMs,
    isLeaseFlexible: options.leaseMs === undefined,
    renewal: renewalOf(options.renewal ?? 'thread'),
    hangBudgetMs: hangBudgetOf(options.hangBudgetMs ?? usualHangBudget(leaseMs)),
    releaseOnExit: options.releaseOnExit ?? 'exit',
    readFlags: readFlagsOf(options.reads, nearCache === null ? ReadsFlag.byNode : CACHED_READ),
    nearCache,
    tls: tlsSettingsOf(options.tls, asksForTls(endpoints)),
    directRouting: options.directRouting ?? !addresses.some(isWebSocketEndpoint),
    cluster: options.cluster ?? 'keyval',
    secret: user === null ? secretOf(options.secret ?? secret) : null,
    user,
    name: options.name ?? defaultName,
    isNamed: options.name !== undefined,
    traceCalls: options.traceCalls ?? false,
  };
}

function codecOf<V>(codec: ConnectOptions<V>['codec']): Codec<V> {
  if (typeof codec === 'object') return codec;
  const named = { string: stringCodec, buffer: bufferCodec, json: jsonCodec };
  const name = codec ?? 'string';
  if (!Object.hasOwn(named, name))
    throw new KeyvalError('KV_USAGE', `there is no codec '${name}'; use string, buffer or json`);
  return named[name] as Codec<unknown> as Codec<V>;
}

/** @throws KeyvalError KV_USAGE */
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
      throw new KeyvalError('KV_USAGE', `there are no reads '${reads}'; use strict, lease, cached or stale`);
  }
}

function renewalOf(renewal: RenewalMode): RenewalMode {
  if (renewal === 'thread' || renewal === 'main') return renewal;
  throw new KeyvalError('KV_USAGE', `there is no renewal '${renewal}'; use thread or main`);
}

function usualHangBudget(leaseMs: number): number {
  return Math.max(leaseMs / 2, HANG_BUDGET_MS_MIN);
}

/** The same for another lease: what follows from the lease follows. */
export function withLease<V>(settings: ClientSettings<V>, leaseMs: number): ClientSettings<V> {
  const isUsual = settings.hangBudgetMs === usualHangBudget(settings.leaseMs);
  return { ...settings, leaseMs, hangBudgetMs: isUsual ? usualHangBudget(leaseMs) : settings.hangBudgetMs };
}

function hangBudgetOf(budgetMs: number): number {
  if (typeof budgetMs === 'number' && budgetMs >= HANG_BUDGET_MS_MIN) return budgetMs;
  throw new KeyvalError('KV_USAGE', `hangBudgetMs is ${HANG_BUDGET_MS_MIN} or more, not ${budgetMs}`);
}

function positive(name: string, value: number): number {
  if (typeof value !== 'number' || !(value > 0))
    throw new KeyvalError('KV_USAGE', `${name} must be above 0, not ${value}`);
  return value;
}

function secretOf(secret: string | Uint8Array | undefined): Uint8Array | null {
  if (secret === undefined) return null;
  const bytes = typeof secret === 'string' ? new TextEncoder().encode(secret) : secret;
  if (bareSecret(bytes).length === 0) throw new KeyvalError('KV_USAGE', 'the secret is empty');
  return bytes;
}
