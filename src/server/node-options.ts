/** What `startNode` and `keyval-node` take, checked and with its defaults. Every mistake is KV_USAGE and names the option. */

import { availableParallelism } from 'node:os';
import { DEFAULT_PORT, formatAddress, isLoopback, parseAddress } from '../base/address.ts';
import { CLUSTER_FORM, CLUSTER_RULE } from '../base/cluster-name.ts';
import { isPartitionCount } from '../base/hash-slot.ts';
import { JOIN_RULE, type JoinSource, parseJoinSource } from '../base/join-source.ts';
import { anything, bytes, flag, OptionTable, text, texts } from '../base/option-table.ts';
import type { Address, LogLevel } from '../base/ports.ts';
import { REPLICAS_MAX } from '../base/replicas.ts';
import { bareSecret, withoutSecret } from '../base/secret.ts';
import { parseStoreUrl, STORE_MISTAKE, type StorePlace } from '../durable/store-url.ts';
import { KeyvalError } from '../errors.ts';
import { type HttpOptions, type HttpSettings, httpKinds, httpSettingsOf } from '../http/http-options.ts';
import { addressOf, type Place, placeOf } from '../node/own-address.ts';
import { type HotOptions, hotKinds, hotSettingsOf } from '../node/popular/hot-options.ts';
import {
  DEADLOCK_MS_MAX,
  DEFAULT_CLUSTER,
  DEFAULT_CONNECTIONS_MAX,
  DEFAULT_DEADLOCK_AFTER_MS,
  DEFAULT_DEADLOCK_PERIOD_MS,
  DEFAULT_MAX_LEASE_MS,
  DEFAULT_MIN_IN_SYNC,
  DEFAULT_REPLICAS,
  MAX_LEASE_MS_MAX,
  MAX_LEASE_MS_MIN,
  type NodeSettings,
  type OnLoss,
  type Reads,
  usualPartitions,
  usualSettings,
} from '../node/settings.ts';
import { type GossipMode, type GossipOptions, gossipModeOf } from './gossip-options.ts';
import { type RotationOptions, rotationKinds, rotationSettingsOf } from './rotation-options.ts';
import { type NodeTlsOptions, tlsFilesOf, tlsKinds } from './tls-options.ts';

