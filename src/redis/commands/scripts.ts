/** EVAL and its relatives, and the commands that a script calls. */
import { hash } from 'node:crypto';
import { nameOf, tagOf } from '../../client/transactions/operations.ts';
import { KeyvalError } from '../../errors.ts';
import { delay } from '../../waiting.ts';
import { onScriptCall, onScriptStart } from '../audit.ts';
import type { Connection } from '../connection.ts';
import { RestrictionError, shortened, syntaxError, unknownSubcommandError } from '../errors.ts';
import { bytesOf } from '../execution/native-keys.ts';
import { executeCall, type Run } from '../execution/run.ts';
import type { Unit } from '../execution/unit.ts';
import type { LuaEngine, Script } from '../lua/engine.ts';
import { SCRIPT_BYTES_MAX, SCRIPT_MS_MAX, ScriptLimitError, STARVED, TimeLimit } from '../lua/limits.ts';
import { bytesOfText, OK, type Reply, ReplyError } from '../reply.ts';
import { callOf, slotOf } from '../requests.ts';
import { sampleUndeclared } from '../sampling.ts';
import { integerOf, optionOf, tryInteger } from './arguments.ts';
import {
  type Args,
  type Call,
  type Command,
  type ConnectionCommand,
  type DataCommand,
  findWrongArity,
  mergeOrFail,
  READ,
  READ_WRITE,
} from './command.ts';
import { helpOf } from './server.ts';

/** Looks up the commands that scripts call. It is passed in, because the table of commands includes these. */
interface Table {
  commandOf(name: string): Command | undefined;
  /** Explains why keyval lacks the command with this lower-case name, if it belongs to a known feature. */
  missingFeatureOf(name: string): string | undefined;
}

/** The context in which a running script calls Redis commands. */
interface Caller {
  readonly run: Run;
  readonly script: Call;
  readonly table: Table;
  readonly time: Reply;
}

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

/**
 * Adds a script to the cache if it compiles, and otherwise returns the error. It returns a promise only if it must wait,
 * because that separates an EVAL from the batch of the commands behind it.
 */
function load(
  connection: Connection,
  script: Script,
  limit?: TimeLimit,
): Promise<ReplyError | null> | ReplyError | null {
  const { gateway, user } = connection;
  const { engine } = gateway.scripts;
  if (engine === null) return gateway.scripts.loadEngine().then(() => load(connection, script));
  if (gateway.scripts.get(user, script.sha) !== undefined) return null;
  const runLimit = limit?.forNextRun(true) ?? new TimeLimit();
  try {
    const error = engine.compile(user.name, script, runLimit);
    if (error === null) gateway.scripts.add(user, script);
    return error;
  } catch (error) {
    if (error !== STARVED) throw error;
    return delay(gateway.node.context.ports.timers, SCRIPT_MS_MAX).then(() => load(connection, script, runLimit));
  }
}

