/** The commands that describe the server. Every node presents itself as one standalone Redis. */
import { DATABASE_PREFIXES, EVENT_CLASSES } from '../../base/redis-databases.ts';
import type { Connection } from '../connection.ts';
import { arityError, shortened, TooLargeError, unknownSubcommandError } from '../errors.ts';
import { Glob } from '../glob.ts';
import { OK, type Reply, ReplyError, ReplyMap, Status } from '../reply.ts';
import { integerOf, optionOf } from './arguments.ts';
import type { Args, Command } from './command.ts';
import { evictionPolicyOf, info } from './info.ts';

const PATTERNS_MAX = 64;
const PATTERN_BYTES_MAX = 1024;
const NAMES_MAX = 1024;
const SAMPLE_ARGUMENTS = 7;
const UNKNOWN_EVENT_CLASS: RegExp = new RegExp(`[^${EVENT_CLASSES}]`);

/** Returns the reply to a HELP subcommand, to which the error for an unknown subcommand refers. */
export function helpOf(command: string, subcommands: readonly string[]): Reply {
  return [`keyval supports these subcommands of ${command}:`, ...subcommands].map((line) => new Status(line));
}

/** Accepts the classes of keyspace events that are always enabled (N2). */
function checkEventClasses(args: Args): void {
  if (args.length !== 4) throw arityError('config|set');
  const unknown = UNKNOWN_EVENT_CLASS.exec(args[3] as string);
  if (unknown === null) return;
  throw new ReplyError(
    `ERR keyval has only the keyspace events expired, evicted and del; use letters from '${EVENT_CLASSES}', got '${shortened(unknown[0])}'`,
  );
}

function checkConfig(args: Args): void {
  if (optionOf(args[1]) === 'set' && optionOf(args[2]) === 'notify-keyspace-events') return checkEventClasses(args);
  if (optionOf(args[1]) !== 'get')
    throw new ReplyError("ERR keyval supports only CONFIG GET; use the nodes' options or `keyval cluster settings`");
  if (args.length < 3 || args.length > 2 + PATTERNS_MAX) throw arityError('config|get');
  if (args.slice(2).reduce((sum, { length }) => sum + length, 0) > PATTERN_BYTES_MAX)
    throw new TooLargeError(`the patterns of CONFIG GET may have at most ${PATTERN_BYTES_MAX} bytes in total`);
}

function config(connection: Connection, args: Args): Reply {
  checkConfig(args);
  if (optionOf(args[1]) === 'set') return OK;
  const { context, connections } = connection.gateway.node;
  const values = {
    appendonly: 'no',
    databases: `${DATABASE_PREFIXES.length}`,
    'latency-monitor-threshold': '0',
    'latency-tracking': 'no',
    maxclients: `${connections.redisConnectionsMax}`,
    maxmemory: `${context.settings.memoryBytesMax}`,
    'maxmemory-policy': evictionPolicyOf(context),
    'notify-keyspace-events': EVENT_CLASSES,
    save: '',
    'slowlog-log-slower-than': '-1',
    timeout: '0',
  };
  const patterns = args.slice(2).map((pattern) => new Glob(pattern.toLowerCase()));
  return new ReplyMap(Object.entries(values).filter(([name]) => patterns.some((pattern) => pattern.matches(name))));
}

/** Returns a command's entry in the reply to COMMAND: its name, arity, flags and the positions of its keys. */
function describe(command: Command): Reply {
  const { name, arity } = command;
  // EXEC checks its arity itself, and the keys of MEMORY depend on its subcommand.
  if (name === 'exec') return [name, 1, [], 0, 0, 0];
  if (name === 'watch') return [name, arity, [], 1, -1, 1];
  if (command.form === 'connection' || name === 'memory') return [name, arity, [], 0, 0, 0];
  const { effect, keyIndexes } = command.form === 'data' ? command : command.part;
  const flags = [new Status(effect === 'read' ? 'readonly' : 'write')];
  if (effect === 'publish') return [name, arity, [new Status('pubsub')], 0, 0, 0];
  if (command.form === 'multi-key') return [name, arity, flags, 1, -1, name === 'mset' ? 2 : 1];
  // Two sample commands show where the keys are, and whether an argument gives their number.
  const indexesFor = (argument: string): readonly number[] =>
    keyIndexes?.([name, ...Array(SAMPLE_ARGUMENTS).fill(argument)]) ?? [1];
  const indexes = indexesFor('1');
  if (indexes.length !== indexesFor('2').length)
    return [name, arity, [...flags, new Status('movablekeys')], ...(indexes[0] === 1 ? [1, 1, 1] : [0, 0, 0])];
  const [first = 0, second = first + 1] = indexes;
  const last = indexes.at(-1) ?? 0;
  return [name, arity, flags, first, indexes.length > 2 ? last - SAMPLE_ARGUMENTS - 1 : last, second - first];
}

/** Returns a command that replies as Redis does while that monitor is turned off, which is what CONFIG GET reports. */
function disabledMonitor(name: string, replies: Readonly<Record<string, Reply>>): Command {
  const serve = (_: Connection, args: Args): Reply => {
    const subcommand = optionOf(args[1]);
    if (Object.hasOwn(replies, subcommand)) return replies[subcommand] as Reply;
    throw new ReplyError(
      `ERR keyval records nothing for ${name.toUpperCase()}; see the latencies in the node's /metrics`,
    );
  };
  return { form: 'connection', name, arity: -2, serve };
}

function listCommands(commands: ReadonlyMap<string, Command>, args: Args): Reply {
  const subcommand = optionOf(args[1] ?? 'info');
  if (subcommand === 'help') return helpOf('COMMAND', ['COUNT', 'LIST', 'INFO [<name> ...]']);
  if (subcommand === 'count') return commands.size;
  if (subcommand === 'list') return [...commands.keys()];
  if (subcommand !== 'info') throw unknownSubcommandError('command', args[1] as string);
  if (args.length > 2 + NAMES_MAX) throw new TooLargeError(`COMMAND INFO may have at most ${NAMES_MAX} names`);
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
    disabledMonitor('slowlog', { get: [], len: 0, reset: OK }),
    disabledMonitor('latency', { latest: [], history: [], histogram: new ReplyMap([]), reset: 0 }),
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