export interface NodeOptions extends RotationOptions, NodeTlsOptions, HttpOptions, HotOptions, GossipOptions {
  /** All members, own address included: `host`, `host:port`, `[v6]:port`. None: a cluster of one. */
  readonly peers?: readonly string[];
  /**
   * Where to look for other nodes: addresses, `dns:NAME[:PORT]`, `srv:NAME`, `multicast[:GROUP:PORT]`. Of a cluster that is found the node
   * becomes a member; it founds none by this, unless `expect` says so.
   */
  readonly join?: readonly string[];
  /**
   * With `join` and without `peers`: as soon as so many nodes have found each other, and no cluster, they found one. Fewer than
   * twice as many may be started before that. Default: none is founded.
   */
  readonly expect?: number;
  /** Name servers for `join`, by their addresses: `ip`, `ip:port`, `[v6]:port`; default: as the system is set up. */
  readonly dnsServers?: readonly string[];
  /**
   * Where to listen. Default: the only entry of `peers` that is this machine's; with `join` this machine's only address that
   * others can reach; 127.0.0.1 without both.
   */
  readonly listen?: string;
  /** The address that other nodes and clients dial. Default: as `listen`. A wildcard is replaced by the loopback address. */
  readonly advertise?: string;
  /** Port of all addresses that name none; default 6234. */
  readonly port?: number;
  /** Name of the cluster; default `keyval`. */
  readonly cluster?: string;
  /** Shared secret of nodes and clients. */
  readonly secret?: string | Uint8Array;
  /** Path of a file with users and their rights, read again when it changes. Needs `secret`. */
  readonly users?: string;
  /** Allows listening beyond this machine without a secret. */
  readonly insecure?: boolean;
  /** Copies of each partition; default 3, capped by the number of members. */
  readonly replicas?: number;
  /**
   * Least copies, the primary's included, that must hold a write. Default: 2 from three members with keys on, 1 below. It
   * belongs to the cluster and counts where that is founded.
   */
  readonly min?: number;
  /**
   * Partitions, a power of two from 1 to 16,384, fixed for the life of the cluster. Default: 32 with up to four `peers`, 64 with
   * up to eight, and so on.
   */
  readonly partitions?: number;
  /**
   * Directory for what must outlive the node: which cluster it belongs to and how it has voted; the keys live in memory.
   * `none`: nothing is kept, and the node joins a cluster but founds none unless it is `new`. Default:
   * `./keyval-data/HOST-PORT` with `peers`, `join` or `store`; without them `none`.
   */
  readonly data?: string;
  /**
   * Where keys are stored, so that they outlive all nodes: `sqlite:PATH`, a file of this node's own, or
   * `postgres://USER@HOST:PORT/DATABASE`, one for the cluster, which needs the package `pg`. Default: nowhere.
   */
  readonly store?: string;
  /** Whether a write is stored `behind` its answer, the default, or written `through` before it. */
  readonly storeMode?: 'behind' | 'through';
  /** Id of a cluster that is gone for good: its store is taken over, with its keys. */
  readonly storeAdopt?: string;
  /**
   * There was no such cluster before, so that no client believes in a lock of it: it is founded, and grants locks, at once.
   * Default: false; true for a node without `peers` and without a directory.
   */
  readonly new?: boolean;
  /**
   * What becomes of partitions whose every copy is gone: they `stop` until an operator decides, begin anew, `empty`, or
   * `load` from the store. Default: `load` with a store; else `stop`, and `empty` in a cluster of one.
   * It belongs to the cluster and counts where that is founded.
   */
  readonly onLoss?: OnLoss | 'load';
  /**
   * Milliseconds that a member may be away before others take over what it kept; default 60,000. It belongs to the cluster and
   * counts where nobody has said otherwise.
   */
  readonly replaceAfterMs?: number;
  /** How reads are served that do not say it; default `lease`. */
  readonly reads?: Reads;
  /** Name of the place where it stands, so that copies of a key go to different ones; default none. */
  readonly zone?: string;
  /** It votes and keeps no keys; default false. */
  readonly witness?: boolean;
  /** Longest lease of a lock or session; default 60,000. */
  readonly maxLeaseMs?: number;
  /** How often deadlocks are looked for, milliseconds; default 1,000; 0: never. Of the node that leads the cluster. */
  readonly deadlockPeriodMs?: number;
  /** Only waits that have lasted so long are looked at, milliseconds; default 500. Of the node that leads the cluster. */
  readonly deadlockAfterMs?: number;
  /**
   * Memory for keys and everything around them; 0: no limit. Default: half of what the machine has, or the container around the
   * process, less where that is little.
   */
  readonly maxMemoryBytes?: number;
  /** Clients at a time; default 10,000. */
  readonly maxConnections?: number;
  /**
   * Threads for what is large: chunks of rows, exports, digests; 0: none, the main thread does it. Default: none with one
   * or two processors, otherwise one less than there are, at most 4.
   */
  readonly workerThreads?: number;
  /** Default: `info`. */
  readonly logLevel?: LogLevel | 'silent';
}

/** Numbers are looked at by `whole`. */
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
  /** The state directory; null: none. */
  readonly data: string | null;
  readonly store: { readonly place: StorePlace; readonly adopt: string | null } | null;
  /** To be asked instead of the system's; none: those. */
  readonly dnsServers: readonly string[];
  readonly workerThreads: number;
  readonly users?: string | undefined;
  readonly logLevel: LogLevel | 'silent';
}

export const MEMBERS_MAX = 100;
/** Each of several nodes that expect none but themselves would found a cluster of its own. */
export const EXPECT_MIN = 2;
/** Nodes tell each other all addresses before they are logged in, in a frame of at most 4 KiB. */
const MEMBERS_TEXT_MAX = 3400;

export { REPLICAS_MAX };
export const CONNECTIONS_MAX = 1_000_000;
/** From a second, in which nobody restarts a node, to thirty days. */
const REPLACE_AFTER_MS_MIN = 1_000;
const REPLACE_AFTER_MS_MAX: number = 30 * 86_400_000;
export const PORT_MAX = 65_535;
export const WORKER_THREADS_MAX = 64;
/** In place of a directory: nothing is kept. */
export const NO_DATA = 'none';
export const lossPolicies: readonly (OnLoss | 'load')[] = ['stop', 'empty', 'load'];
export const storeModes: readonly ('behind' | 'through')[] = ['behind', 'through'];
export const logLevels: readonly (LogLevel | 'silent')[] = ['silent', 'fatal', 'error', 'warn', 'info', 'debug'];
export const readModes: readonly Reads[] = ['strict', 'lease'];

