/**
 * Defines the options of `startNode` and `keyval-node`, validates them and fills in the defaults. An invalid option
 * causes a KV_USAGE error that names the option.
 */

import { availableParallelism } from 'node:os';
import { DEFAULT_PORT, formatAddress, isLoopback, parseAddress } from '../base/address.ts';
import { CLUSTER_NAME_PATTERN, CLUSTER_NAME_RULE } from '../base/cluster-name.ts';
import { EVICTION_POLICIES } from '../base/eviction-policy.ts';
import { isPartitionCount } from '../base/hash-slot.ts';
import { JOIN_RULE, type JoinSource, parseJoinSource } from '../base/join-source.ts';
import { anything, bytes, flag, OptionTable, text, texts } from '../base/option-table.ts';
import type { Address, LogLevel } from '../base/ports.ts';
import { REPLICAS_MAX } from '../base/replicas.ts';
import { normalizeSecret, redactCredentials } from '../base/secret.ts';
import { INVALID_STORE_URL_TEXT, parseStoreUrl, type StoreLocation } from '../durable/store-url.ts';
import { KeyvalError } from '../errors.ts';
import { type HttpOptions, type HttpSettings, httpKinds, httpSettingsOf } from '../http/http-options.ts';
import { type HotOptions, hotKinds, hotSettingsOf } from '../node/hot-keys/hot-options.ts';
import { addressOf, type NodeAddresses, resolveAddresses } from '../node/own-address.ts';
import {
  DEADLOCK_MS_MAX,
  DEFAULT_CLUSTER,
  DEFAULT_CONNECTIONS_MAX,
  DEFAULT_DEADLOCK_AFTER_MS,
  DEFAULT_DEADLOCK_PERIOD_MS,
  DEFAULT_MAX_LEASE_MS,
  DEFAULT_MIN_IN_SYNC,
  DEFAULT_REPLICAS,
  defaultPartitionCount,
  defaultSettings,
  MAX_LEASE_MS_MAX,
  MAX_LEASE_MS_MIN,
  type NodeSettings,
  type OnLoss,
  type Reads,
} from '../node/settings.ts';
import { type GossipMode, type GossipOptions, gossipModeOf } from './gossip-options.ts';
import { type RotationOptions, rotationKinds, rotationSettingsOf } from './rotation-options.ts';
import { type NodeTlsOptions, tlsFilesOf, tlsKinds } from './tls-options.ts';

