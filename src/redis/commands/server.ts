/** The commands that describe the server. Every node presents itself as one standalone Redis. */
import { DATABASE_PREFIXES } from '../../base/redis-databases.ts';
import { partitionOf } from '../../gateway/local-reads.ts';
import { estimateCount } from '../../node/admin/key-counts.ts';
import { version } from '../../version.ts';
import type { Connection } from '../connection.ts';
import { arityError, unknownSubcommandError } from '../errors.ts';
import { bytesOf } from '../execution/native-keys.ts';
import { Glob } from '../glob.ts';
import { type Reply, ReplyError, ReplyMap, Status, verbatim } from '../reply.ts';
import { integerOf, optionOf } from './arguments.ts';
import type { Args, Command } from './command.ts';

/** The version of Redis whose commands and replies the gateway follows. Clients choose features by it. */
export const REDIS_VERSION = '7.2.0';
const PATTERNS_MAX = 64;
const PATTERN_BYTES_MAX = 1024;
const NAMES_MAX = 1024;

function memorySettingsOf({ gateway }: Connection): { maxmemory: number; policy: string } {
  const { settings, clusterMap } = gateway.node.context;
  const eviction = clusterMap?.settings.eviction;
  return {
    maxmemory: settings.memoryBytesMax,
    policy: eviction === 'lru' || eviction === 'ttl' ? `volatile-${eviction}` : 'noeviction',
  };
}

/** Returns the reply to a HELP subcommand, to which the error for an unknown subcommand refers. */
export function helpOf(command: string, subcommands: readonly string[]): Reply {
  return [`keyval supports these subcommands of ${command}:`, ...subcommands].map((line) => new Status(line));
}

/** Estimates the number of keys in each database that the user may read, from this node's replicas. */
function keyspaceOf({ gateway: { node }, user }: Connection): string[] {
  const { replicas, partitionCount } = node.context;
  const sizes = replicas.flatMap((replica) => replica?.state.keys.size ?? []);
  const prefixes = DATABASE_PREFIXES.map(bytesOf);
  const numbered = prefixes.slice(1).map((prefix) => {
    const keys = replicas[partitionOf(node, prefix)]?.state.keys;
    return keys === undefined ? 0 : estimateCount(keys, prefix);
  });
  const others = sizes.reduce((sum, size) => sum + size, 0) - numbered.reduce((sum, count) => sum + count);
  return [Math.round((others * partitionCount) / sizes.length), ...numbered].flatMap((count, database) =>
    count > 0 && user.may('read', prefixes[database] as Buffer) ? `db${database}:keys=${count}` : [],
  );
}

function info(connection: Connection, args: Args): Reply {
  const { node, connectionCount, stats } = connection.gateway;
  const { maxmemory, policy } = memorySettingsOf(connection);
  const sections: Readonly<Record<string, readonly string[]>> = {
    Server: [`redis_version:${REDIS_VERSION}`, 'redis_mode:standalone', `keyval_version:${version}`],
    Clients: [`connected_clients:${connectionCount}`, 'blocked_clients:0'],
    Memory: [`used_memory:${node.context.memory.usedBytes}`, `maxmemory:${maxmemory}`, `maxmemory_policy:${policy}`],
    Persistence: ['loading:0'],
    Stats: [
      `total_connections_received:${connection.gateway.acceptedCount}`,
      `total_commands_processed:${stats.commands}`,
    ],
    Replication: ['role:master', 'connected_slaves:0'],
    Cluster: ['cluster_enabled:0'],
    Keyspace: keyspaceOf(connection),
  };
  const wanted = new Set(args.slice(1).map(optionOf));
  const isAll = wanted.size === 0 || ['all', 'default', 'everything'].some((name) => wanted.has(name));
  const chosen = Object.entries(sections).filter(([name]) => isAll || wanted.has(name.toLowerCase()));
  return verbatim(chosen.map(([name, lines]) => [`# ${name}`, ...lines, ''].join('\r\n')).join('\r\n'));
}

