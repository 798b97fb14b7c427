/**
 * The options of `keyval-node`. The command-line flags, environment variables, configuration file schema, help text and
 * shell completion are all derived from this table.
 */

import { DEFAULT_PORT } from '../../base/address.ts';
import { EVICTION_POLICIES } from '../../base/eviction-policy.ts';
import { SLOTS } from '../../base/hash-slot.ts';
import type { NodeOptions } from '../../index.ts';
import { defaultHotSettings, HOT_READS_MAX } from '../../node/hot-keys/hot-options.ts';
import {
  DEFAULT_CLUSTER,
  DEFAULT_CONNECTIONS_MAX,
  DEFAULT_DEADLOCK_AFTER_MS,
  DEFAULT_DEADLOCK_PERIOD_MS,
  DEFAULT_MAX_LEASE_MS,
  DEFAULT_REPLICAS,
} from '../../node/settings.ts';
import { gossipModes } from '../../server/gossip-options.ts';
import {
  CLUSTER_ID_FORM,
  CLUSTER_ID_RULE,
  CLUSTER_NAME_PATTERN,
  CLUSTER_NAME_RULE,
  CONNECTIONS_MAX,
  EXPECT_MIN,
  logLevels,
  lossPolicies,
  MEMBERS_MAX,
  NO_DATA,
  PORT_MAX,
  REPLICAS_MAX,
  readModes,
  storeModes,
  WORKER_THREADS_MAX,
  ZONE_FORM,
  ZONE_RULE,
} from '../../server/node-options.ts';
import {
  address,
  addresses,
  choice,
  directory,
  integerRange,
  joinSources,
  onOff,
  path,
  powerOfTwo,
  size,
  storeUrl,
  text,
  time,
} from '../config/kinds.ts';
import { type ConfigOption, yargsOptions } from '../config/option.ts';
import { flag, type OptionTable, valueOption } from '../shared/command-line.ts';
import { httpOptionTable } from './http-option-table.ts';
import { tlsOptionTable } from './tls-option-table.ts';
import { usersOption } from './users-option.ts';

/**
 * A node option and the NodeOptions field that it sets. `field` is null for options that name a secret file, because
 * the field receives the file's contents.
 */
export interface NodeOption extends ConfigOption {
  readonly field: Exclude<keyof NodeOptions, 'secret' | 'acceptSecret' | 'sessionKey'> | null;
  readonly environment: string;
}

export const NODE_PROGRAM = 'keyval-node';

/** The environment variable with the path of the node's configuration file. */
export const NODE_FILE_VARIABLE = 'KEYVAL_CONFIG';