function prepareSource(call: Call): Promise<void> | void {
  call.script = scriptOf(call.args[1] as string);
  const loading = load(call.connection, call.script);
  if (loading instanceof Promise) return loading.then(() => undefined);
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

function runScript(run: Run, call: Call, table: Table): Reply {
  const { connection, args, keys, script } = call;
  const count = integerOf(args[2] as string);
  if (count > args.length - 3) throw new ReplyError("ERR Number of keys can't be greater than number of args");
  if (count < 0) throw new ReplyError("ERR Number of keys can't be negative");
  if (script === null) throw new ReplyError('NOSCRIPT No matching script. Please use EVAL.');
  const { node, scripts } = connection.gateway;
  const unit = run.unit as Unit;
  unit.scripts ??= { inputs: new Map(), limit: new TimeLimit(), wasLimitRenewed: false };
  const shared = unit.scripts;
  const inputs = shared.inputs.get(call) ?? {
    seed: node.context.ports.random.u32() * 2 ** 16 + (node.context.ports.random.u32() >>> 16),
    time: (table.commandOf('time') as ConnectionCommand).serve(connection, ['time']) as Reply,
  };
  shared.inputs.set(call, inputs);
  const caller = { run, script: call, table, time: inputs.time };
  if (node.context.audit.hasPrefixes) onScriptStart(call);
  const restart = run.savepoint();
  try {
    return (scripts.engine as LuaEngine).run({
      user: connection.user.name,
      script,
      keys: keys.map((key) => key.slice(call.prefix.length)),
      args: args.slice(3 + keys.length),
      call: (called) => callFromScript(caller, called),
      restart,
      seed: inputs.seed,
      limit: shared.limit,
    });
  } catch (error) {
    restart();
    if (!(error instanceof ScriptLimitError && run.isDiscarded) || shared.wasLimitRenewed) throw error;
    // The script may have looped only because a key was guessed wrongly.
    shared.limit = new TimeLimit();
    shared.wasLimitRenewed = true;
    return run.abandon();
  }
}

/** Runs a command for `redis.call`. It throws only errors that the script must not catch. */
function callFromScript({ run, script, table, time }: Caller, args: Args): Reply {
  const command = table.commandOf(args[0] ?? '');
  if (command === undefined) {
    const start = `ERR Unknown Redis command called from script: '${shortened(args[0] ?? '')}'`;
    const missing = table.missingFeatureOf(optionOf(args[0]));
    return new ReplyError(missing === undefined ? start : `${start}: keyval ${missing}`);
  }
  if (findWrongArity(command, args) !== null)
    return new ReplyError('ERR Wrong number of args calling Redis command from script');
  if (command.form === 'connection' ? command.scope !== 'script' : command.form === 'data' && command.prepare)
    return new ReplyError('ERR This Redis command is not allowed from script');
  const data = command.form === 'multi-key' ? command.part : command;
  if (script.command.effect === 'read' && data.form === 'data' && data.effect !== 'read')
    return new ReplyError('ERR Write commands are not allowed from read-only scripts.');
  try {
    if (command.name === 'time') return time;
    if (command.form === 'connection') return command.serve(script.connection, args) as Reply;
    if (command.form === 'data') return executeCall(checkedCall(run, script, command, args), run);
    const calls = command.split(args).map((part) => checkedCall(run, script, command.part, part));
    return mergeOrFail(
      command,
      calls.map((call) => executeCall(call, run)),
    );
  } catch (error) {
    if (error instanceof RestrictionError || (error instanceof KeyvalError && error.code === 'KV_TOO_LARGE'))
      throw error;
    return script.connection.gateway.toReply(error);
  }
}

/** Checks the permissions and the slot of a command's keys, and records those that are not in KEYS (Y11). */
function checkedCall(run: Run, script: Call, command: DataCommand, args: Args): Call {
  const { connection, prefix, keys } = script;
  // A script can run several times, so its keys are sampled only when they are declared or first used.
  const call = callOf(connection, command, args, prefix, null);
  const { slot } = run.unit as Unit;
  for (const key of call.keys) {
    if (keys.includes(key)) continue;
    if (slotOf(connection, key) !== slot)
      throw new RestrictionError(
        `CROSSSLOT the script had no effect, because its undeclared key ${bytesOfText(nameOf({ key }))} shares no hash tag with its KEYS; use database 1 (redis://HOST:PORT/1), where any keys work together, or pass a key with the same {tag} in KEYS`,
        'its keys span hash tags',
      );
    if (slot === '' && tagOf(key) !== tagOf(keys[0] ?? prefix))
      connection.gateway.node.context.transactions.crossTag.redis += 1;
    sampleUndeclared(script, key);
    run.useUndeclared(key);
  }
  if (connection.gateway.node.context.audit.hasPrefixes) onScriptCall(script, call);
  return call;
}

async function serveScript(connection: Connection, args: Args): Promise<Reply> {
  const { gateway, user } = connection;
  const subcommand = optionOf(args[1]);
  if (subcommand === 'load') {
    const script = scriptOf(args[2] as string);
    return (await load(connection, script)) ?? script.sha;
  }
  if (subcommand === 'exists') {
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

export function scriptCommands(table: Table): Command[] {
  const evaluation = (name: string, prepare: typeof prepareSha, isReadOnly: boolean): DataCommand => ({
    form: 'data',
    name,
    arity: -3,
    rights: isReadOnly ? READ : READ_WRITE,
    effect: isReadOnly ? 'read' : 'script',
    keyIndexes: keyIndexesOf,
    prepare,
    run: (overlay, _, call) => runScript(overlay as Run, call, table),
  });
  return [
    evaluation('eval', prepareSource, false),
    evaluation('eval_ro', prepareSource, true),
    evaluation('evalsha', prepareSha, false),
    evaluation('evalsha_ro', prepareSha, true),
    { form: 'connection', name: 'script', arity: -2, subcommands: { load: 3, exists: -3 }, serve: serveScript },
  ];
}