function checkConfig(args: Args): void {
  if (optionOf(args[1]) !== 'get')
    throw new ReplyError("ERR keyval supports only CONFIG GET; use the nodes' options or `keyval cluster settings`");
  if (args.length < 3 || args.length > 2 + PATTERNS_MAX) throw arityError('config|get');
  if (args.slice(2).reduce((sum, { length }) => sum + length, 0) > PATTERN_BYTES_MAX)
    throw new ReplyError(`ERR the patterns of CONFIG GET may have at most ${PATTERN_BYTES_MAX} bytes in total`);
}

function config(connection: Connection, args: Args): Reply {
  checkConfig(args);
  const { maxmemory, policy } = memorySettingsOf(connection);
  const values = {
    appendonly: 'no',
    databases: `${DATABASE_PREFIXES.length}`,
    maxmemory: `${maxmemory}`,
    'maxmemory-policy': policy,
    'notify-keyspace-events': '',
    save: '',
    timeout: '0',
  };
  const patterns = args.slice(2).map((pattern) => new Glob(pattern.toLowerCase()));
  return new ReplyMap(Object.entries(values).filter(([name]) => patterns.some((pattern) => pattern.matches(name))));
}

/** Returns a command's entry in the reply to COMMAND: its name, arity, flags and the positions of its keys. */
function describe(command: Command): Reply {
  const { name, arity } = command;
  if (command.form === 'connection') return [name, arity, [], 0, 0, 0];
  const { effect, keyIndexes, prepare } = command.form === 'data' ? command : command.part;
  const flags = [new Status(effect === 'read' ? 'readonly' : 'write')];
  if (prepare !== undefined) return [name, arity, [...flags, new Status('movablekeys')], 0, 0, 0];
  if (effect === 'publish') return [name, arity, [new Status('pubsub')], 0, 0, 0];
  const hasSeveral = command.form === 'multi-key' || keyIndexes !== undefined;
  return [name, arity, flags, 1, hasSeveral ? -1 : 1, name.startsWith('mset') ? 2 : 1];
}

function listCommands(commands: ReadonlyMap<string, Command>, args: Args): Reply {
  const subcommand = optionOf(args[1] ?? 'info');
  if (subcommand === 'help') return helpOf('COMMAND', ['COUNT', 'LIST', 'INFO [<name> ...]']);
  if (subcommand === 'count') return commands.size;
  if (subcommand === 'list') return [...commands.keys()];
  if (subcommand !== 'info') throw unknownSubcommandError('command', args[1] as string);
  if (args.length > 2 + NAMES_MAX) throw new ReplyError(`ERR COMMAND INFO may have at most ${NAMES_MAX} names`);
  const names = args.length > 2 ? args.slice(2).map(optionOf) : [...commands.keys()];
  return names.map((name) => (commands.has(name) ? describe(commands.get(name) as Command) : null));
}

/** Every acknowledged write is already on all in-sync replicas, so WAIT only counts those of the weakest partition. */
function wait({ gateway }: Connection, args: Args): Reply {
  for (const argument of args.slice(1)) integerOf(argument);
  const inSync = gateway.node.context.clusterMap?.partitions.map(({ isr }) => isr.length) ?? [0];
  return Math.max(0, inSync.reduce((least, count) => Math.min(least, count)) - 1);
}

function time({ gateway }: Connection): Reply {
  const { unixMs } = gateway.keys;
  return [`${Math.floor(unixMs / 1000)}`, `${Math.floor((unixMs % 1000) * 1000)}`];
}

/** `commands` is the table that COMMAND describes. */
export function serverCommands(commands: ReadonlyMap<string, Command>): Command[] {
  return [
    { form: 'connection', name: 'info', arity: -1, scope: 'block', isServedWhenQueued: true, serve: info },
    {
      form: 'connection',
      name: 'config',
      arity: -2,
      scope: 'block',
      isServedWhenQueued: true,
      check: checkConfig,
      serve: config,
    },
    { form: 'connection', name: 'command', arity: -1, serve: (_, args) => listCommands(commands, args) },
    { form: 'connection', name: 'wait', arity: 3, isBarrier: true, serve: wait },
    { form: 'connection', name: 'time', arity: 1, scope: 'script', serve: time },
    { form: 'connection', name: 'role', arity: 1, scope: 'block', serve: () => ['master', 0, []] },
    {
      form: 'connection',
      name: 'cluster',
      arity: -2,
      serve: () => new ReplyError('ERR This instance has cluster support disabled'),
    },
  ];
}
