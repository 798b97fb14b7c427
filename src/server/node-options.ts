/**
 * Declares the options of `startNode` and `keyval-node`. The type and range checks, the defaults, the flags, the
 * environment variables, the schema of the configuration file and the help text are all derived from one table. To add
 * an option, document it in `NodeOptions`, add its row, and read it in check-options.ts.
 */

import { DEFAULT_PORT } from '../base/address.ts';
import { CLUSTER_NAME_PATTERN, CLUSTER_NAME_RULE } from '../base/cluster-name.ts';
import { EVICTION_POLICIES } from '../base/eviction-policy.ts';
import { isPartitionCount } from '../base/hash-slot.ts';
import { parseStoreMerge, STORE_MERGE_RULE } from '../base/merge-delay.ts';
import {
  anything,
  bytes,
  describeValue,
  flag,
  type Kind,
  type Kinds,
  number,
  OptionTable,
  text,
  texts,
} from '../base/option-table.ts';
import type { LogLevel } from '../base/ports.ts';
import { REPLICAS_MAX } from '../base/replicas.ts';
import { redactCredentials } from '../base/secret.ts';
import { usage } from '../errors.ts';
import {
  DEFAULT_CLUSTER,
  DEFAULT_CONNECTIONS_MAX,
  DEFAULT_REPLICAS,
  defaultSettings,
  MAX_LEASE_MS_MAX,
  MAX_LEASE_MS_MIN,
  type OnLoss,
  type Reads,
} from '../node/settings.ts';