/** The options of `startNode`. Most of them correspond to a `keyval-node` flag of the same name. */
export interface NodeOptions extends RotationOptions, NodeTlsOptions, HttpOptions, HotOptions, GossipOptions {
  /**
   * The addresses of all initial members of the cluster, including this node. Each is `host`, `host:port` or
   * `[v6]:port`. Default: none, which starts a single-node cluster unless `join` is set.
   */
  readonly peers?: readonly string[];
  /**
   * Where to discover other nodes. Each entry is an address, `dns:NAME[:PORT]`, `srv:NAME` or `multicast[:GROUP:PORT]`.
   * The node joins the cluster that it discovers. Discovery bootstraps a new cluster only if `expect` is set. Default:
   * no discovery.
   */
  readonly join?: readonly string[];
  /**
   * Bootstraps a cluster once this many nodes (2 to 100) have discovered each other through `join` and found no
   * existing cluster. Until the cluster exists, start fewer than twice this number of nodes, or two clusters may form.
   * Requires `join` and cannot be combined with `peers`. Default: the node only joins an existing cluster.
   */
  readonly expect?: number;
  /**
   * The DNS servers that resolve the names in `join`. Each is `ip`, `ip:port` or `[v6]:port`. Default: the system's DNS
   * servers.
   */
  readonly dnsServers?: readonly string[];
  /**
   * The address to listen on: `host`, `host:port` or `[v6]:port`.
   *
   * Default: the entry of `peers` that belongs to this machine. With only `join`, the default is the machine's external
   * address, or 127.0.0.1 if all `join` entries are loopback addresses. With neither option, it is 127.0.0.1.
   */
  readonly listen?: string;
  /**
   * The address at which other nodes and clients connect to this node. A wildcard host such as 0.0.0.0 is replaced with
   * a specific address. Default: the `listen` address.
   */
  readonly advertise?: string;
  /**
   * The port for every address that does not specify one. With 0, the operating system picks a free port. Default:
   * 6234.
   */
  readonly port?: number;
  /** The name of the cluster: 1 to 64 letters, digits, dots, dashes or underscores. Default: `keyval`. */
  readonly cluster?: string;
  /**
   * The shared secret with which nodes and clients authenticate. It is required for listening on a non-loopback
   * address, unless `insecure` is set. Default: no authentication.
   */
  readonly secret?: string | Uint8Array;
  /**
   * The path of a file that defines users and their permissions. The node reloads the file when it changes. Requires
   * `secret`. Default: no users.
   */
  readonly users?: string;
  /** Allows the node to listen on a non-loopback address without a `secret`. Default: false. */
  readonly insecure?: boolean;
  /**
   * The number of replicas of each partition, from 1 to 7. A node holds at most one replica of a partition, so small
   * clusters have fewer. Default: 3.
   */
  readonly replicas?: number;
  /**
   * The minimum number of in-sync replicas, including the primary, that a partition needs to accept writes. This is a
   * cluster-wide setting that is taken from the options when the cluster is bootstrapped. Default: 2 if the cluster has
   * at least three data nodes, otherwise 1.
   */
  readonly min?: number;
  /**
   * The number of partitions, a power of two from 1 to 16,384. It cannot change after the cluster is bootstrapped.
   * Default: 32 for up to four initial members, 64 for up to eight, and so on.
   */
  readonly partitions?: number;
  /**
   * The state directory, in which the node persists its identity and its Raft state. Keys are held in memory and are
   * not written there.
   *
   * With `none`, the node persists nothing. It can then join a cluster, but it bootstraps one only if `new` is set.
   *
   * Default: `./keyval-data/HOST-PORT` if `peers` lists other nodes or if `join` or `store` is set, otherwise `none`.
   */
  readonly data?: string;
  /**
   * The database that persists the keys, so that they survive a restart of all nodes. Use `sqlite:PATH` for one file
   * per node, or `postgres://USER@HOST:PORT/DATABASE` for one database per cluster. PostgreSQL requires the `pg`
   * package. Default: keys are held only in memory.
   */
  readonly store?: string;
  /**
   * When writes are persisted to the `store`: after they are acknowledged (`behind`, write-behind) or before
   * (`through`, write-through). Default: `behind`.
   */
  readonly storeMode?: 'behind' | 'through';
  /**
   * The ID of a cluster that no longer exists. This cluster takes over that cluster's `store`, including its keys.
   * Default: none, so a store that belongs to another cluster is rejected.
   */
  readonly storeAdopt?: string;
  /**
   * Declares that this cluster has never run before, so no client can still hold one of its locks. The cluster is then
   * bootstrapped and grants locks immediately, without waiting for old leases to expire. Default: true for a single
   * node without a state directory, otherwise false.
   */
  readonly new?: boolean;
  /**
   * What happens to a partition when all of its replicas are lost. `stop` leaves it unavailable until an operator
   * intervenes, `empty` restarts it without keys, and `load` reloads it from the `store`.
   *
   * This is a cluster-wide setting that is taken from the options when the cluster is bootstrapped.
   *
   * Default: `load` with a store. Without a store, `empty` for a single node and `stop` for a larger cluster.
   */
  readonly onLoss?: OnLoss | 'load';
  /**
   * How long a member may be down before its replicas are moved to other members, in milliseconds (1 second to 30
   * days). This is a cluster-wide setting, and the option applies only if the cluster has no explicit value yet.
   * Default: 60,000.
   */
  readonly replaceAfterMs?: number;
  /**
   * What a node does near its memory limit. With `lru`, which is recommended for caches, it evicts the least recently
   * used keys that have a TTL. With `ttl`, it evicts the keys that are closest to expiry. This is a cluster-wide
   * setting, and the option applies only if the cluster has no explicit value yet. Default: `none`.
   */
  readonly eviction?: 'none' | 'lru' | 'ttl';
  /**
   * The consistency mode for reads that do not specify one. With `strict`, the primary confirms with the other replicas
   * that it is still the primary. With `lease`, it relies on its lease and saves that round trip. Default: `lease`.
   */
  readonly reads?: Reads;
  /**
   * The failure domain of this node, such as a rack or an availability zone. The replicas of a partition are spread
   * over different zones. Default: no zone.
   */
  readonly zone?: string;
  /** Runs the node as a witness, which votes in Raft but holds no keys. Default: false. */
  readonly witness?: boolean;
  /** The longest lease that a lock or session may have, in milliseconds (1,000 to 60,000). Default: 60,000. */
  readonly maxLeaseMs?: number;
  /**
   * The interval between deadlock searches, in milliseconds. 0 disables deadlock detection. Only the value on the
   * current Raft leader takes effect. Default: 1,000.
   */
  readonly deadlockPeriodMs?: number;
  /**
   * How long a lock request must have waited before deadlock detection considers it, in milliseconds. Only the value on
   * the current Raft leader takes effect. Default: 500.
   */
  readonly deadlockAfterMs?: number;
  /**
   * The memory limit for keys, values and their overhead, in bytes. The node rejects writes above the limit. 0 means no
   * limit. Default: half of the memory of the machine or container, and less than half if that has under 512 MiB.
   */
  readonly maxMemoryBytes?: number;
  /**
   * The maximum number of clients that can be connected at the same time. Each client may use two connections. Default:
   * 10,000.
   */
  readonly maxConnections?: number;
  /**
   * The number of worker threads for imports, exports and digests, from 0 to 64. With 0, the main thread does this
   * work. Default: 0 with one or two CPUs, otherwise the number of CPUs minus one, up to 4.
   */
  readonly workerThreads?: number;
  /** The lowest severity that is logged. `silent` disables logging. Default: `info`. */
  readonly logLevel?: LogLevel | 'silent';
}

