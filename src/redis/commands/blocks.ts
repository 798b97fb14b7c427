/** MULTI blocks and WATCH. */

import { tooManyError } from '../../client/transactions/operations.ts';
import { BULK_LIMITS } from '../../protocol/atomic-codec.ts';
import type { Connection } from '../connection.ts';
import { AdmissionError, notInBlockError, RestrictionError, TooLargeError } from '../errors.ts';
import type { Watched } from '../execution/overlay.ts';
import { taskUnit } from '../execution/unit.ts';
import { ARGUMENTS_MAX, COMMAND_BYTES_MAX } from '../parser.ts';
import { NULL_ARRAY, OK, type Reply, ReplyError, Status } from '../reply.ts';
import { callOf, checkCall, checkKey, type Release, runSlices, sizeOf, slotOf, submitRequest } from '../requests.ts';
import { type Args, type Call, type Command, mergeOrFail, READ } from './command.ts';

const QUEUED = new Status('QUEUED');
/**
 * The maximum number of commands in a block. It allows for a write, a TTL and two edits of an index for each key of the
 * largest transaction.
 */
const BLOCK_COMMANDS_MAX = 50_000;
/** Allows for the memory of the strings, so that a block can hold any command. */
const BLOCK_BYTES_MAX: number = COMMAND_BYTES_MAX + 4 * 1024 * 1024;

/** A command in a block: the number of its calls, and a function that turns their replies into its own. */
interface Queued {
  readonly count: number;
  replyOf(replies: readonly Reply[]): Reply;
}

/** The commands since MULTI. */
export class Block {
  readonly commands: Queued[] = [];
  readonly calls: Call[] = [];
  readonly releases: Release[] = [];
  bytes = 0;
  /** The error with which EXEC must fail. A block that has one stores no commands. */
  failure: ReplyError | null = null;
  /** True if a command must wait for the connection's earlier units, so that EXEC must too. */
  hasBarrier = false;
  fence: { readonly key: string; readonly token: bigint } | null = null;
  /** The database at MULTI, which stays selected unless the block runs. */
  readonly database: Pick<Connection, 'prefix' | 'hasInvalidDatabase'>;

  constructor({ prefix, hasInvalidDatabase }: Connection) {
    this.database = { prefix, hasInvalidDatabase };
  }

  /**
   * Makes EXEC fail, frees the commands, and returns the reply to the command that has caused `error`. That is QUEUED
   * unless Redis would report the error now, because a client that throws before EXEC may never leave the block (X22).
   */
  fail(error: ReplyError): Reply {
    const isReportedNow = error instanceof AdmissionError;
    const reason = isReportedNow ? ' previous errors.' : `: ${error.message}`;
    if (error instanceof RestrictionError && !(this.failure instanceof RestrictionError)) this.failure = error;
    this.failure ??= new ReplyError(`EXECABORT Transaction discarded because of${reason}`);
    for (const list of [this.commands, this.calls, this.releases]) list.length = 0;
    this.bytes = 0;
    return isReportedNow ? error : QUEUED;
  }
}

/** Adds a command to a block. The connection's later commands wait for a returned promise. */
export function queueInBlock(connection: Connection, block: Block, command: Command, args: Args): Promise<void> | void {
  const calls = callsOf(connection, command, args);
  if (block.failure !== null) return connection.reply(QUEUED);
  checkCapacity(block, args);
  if (block.calls.length + calls.length > ARGUMENTS_MAX)
    throw new TooLargeError(`the commands of a MULTI block may name at most ${ARGUMENTS_MAX} keys in total`);
  block.bytes += sizeOf(args) + 128 * calls.length;
  const replyOf = (replies: readonly Reply[]): Reply => {
    if (command.form === 'data') return replies[0] as Reply;
    try {
      if (command.form === 'connection') return command.serve(connection, args) as Reply;
      return mergeOrFail(command, calls.length > 0 ? replies : command.split(args));
    } catch (error) {
      return connection.gateway.toReply(error);
    }
  };
  block.hasBarrier ||= command.form === 'connection' && command.isBarrier === true;
  const early = command.form === 'connection' && command.isServedWhenQueued ? replyOf([]) : null;
  block.commands.push({ count: calls.length, replyOf: early === null ? replyOf : () => early });
  for (const call of calls) block.calls.push(call);
  const preparing = command.form === 'data' ? command.prepare?.(calls[0] as Call) : undefined;
  return preparing === undefined ? connection.reply(QUEUED) : preparing.then(() => connection.reply(QUEUED));
}

function callsOf(connection: Connection, command: Command, args: Args): Call[] {
  if (command.form === 'data') return [callOf(connection, command, args)];
  if (command.form === 'connection') {
    if (command.scope === undefined) throw notInBlockError(command.name);
    command.check?.(args);
    return [];
  }
  let parts: Args[];
  try {
    parts = command.split(args);
  } catch {
    // As in Redis, invalid arguments fail only this command, when the block runs.
    return [];
  }
  return parts.map((part) => callOf(connection, command.part, part));
}