/**
 * One processor is left to the main thread. With two a thread takes from everybody what it saves the main thread: with
 * three nodes on two processors small requests waited longer during an import (`npm run bulk-bench`, p99 20 ms against 9).
 */
export function defaultWorkerThreads(processors: number = availableParallelism()): number {
  return processors <= 2 ? 0 : Math.min(4, processors - 1);
}

export { CLUSTER_FORM, CLUSTER_RULE };
export const CLUSTER_ID_FORM: RegExp = /^[0-9a-f]+(~[0-9]+-[0-9a-f]+)?$/;
export const CLUSTER_ID_RULE = 'the id of a cluster';
export const ZONE_FORM: RegExp = CLUSTER_FORM;
export const ZONE_RULE: string = CLUSTER_RULE;

/** Where a node keeps its state unless somebody says so: beside it, under a name of its own. */
export function defaultDataDirectory(address: string): string {
  return `./keyval-data/${address
    .replaceAll(/[[\]]/g, '')
    .replace(/:(?=\d+$)/, '-')
    .replaceAll(/[^A-Za-z0-9._-]/g, '_')}`;
}

/**
 * As `keyval-node` takes them: a process keeps its state also when it is alone; but not one whose port the system chooses,
 * which nobody, itself included, would find again.
 */
export function optionsOfProcess(options: NodeOptions): NodeOptions {
  if (options.data !== undefined) return options;
  checkNodeOptions(options, '');
  const { configured } = addressesOf(options);
  return { ...options, data: configured.endsWith(':0') ? NO_DATA : defaultDataDirectory(configured) };
}

/** `peerCount` is the length of `--peers`, whether or not this node is among them. */
function addressesOf(options: NodeOptions): Place & { readonly joins: JoinSource[]; readonly peerCount: number } {
  const port = whole('port', options.port ?? DEFAULT_PORT, 0, PORT_MAX);
  const members = membersOf(options.peers ?? [], port);
  const joins = joinsOf(options.join ?? [], port);
  return { ...placeOf({ ...options, members, joins, port }), joins, peerCount: members.length };
}

/** @throws KeyvalError KV_USAGE */
export function checkNodeOptions(options: NodeOptions, version: string): CheckedNodeOptions {
  const fault = startNodeTable.fault(options);
  if (fault !== null) throw usage(fault);
  const { listen, address, configured, members, joins, peerCount } = addressesOf(options);
  const secret = secretOf(options.secret);
  const { users } = options;
  if (users !== undefined && secret === null)
    throw usage('--users needs --secret-file FILE: without a secret anybody could log in as a node');
  if (!isLoopback(listen.host) && secret === null && options.insecure !== true) {
    throw usage(
      `listening on ${formatAddress(listen)}, beyond this machine, needs --secret-file FILE (the same secret on all nodes and clients), or --insecure for a network that you trust`,
    );
  }
  const isAlone = members.length <= 1 && joins.length === 0;
  const store = storeOf(options);
  const data = dataOf(options, isAlone, configured);
  const onLoss = askedOnLoss(options);
  const replicas = whole('replicas', options.replicas ?? DEFAULT_REPLICAS, 1, REPLICAS_MAX);
  const isWitness = options.witness ?? false;
  const isNew = options.new ?? (isAlone && data === null);
  checkBeginning({ isAlone, isNew, isWitness, data });
  const expect = expectOf(options.expect, { peerCount, joins, data });
  if (isNew && expect === 0 && members.length === 0 && joins.length > 0) {
    throw usage('--new with --join alone: the cluster that is joined is there already; leave out --new');
  }
  const settings: NodeSettings = {
    cluster: clusterName(options.cluster ?? DEFAULT_CLUSTER),
    address,
    members: members.length === 0 && joins.length === 0 ? [address] : members,
    joins,
    expect,
    partitions: partitionCount(options.partitions ?? usualPartitions(Math.max(peerCount, expect))),
    replicas,
    minInSync: minOf(options.min, replicas),
    isNew,
    onLoss: onLoss ?? (isAlone ? 'empty' : 'stop'),
    ...(store === null ? {} : { storeMode: oneOf('store-mode', options.storeMode ?? 'behind', storeModes) }),
    reads: oneOf('reads', options.reads ?? 'lease', readModes),
    zone: zoneOf(options.zone),
    isWitness,
    maxLeaseMs: maxLeaseOf(options.maxLeaseMs ?? DEFAULT_MAX_LEASE_MS),
    deadlockPeriodMs: whole(
      'deadlock-period',
      options.deadlockPeriodMs ?? DEFAULT_DEADLOCK_PERIOD_MS,
      0,
      DEADLOCK_MS_MAX,
    ),
    deadlockAfterMs: whole('deadlock-after', options.deadlockAfterMs ?? DEFAULT_DEADLOCK_AFTER_MS, 0, DEADLOCK_MS_MAX),
    ...hotSettingsOf(options),
    secret,
    ...rotationSettingsOf(options, secret),
    memoryBytesMax: whole('max-memory', options.maxMemoryBytes ?? 0, 0, Number.MAX_SAFE_INTEGER),
    connectionsMax: whole('max-connections', options.maxConnections ?? DEFAULT_CONNECTIONS_MAX, 1, CONNECTIONS_MAX),
    own: {
      ...usualSettings.own,
      min: options.min ?? null,
      onLoss,
      replaceAfterMs: replaceAfterOf(options.replaceAfterMs),
    },
    version,
  };
  const workerThreads = whole('worker-threads', options.workerThreads ?? defaultWorkerThreads(), 0, WORKER_THREADS_MAX);
  const dnsServers = dnsServersOf(options.dnsServers ?? []);
  const logLevel = oneOf('log-level', options.logLevel ?? 'info', logLevels);
  const protocols = { tls: tlsFilesOf(options), http: httpSettingsOf(options), gossip: gossipModeOf(options) };
  return { settings, listen, ...protocols, data, store, dnsServers, workerThreads, users, logLevel };
}

