/** EVAL and its relatives, and the commands that a script calls. */
import { hash } from 'node:crypto';
import { nameOf } from '../../client/transactions/operations.ts';
import { KeyvalError } from '../../errors.ts';
import type { Connection } from '../connection.ts';
import { arityError, syntaxError, unknownSubcommandError } from '../errors.ts';
import { bytesOf } from '../execution/native-keys.ts';
import type { Overlay } from '../execution/overlay.ts';
import { executeCall } from '../execution/transactions.ts';
import type { LuaEngine, Script } from '../lua/engine.ts';
import { SCRIPT_BYTES_MAX, TimeLimit } from '../lua/limits.ts';
import { bytesOfText, OK, type Reply, ReplyError } from '../reply.ts';
import { callOf } from '../requests.ts';
import { integerOf, optionOf, tryInteger } from './arguments.ts';
import {
  type Args,
  type Call,
  type Command,
  type DataCommand,
  hasValidArity,
  mergeOrFail,
  READ,
  READ_WRITE,
} from './command.ts';
import { helpOf } from './server.ts';

/** Looks up the commands that scripts call. It is passed in, because the table of commands includes these. */
type FindCommand = (name: string) => Command | undefined;

/** Returns no keys if their number is invalid, which `runScript` reports. */
function keyIndexesOf(args: Args): readonly number[] {
  const count = Number(tryInteger(args[2] as string) ?? 0);
  return count > 0 && count <= args.length - 3 ? args.slice(3, 3 + count).map((_, at) => 3 + at) : [];
}

/** @throws ReplyError if the script is too large. */
function scriptOf(source: string): Script {
  if (source.length > SCRIPT_BYTES_MAX)
    throw new ReplyError(`ERR a script may have at most ${SCRIPT_BYTES_MAX} bytes, got ${source.length}`);
  return { sha: hash('sha1', bytesOf(source)), source };
}

/** Adds a script to the cache if it compiles, and otherwise returns the error. */
function load({ gateway, user }: Connection, engine: LuaEngine, script: Script): ReplyError | null {
  if (gateway.scripts.get(user, script.sha) !== undefined) return null;
  const error = engine.compile(user.name, script);
  if (error === null) gateway.scripts.add(user, script);
  return error;
}

function prepareSource(call: Call): Promise<void> | void {
  const { connection } = call;
  const { engine } = connection.gateway.scripts;
  if (engine === null) return connection.gateway.scripts.loadEngine().then(() => prepareSource(call));
  call.script = scriptOf(call.args[1] as string);
  load(connection, engine, call.script);
}

function prepareSha(call: Call): Promise<void> | void {
  const { gateway, user } = call.connection;
  const sha = (call.args[1] as string).slice(0, 41).toLowerCase();
  call.script = gateway.scripts.get(user, sha) ?? null;
  if (call.script !== null && gateway.scripts.engine !== null) return;
  return gateway.scripts.find(user, sha).then(async (script) => {
    if (script !== null) await gateway.scripts.loadEngine();
    call.script = script;
  });
}

function runScript(overlay: Overlay, call: Call, findCommand: FindCommand): Reply {
  const { connection, args, keys, script } = call;
  const count = integerOf(args[2] as string);
  if (count > args.length - 3) throw new ReplyError("ERR Number of keys can't be greater than number of args");
  if (count < 0) throw new ReplyError("ERR Number of keys can't be negative");
  if (script === null) throw new ReplyError('NOSCRIPT No matching script. Please use EVAL.');
  const { scripts } = connection.gateway;
  overlay.scriptLimit ??= new TimeLimit();
  const restart = overlay.savepoint(keys);
  try {
    return (scripts.engine as LuaEngine).run({
      user: connection.user.name,
      script,
      keys: keys.map((key) => key.slice(call.prefix.length)),
      args: args.slice(3 + keys.length),
      call: (called) => callFromScript(overlay, call, findCommand(called[0] ?? ''), called),
      restart,
      limit: overlay.scriptLimit,
    });
  } catch (error) {
    restart();
    throw error;
  }
}

/** Runs a command for `redis.call`. It throws only errors that the script must not catch. */
function callFromScript(overlay: Overlay, script: Call, command: Command | undefined, args: Args): Reply {
  if (command === undefined) return new ReplyError('ERR Unknown Redis command called from script');
  if (!hasValidArity(command, args))
    return new ReplyError('ERR Wrong number of args calling Redis command from script');
  if (command.form === 'connection' ? command.scope !== 'script' : command.form === 'data' && command.prepare)
    return new ReplyError('ERR This Redis command is not allowed from script');
  const data = command.form === 'multi-key' ? command.part : command;
  if (script.command.effect === 'read' && data.form === 'data' && data.effect !== 'read')
    return new ReplyError('ERR Write commands are not allowed from read-only scripts.');
  try {
    if (command.form === 'connection') return command.serve(script.connection, args) as Reply;
    if (command.form === 'data') return executeCall(checkedCall(script, command, args), overlay);
    const calls = command.split(args).map((part) => checkedCall(script, command.part, part));
    return mergeOrFail(
      command,
      calls.map((call) => executeCall(call, overlay)),
    );
  } catch (error) {
    if (error instanceof KeyvalError && error.code === 'KV_TOO_LARGE') throw error;
    return script.connection.gateway.toReply(error);
  }
}

function checkedCall(script: Call, command: DataCommand, args: Args): Call {
  const call = callOf(script.connection, command, args, script.prefix);
  const undeclared = call.keys.find((key) => !script.keys.includes(key));
  if (undeclared === undefined) return call;
  throw new ReplyError(
    `ERR Script attempted to access the undeclared key ${bytesOfText(nameOf({ key: undeclared.slice(script.prefix.length) }))}; pass every key in KEYS`,
  );
}

async function serveScript(connection: Connection, args: Args): Promise<Reply> {
  const { gateway, user } = connection;
  const subcommand = optionOf(args[1]);
  if (subcommand === 'load') {
    if (args.length !== 3) throw arityError('script|load');
    const script = scriptOf(args[2] as string);
    return load(connection, await gateway.scripts.loadEngine(), script) ?? script.sha;
  }
  if (subcommand === 'exists') {
    if (args.length < 3) throw arityError('script|exists');
    const replies: number[] = [];
    for (const sha of args.slice(2))
      replies.push((await gateway.scripts.find(user, sha.slice(0, 41).toLowerCase())) === null ? 0 : 1);
    return replies;
  }
  if (subcommand === 'help') return helpOf('SCRIPT', ['LOAD <script>', 'EXISTS <sha1> ...', 'FLUSH']);
  if (subcommand !== 'flush') throw unknownSubcommandError('script', args[1] as string);
  if (args.length > 3 || !['sync', 'async'].includes(optionOf(args[2] ?? 'sync'))) throw syntaxError();
  await gateway.scripts.flush(user);
  return OK;
}

export function scriptCommands(findCommand: FindCommand): Command[] {
  const evaluation = (name: string, prepare: typeof prepareSha, isReadOnly: boolean): DataCommand => ({
    form: 'data',
    name,
    arity: -3,
    rights: isReadOnly ? READ : READ_WRITE,
    effect: isReadOnly ? 'read' : 'script',
    keyIndexes: keyIndexesOf,
    prepare,
    run: (overlay, _, call) => runScript(overlay, call, findCommand),
  });
  return [
    evaluation('eval', prepareSource, false),
    evaluation('eval_ro', prepareSource, true),
    evaluation('evalsha', prepareSha, false),
    evaluation('evalsha_ro', prepareSha, true),
    { form: 'connection', name: 'script', arity: -2, serve: serveScript },
  ];
}