/**
 * The expected type of each option. Numeric options accept anything here, because `checkNodeOptions` validates them
 * together with their ranges.
 */
const startNodeTable: OptionTable<NodeOptions> = new OptionTable('startNode', {
  peers: texts,
  join: texts,
  expect: anything,
  dnsServers: texts,
  listen: text,
  advertise: text,
  port: anything,
  cluster: text,
  secret: bytes,
  users: text,
  insecure: flag,
  ...rotationKinds,
  ...tlsKinds,
  ...httpKinds,
  gossip: text,
  replicas: anything,
  min: anything,
  partitions: anything,
  data: text,
  store: text,
  storeMode: text,
  storeAdopt: text,
  new: flag,
  onLoss: text,
  replaceAfterMs: anything,
  eviction: text,
  reads: text,
  zone: text,
  witness: flag,
  maxLeaseMs: anything,
  deadlockPeriodMs: anything,
  deadlockAfterMs: anything,
  ...hotKinds,
  maxMemoryBytes: anything,
  maxConnections: anything,
  workerThreads: anything,
  logLevel: text,
});

export interface CheckedNodeOptions {
  readonly settings: NodeSettings;
  readonly listen: Address;
  readonly http: HttpSettings;
  readonly gossip: GossipMode;
  readonly tls: ReturnType<typeof tlsFilesOf>;
  /** The path of the state directory, or null if the node has none. */
  readonly data: string | null;
  readonly store: { readonly place: StoreLocation; readonly adopt: string | null } | null;
  /** The DNS servers to use for discovery. Empty if the system's servers are used. */
  readonly dnsServers: readonly string[];
  readonly workerThreads: number;
  readonly users?: string | undefined;
  readonly logLevel: LogLevel | 'silent';
}