/** The options of `startNode`. Most of them correspond to a `keyval-node` flag of the same name. */
export interface NodeOptions {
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
   * cluster-wide setting that is taken from the options when the cluster is bootstrapped. Default: 2, or 1 with a
   * single data node.
   */
  readonly min?: number;
  /**
   * The number of partitions, a power of two from 1 to 16,384. It cannot change after the cluster is bootstrapped.
   * Default: 32 for up to four initial members, 64 for up to eight, and so on.
   */
  readonly partitions?: number;
  /**
   * The state directory, in which the node persists its identity, its Raft state and, by default, its keys.
   *
   * With `none`, the node persists nothing. It can then join a cluster, but it bootstraps one only if `new` is set.
   *
   * Default: `./keyval-data/HOST-PORT`. It is `none` with port 0, and for a single node with `new` and no `store`.
   */
  readonly data?: string;
  /**
   * The database that persists the keys, so that they survive a restart of all nodes. Use `sqlite:PATH` for one file
   * per node, or `postgres://USER@HOST:PORT/DATABASE` for one database per cluster. PostgreSQL requires the `pg`
   * package. With `none`, the keys are held only in memory.
   *
   * Default: the SQLite file `keys.db` in the state directory. It is `none` for a witness, without a state directory,
   * with port 0, and with `new` but no `data`. With `onLoss: 'empty'`, a node creates no default store.
   */
  readonly store?: string;
  /**
   * When writes are persisted to the `store`: after they are acknowledged (`behind`, write-behind) or before
   * (`through`, write-through). Default: `through`.
   */
  readonly storeMode?: 'behind' | 'through';
  /**
   * When a SQLite store merges its change log into its tables: `size`, a duration from `1s` to `5m`, or `immediate`.
   * `size` writes least, and is recommended unless programs read the tables with SQL. Other stores ignore it.
   *
   * This is a cluster-wide setting that is taken from the options when the cluster gets its store. Default: `size` for
   * the default store, and `30s` for a named one.
   */
  readonly storeMerge?: string;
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
   * The highest cluster version that the cluster may use while this node is a member, even if it is down. All nodes can
   * then run a new release, and still return to the previous one. Default: none, so the version rises as soon as every
   * member supports it.
   */
  readonly holdVersion?: number;
  /**
   * Which keys a node evicts when its memory is nearly full. `lru` evicts the least recently used keys first, and is
   * recommended for caches. `ttl` evicts the keys that expire soonest. Keys without a TTL are never evicted. This is a
   * cluster-wide setting, and the option applies only if the cluster has no explicit value yet. Default: `none`.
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
  /**
   * The node logs each write of a key with one of these prefixes, and its user. Set it on every node. Default: none.
   */
  readonly auditPrefixes?: readonly string[];
  /**
   * A second secret that the node accepts from clients and other nodes while the secret is being rotated. The node
   * itself always logs in with `secret`. Default: only `secret` is accepted.
   */
  readonly acceptSecret?: string | Uint8Array;
  /**
   * The key from which the session IDs of users are derived. It must be the same on all nodes, and users lose their
   * locks if it changes. Default: `secret`. It is not accepted for logins.
   */
  readonly sessionKey?: string | Uint8Array;
  /**
   * The path of a PEM file with the node's certificate, followed by any intermediate CA certificates. Setting it
   * enables TLS and requires `tlsKey`. The node reloads the certificate, key and CA files when they change. Default: no
   * TLS.
   */
  readonly tlsCert?: string;
  /** The path of a PEM file with the private key for `tlsCert`. Default: none. */
  readonly tlsKey?: string;
  /**
   * The path of a PEM file with the CA certificates that are trusted to sign the certificates of nodes and clients.
   * Default: nodes are verified against the root CAs of Node.js, and no CA is trusted for client certificates.
   */
  readonly tlsCa?: string;
  /**
   * Whether TLS is mandatory. `require` rejects plaintext connections. `allow` also accepts them, which lets a running
   * cluster migrate to TLS. Default: `require` if `tlsCert` is set.
   */
  readonly tls?: 'require' | 'allow';
  /** Host names accepted in plain HTTP requests, in addition to IP addresses, `localhost` and the node's own name. */
  readonly httpHosts?: readonly string[];
  /** Origins that may call the HTTP API from a browser, such as `https://app.example.com`. Default: none. */
  readonly httpOrigins?: readonly string[];
  /**
   * With `explicit`, the default, an HTTP request that deletes a prefix must have the parameter `all` or `prefix`, so
   * that an empty variable or a rewritten path cannot turn the deletion of a key into that of a prefix. With `path`,
   * `DELETE /kv/PREFIX/` is sufficient.
   */
  readonly httpPrefixDelete?: 'path' | 'explicit';
  /**
   * The policy for a Redis client's MSET, or MULTI block without WATCH, whose keys have different hash tags. With
   * `reject`, the default, it fails with CROSSSLOT. With `split`, it runs in parts, and is not atomic.
   */
  readonly redisCrossSlot?: 'reject' | 'split';
  /**
   * With `strict`, a Redis client's pipelined commands take effect in order. With `slot`, those in database 0 do so only
   * if they share a hash tag, which is faster if the primaries are spread. Default: `strict` from cluster version 10.
   */
  readonly redisOrder?: 'slot' | 'strict';
  /** Whether Redis clients may use FLUSHDB and FLUSHALL, which also delete the keys of locks. Default: false. */
  readonly redisFlush?: boolean;
  /** Whether the node serves the dashboard at `/ui/`. Default: `on`. */
  readonly ui?: 'on' | 'off';
  /**
   * The number of reads per second above which a key counts as hot, so that its primary offers copies of it to other
   * nodes. 0 disables hot-key detection. Default: 1,000.
   */
  readonly hotReads?: number;
  /**
   * The maximum age of a cached copy of a key on other nodes and in clients' near caches, in milliseconds (50 to
   * 60,000). 0 disables copies. Default: 1,000.
   */
  readonly hotCopyMs?: number;
  /**
   * Controls the gossip protocol that backs `node.vine` and `kv.vine`. `on` uses UDP and TCP, `tcp` uses TCP only, and
   * `off` disables gossip on this node. Default: `on`.
   */
  readonly gossip?: 'on' | 'tcp' | 'off';
}

/** How a value is written on the command line, in the environment and in the configuration file. */
export type Syntax =
  | { readonly syntax: 'address' | 'addresses' | 'joinSources' | 'path' | 'secretFile' | 'directory' | 'storeUrl' }
  | { readonly syntax: 'onOff' | 'size' | 'partitionCount' }
  | { readonly syntax: 'integer' | 'duration'; readonly min: number; readonly max: number; readonly meaning?: string }
  | { readonly syntax: 'choice'; readonly choices: readonly string[] }
  | { readonly syntax: 'pattern'; readonly rule: string; readonly pattern: RegExp }
  | { readonly syntax: 'list'; readonly rule: string };

type ValueType<T> = Syntax & {
  /** The type that `startNode` accepts. Most numeric options accept anything, because `check` also checks the type. */
  readonly jsType: Kind;
  /** Returns null for a valid value. Otherwise returns the part of the error message that follows "must be". */
  readonly check?: (value: T) => string | null;
};