function exec(connection: Connection, args: Args, onReply?: (reply: Reply) => void): Promise<undefined> | undefined {
  const { block, watched, prefix } = connection;
  if (args.length > 1) {
    discard(connection);
    throw new ReplyError("EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command");
  }
  if (block === null) throw new ReplyError('ERR EXEC without MULTI');
  discard(connection);
  if (block.failure !== null && !(block.failure instanceof RestrictionError)) throw block.failure;
  const { commands, calls, fence, releases } = block;
  // The user's permissions may have been reduced since the commands were queued.
  for (const call of calls) checkCall(call);
  if (fence !== null) checkKey(connection.user, ['lock'], fence.key);
  for (const release of releases) checkKey(connection.user, ['lock'], release.key);
  const couldBeSplit = watched === null && fence === null && calls.every(({ command }) => !command.prepare);
  const isSplittable = couldBeSplit && (calls.length === 0 || connection.gateway.settings.crossSlot === 'split');
  const merge = (replies: readonly Reply[]): Reply => {
    let end = 0;
    return commands.map(({ count, replyOf }) => {
      end += count;
      const reply = replyOf(replies.slice(end - count, end));
      connection.gateway.countRejection(reply, connection.remoteHost, 'exec', prefix);
      return reply;
    });
  };
  // After an error that Redis does not have, the client cannot know which database is selected (X18).
  if (prefix !== connection.prefix) connection.hasInvalidDatabase = true;
  if (block.failure !== null) throw block.failure;
  const request = { calls, isSplittable, couldBeSplit, watched, fence, releases, merge, onReply };
  return runSlices(connection, submitRequest(connection, request));
}

/**
 * Runs a block between the connection's earlier and later commands. Its reply decides the database of the later ones.
 */
async function execAsBarrier(connection: Connection, { database }: Block, args: Args): Promise<undefined> {
  const { prefix, hasInvalidDatabase } = connection;
  const { promise, resolve } = Promise.withResolvers<Reply>();
  await connection.idle();
  await exec(connection, args, resolve);
  connection.resume();
  const reply = await promise;
  if (reply instanceof ReplyError) return;
  Object.assign(connection, reply === NULL_ARRAY ? database : { prefix, hasInvalidDatabase });
}

function discard(connection: Connection): void {
  Object.assign(connection, connection.block?.database);
  connection.block = null;
  connection.watched = null;
}

/** Reads the keys after the connection's earlier units on them. A later EXEC is in the same lane, so it follows the read. */
function watch(connection: Connection, args: Args): undefined | Reply {
  if (connection.block !== null) return new ReplyError('ERR WATCH inside MULTI is not allowed');
  const named = args.slice(1).map((key) => connection.prefix + key);
  for (const key of named) checkKey(connection.user, READ, key);
  const watched = connection.watched ?? new Map<string, Watched | null>();
  const keys = [...new Set(named)].filter((key) => !watched.has(key));
  if (watched.size + keys.length > BULK_LIMITS.operations)
    throw tooManyError(`${watched.size + keys.length} watched keys`, BULK_LIMITS);
  if (keys.length === 0) return OK;
  connection.watched = watched;
  for (const key of keys) watched.set(key, null);
  const groups = Map.groupBy(keys, (key) => slotOf(connection, key));
  const bytes = sizeOf(keys);
  const reply = connection.reserveReply(bytes);
  let [left, result]: [number, Reply] = [groups.size, OK];
  for (const [slot, group] of groups) {
    const read = async (): Promise<Reply> => {
      const states = await connection.gateway.transactions.watch(group);
      for (const [at, key] of group.entries()) watched.set(key, states[at] as Watched);
      return OK;
    };
    connection.scheduler.add(
      taskUnit(slot, 'read', read, (outcome) => {
        if (outcome instanceof ReplyError) result = outcome;
        if (--left === 0) connection.completeReply(reply, result, bytes);
      }),
    );
  }
  return undefined;
}

export const blockCommands: readonly Command[] = [
  {
    form: 'connection',
    name: 'multi',
    arity: 1,
    scope: 'control',
    serve(connection) {
      if (connection.block !== null) return new ReplyError('ERR MULTI calls can not be nested');
      connection.block = new Block(connection);
      return OK;
    },
  },
  {
    form: 'connection',
    name: 'exec',
    arity: -1,
    scope: 'control',
    serve: (connection, args) =>
      connection.block?.hasBarrier ? execAsBarrier(connection, connection.block, args) : exec(connection, args),
  },
  {
    form: 'connection',
    name: 'discard',
    arity: 1,
    scope: 'control',
    serve(connection) {
      if (connection.block === null) throw new ReplyError('ERR DISCARD without MULTI');
      discard(connection);
      return OK;
    },
  },
  { form: 'connection', name: 'watch', arity: -2, scope: 'control', usesDatabase: true, serve: watch },
  {
    form: 'connection',
    name: 'unwatch',
    arity: 1,
    scope: 'control',
    serve(connection, args) {
      if (connection.block === null) connection.watched = null;
      return connection.block === null ? OK : queueWithoutCalls(connection.block, args);
    },
  },
];

/** Adds a command that touches no key, and returns its immediate reply. `replyOf` is called when the block has run. */
export function queueWithoutCalls(block: Block, args: Args, replyOf: () => Reply = () => OK): Reply {
  if (block.failure !== null) return QUEUED;
  checkCapacity(block, args);
  block.bytes += sizeOf(args);
  block.commands.push({ count: 0, replyOf });
  return QUEUED;
}

function checkCapacity({ commands, bytes }: Block, args: Args): void {
  if (commands.length < BLOCK_COMMANDS_MAX && bytes + sizeOf(args) <= BLOCK_BYTES_MAX) return;
  throw new TooLargeError(
    `a MULTI block may have at most ${BLOCK_COMMANDS_MAX} commands and ${COMMAND_BYTES_MAX} bytes`,
  );
}