export const MEMBERS_MAX = 100;
/** The lowest value of `--expect`. With 1, every node would bootstrap a cluster of its own. */
export const EXPECT_MIN = 2;
/**
 * The maximum total length of the `--peers` addresses, in characters. Nodes exchange the list during login, in a frame
 * of at most 4 KiB.
 */
const MEMBERS_TEXT_MAX = 3400;

export { REPLICAS_MAX };
export const CONNECTIONS_MAX = 1_000_000;
/** `--replace-after` ranges from one second, which is already too short for a restart, to 30 days. */
const REPLACE_AFTER_MS_MIN = 1_000;
const REPLACE_AFTER_MS_MAX: number = 30 * 86_400_000;
export const PORT_MAX = 65_535;
export const WORKER_THREADS_MAX = 64;
/** The value of `--data` that disables the state directory. */
export const NO_DATA = 'none';
export const lossPolicies: readonly (OnLoss | 'load')[] = ['stop', 'empty', 'load'];
export const storeModes: readonly ('behind' | 'through')[] = ['behind', 'through'];
export const logLevels: readonly (LogLevel | 'silent')[] = ['silent', 'fatal', 'error', 'warn', 'info', 'debug'];
export const readModes: readonly Reads[] = ['strict', 'lease'];

/**
 * Returns the default number of worker threads, which leaves one CPU for the main thread.
 *
 * With two CPUs, a worker thread does more harm than good. With three nodes on two CPUs, it raised the p99 latency of
 * small requests during an import from 9 ms to 20 ms (`npm run bulk-bench`).
 */
export function defaultWorkerThreads(processors: number = availableParallelism()): number {
  return processors <= 2 ? 0 : Math.min(4, processors - 1);
}

export { CLUSTER_NAME_PATTERN, CLUSTER_NAME_RULE };
export const CLUSTER_ID_FORM: RegExp = /^[0-9a-f]+(~[0-9]+-[0-9a-f]+)?$/;
export const CLUSTER_ID_RULE = 'the id of a cluster';
export const ZONE_FORM: RegExp = CLUSTER_NAME_PATTERN;
export const ZONE_RULE: string = CLUSTER_NAME_RULE;

/** Returns the default state directory for a node address: `./keyval-data/HOST-PORT`. */
export function defaultDataDirectory(address: string): string {
  return `./keyval-data/${address
    .replaceAll(/[[\]]/g, '')
    .replace(/:(?=\d+$)/, '-')
    .replaceAll(/[^A-Za-z0-9._-]/g, '_')}`;
}

/**
 * Applies the default of `keyval-node` for `data`. Unlike an embedded node, a standalone process gets a state directory
 * even in a single-node cluster. The exception is port 0: the address changes with every start, so the directory would
 * never be used again.
 */
export function withProcessDefaults(options: NodeOptions): NodeOptions {
  if (options.data !== undefined) return options;
  checkNodeOptions(options, '');
  const { configured } = addressesOf(options);
  return { ...options, data: configured.endsWith(':0') ? NO_DATA : defaultDataDirectory(configured) };
}

/**
 * Parses the address options. In the result, `peerCount` is the length of `--peers`, whether or not the list includes
 * this node.
 */
function addressesOf(
  options: NodeOptions,
): NodeAddresses & { readonly joins: JoinSource[]; readonly peerCount: number } {
  const port = checkInteger('port', options.port ?? DEFAULT_PORT, 0, PORT_MAX);
  const members = membersOf(options.peers ?? [], port);
  const joins = joinsOf(options.join ?? [], port);
  return { ...resolveAddresses({ ...options, members, joins, port }), joins, peerCount: members.length };
}

/**
 * Validates the options of a node and returns them with all defaults filled in.
 * @throws KeyvalError KV_USAGE if an option is invalid or conflicts with another option.
 */