function usage(message: string): KeyvalError {
  return new KeyvalError('KV_USAGE', message);
}

function replaceAfterOf(ms: number | undefined): number | null {
  return ms === undefined ? null : whole('replace-after', ms, REPLACE_AFTER_MS_MIN, REPLACE_AFTER_MS_MAX);
}

function whole(name: string, value: number, least: number, most: number): number {
  if (Number.isInteger(value) && value >= least && value <= most) return value;
  throw usage(`--${name} is a whole number from ${least} to ${most}, not ${value}`);
}

function partitionCount(partitions: number): number {
  if (isPartitionCount(partitions)) return partitions;
  throw usage(`--partitions is a power of two from 1 to 16,384, not ${partitions}`);
}

function clusterName(name: string): string {
  if (CLUSTER_FORM.test(name)) return name;
  throw usage(`--cluster is ${CLUSTER_RULE}, not '${name}'`);
}

function oneOf<T extends string>(name: string, value: T, choices: readonly T[]): T {
  if (choices.includes(value)) return value;
  throw usage(`--${name} is ${choices.join(', ')}, not '${value}'`);
}

/** More than there are copies can never hold a write. What nobody asked for is capped instead. */
function minOf(min: number | undefined, replicas: number): number {
  if (min === undefined) return Math.min(DEFAULT_MIN_IN_SYNC, replicas);
  whole('min', min, 1, REPLICAS_MAX);
  if (min <= replicas) return min;
  throw usage(`--min ${min} is more than the copies there are, --replicas ${replicas}: no write could ever succeed`);
}

function maxLeaseOf(ms: number): number {
  if (Number.isInteger(ms) && ms >= MAX_LEASE_MS_MIN && ms <= MAX_LEASE_MS_MAX) return ms;
  throw usage(`--max-lease is a time from ${MAX_LEASE_MS_MIN / 1000}s to ${MAX_LEASE_MS_MAX / 1000}s, not ${ms}ms`);
}

function zoneOf(zone: string | undefined): string {
  if (zone === undefined || ZONE_FORM.test(zone)) return zone ?? '';
  throw usage(`--zone is ${ZONE_RULE}, not '${zone}'`);
}

function storeOf({ store, storeMode, storeAdopt, onLoss, witness }: NodeOptions): CheckedNodeOptions['store'] {
  if (store === undefined) {
    const needs = (what: string): KeyvalError => usage(`${what} needs a store; name one with --store`);
    if (storeMode !== undefined) throw needs('--store-mode');
    if (storeAdopt !== undefined) throw needs('--store-adopt');
    if (onLoss === 'load') throw needs('--on-loss load');
    return null;
  }
  const place = parseStoreUrl(store);
  if (place === null) throw usage(`--store${STORE_MISTAKE}`);
  if (witness) throw usage('--witness keeps no keys, so it has none to store; leave out --store');
  if (storeAdopt === undefined || CLUSTER_ID_FORM.test(storeAdopt)) return { place, adopt: storeAdopt ?? null };
  throw usage(`--store-adopt is ${CLUSTER_ID_RULE}, not '${withoutSecret(storeAdopt)}'`);
}

