/**
 * Turns the options of a node into its settings. It checks that the options are consistent with each other and fills
 * in the defaults that depend on other options. An invalid option causes a KV_USAGE error that names the option.
 */

import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { formatAddress, isIp, isLoopback, parseAddress } from '../base/address.ts';
import { JOIN_RULE, type JoinSource, parseJoinSource } from '../base/join-source.ts';
import { parseStoreMerge } from '../base/merge-delay.ts';
import type { Address, LogLevel, NodeTlsFiles } from '../base/ports.ts';
import { normalizeSecret, redactCredentials } from '../base/secret.ts';
import { isSpacedSecret } from '../base/white-space.ts';
import {
  DEFAULT_STORE_FILE,
  INVALID_NODE_STORE_TEXT,
  NO_STORE,
  parseStoreUrl,
  type StoreLocation,
} from '../durable/store-url.ts';
import { usage } from '../errors.ts';
import type { HttpSettings } from '../http/browsers.ts';
import { addressOf, type NodeAddresses, resolveAddresses } from '../node/own-address.ts';
import {
  DEFAULT_MIN_IN_SYNC,
  defaultPartitionCount,
  defaultSettings,
  type NodeSettings,
  type RotationSettings,
} from '../node/settings.ts';
import type { RedisSettings } from '../redis/gateway.ts';
import {
  checkOptionTypes,
  explicitValue,
  MEMBERS_MAX,
  NO_DATA,
  type NodeOptions,
  valueOrDefault,
} from './node-options.ts';
import { tlsFilesOf } from './tls-options.ts';

export interface CheckedNodeOptions {
  readonly settings: NodeSettings;
  readonly listen: Address;
  readonly http: HttpSettings;
  readonly redis: RedisSettings;
  readonly gossip: NonNullable<NodeOptions['gossip']>;
  readonly tls: NodeTlsFiles | null;
  /** The path of the state directory, or null if the node has none. */
  readonly data: string | null;
  /** True if `data` is the default directory. */
  readonly isDefaultData: boolean;
  readonly store: { readonly location: StoreLocation; readonly adopt: string | null } | null;
  /** The DNS servers to use for discovery. Empty if the system's servers are used. */
  readonly dnsServers: readonly string[];
  readonly workerThreads: number;
  readonly users?: string | undefined;
  readonly logLevel: LogLevel | 'silent';
}

/**
 * The maximum total length of the `--peers` addresses, in characters. Nodes exchange the list during login, in a frame
 * of at most 4 KiB.
 */
const MEMBERS_TEXT_MAX = 3400;

/**
 * Returns the default number of worker threads, which leaves one CPU for the main thread.
 *
 * With two CPUs, a worker thread does more harm than good. With three nodes on two CPUs, it raised the p99 latency of
 * small requests during an import from 9 ms to 20 ms (`npm run bench -- bulk`).
 */
export function defaultWorkerThreads(processors: number = availableParallelism()): number {
  return processors <= 2 ? 0 : Math.min(4, processors - 1);
}

/** Returns the default state directory for a node address: `./keyval-data/HOST-PORT`. */
export function defaultDataDirectory(address: string): string {
  return `./keyval-data/${address
    .replaceAll(/[[\]]/g, '')
    .replace(/:(?=\d+$)/, '-')
    .replaceAll(/[^A-Za-z0-9._-]/g, '_')}`;
}

/**
 * Applies the default of `keyval-node` for `data`. Unlike an embedded node, a standalone process gets a state directory
 * and the default store even with `new`.
 */
export function withProcessDefaults(options: NodeOptions): NodeOptions {
  if (options.data !== undefined) return options;
  // The directory is not known yet, so the later check decides about its store.
  checkNodeOptions(options, '', () => true);
  const { configured } = addressesOf(options);
  return hasRandomPort(configured) ? options : { ...options, data: defaultDataDirectory(configured) };
}

/**
 * Parses the address options. In the result, `peerCount` is the length of `--peers`, whether or not the list includes
 * this node.
 */