export function checkNodeOptions(options: NodeOptions, version: string): CheckedNodeOptions {
  const fault = startNodeTable.validate(options);
  if (fault !== null) throw usage(fault);
  const { listen, address, configured, members, joins, peerCount } = addressesOf(options);
  const secret = secretOf(options.secret);
  const { users } = options;
  if (users !== undefined && secret === null)
    throw usage('--users needs --secret-file FILE, because without a secret any client could log in as a node');
  if (!isLoopback(listen.host) && secret === null && options.insecure !== true) {
    throw usage(
      `listening on the non-loopback address ${formatAddress(listen)} needs --secret-file FILE (with the same secret on all nodes and clients), or --insecure on a trusted network`,
    );
  }
  const isAlone = members.length <= 1 && joins.length === 0;
  const store = storeOf(options);
  const data = dataOf(options, isAlone, configured);
  const onLoss = explicitOnLoss(options);
  const replicas = checkInteger('replicas', options.replicas ?? DEFAULT_REPLICAS, 1, REPLICAS_MAX);
  const isWitness = options.witness ?? false;
  const isNew = options.new ?? (isAlone && data === null);
  checkCanStart({ isAlone, isNew, isWitness, data });
  const expect = expectOf(options.expect, { peerCount, joins, data });
  if (isNew && expect === 0 && members.length === 0 && joins.length > 0) {
    throw usage('--new cannot be used with only --join, because the node joins an existing cluster; remove --new');
  }
  const settings: NodeSettings = {
    cluster: checkClusterName(options.cluster ?? DEFAULT_CLUSTER),
    address,
    members: members.length === 0 && joins.length === 0 ? [address] : members,
    joins,
    expect,
    partitions: checkPartitionCount(options.partitions ?? defaultPartitionCount(Math.max(peerCount, expect))),
    replicas,
    minInSync: minOf(options.min, replicas),
    isNew,
    onLoss: onLoss ?? (isAlone ? 'empty' : 'stop'),
    ...(store === null ? {} : { storeMode: checkChoice('store-mode', options.storeMode ?? 'behind', storeModes) }),
    reads: checkChoice('reads', options.reads ?? 'lease', readModes),
    zone: zoneOf(options.zone),
    isWitness,
    maxLeaseMs: maxLeaseOf(options.maxLeaseMs ?? DEFAULT_MAX_LEASE_MS),
    deadlockPeriodMs: checkInteger(
      'deadlock-period',
      options.deadlockPeriodMs ?? DEFAULT_DEADLOCK_PERIOD_MS,
      0,
      DEADLOCK_MS_MAX,
    ),
    deadlockAfterMs: checkInteger(
      'deadlock-after',
      options.deadlockAfterMs ?? DEFAULT_DEADLOCK_AFTER_MS,
      0,
      DEADLOCK_MS_MAX,
    ),
    ...hotSettingsOf(options),
    secret,
    ...rotationSettingsOf(options, secret),
    memoryBytesMax: checkInteger('max-memory', options.maxMemoryBytes ?? 0, 0, Number.MAX_SAFE_INTEGER),
    connectionsMax: checkInteger(
      'max-connections',
      options.maxConnections ?? DEFAULT_CONNECTIONS_MAX,
      1,
      CONNECTIONS_MAX,
    ),
    own: {
      ...defaultSettings.own,
      min: options.min ?? null,
      onLoss,
      replaceAfterMs: replaceAfterOf(options.replaceAfterMs),
      ...(options.eviction === undefined
        ? {}
        : { eviction: checkChoice('eviction', options.eviction, EVICTION_POLICIES) }),
    },
    version,
  };
  const workerThreads = checkInteger(
    'worker-threads',
    options.workerThreads ?? defaultWorkerThreads(),
    0,
    WORKER_THREADS_MAX,
  );
  const dnsServers = dnsServersOf(options.dnsServers ?? []);
  const logLevel = checkChoice('log-level', options.logLevel ?? 'info', logLevels);
  const protocols = { tls: tlsFilesOf(options), http: httpSettingsOf(options), gossip: gossipModeOf(options) };
  return { settings, listen, ...protocols, data, store, dnsServers, workerThreads, users, logLevel };
}

