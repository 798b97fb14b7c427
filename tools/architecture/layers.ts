/**
 * The layer table, which defines what each part of src/ may import. Paths are relative to src/. A path with a trailing
 * slash covers a whole folder, and any other path is a single file. The first row that matches a file applies.
 */
export interface Layer {
  readonly files: string;
  /** The files and folders that the layer may import. */
  readonly may: readonly string[];
  /** The paths and packages that the layer may import with `import type` only. */
  readonly mayTypes?: readonly string[];
  /** The Node.js modules that the layer may import: none (the default), all except `ioModules`, or all. */
  readonly builtins?: 'none' | 'pure' | 'all';
  /** Whether the layer may import the packages in `dependencies`. By default it may not. */
  readonly packages?: boolean;
}

/**
 * The folders of the core algorithms. They must be synchronous and deterministic, so that the simulator can replay a
 * run exactly from its random seed.
 */
export const cores = ['keyspace', 'lock', 'replication', 'cluster', 'raft'] as const;

/** The files of io/ that the client may load. They provide real sockets, clocks and random numbers. */
export const clientEdges: readonly string[] = [
  'io/net/tcp-transport.ts',
  'io/net/after-read.ts',
  'io/net/hang-ups.ts',
  'io/net/socket-channel.ts',
  'io/net/web-socket/channel.ts',
  'io/net/web-socket/client.ts',
  'io/net/web-socket/embedded-ws.ts',
  'io/net/web-socket/library.ts',
  'io/tls/tls-client.ts',
  'io/tls/tls-context.ts',
  'io/fs/watched-file.ts',
  'io/fs/file-errors.ts',
  'io/process/clock.ts',
  'io/process/random.ts',
  'io/process/program-end.ts',
];

const messages: readonly string[] = cores.map((core) => `${core}/messages.ts`);
const coreFolders: readonly string[] = cores.map((core) => `${core}/`);