function addressesOf(
  options: NodeOptions,
): NodeAddresses & { readonly joins: JoinSource[]; readonly peerCount: number } {
  const port = valueOrDefault(options, 'port');
  const members = membersOf(options.peers ?? [], port);
  const joins = joinsOf(options.join ?? [], port);
  return { ...resolveAddresses({ ...options, members, joins, port }), joins, peerCount: members.length };
}

/**
 * Validates the options of a node and returns them with all defaults filled in.
 * @param hasDefaultStore Returns true if a state directory already contains a default store.
 * @throws KeyvalError KV_USAGE if an option is invalid or conflicts with another option.
 */
export function checkNodeOptions(
  options: NodeOptions,
  version: string,
  hasDefaultStore: (directory: string) => boolean = () => false,
): CheckedNodeOptions {
  checkOptionTypes(options);
  const { listen, address, configured, members, joins, peerCount } = addressesOf(options);
  const secret = secretOf(options, listen);
  const isAlone = members.length <= 1 && joins.length === 0;
  const data = dataOf(options, isAlone, configured);
  const store = storeOf(options, data, configured, data !== null && hasDefaultStore(data));
  const storeMode = explicitValue(options, 'storeMode');
  const lossPolicy = valueOrDefault(options, 'onLoss', 'load');
  // `load` is not an explicit policy, because loading is what a cluster with a store does by default.
  const onLoss = lossPolicy === 'load' ? null : lossPolicy;
  const replicas = valueOrDefault(options, 'replicas');
  const isNew = options.new ?? (isAlone && data === null);
  checkCanStart(options, isAlone, isNew, data);
  const expect = expectOf(options, data);
  if (isNew && expect === 0 && members.length === 0 && joins.length > 0) {
    throw usage('--new cannot be used with only --join, because the node joins an existing cluster; remove --new');
  }
  const storeMergeMs = parseStoreMerge(explicitValue(options, 'storeMerge') ?? '');
  const holdVersion = explicitValue(options, 'holdVersion');
  const settings: NodeSettings = {
    cluster: valueOrDefault(options, 'cluster'),
    address,
    members: members.length === 0 && joins.length === 0 ? [address] : members,
    joins,
    expect,
    partitions: valueOrDefault(options, 'partitions', defaultPartitionCount(Math.max(peerCount, expect))),
    replicas,
    minInSync: minOf(explicitValue(options, 'min'), replicas),
    isNew,
    onLoss: onLoss ?? (isAlone ? 'empty' : 'stop'),
    ...(storeMode !== undefined && { storeMode }),
    ...(store !== null && options.store === undefined && { isDefaultStore: true }),
    reads: valueOrDefault(options, 'reads'),
    zone: explicitValue(options, 'zone') ?? '',
    isWitness: valueOrDefault(options, 'witness'),
    maxLeaseMs: valueOrDefault(options, 'maxLeaseMs'),
    deadlockPeriodMs: valueOrDefault(options, 'deadlockPeriodMs'),
    deadlockAfterMs: valueOrDefault(options, 'deadlockAfterMs'),
    hotReads: valueOrDefault(options, 'hotReads'),
    hotCopyMs: valueOrDefault(options, 'hotCopyMs'),
    ...(options.auditPrefixes && { auditPrefixes: options.auditPrefixes }),
    secret,
    ...rotationSettingsOf(options),
    memoryBytesMax: valueOrDefault(options, 'maxMemoryBytes', 0),
    connectionsMax: valueOrDefault(options, 'maxConnections'),
    own: {
      ...defaultSettings.own,
      min: options.min ?? null,
      onLoss,
      replaceAfterMs: explicitValue(options, 'replaceAfterMs') ?? null,
      ...(holdVersion !== undefined && { holdVersion }),
      ...(options.eviction !== undefined && { eviction: valueOrDefault(options, 'eviction') }),
      ...(storeMergeMs !== null && { storeMergeMs }),
    },
    version,
  };
  const workerThreads = valueOrDefault(options, 'workerThreads', defaultWorkerThreads());
  const dnsServers = dnsServersOf(valueOrDefault(options, 'dnsServers'));
  const logLevel = valueOrDefault(options, 'logLevel');
  const protocols = {
    tls: tlsFilesOf(options),
    http: httpSettingsOf(options),
    redis: {
      crossSlot: valueOrDefault(options, 'redisCrossSlot'),
      order: options.redisOrder,
      allowsFlush: options.redisFlush === true,
    },
    gossip: valueOrDefault(options, 'gossip'),
  };
  const storage = { data, isDefaultData: data === defaultDataDirectory(configured), store };
  return { settings, listen, ...protocols, ...storage, dnsServers, workerThreads, users: options.users, logLevel };
}