function usage(message: string): KeyvalError {
  return new KeyvalError('KV_USAGE', message);
}

function replaceAfterOf(ms: number | undefined): number | null {
  return ms === undefined ? null : checkInteger('replace-after', ms, REPLACE_AFTER_MS_MIN, REPLACE_AFTER_MS_MAX);
}

function checkInteger(name: string, value: number, minimum: number, maximum: number): number {
  if (Number.isInteger(value) && value >= minimum && value <= maximum) return value;
  throw usage(`--${name} must be an integer from ${minimum} to ${maximum}, got ${value}`);
}

function checkPartitionCount(partitions: number): number {
  if (isPartitionCount(partitions)) return partitions;
  throw usage(`--partitions must be a power of two from 1 to 16,384, got ${partitions}`);
}

function checkClusterName(name: string): string {
  if (CLUSTER_NAME_PATTERN.test(name)) return name;
  throw usage(`--cluster must be ${CLUSTER_NAME_RULE}, got '${name}'`);
}

function checkChoice<T extends string>(name: string, value: T, choices: readonly T[]): T {
  if (choices.includes(value)) return value;
  throw usage(`--${name} must be one of ${choices.join(', ')}, got '${value}'`);
}

/**
 * Returns the minimum size of the in-sync set. An explicit `--min` above `--replicas` is an error, because no write
 * could succeed. The default is capped at `replicas` instead.
 */
function minOf(min: number | undefined, replicas: number): number {
  if (min === undefined) return Math.min(DEFAULT_MIN_IN_SYNC, replicas);
  checkInteger('min', min, 1, REPLICAS_MAX);
  if (min <= replicas) return min;
  throw usage(
    `--min ${min} exceeds --replicas ${replicas}, so no write could succeed; lower --min or raise --replicas`,
  );
}

function maxLeaseOf(ms: number): number {
  if (Number.isInteger(ms) && ms >= MAX_LEASE_MS_MIN && ms <= MAX_LEASE_MS_MAX) return ms;
  throw usage(`--max-lease must be from ${MAX_LEASE_MS_MIN / 1000}s to ${MAX_LEASE_MS_MAX / 1000}s, got ${ms}ms`);
}

function zoneOf(zone: string | undefined): string {
  if (zone === undefined || ZONE_FORM.test(zone)) return zone ?? '';
  throw usage(`--zone must be ${ZONE_RULE}, got '${zone}'`);
}

function storeOf({ store, storeMode, storeAdopt, onLoss, witness }: NodeOptions): CheckedNodeOptions['store'] {
  if (store === undefined) {
    const needs = (what: string): KeyvalError => usage(`${what} needs a store; specify one with --store`);
    if (storeMode !== undefined) throw needs('--store-mode');
    if (storeAdopt !== undefined) throw needs('--store-adopt');
    if (onLoss === 'load') throw needs('--on-loss load');
    return null;
  }
  const place = parseStoreUrl(store);
  if (place === null) throw usage(`--store${INVALID_STORE_URL_TEXT}`);
  if (witness)
    throw usage('--witness cannot be combined with --store, because a witness holds no keys; remove --store');
  if (storeAdopt === undefined || CLUSTER_ID_FORM.test(storeAdopt)) return { place, adopt: storeAdopt ?? null };
  throw usage(`--store-adopt must be ${CLUSTER_ID_RULE}, got '${redactCredentials(storeAdopt)}'`);
}

/**
 * Returns the explicit `--on-loss` policy. Returns null if the option is unset or `load`, because loading is what a
 * cluster with a store does by default.
 */
function explicitOnLoss({ onLoss }: NodeOptions): OnLoss | null {
  const policy = checkChoice('on-loss', onLoss ?? 'load', lossPolicies);
  return policy === 'load' ? null : policy;
}

