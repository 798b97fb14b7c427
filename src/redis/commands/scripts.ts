/** EVAL and its relatives, and the commands that a script calls. */
import { hash } from 'node:crypto';
import { nameOf, tagOf } from '../../client/transactions/operations.ts';
import { KeyvalError } from '../../errors.ts';
import { delay } from '../../waiting.ts';
import { onScriptCall, onScriptStart } from '../audit.ts';
import type { Connection } from '../connection.ts';
import {
  RestrictionError,
  shortened,
  syntaxError,
  TooLargeError,
  unknownSubcommandError,
  unlessRestricted,
} from '../errors.ts';
import { bytesOf } from '../execution/native-keys.ts';
import { executeCall, type Run } from '../execution/run.ts';
import { listKeys } from '../execution/script-listings.ts';
import { Slices } from '../execution/slices.ts';
import type { ScriptRuns, Unit } from '../execution/unit.ts';
import type { ScriptRun } from '../lua/attempt.ts';
import type { LuaEngine, Script } from '../lua/engine.ts';
import type { CommandSteps } from '../lua/journal.ts';
import {
  SCRIPT_BYTES_MAX,
  SCRIPT_MS_MAX,
  ScriptLimitError,
  STARVED,
  SUSPENDED,
  TimeLimit,
  TimeLimitError,
} from '../lua/limits.ts';
import { bytesOfText, OK, type Reply, ReplyError, Status } from '../reply.ts';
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
  type MultiKeyCommand,
  mergeOrFail,
  READ,
  READ_WRITE,
  type ValueUse,
} from './command.ts';
import { scanOptionsOf } from './database.ts';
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
  readonly declared: ReadonlySet<string>;
  readonly slices: Slices;
}