/**
 * Returns the minimum size of the in-sync set. An explicit `--min` above `--replicas` is an error, because no write
 * could succeed. The default is capped at `replicas` instead.
 */
function minOf(min: number | undefined, replicas: number): number {
  if (min === undefined) return Math.min(DEFAULT_MIN_IN_SYNC, replicas);
  if (min <= replicas) return min;
  throw usage(
    `--min ${min} exceeds --replicas ${replicas}, so no write could succeed; lower --min or raise --replicas`,
  );
}

function storeOf(
  options: NodeOptions,
  data: string | null,
  address: string,
  isStored: boolean,
): CheckedNodeOptions['store'] {
  const { store, storeMode, storeAdopt, onLoss, witness } = options;
  const cause = store === undefined ? optionAgainstDefaultStore(options, data, address, isStored) : null;
  if (store === NO_STORE || cause !== null) {
    const fix = cause === null ? `remove --store ${NO_STORE}` : `name one with --store, because ${cause} implies none`;
    const needs = (what: string): Error => usage(`${what} needs a store; ${witness ? 'a witness has none' : fix}`);
    if (storeMode !== undefined) throw needs('--store-mode');
    if (storeAdopt !== undefined) throw needs('--store-adopt');
    // A witness may share the option with the data nodes, and holds no keys to load.
    if (onLoss === 'load' && !witness) throw needs('--on-loss load');
    return null;
  }
  const location =
    store === undefined
      ? ({ kind: 'local', path: join(data as string, DEFAULT_STORE_FILE) } as const)
      : parseStoreUrl(store);
  if (location === null) throw usage(`--store${INVALID_NODE_STORE_TEXT}`);
  if (witness)
    throw usage('--witness cannot be combined with --store, because a witness holds no keys; remove --store');
  return { location, adopt: explicitValue(options, 'storeAdopt') ?? null };
}

/** Returns the option that declares the keys of a node without `--store` as temporary, or null if there is none. */
function optionAgainstDefaultStore(
  options: NodeOptions,
  data: string | null,
  address: string,
  isStored: boolean,
): string | null {
  if (options.witness) return '--witness';
  if (hasRandomPort(address)) return 'port 0';
  if (options.new && options.data === undefined) return '--new without --data';
  if (data === null) return `--data ${NO_DATA}`;
  // An existing cluster ignores --on-loss, so the option must not remove the store that holds its keys.
  return options.onLoss === 'empty' && !isStored ? '--on-loss empty' : null;
}

function hasRandomPort(address: string): boolean {
  return address.endsWith(':0');
}

function dataOf({ data, store, new: isNew }: NodeOptions, isAlone: boolean, address: string): string | null {
  if (data === '') throw usage(`--data must be a directory path or ${NO_DATA}, got ''`);
  if (data !== undefined) return data === NO_DATA ? null : data;
  const hasNamedStore = store !== undefined && store !== NO_STORE;
  if (hasNamedStore && hasRandomPort(address))
    throw usage(
      '--store cannot be used with port 0, because each start would create a new cluster that the store rejects; specify a fixed --port',
    );
  // With port 0, the address changes with every start, so the directory would never be used again.
  return hasRandomPort(address) || (isNew && isAlone && !hasNamedStore) ? null : defaultDataDirectory(address);
}