function dataOf({ data, store }: NodeOptions, isAlone: boolean, address: string): string | null {
  if (data === '') throw usage(`--data must be a directory path or ${NO_DATA}, got ''`);
  if (data === undefined && store !== undefined && address.endsWith(':0'))
    throw usage(
      '--store cannot be used with port 0, because each start would create a new cluster that the store rejects; specify a fixed --port',
    );
  if (data === undefined) return isAlone && store === undefined ? null : defaultDataDirectory(address);
  return data === NO_DATA ? null : data;
}

interface StartupOptions {
  readonly isAlone: boolean;
  readonly isNew: boolean;
  readonly isWitness: boolean;
  readonly data: string | null;
}

/** Throws KV_USAGE for combinations of options with which the node could never start serving. */
function checkCanStart({ isAlone, isNew, isWitness, data }: StartupOptions): void {
  if (isWitness && isAlone) {
    throw usage('--witness needs other nodes to hold the keys; list all nodes, including this one, in --peers');
  }
  if (data !== null || isNew) return;
  if (isAlone) {
    throw usage(
      `--data ${NO_DATA} needs --new or --peers, because a node without a state directory otherwise has no cluster to bootstrap or join`,
    );
  }
  if (isWitness) {
    throw usage(
      `--witness cannot be combined with --data ${NO_DATA}, because a witness must persist its votes; specify a state directory`,
    );
  }
}

function secretOf(secret: string | Uint8Array | undefined): Uint8Array | null {
  if (secret === undefined) return null;
  const bytes = typeof secret === 'string' ? new TextEncoder().encode(secret) : secret;
  if (normalizeSecret(bytes).length === 0) throw usage('the secret is empty');
  return bytes;
}

function joinsOf(texts: readonly string[], port: number): JoinSource[] {
  return texts.map((text) => {
    const source = parseJoinSource(text, port);
    if (source === null) throw usage(`--join: '${redactCredentials(text)}' is not ${JOIN_RULE}`);
    return source;
  });
}

function expectOf(
  expect: number | undefined,
  {
    peerCount,
    joins,
    data,
  }: { readonly peerCount: number; readonly joins: readonly JoinSource[]; readonly data: string | null },
): number {
  if (expect === undefined) return 0;
  checkInteger('expect', expect, EXPECT_MIN, MEMBERS_MAX);
  if (peerCount > 0)
    throw usage(
      '--expect cannot be combined with --peers, which already lists the initial members; remove one of them',
    );
  if (joins.length === 0) throw usage('--expect needs --join to specify where the other nodes can be discovered');
  if (data !== null) return expect;
  throw usage(
    `--expect cannot be combined with --data ${NO_DATA}, because a restarted node could bootstrap a second cluster; specify a state directory`,
  );
}

function dnsServersOf(texts: readonly string[]): readonly string[] {
  const wrong = texts.find((text) => !isIp(parseAddress(text)?.host ?? ''));
  if (wrong === undefined) return texts;
  throw usage(`--dns-servers: '${redactCredentials(wrong)}' is not an IP address; expected ip, ip:port or [v6]:port`);
}

function isIp(host: string): boolean {
  return host.includes(':') || /^[\d.]+$/.test(host);
}

/** Validates and normalizes the `--peers` addresses. The result is sorted so that all nodes have the same list. */
function membersOf(peers: readonly string[], port: number): string[] {
  const members = peers.map((text) => formatAddress(addressOf('peers', text, port)));
  const duplicate = members.find((member, index) => members.indexOf(member) !== index);
  if (duplicate !== undefined) throw usage(`--peers lists ${duplicate} twice`);
  if (members.length > MEMBERS_MAX)
    throw usage(`--peers lists ${members.length} nodes, but the maximum is ${MEMBERS_MAX}`);
  if (members.join(' ').length > MEMBERS_TEXT_MAX) {
    throw usage(
      `--peers is too long: ${members.join(' ').length} characters, but the maximum is ${MEMBERS_TEXT_MAX}; use shorter addresses`,
    );
  }
  const portless = members.find((member) => member.endsWith(':0'));
  if (portless !== undefined)
    throw usage(`--peers: ${portless} needs a fixed port, because other nodes cannot connect to port 0`);
  return members.sort();
}