export const nodeOptionTable: readonly NodeOption[] = [
  {
    name: 'peers',
    field: 'peers',
    environment: 'KEYVAL_PEERS',
    kind: addresses(),
    defaultValue: [],
    defaultText: 'a single-node cluster',
    describe: 'addresses of all nodes in the cluster, including this one',
  },
  {
    name: 'join',
    field: 'join',
    environment: 'KEYVAL_JOIN',
    kind: joinSources(),
    defaultValue: [],
    defaultText: 'no discovery',
    describe: 'where to discover a cluster to join and to find missing members',
  },
  {
    name: 'expect',
    field: 'expect',
    environment: 'KEYVAL_EXPECT',
    kind: integerRange(EXPECT_MIN, MEMBERS_MAX),
    defaultValue: null,
    defaultText: 'only join an existing cluster',
    describe:
      'bootstrap a cluster once this many nodes have discovered each other through --join and found no existing cluster',
  },
  {
    name: 'dns-servers',
    field: 'dnsServers',
    environment: 'KEYVAL_DNS_SERVERS',
    kind: addresses(),
    defaultValue: [],
    defaultText: 'the system resolver',
    describe: 'IP addresses of the DNS servers that resolve the names in --join',
  },
  {
    name: 'listen',
    field: 'listen',
    environment: 'KEYVAL_LISTEN',
    kind: address(),
    defaultValue: null,
    defaultText: "this machine's entry in --peers; with only --join, the machine's address; otherwise 127.0.0.1",
    describe: 'address to listen on',
  },
  {
    name: 'advertise',
    field: 'advertise',
    environment: 'KEYVAL_ADVERTISE',
    kind: address(),
    defaultValue: null,
    defaultText: 'same as --listen',
    describe: 'address that other nodes use to reach this node',
  },
  {
    name: 'port',
    field: 'port',
    environment: 'KEYVAL_PORT_NUMBER',
    kind: integerRange(0, PORT_MAX),
    defaultValue: DEFAULT_PORT,
    describe: 'default port for addresses that do not specify one',
  },
  {
    name: 'replicas',
    field: 'replicas',
    environment: 'KEYVAL_REPLICAS',
    kind: integerRange(1, REPLICAS_MAX),
    defaultValue: DEFAULT_REPLICAS,
    describe: 'number of copies of each key, at most one per node',
  },
  {
    name: 'min',
    field: 'min',
    environment: 'KEYVAL_MIN',
    kind: integerRange(1, REPLICAS_MAX),
    defaultValue: null,
    defaultText: '2 with three or more data nodes, otherwise 1',
    describe: 'minimum number of in-sync replicas that must hold a write',
  },
  {
    name: 'partitions',
    field: 'partitions',
    environment: 'KEYVAL_PARTITIONS',
    kind: powerOfTwo(SLOTS),
    defaultValue: null,
    defaultText: '32 with up to four peers, 64 with up to eight, and so on',
    describe: 'number of partitions (shards), which cannot be changed after the cluster is created',
  },
  {
    name: 'data',
    field: 'data',
    environment: 'KEYVAL_DATA',
    kind: directory(NO_DATA),
    defaultValue: null,
    defaultText: './keyval-data/HOST-PORT, or none with --port 0',
    describe: "state directory for the node's identity and Raft state; keys are persisted only with --store",
  },
  {
    name: 'store',
    field: 'store',
    environment: 'KEYVAL_STORE',
    kind: storeUrl(),
    defaultValue: null,
    describe: 'durable store that preserves the keys when all nodes stop',
  },
  {
    name: 'store-mode',
    field: 'storeMode',
    environment: 'KEYVAL_STORE_MODE',
    kind: choice(storeModes),
    defaultValue: null,
    defaultText: 'behind',
    describe: 'whether a write reaches the store after it is acknowledged (behind) or before (through)',
  },
  {
    name: 'store-adopt',
    field: 'storeAdopt',
    environment: 'KEYVAL_STORE_ADOPT',
    kind: text(CLUSTER_ID_RULE, CLUSTER_ID_FORM),
    defaultValue: null,
    describe: 'take over the store and the keys of a cluster that no longer exists',
  },
  {
    name: 'new',
    field: 'new',
    environment: 'KEYVAL_NEW',
    kind: onOff(),
    defaultValue: null,
    defaultText: 'off; on for a single node without a state directory',
    describe: 'declare that this cluster has never run before, so that it bootstraps and grants locks without waiting',
  },
  {
    name: 'on-loss',
    field: 'onLoss',
    environment: 'KEYVAL_ON_LOSS',
    kind: choice(lossPolicies),
    defaultValue: null,
    defaultText: 'load with --store; otherwise stop, or empty for a single node',
    describe:
      'what to do when a partition loses all replicas (wait for an operator, restart it empty, or load it from the store)',
  },
  {
    name: 'replace-after',
    field: 'replaceAfterMs',
    environment: 'KEYVAL_REPLACE_AFTER',
    kind: time(1),
    defaultValue: null,
    defaultText: '1m',
    describe: 'how long a node may be down before its replicas are rebuilt on other nodes, at least 1s',
  },
  {
    name: 'eviction',
    field: 'eviction',
    environment: 'KEYVAL_EVICTION',
    kind: choice(EVICTION_POLICIES),
    defaultValue: null,
    defaultText: 'none',
    describe:
      'what to do near --max-memory (reject writes, or evict keys with a TTL by last use or by expiry; use lru for a cache)',
  },
  {
    name: 'reads',
    field: 'reads',
    environment: 'KEYVAL_READS',
    kind: choice(readModes),
    defaultValue: 'lease',
    describe:
      'default read mode, in which the primary confirms each read with its backups (strict) or relies on its lease (lease)',
  },
  {
    name: 'zone',
    field: 'zone',
    environment: 'KEYVAL_ZONE',
    kind: text(ZONE_RULE, ZONE_FORM),
    defaultValue: null,
    describe: 'availability zone of this node, used to spread the replicas of a key across zones',
  },
  {
    name: 'witness',
    field: 'witness',
    environment: 'KEYVAL_WITNESS',
    kind: onOff(),
    defaultValue: false,
    describe: 'run as a witness, which votes in elections but stores no keys',
  },
  {
    name: 'max-lease',
    field: 'maxLeaseMs',
    environment: 'KEYVAL_MAX_LEASE',
    kind: time(1),
    defaultValue: DEFAULT_MAX_LEASE_MS,
    defaultText: '60s',
    describe: 'longest lock lease that a client may request, 1s to 60s',
  },
  {
    name: 'deadlock-period',
    field: 'deadlockPeriodMs',
    environment: 'KEYVAL_DEADLOCK_PERIOD',
    kind: time(0),
    defaultValue: DEFAULT_DEADLOCK_PERIOD_MS,
    defaultText: '1s',
    describe: 'interval between deadlock checks, or 0 to disable them',
  },
  {
    name: 'deadlock-after',
    field: 'deadlockAfterMs',
    environment: 'KEYVAL_DEADLOCK_AFTER',
    kind: time(0),
    defaultValue: DEFAULT_DEADLOCK_AFTER_MS,
    defaultText: '500ms',
    describe: 'how long a lock request must have waited before deadlock detection considers it',
  },
  {
    name: 'hot-reads',
    field: 'hotReads',
    environment: 'KEYVAL_HOT_READS',
    kind: integerRange(0, HOT_READS_MAX),
    defaultValue: defaultHotSettings.hotReads,
    describe: 'reads per second above which a key is hot and is cached on other nodes, or 0 to disable',
  },
  {
    name: 'hot-copy',
    field: 'hotCopyMs',
    environment: 'KEYVAL_HOT_COPY',
    kind: time(0),
    defaultValue: defaultHotSettings.hotCopyMs,
    defaultText: '1s',
    describe: 'maximum age of a cached copy of a hot key, 50ms to 60s, or 0 to disable caching',
  },
  {
    name: 'max-memory',
    field: 'maxMemoryBytes',
    environment: 'KEYVAL_MAX_MEMORY',
    kind: size(),
    defaultValue: null,
    defaultText: "half of the machine's or container's memory",
    describe: 'memory limit for keys, values and their overhead, at least 16M, or 0 for no limit',
  },
  {
    name: 'max-connections',
    field: 'maxConnections',
    environment: 'KEYVAL_MAX_CONNECTIONS',
    kind: integerRange(1, CONNECTIONS_MAX),
    defaultValue: DEFAULT_CONNECTIONS_MAX,
    describe: 'maximum number of clients, each of which may open two connections',
  },
  {
    name: 'worker-threads',
    field: 'workerThreads',
    environment: 'KEYVAL_WORKER_THREADS',
    kind: integerRange(0, WORKER_THREADS_MAX),
    defaultValue: null,
    defaultText: '0 with one or two CPUs, otherwise the CPU count minus 1, at most 4',
    describe: 'number of worker threads for imports, exports and digests',
  },
  {
    name: 'cluster',
    field: 'cluster',
    environment: 'KEYVAL_CLUSTER',
    kind: text(CLUSTER_NAME_RULE, CLUSTER_NAME_PATTERN),
    defaultValue: DEFAULT_CLUSTER,
    describe: 'name of the cluster',
  },
  ...tlsOptionTable,
  ...httpOptionTable,
  {
    name: 'gossip',
    field: 'gossip',
    environment: 'KEYVAL_GOSSIP',
    kind: choice(gossipModes),
    defaultValue: 'on',
    describe: 'gossip transport for kv.vine, either UDP and TCP (on) or TCP only (tcp)',
  },
  {
    name: 'secret-file',
    field: null,
    environment: 'KEYVAL_SECRET_FILE',
    kind: path(),
    defaultValue: null,
    describe: 'file with the secret that nodes and clients share',
  },
  {
    name: 'accept-secret-file',
    field: null,
    environment: 'KEYVAL_ACCEPT_SECRET_FILE',
    kind: path(),
    defaultValue: null,
    describe: 'file with a second secret to accept during a rotation',
  },
  {
    name: 'session-key-file',
    field: null,
    environment: 'KEYVAL_SESSION_KEY_FILE',
    kind: path(),
    defaultValue: null,
    defaultText: 'the secret',
    describe: "file with the key from which users' session IDs are derived",
  },
  usersOption,
  {
    name: 'insecure',
    field: 'insecure',
    environment: 'KEYVAL_INSECURE',
    kind: onOff(),
    defaultValue: false,
    describe: 'allow listening on a non-loopback address without a secret',
  },
  {
    name: 'log-level',
    field: 'logLevel',
    environment: 'KEYVAL_LOG_LEVEL',
    kind: choice(logLevels),
    defaultValue: 'info',
    describe: 'minimum severity to log',
  },
];

/**
 * All command-line flags of `keyval-node`: the option table plus the flags that select and inspect the configuration.
 */
export const nodeCommandOptions: OptionTable = {
  ...yargsOptions(nodeOptionTable),
  config: valueOption('JSON configuration file, keyed by option name', undefined, 'files'),
  'print-config': flag('print the effective configuration with the source of each value, then exit'),
  'check-config': flag('validate the configuration and list all errors, then exit'),
  'config-schema': flag('print the JSON Schema of the configuration file, then exit'),
};