interface NodeOption<T> {
  /** The flag without its dashes, which is also the option's name in the configuration file. */
  readonly name: string;
  /** The environment variable. Default: `KEYVAL_` followed by the name in upper case, with underscores. */
  readonly environment?: string;
  readonly type: ValueType<T>;
  /** Absent if the option has no default, or if the default depends on other options or on the machine. */
  readonly defaultValue?: Exclude<T, Uint8Array>;
  /** A description of the default for the help text, if the value alone does not explain it. */
  readonly defaultText?: string;
  /** A one-line description for the help text and the manual. */
  readonly describe: string;
}

type Values = Required<NodeOptions>;
type NodeOptionTable = { readonly [Field in keyof Values]: NodeOption<Values[Field]> };

export const MEMBERS_MAX = 100;
/** The value of `--data` that disables the state directory. */
export const NO_DATA = 'none';
export const DEFAULT_STORE_MODE = 'through';
/** The lowest value of `--expect`. With 1, every node would bootstrap a cluster of its own. */
const EXPECT_MIN = 2;
const HOT_COPY_MS_MIN = 50;
const HOT_COPY_MS_MAX = 60_000;
const CLUSTER_VERSION_MEANING =
  "the protocol version that 'keyval cluster settings' shows, such as 9 for release 0.5.0";
const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;

const address: ValueType<string> = { syntax: 'address', jsType: text };
const addresses: ValueType<readonly string[]> = { syntax: 'addresses', jsType: texts };
const path: ValueType<string> = { syntax: 'path', jsType: text };
const onOff: ValueType<boolean> = { syntax: 'onOff', jsType: flag };
/** `startNode` takes the secret itself, and `keyval-node` takes the path of a file that contains it. */
const secretFile: ValueType<string | Uint8Array> = { syntax: 'secretFile', jsType: bytes };
const size: ValueType<number> = { ...integer(0, Number.MAX_SAFE_INTEGER), syntax: 'size' };
const identifier = matching(CLUSTER_NAME_RULE, CLUSTER_NAME_PATTERN);
const clusterId = matching('the id of a cluster', /^[0-9a-f]+(~[0-9]+-[0-9a-f]+)?$/, redactCredentials);

const storeMerge: ValueType<string> = {
  ...matching(STORE_MERGE_RULE, /^(size|immediate|auto|[0-9.]+[a-z]*)$/),
  check: (value) => (parseStoreMerge(value) === null ? `${STORE_MERGE_RULE}, got '${value}'` : null),
};

const partitionCount: ValueType<number> = {
  syntax: 'partitionCount',
  jsType: anything,
  check: (count) => (isPartitionCount(count) ? null : `a power of two from 1 to 16,384, got ${count}`),
};

const leaseDuration: ValueType<number> = {
  ...duration(MAX_LEASE_MS_MIN, MAX_LEASE_MS_MAX),
  check: (ms) =>
    isWithin(ms, MAX_LEASE_MS_MIN, MAX_LEASE_MS_MAX)
      ? null
      : `from ${MAX_LEASE_MS_MIN / 1000}s to ${MAX_LEASE_MS_MAX / 1000}s, got ${ms}ms`,
};

const copyDuration: ValueType<number> = {
  ...duration(0, HOT_COPY_MS_MAX),
  jsType: number,
  check: (ms) =>
    ms === 0 || isWithin(ms, HOT_COPY_MS_MIN, HOT_COPY_MS_MAX)
      ? null
      : `from ${HOT_COPY_MS_MIN}ms to ${HOT_COPY_MS_MAX / 1000}s, or 0 to disable copies, got ${ms}ms`,
};

function isWithin(value: number, min: number, max: number): boolean {
  return Number.isInteger(value) && value >= min && value <= max;
}

function integer(
  min: number,
  max: number,
  syntax: 'integer' | 'duration' = 'integer',
  meaning = '',
): ValueType<number> {
  const check = (value: number): string | null =>
    isWithin(value, min, max) ? null : `an integer from ${min} to ${max}, got ${value}`;
  return { syntax, min, max, ...(meaning && { meaning }), jsType: anything, check };
}

function duration(minMs: number, maxMs: number): ValueType<number> {
  return integer(minMs, maxMs, 'duration');
}

function choice<T extends string>(choices: readonly T[]): ValueType<T> {
  const check = (value: T): string | null =>
    choices.includes(value) ? null : `one of ${choices.join(', ')}, got '${value}'`;
  return { syntax: 'choice', choices, jsType: text, check };
}

function either<T extends string>(first: T, second: T): ValueType<T> {
  const check = (value: T): string | null =>
    value === first || value === second ? null : `${first} or ${second}, got ${describeValue(value)}`;
  return { ...choice([first, second]), check };
}