/** A cluster with a store loads unless something else was asked for. */
function askedOnLoss({ onLoss }: NodeOptions): OnLoss | null {
  const policy = oneOf('on-loss', onLoss ?? 'load', lossPolicies);
  return policy === 'load' ? null : policy;
}

function dataOf({ data, store }: NodeOptions, isAlone: boolean, address: string): string | null {
  if (data === '') throw usage(`--data is the path of a directory, or ${NO_DATA}, not ''`);
  if (data === undefined && store !== undefined && address.endsWith(':0'))
    throw usage('--store with port 0: the next start would be another cluster, which the store refuses; name a --port');
  if (data === undefined) return isAlone && store === undefined ? null : defaultDataDirectory(address);
  return data === NO_DATA ? null : data;
}

interface Beginning {
  readonly isAlone: boolean;
  readonly isNew: boolean;
  readonly isWitness: boolean;
  readonly data: string | null;
}

/** What could never begin to serve. */
function checkBeginning({ isAlone, isNew, isWitness, data }: Beginning): void {
  if (isWitness && isAlone) {
    throw usage('--witness votes and keeps no keys: name the nodes that keep them with --peers, this one included');
  }
  if (data !== null || isNew) return;
  if (isAlone) {
    throw usage(
      `--data ${NO_DATA} without --new: a node without a directory founds no cluster, and no --peers are named`,
    );
  }
  if (isWitness) {
    throw usage(
      `--witness with --data ${NO_DATA}: it is there to vote, and who forgets its votes may not; name a directory`,
    );
  }
}

function secretOf(secret: string | Uint8Array | undefined): Uint8Array | null {
  if (secret === undefined) return null;
  const bytes = typeof secret === 'string' ? new TextEncoder().encode(secret) : secret;
  if (bareSecret(bytes).length === 0) throw usage('the secret is empty');
  return bytes;
}

function joinsOf(texts: readonly string[], port: number): JoinSource[] {
  return texts.map((text) => {
    const source = parseJoinSource(text, port);
    if (source === null) throw usage(`--join: '${withoutSecret(text)}' is not ${JOIN_RULE}`);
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
  whole('expect', expect, EXPECT_MIN, MEMBERS_MAX);
  if (peerCount > 0) throw usage('--expect with --peers: these name the founders already; leave out one of the two');
  if (joins.length === 0) throw usage('--expect without --join: say where the other nodes are to be found');
  if (data !== null) return expect;
  throw usage(
    `--expect with --data ${NO_DATA}: who forgets what it has agreed to may found a second cluster; name a directory`,
  );
}

function dnsServersOf(texts: readonly string[]): readonly string[] {
  const wrong = texts.find((text) => !isIp(parseAddress(text)?.host ?? ''));
  if (wrong === undefined) return texts;
  throw usage(
    `--dns-servers: '${withoutSecret(wrong)}' is no server: write its address, not its name: ip, ip:port or [v6]:port`,
  );
}

function isIp(host: string): boolean {
  return host.includes(':') || /^[\d.]+$/.test(host);
}

/** Sorted, as all nodes must see them the same. */
function membersOf(peers: readonly string[], port: number): string[] {
  const members = peers.map((text) => formatAddress(addressOf('peers', text, port)));
  const twice = members.find((member, index) => members.indexOf(member) !== index);
  if (twice !== undefined) throw usage(`--peers names ${twice} twice`);
  if (members.length > MEMBERS_MAX)
    throw usage(`--peers names ${members.length} nodes; at most ${MEMBERS_MAX} are possible`);
  if (members.join(' ').length > MEMBERS_TEXT_MAX) {
    throw usage(
      `--peers is too long: ${members.join(' ').length} characters, at most ${MEMBERS_TEXT_MAX} fit the login of nodes`,
    );
  }
  const portless = members.find((member) => member.endsWith(':0'));
  if (portless !== undefined) throw usage(`--peers: ${portless} has no port that others could dial`);
  return members.sort();
}