/** Throws KV_USAGE for combinations of options with which the node could never start serving. */
function checkCanStart(
  { witness: isWitness }: NodeOptions,
  isAlone: boolean,
  isNew: boolean,
  data: string | null,
): void {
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

/** Returns the secret as bytes, or null if there is none and the other options do not require one. */
function secretOf({ secret, users, insecure }: NodeOptions, listen: Address): Uint8Array | null {
  if (secret !== undefined) return secretBytes('the secret', secret);
  if (users !== undefined)
    throw usage('--users needs --secret-file FILE, because without a secret any client could log in as a node');
  if (isLoopback(listen.host) || insecure === true) return null;
  throw usage(
    `listening on the non-loopback address ${formatAddress(listen)} needs --secret-file FILE (with the same secret on all nodes and clients), or --insecure on a trusted network`,
  );
}

/** Validates the options for rotating the secret (docs/operations/rotating-the-secret.md) and converts them to bytes. */
function rotationSettingsOf({ secret, acceptSecret, sessionKey, users }: NodeOptions): RotationSettings {
  if (acceptSecret !== undefined && users !== undefined && sessionKey === undefined) {
    throw usage(
      '--accept-secret-file with --users needs --session-key-file, or users would lose their locks when the secret changes; set --session-key-file to a copy of the old secret, and keep that option after the rotation',
    );
  }
  const bytesOf = (flag: string, value: string | Uint8Array): Uint8Array => {
    if (secret === undefined) throw usage(`${flag} needs --secret-file FILE`);
    return secretBytes(flag, value);
  };
  return {
    ...(acceptSecret !== undefined && { acceptSecret: bytesOf('--accept-secret-file', acceptSecret) }),
    ...(sessionKey !== undefined && { sessionKey: bytesOf('--session-key-file', sessionKey) }),
  };
}

function secretBytes(label: string, secret: string | Uint8Array): Uint8Array {
  const bytes = typeof secret === 'string' ? new TextEncoder().encode(secret) : secret;
  if (normalizeSecret(bytes).length === 0) throw usage(`${label} is empty`);
  return bytes;
}

function joinsOf(texts: readonly string[], port: number): JoinSource[] {
  return texts.map((text) => {
    const source = parseJoinSource(text, port);
    if (source === null) throw usage(`--join: '${redactCredentials(text)}' is not ${JOIN_RULE}`);
    return source;
  });
}

function expectOf(options: NodeOptions, data: string | null): number {
  const { peers = [], join = [] } = options;
  const expect = explicitValue(options, 'expect');
  if (expect === undefined) return 0;
  if (peers.length > 0)
    throw usage(
      '--expect cannot be combined with --peers, which already lists the initial members; remove one of them',
    );
  if (join.length === 0) throw usage('--expect needs --join to specify where the other nodes can be discovered');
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

function httpSettingsOf(options: NodeOptions): HttpSettings {
  const { httpHosts = [], httpOrigins = [] } = options;
  const prefixDelete = valueOrDefault(options, 'httpPrefixDelete');
  const ui = valueOrDefault(options, 'ui') === 'on';
  return { hosts: httpHosts.map(hostOf), origins: httpOrigins.map(originOf), prefixDelete, ui };
}

function hostOf(text: string): string {
  if (/^[\w-]+(?:\.[\w-]+)*$/.test(text)) return text.toLowerCase();
  throw usage(`--http-hosts: '${redactCredentials(text)}' is not a host name without a port`);
}

function originOf(text: string): string {
  const url = URL.parse(text);
  if (url !== null && url.href === `${url.origin}/` && !text.includes('*')) return url.origin;
  throw usage(`--http-origins: '${redactCredentials(text)}' is not an origin like https://app.example.com`);
}

/** Returns the flags of the secrets that start or end with white space. */
export function spacedSecretOptions({ secret, acceptSecret, sessionKey }: NodeSettings): string[] {
  const secrets = { '--secret-file': secret, '--accept-secret-file': acceptSecret, '--session-key-file': sessionKey };
  return Object.entries(secrets).flatMap(([flag, bytes]) => (bytes && isSpacedSecret(bytes) ? [flag] : []));
}