function matching(rule: string, pattern: RegExp, show: (value: string) => string = String): ValueType<string> {
  const check = (value: string): string | null => (pattern.test(value) ? null : `${rule}, got '${show(value)}'`);
  return { syntax: 'pattern', rule, pattern, jsType: text, check };
}

function list(rule: string): ValueType<readonly string[]> {
  return { syntax: 'list', rule, jsType: texts };
}

const addressOptions = {
  peers: {
    name: 'peers',
    type: addresses,
    defaultValue: [],
    defaultText: 'a single-node cluster',
    describe: 'addresses of all nodes in the cluster, including this one',
  },
  join: {
    name: 'join',
    type: { syntax: 'joinSources', jsType: texts },
    defaultValue: [],
    defaultText: 'no discovery',
    describe: 'where to discover a cluster to join and to find missing members',
  },
  expect: {
    name: 'expect',
    type: integer(EXPECT_MIN, MEMBERS_MAX),
    defaultText: 'only join an existing cluster',
    describe:
      'bootstrap a cluster once this many nodes have discovered each other through --join and found no existing cluster',
  },
  dnsServers: {
    name: 'dns-servers',
    type: addresses,
    defaultValue: [],
    defaultText: 'the system resolver',
    describe: 'IP addresses of the DNS servers that resolve the names in --join',
  },
  listen: {
    name: 'listen',
    type: address,
    defaultText: "this machine's entry in --peers; with only --join, the machine's address; otherwise 127.0.0.1",
    describe: 'address to listen on',
  },
  advertise: {
    name: 'advertise',
    type: address,
    defaultText: 'same as --listen',
    describe: 'address that other nodes use to reach this node',
  },
  port: {
    name: 'port',
    environment: 'KEYVAL_PORT_NUMBER',
    type: integer(0, 65_535),
    defaultValue: DEFAULT_PORT,
    describe: 'default port for addresses that do not specify one',
  },
} satisfies Partial<NodeOptionTable>;

const protocolOptions = {
  tlsCert: { name: 'tls-cert', type: path, describe: "PEM file with this node's certificate; enables TLS" },
  tlsKey: { name: 'tls-key', type: path, describe: 'PEM file with the private key for --tls-cert' },
  tlsCa: {
    name: 'tls-ca',
    type: path,
    defaultText: 'the public CAs for nodes, none for clients',
    describe: 'PEM file with the CA certificates for verifying nodes and clients',
  },
  tls: {
    name: 'tls',
    type: choice(['require', 'allow']),
    defaultText: 'require if --tls-cert is set',
    describe: 'whether clients and other nodes must use TLS',
  },
  httpHosts: {
    name: 'http-hosts',
    type: list('comma-separated host names'),
    describe: 'additional names to accept in the Host header of plain HTTP requests',
  },
  httpOrigins: {
    name: 'http-origins',
    type: list('comma-separated, such as https://app.example.com'),
    describe: 'origins whose web pages may access the node from a browser',
  },
  httpPrefixDelete: {
    name: 'http-prefix-delete',
    type: either('path', 'explicit'),
    defaultValue: 'explicit',
    describe:
      'whether an HTTP DELETE with a trailing slash deletes a prefix (path) or also needs ?all or ?prefix= (explicit)',
  },
  redisCrossSlot: {
    name: 'redis-cross-slot',
    type: either('reject', 'split'),
    defaultValue: 'reject',
    describe:
      'whether an MSET or MULTI block spanning tags in Redis database 0 fails (reject) or runs in parts (split)',
  },
  redisOrder: {
    name: 'redis-order',
    type: either('slot', 'strict'),
    defaultText: 'strict, or slot below cluster version 10',
    describe: 'whether Redis database 0 orders pipelined commands for all keys (strict) or for each hash tag (slot)',
  },
  redisFlush: {
    name: 'redis-flush',
    type: onOff,
    describe: 'allow the Redis commands FLUSHALL and, in database 0, FLUSHDB',
  },
  ui: { name: 'ui', type: either('on', 'off'), defaultValue: 'on', describe: 'whether to serve the dashboard at /ui/' },
  gossip: {
    name: 'gossip',
    type: choice(['on', 'tcp', 'off']),
    defaultValue: 'on',
    describe: 'gossip transport for kv.vine, either UDP and TCP (on) or TCP only (tcp)',
  },
} satisfies Partial<NodeOptionTable>;

