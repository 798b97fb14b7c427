/** KV.LIMIT, which calls the rate limiter that Node.js and HTTP clients also use (C27). */
import { KeyvalError } from '../../errors.ts';
import { type LimitRequest, prepareLimitCall } from '../../gateway/limits.ts';
import { actorOf } from '../audit.ts';
import type { Connection } from '../connection.ts';
import { shortened } from '../errors.ts';
import { taskUnit } from '../execution/unit.ts';
import { bytesOfText, type Reply, ReplyError } from '../reply.ts';
import { firstReplyOf, sizeOf, slotOf } from '../requests.ts';
import { optionOf, tryInteger } from './arguments.ts';
import type { Args, Command } from './command.ts';

const SYNTAX = 'KV.LIMIT name id LIMIT n WINDOW ms [BUCKET] [CAPACITY n] [COST n] [PEEK | RESERVE | SETTLE receipt]';
const FLAGS: readonly string[] = ['bucket', 'peek', 'reserve'];
const WITH_VALUES: readonly string[] = ['limit', 'window', 'capacity', 'cost', 'settle'];
const ACTIONS = ['peek', 'reserve', 'settle'] as const;
/** Matches the start of the limiter's errors, which names the method and perhaps an option. */
const ERROR_START = /^rateLimiter[.\w]*: (?:(limit|window|capacity|cost)(?:Ms)?\b)?/;

function invalid(problem: string): ReplyError {
  return new ReplyError(`ERR ${problem}; use ${SYNTAX}`);
}

function optionsOf(args: Args): Map<string, string> {
  const values = new Map<string, string>();
  for (let at = 3; at < args.length; at += 1) {
    const name = optionOf(args[at]);
    if (!FLAGS.includes(name) && !WITH_VALUES.includes(name))
      throw invalid(`unknown option '${shortened(args[at] as string)}'`);
    if (values.has(name)) throw invalid(`${name.toUpperCase()} is given twice`);
    const value = FLAGS.includes(name) ? '' : args[++at];
    if (value === undefined) throw invalid(`${name.toUpperCase()} needs a value`);
    values.set(name, value);
  }
  return values;
}

function requestOf({ prefix }: Connection, args: Args): LimitRequest {
  const values = optionsOf(args);
  const [action = 'consume', second] = ACTIONS.filter((name) => values.has(name));
  if (second !== undefined) throw invalid(`${action.toUpperCase()} and ${second.toUpperCase()} exclude each other`);
  if (args[1] === '') throw invalid('the name is empty');
  if (values.has('capacity') && !values.has('bucket')) throw invalid('CAPACITY needs BUCKET');
  for (const name of action === 'settle' ? ['limit', 'window', 'cost'] : ['limit', 'window'])
    if (!values.has(name)) throw invalid(`${name.toUpperCase()} is missing`);
  const numberOf = (name: string): number | undefined => {
    const text = values.get(name);
    if (text === undefined) return undefined;
    if (tryInteger(text) !== null) return Number(text);
    throw new ReplyError(`ERR ${name.toUpperCase()} must be an integer, got '${shortened(text)}'`);
  };
  const options = {
    limit: numberOf('limit') as number,
    windowMs: numberOf('window') as number,
    algorithm: values.has('bucket') ? 'token-bucket' : 'fixed-window',
    ...(values.has('capacity') && { capacity: numberOf('capacity') as number }),
  } as const;
  const [name, id] = [Buffer.from(prefix + args[1], 'latin1'), Buffer.from(args[2] as string, 'latin1')];
  return { name, id, options, action, cost: numberOf('cost') ?? 1, receipt: values.get('settle') };
}

/** Rethrows an error. If it is about an argument, it gets the name that the argument has in the command. */
function throwRenamed(error: unknown): never {
  if (!(error instanceof KeyvalError && ERROR_START.test(error.message))) throw error;
  throw new ReplyError(`ERR ${bytesOfText(error.message.replace(ERROR_START, (_, name = '') => name.toUpperCase()))}`);
}

function limit(connection: Connection, args: Args): undefined {
  const { gateway, user } = connection;
  const request = requestOf(connection, args);
  const isWrite = request.action !== 'peek';
  try {
    const call = prepareLimitCall(gateway.clients, user, request);
    const { audit } = gateway.node.context;
    const run = async (): Promise<Reply> => {
      if (isWrite && audit.hasPrefixes) audit.recordWrite(actorOf(connection), 'kv.limit', call.key);
      const { allowed, remaining, retryAfterMs, receipt } = await call.run().catch(throwRenamed);
      return [Number(allowed), remaining, retryAfterMs, ...(receipt === undefined ? [] : [receipt])];
    };
    const key = call.key.toString('latin1');
    gateway.sampler.current?.countKey('writes', key);
    const reply = connection.reserveReply(sizeOf(args));
    const unit = taskUnit(slotOf(connection, key), isWrite ? 'write' : 'read', run, (outcome) =>
      connection.completeReply(reply, firstReplyOf(outcome), sizeOf(args)),
    );
    unit.isLimiterCall = true;
    connection.scheduler.add(unit);
  } catch (error) {
    throwRenamed(error);
  }
}

export const limitCommand: Command = {
  form: 'connection',
  name: 'kv.limit',
  arity: -3,
  usesDatabase: true,
  serve: limit,
};
