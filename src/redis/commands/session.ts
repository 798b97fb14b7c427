/** The commands that log in and change the state of a connection. */
import { DATABASE_PREFIXES } from '../../base/redis-databases.ts';
import { KeyvalError } from '../../errors.ts';
import type { Credentials } from '../../node/access/access.ts';
import type { Connection } from '../connection.ts';
import {
  arityError,
  notInBlockError,
  shortened,
  syntaxError,
  TooLargeError,
  unknownSubcommandError,
} from '../errors.ts';
import { bytesOfText, OK, type Reply, ReplyError, ReplyMap, Status, textOfBytes, verbatim } from '../reply.ts';
import { integerOf, optionOf, tryInteger } from './arguments.ts';
import { queueWithoutCalls } from './blocks.ts';
import { describeClient, listClients } from './client-list.ts';
import type { Args, Command } from './command.ts';
import { REDIS_VERSION } from './info.ts';
import { helpOf } from './server.ts';

const NAME_BYTES_MAX = 1024;
const PONG = new Status('PONG');

/** Logs in as a user, or with the cluster secret. Redis clients send `default` if they have only a password. */
async function logIn(connection: Connection, name: string, password: string): Promise<void> {
  const { node } = connection.gateway;
  const { access } = node.context;
  const isSecret = (name === 'default' || name === '') && !access.hasUser(name);
  const text = textOfBytes(password);
  const credentials: Credentials = isSecret ? { secret: text } : { name: textOfBytes(name), password: text };
  try {
    connection.logIn(await access.authenticate(credentials, connection.remoteAddress));
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
    node.refusedByGateway(connection.remoteAddress, error);
    if (error.code !== 'KV_UNAUTHORIZED') throw new ReplyError(`ERR ${bytesOfText(error.message)}`);
    throw new ReplyError('WRONGPASS invalid username-password pair or user is disabled.');
  }
}

function checkName(name: string, subject = 'Client names'): string {
  if (name.length > NAME_BYTES_MAX) throw new TooLargeError(`${subject} may have at most ${NAME_BYTES_MAX} bytes`);
  if (/[^!-~]/.test(name))
    throw new ReplyError(`ERR ${subject} cannot contain spaces, newlines or special characters.`);
  return name;
}

async function hello(connection: Connection, args: Args): Promise<Reply> {
  const version = args.length === 1 ? BigInt(connection.protocol) : tryInteger(args[1] as string);
  if (version === null) throw new ReplyError('ERR Protocol version is not an integer or out of range');
  if (version !== 2n && version !== 3n) throw new ReplyError('NOPROTO unsupported protocol version');
  let { name } = connection;
  let login: [string, string] | null = null;
  for (let at = 2; at < args.length; at += 1) {
    const option = optionOf(args[at]);
    if (option === 'auth' && at + 2 < args.length) login = [args[++at] as string, args[++at] as string];
    else if (option === 'setname' && at + 1 < args.length) name = checkName(args[++at] as string);
    else throw new ReplyError(`ERR Syntax error in HELLO option '${shortened(args[at] as string)}'`);
  }
  if (login !== null) await logIn(connection, ...login);
  if (!connection.isLoggedIn)
    throw new ReplyError(
      'NOAUTH HELLO must be called with the client already authenticated, or with AUTH <user> <pass>',
    );
  connection.name = name;
  connection.protocol = version === 2n ? 2 : 3;
  const { protocol: proto, id } = connection;
  return new ReplyMap(
    Object.entries({
      server: 'redis',
      version: REDIS_VERSION,
      proto,
      id,
      mode: 'standalone',
      role: 'master',
      modules: [],
    }),
  );
}

const CLIENT_ARITIES = { id: 2, info: 2, list: -2, getname: 2, setname: 3, setinfo: 4, help: 2 } as const;