export const layers: readonly Layer[] = [
  { files: 'errors.ts', may: [] },
  { files: 'waiting.ts', may: ['base/', 'errors.ts'] },
  { files: 'base/text-decoding.ts', may: ['@exodus/bytes/encoding-lite.js'] },
  { files: 'base/', may: ['base/'] },
  // cluster/ raises old maps to the oldest protocol version, and builds the first map from a bootstrap proposal.
  {
    files: 'cluster/',
    may: ['cluster/', 'base/', 'errors.ts', 'protocol/limits.ts'],
    mayTypes: ['protocol/control-codec.ts'],
  },
  ...cores.map(
    (core): Layer => ({
      files: `${core}/`,
      // Raft uses zlib for the checksums of its files.
      may: [`${core}/`, 'base/', 'errors.ts', ...(core === 'raft' ? ['node:zlib'] : [])],
    }),
  ),
  {
    files: 'bulk/',
    may: ['bulk/', 'base/', 'errors.ts', 'protocol/error-texts.ts', 'protocol/limits.ts'],
    mayTypes: ['protocol/node-facts.ts'],
    builtins: 'pure',
  },
  { files: 'durable/', may: ['durable/', 'base/', 'errors.ts', 'protocol/limits.ts'], builtins: 'pure' },
  // documents/ defines the JSON forms of requests and results, which the HTTP API and the command line share.
  {
    files: 'documents/',
    may: ['documents/', 'json/', 'base/', 'protocol/', 'errors.ts'],
    mayTypes: ['client/'],
    builtins: 'pure',
    packages: true,
  },
  { files: 'json/', may: ['json/', 'base/'], packages: true },
  { files: 'gossip/core/', may: ['gossip/core/', 'base/', 'errors.ts'] },
  { files: 'vine.ts', may: ['gossip/vine/', 'errors.ts'] },
  {
    files: 'gossip/vine/standalone/',
    may: ['gossip/vine/', 'gossip/core/', 'io/', 'node/peers/multicast-search.ts', 'base/', 'errors.ts'],
    builtins: 'pure',
  },
  { files: 'gossip/vine/member/', may: ['gossip/vine/', 'gossip/core/', 'base/', 'errors.ts'] },
  // Clients load the files in gossip/vine/, so these must not import the gossip protocol's implementation or sockets.
  {
    files: 'gossip/vine/',
    may: ['gossip/vine/', 'gossip/core/limits.ts', 'base/', 'errors.ts'],
    mayTypes: ['gossip/core/ports.ts'],
    builtins: 'pure',
  },
  { files: 'protocol/', may: ['protocol/', 'base/', 'errors.ts'], mayTypes: messages, builtins: 'pure' },
  // state/, the replicated state machine, may import protocol/ because log entries are in the wire format, and zlib for
  // the checksum of a snapshot.
  {
    files: 'state/',
    may: ['state/', 'keyspace/', 'lock/', 'replication/', 'base/', 'durable/', 'protocol/', 'errors.ts', 'node:zlib'],
  },
  {
    files: 'node/',
    may: [
      'node/',
      'state/',
      ...coreFolders,
      'base/',
      'bulk/',
      'durable/',
      'json/',
      'protocol/',
      'errors.ts',
      'waiting.ts',
    ],
    mayTypes: ['documents/'],
    builtins: 'pure',
    packages: true,
  },
  ...clientEdges.map(
    (files): Layer => ({
      files,
      may: ['base/ports.ts', 'base/text-decoding.ts', 'errors.ts', ...clientEdges],
      mayTypes: ['ws'],
      builtins: 'all',
    }),
  ),
  // ui-files.ts imports the tool that bundles the web dashboard. The build replaces ui-files.ts with the bundled
  // dashboard, so only a node that runs from the TypeScript sources loads that tool.
  { files: 'io/http/ui-files.ts', may: ['../tools/build/ui.ts'] },
  {
    files: 'io/store/',
    may: ['io/', 'base/', 'durable/', 'protocol/', 'errors.ts', 'waiting.ts'],
    builtins: 'all',
    packages: true,
  },
  {
    files: 'io/',
    may: [
      'io/',
      'base/address.ts',
      'base/ports.ts',
      'base/printable.ts',
      'base/shares.ts',
      'base/text-decoding.ts',
      'base/turn.ts',
      'bulk/',
      'gossip/core/limits.ts',
      'protocol/',
      'errors.ts',
    ],
    mayTypes: ['gossip/core/ports.ts'],
    builtins: 'all',
    packages: true,
  },
  { files: 'client.ts', may: ['client/', 'protocol/', 'errors.ts'], mayTypes: ['gossip/vine/'] },
  {
    files: 'adapters/',
    may: ['adapters/', 'client/', 'base/', 'protocol/limits.ts', 'errors.ts'],
    builtins: 'pure',
    packages: true,
  },
  { files: 'client/recipes/schedule-croner.ts', may: [], mayTypes: ['croner'] },
  { files: 'client/index.ts', may: ['client/', 'base/', 'protocol/', 'errors.ts', ...clientEdges], builtins: 'pure' },
  // The worker thread that renews the client's leases is an entry point, so it may import real sockets and clocks.
  {
    files: 'client/renewal/worker.ts',
    may: ['client/', 'base/', 'protocol/', 'errors.ts', ...clientEdges],
    builtins: 'pure',
  },
  {
    files: 'client/',
    may: [
      'client/',
      'gossip/vine/shared-vine.ts',
      'gossip/vine/values.ts',
      'base/',
      'protocol/',
      'errors.ts',
      'waiting.ts',
    ],
    mayTypes: ['gossip/vine/backend.ts', 'gossip/core/ports.ts'],
    builtins: 'pure',
  },
  {
    files: 'gossip/node/system-gossip-io.ts',
    may: ['gossip/node/', 'gossip/core/', 'gossip/vine/member/', 'io/', 'base/'],
    mayTypes: ['node/context.ts'],
  },
  // From the server code in node/, the gossip code may import only types and the module that sends replies. This keeps
  // gossip independent of the rest of the server (V1).
  {
    files: 'gossip/node/',
    may: [
      'gossip/node/',
      'gossip/core/',
      'gossip/vine/',
      'node/connection/reply.ts',
      'base/',
      'protocol/',
      'errors.ts',
    ],
    mayTypes: ['node/'],
    packages: true,
  },
  {
    files: 'gateway/',
    may: ['gateway/', 'node/', 'client/', 'base/', 'protocol/', 'errors.ts', 'waiting.ts'],
    builtins: 'pure',
  },
  // The Lua engine knows nothing about the cluster.
  {
    files: 'redis/lua/',
    may: ['redis/lua/', 'redis/reply.ts', 'redis/user-cache.ts', 'io/lua/', 'base/'],
    builtins: 'pure',
  },
  {
    files: 'redis/',
    may: ['redis/', 'gateway/', 'node/', 'client/', 'base/', 'protocol/', 'errors.ts', 'waiting.ts', 'version.ts'],
    builtins: 'pure',
  },
  {
    files: 'http/',
    may: [
      'http/',
      'gateway/',
      'state/feeds/watch-shares.ts',
      'documents/',
      'node/',
      'client/',
      'base/',
      'protocol/',
      'errors.ts',
      'waiting.ts',
      'gossip/core/limits.ts',
      'gossip/vine/keys.ts',
      'gossip/vine/values.ts',
    ],
    mayTypes: [
      'gossip/vine/member/member-map.ts',
      'io/http/http-connections.ts',
      'io/http/http-exchange.ts',
      'io/http/ui-files.ts',
    ],
    builtins: 'pure',
    packages: true,
  },
  // The dashboard runs in the browser, and reaches the node only through the HTTP API.
  {
    files: 'ui/',
    may: [
      'ui/',
      'base/history-keys.ts',
      'base/packed-preview.ts',
      'base/printable.ts',
      'base/quantities.ts',
      'base/quota-shares.ts',
      'base/raw-text.ts',
      'base/arrays.ts',
    ],
    mayTypes: ['documents/', 'protocol/'],
    packages: true,
  },
  { files: 'testing/checkers/', may: ['testing/checkers/', 'base/', 'errors.ts'], builtins: 'all' },
  {
    files: 'testing/unit/',
    may: ['testing/', 'node/', 'client/', 'protocol/', 'bulk/', 'base/', 'errors.ts', 'io/net/memory-channel.ts'],
    builtins: 'all',
  },
  {
    files: 'testing/',
    may: [
      'testing/',
      'state/',
      'cluster/',
      'raft/quorum.ts',
      'node/',
      'client/',
      'replication/',
      'protocol/',
      'bulk/',
      'durable/',
      'base/',
      'errors.ts',
      'waiting.ts',
    ],
    builtins: 'pure',
  },
  { files: 'server/node-options.ts', may: ['base/', 'node/settings.ts', 'errors.ts'] },
  { files: 'server/tls-options.ts', may: ['base/', 'errors.ts', 'server/node-options.ts'] },
  {
    files: 'server/check-options.ts',
    may: ['base/', 'durable/', 'errors.ts', 'node/', 'server/node-options.ts', 'server/tls-options.ts'],
    mayTypes: ['http/', 'redis/'],
    builtins: 'pure',
  },
  { files: 'version.ts', may: [], builtins: 'pure' },
  {
    files: 'server/running-node.ts',
    may: ['client/', 'base/', 'errors.ts', 'io/net/memory-channel.ts', ...clientEdges],
    mayTypes: ['node/', 'io/', 'gossip/vine/', 'server/start-gossip.ts'],
    builtins: 'pure',
  },
  {
    files: 'server/start-gossip.ts',
    may: ['gossip/node/', 'gossip/vine/', 'client/', 'base/', 'errors.ts'],
    mayTypes: ['node/node.ts', 'server/check-options.ts'],
  },
  {
    files: 'server/start-http.ts',
    may: ['http/', 'gateway/', 'node/', 'io/'],
    mayTypes: ['gossip/vine/member/member-map.ts'],
  },
  { files: 'server/start-redis.ts', may: ['redis/', 'gateway/', 'node/', 'base/'] },
  { files: 'server/start-users.ts', may: ['node/access/', 'io/', 'base/'], builtins: 'pure' },
  {
    files: 'server/start-node.ts',
    may: [
      'server/start-gossip.ts',
      'server/start-http.ts',
      'server/start-redis.ts',
      'server/start-users.ts',
      'server/check-options.ts',
      'server/running-node.ts',
      'server/node-options.ts',
      'version.ts',
      'node/',
      'client/',
      'io/',
      'http/',
      'base/',
      'durable/',
      'errors.ts',
      'waiting.ts',
    ],
    builtins: 'pure',
    packages: true,
  },
  {
    files: 'index.ts',
    may: [
      'client.ts',
      'server/running-node.ts',
      'server/start-node.ts',
      'server/node-options.ts',
      'version.ts',
      'node/',
      'client/',
      'io/',
      'http/',
      'base/',
      'protocol/',
      'errors.ts',
    ],
    builtins: 'pure',
    packages: true,
  },
  {
    files: 'cli/',
    may: [
      'cli/',
      'redis/commands/command.ts',
      'redis/commands/table.ts',
      'documents/',
      'json/',
      'server/check-options.ts',
      'index.ts',
      'server/start-node.ts',
      'server/node-options.ts',
      'version.ts',
      'node/',
      'client/',
      'io/',
      'http/',
      'base/',
      'bulk/',
      'durable/',
      'protocol/',
      'errors.ts',
      'waiting.ts',
    ],
    builtins: 'pure',
    packages: true,
  },
];

/** The Node.js modules that perform I/O or use the clock. Only layers with `builtins: 'all'` may import them. */
export const ioModules: readonly string[] = [
  'net',
  'tls',
  'dgram',
  'http',
  'http2',
  'https',
  'fs',
  'fs/promises',
  'timers',
  'timers/promises',
];

export function layerOf(path: string): Layer | undefined {
  return layers.find((layer) => covers(layer.files, path));
}

/** Returns whether `path` is the file `entry` or lies in the folder `entry`. */
export function covers(entry: string, path: string): boolean {
  return entry.endsWith('/') ? path.startsWith(entry) : path === entry;
}