/** Every option by its field in `NodeOptions`, in the order of the help text. */
export const nodeOptions: NodeOptionTable = {
  ...addressOptions,
  replicas: {
    name: 'replicas',
    type: integer(1, REPLICAS_MAX),
    defaultValue: DEFAULT_REPLICAS,
    describe: 'number of replicas of each key, at most one per node',
  },
  min: {
    name: 'min',
    type: integer(1, REPLICAS_MAX),
    defaultText: '2, or 1 with a single data node',
    describe: 'minimum number of in-sync replicas that must hold a write',
  },
  partitions: {
    name: 'partitions',
    type: partitionCount,
    defaultText: '32 with up to four peers, 64 with up to eight, and so on',
    describe: 'number of partitions (shards), which only a backup and restore can change',
  },
  data: {
    name: 'data',
    type: { syntax: 'directory', jsType: text },
    defaultText: './keyval-data/HOST-PORT, or none with --port 0',
    describe: "state directory for the node's identity, its Raft state and its default store",
  },
  store: {
    name: 'store',
    type: { syntax: 'storeUrl', jsType: text },
    defaultText:
      'keys.db in the state directory; not created for a witness, or with --data none, --port 0 or --on-loss empty',
    describe: 'durable store that preserves the keys when all nodes stop',
  },
  storeMode: {
    name: 'store-mode',
    type: choice(['behind', 'through']),
    defaultText: DEFAULT_STORE_MODE,
    describe: 'whether a write reaches the store after it is acknowledged (behind) or before (through)',
  },
  storeMerge: {
    name: 'store-merge',
    type: storeMerge,
    defaultText: 'size for the default store, otherwise 30s',
    describe:
      "when a cluster's new SQLite stores merge their change logs (size writes least, but SQL queries see outdated rows)",
  },
  storeAdopt: {
    name: 'store-adopt',
    type: clusterId,
    describe: 'take over the store and the keys of a cluster that no longer exists',
  },
  new: {
    name: 'new',
    type: onOff,
    defaultText: 'off; on for a single node without a state directory',
    describe: 'declare that this cluster has never run before, so that it bootstraps and grants locks without waiting',
  },
  onLoss: {
    name: 'on-loss',
    type: choice(['stop', 'empty', 'load']),
    defaultText: 'load with a store; otherwise stop, or empty for a single node',
    describe:
      'what to do when a partition loses all replicas (wait for an operator, restart it empty, or load it from the store)',
  },
  replaceAfterMs: {
    name: 'replace-after',
    type: duration(1000, 30 * DAY_MS),
    defaultText: '1m',
    describe: 'how long a node may be down before its replicas are rebuilt on other nodes, at least 1s',
  },
  holdVersion: {
    name: 'hold-version',
    type: integer(1, defaultSettings.own.protocolVersion, 'integer', CLUSTER_VERSION_MEANING),
    describe: 'do not let the cluster version rise above this number, so that an upgrade can be rolled back',
  },
  eviction: {
    name: 'eviction',
    type: choice(EVICTION_POLICIES),
    defaultText: 'none',
    describe:
      'what to do near --max-memory (reject writes, or evict keys with a TTL by last use or by expiry; use lru for a cache)',
  },
  reads: {
    name: 'reads',
    type: choice(['strict', 'lease']),
    defaultValue: defaultSettings.reads,
    describe:
      'default read mode, in which the primary confirms each read with its replicas (strict) or relies on its lease (lease)',
  },
  zone: {
    name: 'zone',
    type: identifier,
    describe: 'availability zone of this node, used to spread the replicas of a key across zones',
  },
  witness: {
    name: 'witness',
    type: onOff,
    defaultValue: false,
    describe: 'run as a witness, which votes in elections but stores no keys',
  },
  maxLeaseMs: {
    name: 'max-lease',
    type: leaseDuration,
    defaultValue: defaultSettings.maxLeaseMs,
    defaultText: '60s',
    describe: 'longest lock lease that a client may request, 1s to 60s',
  },
  deadlockPeriodMs: {
    name: 'deadlock-period',
    type: duration(0, HOUR_MS),
    defaultValue: defaultSettings.deadlockPeriodMs,
    defaultText: '1s',
    describe: 'interval between deadlock checks, or 0 to disable them',
  },
  deadlockAfterMs: {
    name: 'deadlock-after',
    type: duration(0, HOUR_MS),
    defaultValue: defaultSettings.deadlockAfterMs,
    defaultText: '500ms',
    describe: 'how long a lock request must have waited before deadlock detection considers it',
  },
  hotReads: {
    name: 'hot-reads',
    type: { ...integer(0, 1_000_000_000), jsType: number },
    defaultValue: defaultSettings.hotReads,
    describe: 'reads per second above which a key is hot and is cached on other nodes, or 0 to disable',
  },
  hotCopyMs: {
    name: 'hot-copy',
    type: copyDuration,
    defaultValue: defaultSettings.hotCopyMs,
    defaultText: '1s',
    describe: 'maximum age of a cached copy of a hot key, 50ms to 60s, or 0 to disable caching',
  },
  maxMemoryBytes: {
    name: 'max-memory',
    type: size,
    defaultText: "half of the machine's or container's memory",
    describe: 'memory limit for keys, values and their overhead, at least 16M, or 0 for no limit',
  },
  maxConnections: {
    name: 'max-connections',
    type: integer(1, 1_000_000),
    defaultValue: DEFAULT_CONNECTIONS_MAX,
    describe: 'maximum number of clients, each of which may open two connections',
  },
  workerThreads: {
    name: 'worker-threads',
    type: integer(0, 64),
    defaultText: '0 with one or two CPUs, otherwise the CPU count minus 1, at most 4',
    describe: 'number of worker threads for imports, exports and digests',
  },
  cluster: { name: 'cluster', type: identifier, defaultValue: DEFAULT_CLUSTER, describe: 'name of the cluster' },
  ...protocolOptions,
  secret: { name: 'secret-file', type: secretFile, describe: 'file with the secret that nodes and clients share' },
  acceptSecret: {
    name: 'accept-secret-file',
    type: secretFile,
    describe: 'file with a second secret to accept during a rotation',
  },
  sessionKey: {
    name: 'session-key-file',
    type: secretFile,
    defaultText: 'the secret',
    describe: "file with the key from which users' session IDs are derived",
  },
  users: {
    name: 'users',
    type: path,
    describe: 'file with users and their permissions, reloaded when it changes; requires a secret',
  },
  insecure: {
    name: 'insecure',
    type: onOff,
    defaultValue: false,
    describe: 'allow listening on a non-loopback address without a secret',
  },
  logLevel: {
    name: 'log-level',
    type: choice(['silent', 'fatal', 'error', 'warn', 'info', 'debug']),
    defaultValue: 'info',
    describe: 'minimum severity to log',
  },
  auditPrefixes: {
    name: 'audit-prefix',
    type: list('comma-separated, such as config/'),
    describe: 'prefixes of the keys whose writes are logged with their user',
  },
};