/** The number of keys after which a multi-key command checks whether its slice has ended. */
const KEYS_PER_STEP = 64;
/** Matches every mention of `call` or `pcall`, and captures the name of its command if that is a literal. */
const CALL = /\bp?call\b(?:\s*\(\s*['"](\w+)['"]\s*[,)])?/g;
const estimates: WeakMap<Script, Estimate> = new WeakMap();

/** What a script does, according to the names of the commands in its source. */
interface Estimate {
  readonly valueUse: ValueUse;
  readonly onlyReads: boolean;
}

function estimate({ source }: Script, table: Table): Estimate {
  let [valueUse, onlyReads]: [ValueUse, boolean] = ['none', true];
  for (const [, name] of source.matchAll(CALL)) {
    if (name === undefined) return { valueUse: 'any', onlyReads: false };
    const command = table.commandOf(name);
    const data = command?.form === 'multi-key' ? command.part : command;
    if (data?.form !== 'data') continue;
    onlyReads &&= data.effect === 'read';
    if (data.ignoresValues || valueUse === 'any') continue;
    if (data.opensCollections) valueUse = 'collections';
    else if (typeof data.rights === 'function' || data.rights.includes('read')) valueUse = 'any';
  }
  return { valueUse, onlyReads };
}

/** Returns no keys if their number is invalid, which `runScript` reports. */
function keyIndexesOf(args: Args): readonly number[] {
  const count = Number(tryInteger(args[2] as string) ?? 0);
  return count > 0 && count <= args.length - 3 ? args.slice(3, 3 + count).map((_, at) => 3 + at) : [];
}

/** @throws ReplyError if the script is too large. */
function scriptOf(source: string): Script {
  if (source.length > SCRIPT_BYTES_MAX)
    throw new TooLargeError(`a script may have at most ${SCRIPT_BYTES_MAX} bytes, got ${source.length}`);
  return { sha: hash('sha1', bytesOf(source)), source };
}

/**
 * Adds a script to the cache if it compiles, and otherwise returns the error. It returns a promise only if it must
 * wait, because that separates an EVAL from the batch of the commands behind it.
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
  const script = scriptOf(call.args[1] as string);
  const cached = call.connection.gateway.scripts.get(call.connection.user, script.sha);
  call.script = cached?.source === script.source ? cached : script;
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
  const slices = new Slices(run, node.context.ports.clock);
  const caller = { run, script: call, table, time: inputs.time, declared: new Set(keys), slices };
  if (node.context.audit.hasPrefixes) onScriptStart(call);
  return runSlice(run, scripts.engine as LuaEngine, slices, {
    user: connection.user.name,
    script,
    keys: keys.map((key) => key.slice(call.prefix.length)),
    args: args.slice(3 + keys.length),
    call(called) {
      slices.beforeCommand();
      return slices.afterCommand(unlessRestricted(callFromScript(caller, called)));
    },
    restart: run.savepoint(),
    seed: inputs.seed,
    limit: shared.limit,
    journal: slices.journal,
  });
}

/** Runs a script until it ends, or until it suspends the run (X24). */
function runSlice(run: Run, engine: LuaEngine, slices: Slices, script: Required<ScriptRun>): Reply {
  const shared = run.unit?.scripts as ScriptRuns;
  const { journal } = script;
  const isResumed = journal.replies.length > 0 || journal.unfinished !== null;
  try {
    return engine.run(script);
  } catch (error) {
    const isOutOfTime = error === STARVED || error instanceof TimeLimitError;
    const hasProgressed = error === SUSPENDED || (isOutOfTime && slices.endAfterProgress());
    if (hasProgressed || (error === STARVED && isResumed && journal.canResume)) {
      shared.limit = hasProgressed || journal.isReplaying ? new TimeLimit() : shared.limit.forNextRun(true);
      run.suspend(() => runSlice(run, engine, slices, { ...script, limit: shared.limit }));
    }
    script.restart();
    if (!(error instanceof ScriptLimitError && run.isDiscarded) || shared.wasLimitRenewed) throw error;
    // The script may have looped only because a key was guessed wrongly.
    shared.limit = new TimeLimit();
    shared.wasLimitRenewed = true;
    return run.abandon();
  }
}

/** Runs a command for `redis.call`. It throws only errors that the script must not catch. */
function callFromScript(caller: Caller, args: Args): Reply {
  const { script, table, time } = caller;
  const command = table.commandOf(args[0] ?? '');
  if (command === undefined) {
    const start = `ERR Unknown Redis command called from script: '${shortened(args[0] ?? '')}'`;
    const missing = table.missingFeatureOf(optionOf(args[0]));
    return new ReplyError(missing === undefined ? start : `${start}: keyval ${missing}`);
  }
  if (findWrongArity(command, args) !== null)
    return new ReplyError('ERR Wrong number of args calling Redis command from script');
  const isListing = command.name === 'scan' || command.name === 'keys';
  if (isListing && script.prefix === '')
    return new ReplyError(
      'ERR This Redis command is not allowed from script in database 0; use database 1 (redis://HOST:PORT/1)',
    );
  if (
    command.form === 'connection'
      ? command.scope !== 'script' && !isListing
      : command.form === 'data' && command.prepare
  )
    return new ReplyError('ERR This Redis command is not allowed from script');
  const data = command.form === 'multi-key' ? command.part : command;
  if (script.command.effect === 'read' && data.form === 'data' && data.effect !== 'read')
    return new ReplyError('ERR Write commands are not allowed from read-only scripts.');
  try {
    if (command.name === 'time') return time;
    if (command.name === 'scan') return scanFromScript(caller, args);
    if (command.name === 'keys') return listFromScript(caller, args[1] as string, '0', Number.POSITIVE_INFINITY).names;
    if (command.form === 'connection') return command.serve(script.connection, args) as Reply;
    if (command.form === 'data') return executeInScript(caller, permittedCall(script, command, args));
    if (args.length === 2 && command.part.effect === 'delete')
      return executeInScript(caller, permittedCall(script, command.part, args));
    return caller.slices.runSteps(executeParts(caller, command, args));
  } catch (error) {
    if (error === SUSPENDED || error === STARVED || error instanceof ScriptLimitError) throw error;
    if (error instanceof RestrictionError || (error instanceof KeyvalError && error.code === 'KV_TOO_LARGE'))
      throw error;
    return script.connection.gateway.toReply(error);
  }
}

/** Runs a command for each of its keys, unless one of them is forbidden. It yields wherever a slice may end. */
function* executeParts(caller: Caller, command: MultiKeyCommand, args: Args): CommandSteps {
  const calls = command.split(args).map((part) => permittedCall(caller.script, command.part, part));
  const replies: Reply[] = [];
  for (const call of calls) {
    replies.push(executeInScript(caller, call));
    if (replies.length % KEYS_PER_STEP === 0) yield;
  }
  return mergeOrFail(command, replies);
}

function listFromScript(caller: Caller, pattern: string, cursor: string, count: number): ReturnType<typeof listKeys> {
  const page = listKeys(caller.run, caller.script, pattern, cursor, count);
  caller.slices.onListed(page.names.length);
  return page;
}

function scanFromScript(caller: Caller, args: Args): Reply {
  const { pattern, count, type } = scanOptionsOf(args);
  const { cursor, names } = listFromScript(caller, pattern, args[1] as string, count);
  const hasType = (name: string): boolean => {
    caller.run.checkScriptTime();
    const reply = callFromScript(caller, ['type', name]);
    return reply instanceof Status && reply.text === type;
  };
  return [cursor, type === null ? names : names.filter(hasType)];
}

/** @throws RestrictionError CROSSSLOT unless a key outside KEYS is in the script's slot. */
function checkSlot({ run, script: { connection, prefix, keys } }: Caller, key: string): void {
  const { slot } = run.unit as Unit;
  if (slotOf(connection, key) !== slot)
    throw new RestrictionError(
      `CROSSSLOT the script had no effect, because its undeclared key ${bytesOfText(nameOf({ key }))} shares no hash tag with its KEYS; use database 1 (redis://HOST:PORT/1), where any keys work together, or pass a key with the same {tag} in KEYS`,
      'its keys span hash tags',
    );
  if (slot === '' && tagOf(key) !== tagOf(keys[0] ?? prefix))
    connection.gateway.node.context.transactions.crossTag.redis += 1;
}

/**
 * Returns the call of a script's command.
 * @throws KeyvalError if a key is invalid or forbidden.
 */
function permittedCall({ connection, prefix }: Call, command: DataCommand, args: Args): Call {
  // A script can run several times, so its keys are sampled only when they are declared or first used.
  return callOf(connection, command, args, prefix, null);
}

/** Checks the slot of a call's keys, records how the script uses them (Y11), and runs the call. */
function executeInScript(caller: Caller, call: Call): Reply {
  const { run, script, declared } = caller;
  for (const key of call.keys) {
    const isDeclared = declared.has(key);
    if (!isDeclared) {
      checkSlot(caller, key);
      sampleUndeclared(script, key);
    }
    run.use(key, call, isDeclared);
  }
  if (script.connection.gateway.node.context.audit.hasPrefixes) onScriptCall(script, call);
  return executeCall(call, run);
}

async function serveScript(connection: Connection, args: Args): Promise<Reply> {
  const { gateway, user } = connection;
  const subcommand = optionOf(args[1]);
  if (subcommand === 'load') {
    const script = scriptOf(args[2] as string);
    const cached = gateway.scripts.get(user, script.sha);
    // The client expects its next EVALSHA to succeed, so a cached script becomes the newest entry.
    if (cached !== undefined) gateway.scripts.add(user, cached);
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
  const estimateOf = (script: Script): Estimate => estimates.getOrInsertComputed(script, () => estimate(script, table));
  const evaluation = (name: string, prepare: typeof prepareSha, isReadOnly: boolean): DataCommand => ({
    form: 'data',
    name,
    arity: -3,
    rights: isReadOnly ? READ : READ_WRITE,
    effect: isReadOnly ? 'read' : 'script',
    keyIndexes: keyIndexesOf,
    prepare,
    valueUseOf: (script) => estimateOf(script).valueUse,
    onlyReads: (script) => estimateOf(script).onlyReads,
    run: (overlay, _, call) => runScript(overlay as Run, call, table),
  });
  return [
    evaluation('eval', prepareSource, false),
    evaluation('eval_ro', prepareSource, true),
    evaluation('evalsha', prepareSha, false),
    evaluation('evalsha_ro', prepareSha, true),
    {
      form: 'connection',
      name: 'script',
      arity: -2,
      subcommands: { load: 3, exists: -3, flush: -2, help: -2 },
      serve: serveScript,
    },
  ];
}
