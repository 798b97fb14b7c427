/**
 * The options of `keyval-node`. The command-line flags, environment variables, configuration file schema, help text and
 * shell completion are all derived from this table.
 */

import { DEFAULT_PORT } from '../../base/address.ts';
import { SLOTS } from '../../base/hash-slot.ts';
import type { NodeOptions } from '../../index.ts';
import { HOT_READS_MAX, usualHotSettings } from '../../node/popular/hot-options.ts';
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
  CLUSTER_FORM,
  CLUSTER_ID_FORM,
  CLUSTER_ID_RULE,
  CLUSTER_RULE,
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
  joinSources,
  onOff,
  path,
  powerOfTwo,
  size,
  storeUrl,
  text,
  time,
  whole,
} from '../config/kinds.ts';
import { type ConfigOption, yargsOptions } from '../config/option.ts';
import { flag, type OptionTable, valued } from '../shared/command-line.ts';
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
    standard: [],
    standardText: 'a cluster of one',
    describe: 'all nodes of the cluster, this one included',
  },
  {
    name: 'join',
    field: 'join',
    environment: 'KEYVAL_JOIN',
    kind: joinSources(),
    standard: [],
    standardText: 'it looks nowhere',
    describe: 'where to look for a cluster to join, and for members that are missing',
  },
  {
    name: 'expect',
    field: 'expect',
    environment: 'KEYVAL_EXPECT',
    kind: whole(EXPECT_MIN, MEMBERS_MAX),
    standard: null,
    standardText: 'a cluster is joined, none founded',
    describe: 'so many nodes that find each other by join, and no cluster, found one',
  },
  {
    name: 'dns-servers',
    field: 'dnsServers',
    environment: 'KEYVAL_DNS_SERVERS',
    kind: addresses(),
    standard: [],
    standardText: "the system's",
    describe: 'name servers that know the names of join, by their IP addresses',
  },
  {
    name: 'listen',
    field: 'listen',
    environment: 'KEYVAL_LISTEN',
    kind: address(),
    standard: null,
    standardText:
      "the only one of the peers that is this machine's; with join alone the machine's address; else 127.0.0.1",
    describe: 'address to listen on',
  },
  {
    name: 'advertise',
    field: 'advertise',
    environment: 'KEYVAL_ADVERTISE',
    kind: address(),
    standard: null,
    standardText: 'as listen',
    describe: 'address by which the other nodes know this one',
  },
  {
    name: 'port',
    field: 'port',
    environment: 'KEYVAL_PORT_NUMBER',
    kind: whole(0, PORT_MAX),
    standard: DEFAULT_PORT,
    describe: 'port of all addresses that name none',
  },
  {
    name: 'replicas',
    field: 'replicas',
    environment: 'KEYVAL_REPLICAS',
    kind: whole(1, REPLICAS_MAX),
    standard: DEFAULT_REPLICAS,
    describe: 'copies of each key, at most one per node',
  },
  {
    name: 'min',
    field: 'min',
    environment: 'KEYVAL_MIN',
    kind: whole(1, REPLICAS_MAX),
    standard: null,
    standardText: '2 from three nodes with keys on, else 1',
    describe: 'least copies that must hold a write',
  },
  {
    name: 'partitions',
    field: 'partitions',
    environment: 'KEYVAL_PARTITIONS',
    kind: powerOfTwo(SLOTS),
    standard: null,
    standardText: '32 with up to four peers, 64 with up to eight, and so on',
    describe: 'parts that the keys are divided into, fixed for the life of the cluster',
  },
  {
    name: 'data',
    field: 'data',
    environment: 'KEYVAL_DATA',
    kind: directory(NO_DATA),
    standard: null,
    standardText: './keyval-data/HOST-PORT; with port 0 none',
    describe: 'where the node keeps its identity and its votes; the keys live in memory',
  },
  {
    name: 'store',
    field: 'store',
    environment: 'KEYVAL_STORE',
    kind: storeUrl(),
    standard: null,
    describe: 'where keys are stored so that they outlive all nodes',
  },
  {
    name: 'store-mode',
    field: 'storeMode',
    environment: 'KEYVAL_STORE_MODE',
    kind: choice(storeModes),
    standard: null,
    standardText: 'behind',
    describe: 'whether a write is stored after its answer, or before it',
  },
  {
    name: 'store-adopt',
    field: 'storeAdopt',
    environment: 'KEYVAL_STORE_ADOPT',
    kind: text(CLUSTER_ID_RULE, CLUSTER_ID_FORM),
    standard: null,
    describe: 'take over the store, and the keys, of a cluster that is gone for good',
  },
  {
    name: 'new',
    field: 'new',
    environment: 'KEYVAL_NEW',
    kind: onOff(),
    standard: null,
    standardText: 'off; on for a node that is alone and keeps nothing',
    describe: 'there was no such cluster before: found it, and grant locks, at once',
  },
  {
    name: 'on-loss',
    field: 'onLoss',
    environment: 'KEYVAL_ON_LOSS',
    kind: choice(lossPolicies),
    standard: null,
    standardText: 'load with a store; else stop, in a cluster of one empty',
    describe: 'when every copy of a key is gone, wait for an operator, begin anew and empty, or load from the store',
  },
  {
    name: 'replace-after',
    field: 'replaceAfterMs',
    environment: 'KEYVAL_REPLACE_AFTER',
    kind: time(1),
    standard: null,
    standardText: '1m',
    describe: 'how long a node may be away before others take over what it kept, from 1s',
  },
  {
    name: 'reads',
    field: 'reads',
    environment: 'KEYVAL_READS',
    kind: choice(readModes),
    standard: 'lease',
    describe: 'how reads are confirmed that do not say it: by a round to the others, or by a lease',
  },
  {
    name: 'zone',
    field: 'zone',
    environment: 'KEYVAL_ZONE',
    kind: text(ZONE_RULE, ZONE_FORM),
    standard: null,
    describe: 'place of the node, so that copies of a key lie in different ones',
  },
  {
    name: 'witness',
    field: 'witness',
    environment: 'KEYVAL_WITNESS',
    kind: onOff(),
    standard: false,
    describe: 'vote only, keep no keys',
  },
  {
    name: 'max-lease',
    field: 'maxLeaseMs',
    environment: 'KEYVAL_MAX_LEASE',
    kind: time(1),
    standard: DEFAULT_MAX_LEASE_MS,
    standardText: '60s',
    describe: 'longest lease of a lock, 1s to 60s',
  },
  {
    name: 'deadlock-period',
    field: 'deadlockPeriodMs',
    environment: 'KEYVAL_DEADLOCK_PERIOD',
    kind: time(0),
    standard: DEFAULT_DEADLOCK_PERIOD_MS,
    standardText: '1s',
    describe: 'how often deadlocks are looked for, 0 for never',
  },
  {
    name: 'deadlock-after',
    field: 'deadlockAfterMs',
    environment: 'KEYVAL_DEADLOCK_AFTER',
    kind: time(0),
    standard: DEFAULT_DEADLOCK_AFTER_MS,
    standardText: '500ms',
    describe: 'how long a wait for a lock must have lasted to be part of a deadlock',
  },
  {
    name: 'hot-reads',
    field: 'hotReads',
    environment: 'KEYVAL_HOT_READS',
    kind: whole(0, HOT_READS_MAX),
    standard: usualHotSettings.hotReads,
    describe: 'reads a second above which a key is popular, 0 for never',
  },
  {
    name: 'hot-copy',
    field: 'hotCopyMs',
    environment: 'KEYVAL_HOT_COPY',
    kind: time(0),
    standard: usualHotSettings.hotCopyMs,
    standardText: '1s',
    describe: 'how old a cached read may be, 50ms to 60s, 0 for no copies',
  },
  {
    name: 'max-memory',
    field: 'maxMemoryBytes',
    environment: 'KEYVAL_MAX_MEMORY',
    kind: size(),
    standard: null,
    standardText: "half of the machine's, or of the container's",
    describe: 'memory for keys and all around them, 0 for no limit',
  },
  {
    name: 'max-connections',
    field: 'maxConnections',
    environment: 'KEYVAL_MAX_CONNECTIONS',
    kind: whole(1, CONNECTIONS_MAX),
    standard: DEFAULT_CONNECTIONS_MAX,
    describe: 'clients at a time; each may have two connections',
  },
  {
    name: 'worker-threads',
    field: 'workerThreads',
    environment: 'KEYVAL_WORKER_THREADS',
    kind: whole(0, WORKER_THREADS_MAX),
    standard: null,
    standardText: 'none with one or two processors, else one less than there are, at most 4',
    describe: 'threads for imports, exports and digests, 0 for none',
  },
  {
    name: 'cluster',
    field: 'cluster',
    environment: 'KEYVAL_CLUSTER',
    kind: text(CLUSTER_RULE, CLUSTER_FORM),
    standard: DEFAULT_CLUSTER,
    describe: 'name of the cluster',
  },
  ...tlsOptionTable,
  ...httpOptionTable,
  {
    name: 'gossip',
    field: 'gossip',
    environment: 'KEYVAL_GOSSIP',
    kind: choice(gossipModes),
    standard: 'on',
    describe: 'gossip for kv.vine, by UDP and TCP or by TCP alone',
  },
  {
    name: 'secret-file',
    field: null,
    environment: 'KEYVAL_SECRET_FILE',
    kind: path(),
    standard: null,
    describe: 'file with the secret that nodes and clients share',
  },
  {
    name: 'accept-secret-file',
    field: null,
    environment: 'KEYVAL_ACCEPT_SECRET_FILE',
    kind: path(),
    standard: null,
    describe: 'file with a second secret to accept during a rotation',
  },
  {
    name: 'session-key-file',
    field: null,
    environment: 'KEYVAL_SESSION_KEY_FILE',
    kind: path(),
    standard: null,
    standardText: 'the secret',
    describe: "file with the key from which users' session IDs are derived",
  },
  usersOption,
  {
    name: 'insecure',
    field: 'insecure',
    environment: 'KEYVAL_INSECURE',
    kind: onOff(),
    standard: false,
    describe: 'listen beyond this machine without a secret',
  },
  {
    name: 'log-level',
    field: 'logLevel',
    environment: 'KEYVAL_LOG_LEVEL',
    kind: choice(logLevels),
    standard: 'info',
    describe: 'the least that is logged',
  },
];

/**
 * All command-line flags of `keyval-node`: the option table plus the flags that select and inspect the configuration.
 */
export const nodeCommandOptions: OptionTable = {
  ...yargsOptions(nodeOptionTable),
  config: valued('file with options: a JSON object with their names as members', undefined, 'files'),
  'print-config': flag('print the configuration and where each value came from; start nothing'),
  'check-config': flag('check the configuration and list all mistakes; start nothing'),
  'config-schema': flag('print the JSON Schema of the file; start nothing'),
};