function checkClient(args: Args): void {
  const subcommand = optionOf(args[1]);
  if (subcommand === 'list') throw notInBlockError('client list');
  if (!Object.hasOwn(CLIENT_ARITIES, subcommand)) throw unknownSubcommandError('client', args[1] as string);
}

function client(connection: Connection, args: Args): Reply | Promise<Reply> {
  const subcommand = optionOf(args[1]);
  if (subcommand === 'list') return listClients(connection, args);
  checkClient(args);
  if (subcommand === 'info') return verbatim(describeClient(connection));
  if (subcommand === 'help')
    return helpOf('CLIENT', [
      'ID',
      'INFO',
      'LIST [TYPE <type> | ID <id> ...]',
      'GETNAME',
      'SETNAME <name>',
      'SETINFO <option> <value>',
    ]);
  if (subcommand === 'id') return connection.id;
  if (subcommand === 'getname') return connection.name || null;
  const option = optionOf(args[2]);
  if (subcommand === 'setname') connection.name = checkName(args[2] as string);
  else if (option === 'lib-name' || option === 'lib-ver')
    connection.library[option] = checkName(args[3] as string, args[2]);
  else throw new ReplyError(`ERR Unrecognized option '${shortened(args[2] as string)}'`);
  return OK;
}

function select(connection: Connection, args: Args): Reply | Promise<Reply> {
  const { block } = connection;
  const prefix = DATABASE_PREFIXES[Number(integerOf(args[1] as string))];
  if (prefix === undefined) {
    // Some clients ignore the error, so their data commands must fail too (X18).
    connection.hasInvalidDatabase = true;
    throw new ReplyError('ERR DB index is out of range');
  }
  if (prefix === connection.prefix && !connection.hasInvalidDatabase)
    return block === null ? OK : queueWithoutCalls(block, args);
  const change = (): Reply => {
    connection.prefix = prefix;
    connection.hasInvalidDatabase = false;
    return OK;
  };
  if (block === null) return connection.idle().then(change);
  block.hasBarrier = true;
  change();
  return queueWithoutCalls(block, args);
}

const anytime = {
  form: 'connection',
  scope: 'control',
  isAllowedBeforeLogin: true,
  isAllowedWhileSubscribed: true,
} as const;

export const sessionCommands: readonly Command[] = [
  {
    form: 'connection',
    name: 'auth',
    arity: -2,
    isBarrier: true,
    isAllowedBeforeLogin: true,
    async serve(connection, args) {
      if (args.length > 3) throw syntaxError();
      await logIn(connection, args.length === 2 ? 'default' : (args[1] as string), args.at(-1) as string);
      return OK;
    },
  },
  { form: 'connection', name: 'hello', arity: -1, isBarrier: true, isAllowedBeforeLogin: true, serve: hello },
  // It is a barrier because an earlier block, which may set or read the name, does so only when it has ended.
  {
    form: 'connection',
    name: 'client',
    arity: -2,
    subcommands: CLIENT_ARITIES,
    scope: 'block',
    isBarrier: true,
    check: checkClient,
    serve: client,
  },
  { form: 'connection', name: 'select', arity: 2, scope: 'control', serve: select },
  {
    form: 'connection',
    name: 'ping',
    arity: -1,
    scope: 'script',
    isAllowedWhileSubscribed: true,
    serve({ subscriptionCount, protocol }, args) {
      if (args.length > 2) throw arityError('ping');
      return subscriptionCount > 0 && protocol === 2 ? ['pong', args[1] ?? ''] : (args[1] ?? PONG);
    },
  },
  { form: 'connection', name: 'echo', arity: 2, scope: 'script', serve: (_, args) => args[1] as string },
  {
    ...anytime,
    name: 'quit',
    arity: -1,
    serve(connection) {
      connection.endInput();
      return OK;
    },
  },
  {
    ...anytime,
    name: 'reset',
    arity: 1,
    isBarrier: true,
    serve(connection) {
      connection.reset();
      return new Status('RESET');
    },
  },
];