const startNodeTable = new OptionTable<NodeOptions>('startNode', jsTypes());

/** Returns the type of each option, in the order in which the error for an unknown option lists them. */
function jsTypes(): Kinds<NodeOptions> {
  const { cluster, secret, users, insecure, acceptSecret, sessionKey } = nodeOptions;
  const first = { ...addressOptions, cluster, secret, users, insecure, acceptSecret, sessionKey, ...protocolOptions };
  const types = Object.entries({ ...first, ...nodeOptions }).map(([field, { type }]) => [field, type.jsType]);
  return Object.fromEntries(types);
}

/** Throws KV_USAGE if an option is unknown or has the wrong JavaScript type. */
export function checkOptionTypes(options: NodeOptions): void {
  const problem = startNodeTable.validate(options);
  if (problem !== null) throw usage(problem);
}

/**
 * Returns the value of an option, or its default. The caller passes `fallback` if the table has no default.
 * @throws KeyvalError KV_USAGE if the value is invalid.
 */
export function valueOrDefault<F extends keyof Values>(
  options: NodeOptions,
  field: F,
  fallback?: Values[F],
): Values[F] {
  return checkValue(field, (options[field] ?? fallback ?? nodeOptions[field].defaultValue) as Values[F]);
}

/**
 * Returns the value of an option, or undefined if it is not set.
 * @throws KeyvalError KV_USAGE if the value is invalid.
 */
export function explicitValue<F extends keyof Values>(options: NodeOptions, field: F): Values[F] | undefined {
  return options[field] === undefined ? undefined : checkValue(field, options[field] as Values[F]);
}

function checkValue<F extends keyof Values>(field: F, value: Values[F]): Values[F] {
  const { name, type }: NodeOption<Values[F]> = nodeOptions[field];
  const problem = type.check?.(value) ?? null;
  if (problem !== null) throw usage(`--${name} must be ${problem}`);
  return value;
}
