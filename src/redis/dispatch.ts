/** Finds the command that a client has sent, checks that the connection may use it now, and starts it. */
import { inSteps, type Steps } from '../base/steps.ts';
import { queueInBlock } from './commands/blocks.ts';
import { blpop } from './commands/blpop.ts';
import {
  type Args,
  type Call,
  type Command,
  type DataCommand,
  findWrongArity,
  type MultiKeyCommand,
  mayWrite,
  mergeOrFail,
} from './commands/command.ts';
import { get } from './commands/strings.ts';
import { commandOf, unknownCommandError } from './commands/table.ts';
import type { Connection } from './connection.ts';
import { arityError } from './errors.ts';
import { ReplyError } from './reply.ts';
import { CALLS_PER_SLICE, callOf, runSlices, slotOf, submitCall, submitRequest } from './requests.ts';
import { sampleCommand } from './sampling.ts';

/**
 * Starts a command. If it returns a promise, the connection's later commands wait for that.
 * @throws the error with which the connection replies.
 */
export function dispatch(connection: Connection, args: Args): Promise<void> | void {
  const command = commandOf(args[0] as string);
  const sample = connection.gateway.sampler.current;
  if (sample !== null) sampleCommand(sample, connection, command, args);
  if (command === undefined) throw unknownCommandError(args);
  connection.command = command.name;
  if (command.name === 'kv.fence' && connection.block === null) connection.hasStrayFence = true;
  const wrongName = findWrongArity(command, args);
  if (wrongName !== null) throw arityError(wrongName);
  checkState(connection, command);
  if (connection.block !== null && !(command.form === 'connection' && command.scope === 'control'))
    return queueInBlock(connection, connection.block, command, args);
  if (command.form === 'data') return startCall(connection, command, args);
  if (command.form === 'multi-key') return runSlices(connection, startMultiKey(connection, command, args));
  const serve = (): Promise<void> | void => {
    const reply = command.serve(connection, args);
    if (reply instanceof Promise)
      return reply.then((late) => (late === undefined ? undefined : connection.reply(late)));
    if (reply !== undefined) connection.reply(reply);
  };
  return command.isBarrier && connection.scheduler.size > 0 ? connection.idle().then(serve) : serve();
}

/** Returns true if `checkState` accepts every data command, and the connection has no MULTI, WATCH or subscription. */
export function hasOrdinaryState(connection: Connection): boolean {
  const { isLoggedIn, user, block, watched, subscriptionCount, hasInvalidDatabase, hasStrayFence } = connection;
  if (!isLoggedIn || !user.isValid || hasInvalidDatabase || hasStrayFence) return false;
  return block === null && watched === null && subscriptionCount === 0;
}

function checkState(connection: Connection, command: Command): void {
  const own = command.form === 'connection' ? command : null;
  if (!connection.isLoggedIn && !own?.isAllowedBeforeLogin) throw new ReplyError('NOAUTH Authentication required.');
  if (connection.subscriptionCount > 0 && connection.protocol === 2 && !own?.isAllowedWhileSubscribed)
    throw new ReplyError(
      `ERR Can't execute '${command.name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context`,
    );
  if (connection.hasInvalidDatabase && (own === null || own.usesDatabase))
    throw new ReplyError(
      'ERR the selected database does not exist, or the block that selected it failed; select one from 0 to 15',
    );
  if (connection.hasStrayFence && !connection.block?.fence && mayWrite(command))
    throw new ReplyError(
      'ERR this connection has sent KV.FENCE outside MULTI, so it rejects unfenced writes; send MULTI before KV.FENCE, and send RESET or reconnect to allow other writes',
    );
}

function startCall(connection: Connection, command: DataCommand, args: Args): Promise<void> | void {
  const call = callOf(connection, command, args);
  if (
    command === get &&
    connection.watched === null &&
    connection.scheduler.isFree(slotOf(connection, call.args[1] as string))
  ) {
    const value = connection.gateway.keys.tryGet(call.args[1] as string);
    if (value !== undefined) return connection.reply(value);
  }
  if (command === blpop) return connection.gateway.listWaits.serve(call);
  const preparing = command.prepare?.(call);
  return preparing === undefined ? submitCall(call) : preparing.then(() => submitCall(call));
}

function* startMultiKey(connection: Connection, command: MultiKeyCommand, args: Args): Steps<void> {
  const calls: Call[] = [];
  yield* inSteps(command.split(args), CALLS_PER_SLICE, (part) => calls.push(callOf(connection, command.part, part)));
  const isSplittable = command.isSplitByDefault || connection.gateway.settings.crossSlot === 'split';
  const merge = mergeOrFail.bind(null, command);
  yield* submitRequest(connection, { calls, isSplittable, couldBeSplit: true, merge });
}
