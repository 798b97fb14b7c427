/** KV.LIMIT, which calls the rate limiter that Node.js and HTTP clients also use (C27). */
import { DURATION_MS_MAX } from '../../client/input/recipe-names.ts';
import { type LimitRequest, prepareLimitCall } from '../../gateway/limits.ts';
import { RATE_FIELD_MAX } from '../../protocol/token-bucket.ts';
import { actorOf } from '../audit.ts';
import type { Connection } from '../connection.ts';
import { shortened } from '../errors.ts';
import { taskUnit } from '../execution/unit.ts';
import { type Reply, ReplyError } from '../reply.ts';
import { firstReplyOf, sizeOf, slotOf } from '../requests.ts';
import { optionOf, tryInteger } from './arguments.ts';
import type { Args, Command } from './command.ts';

const SYNTAX =
  'KV.LIMIT name id LIMIT n WINDOW ms [BUCKET] [CAPACITY n] [COST n] [PEEK | RESERVE | SETTLE receipt] [WITHRESETTIME]';
const FLAGS: readonly string[] = ['bucket', 'peek', 'reserve', 'withresettime'];
const WITH_VALUES: readonly string[] = ['limit', 'window', 'capacity', 'cost', 'settle'];
const ACTIONS = ['peek', 'reserve', 'settle'] as const;

function invalid(problem: string): ReplyError {
  return new ReplyError(`ERR ${problem}; use ${SYNTAX}`);
}

function optionsOf(args: Args): Map<string, string> {
  const values = new Map<string, string>();
  for (let at = 3; at < args.length; at += 1) {
    const name = optionOf(args[at]);
    if (!FLAGS.includes(name) && !WITH_VALUES.includes(name))
      throw invalid(
        at === 3 && WITH_VALUES.includes(optionOf(args[2]))
          ? 'the name or the id is missing'
          : `unknown option '${shortened(args[at] as string)}'`,
      );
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
  for (const name of ['limit', 'window']) if (!values.has(name)) throw invalid(`${name.toUpperCase()} is missing`);
  if (action === 'settle' && !values.has('cost'))
    throw new ReplyError('ERR COST is missing; SETTLE needs the real cost');
  // The limiter checks these ranges too, but its errors have the names of the Node.js options.
  const numberOf = (name: string, min: number, max: number): number => {
    const text = values.get(name) ?? '1';
    const value = tryInteger(text);
    if (value !== null && value >= min && value <= max) return Number(value);
    throw new ReplyError(
      `ERR ${name.toUpperCase()} must be an integer from ${min} to ${max}, got '${shortened(text)}'`,
    );
  };
  const limit = numberOf('limit', 1, Number.MAX_SAFE_INTEGER);
  const windowMs = numberOf('window', 1, DURATION_MS_MAX);
  const capacity = values.has('capacity') ? numberOf('capacity', 1, RATE_FIELD_MAX) : limit;
  const cost = action === 'settle' ? numberOf('cost', 0, Number.MAX_SAFE_INTEGER) : numberOf('cost', 1, capacity);
  const options = { limit, windowMs, ...(values.has('bucket') && { algorithm: 'token-bucket' as const, capacity }) };
  const [name, id] = [Buffer.from(prefix + args[1], 'latin1'), Buffer.from(args[2] as string, 'latin1')];
  return { name, id, options, action, cost, receipt: values.get('settle'), withResetTime: values.has('withresettime') };
}

function callLimiter(connection: Connection, args: Args): undefined {
  const { gateway, user } = connection;
  const request = requestOf(connection, args);
  const call = prepareLimitCall(gateway.clients, user, request);
  const isWrite = request.action !== 'peek';
  const { audit } = gateway.node.context;
  const run = async (): Promise<Reply> => {
    if (isWrite && audit.hasPrefixes) audit.recordWrite(actorOf(connection), 'kv.limit', call.key);
    const { allowed, remaining, retryAfterMs, receipt, resetAfterMs } = await call.run();
    return [Number(allowed), remaining, retryAfterMs, ...[receipt, resetAfterMs].filter((item) => item !== undefined)];
  };
  const key = call.key.toString('latin1');
  gateway.sampler.current?.countKey('writes', key);
  const reply = connection.reserveReply(sizeOf(args));
  const unit = taskUnit(slotOf(connection, key), isWrite ? 'write' : 'read', run, (outcome) =>
    connection.completeReply(reply, firstReplyOf(outcome), sizeOf(args)),
  );
  unit.isLimiterCall = true;
  connection.scheduler.add(unit);
}

export const limitCommand: Command = {
  form: 'connection',
  name: 'kv.limit',
  arity: -3,
  usesDatabase: true,
  serve: callLimiter,
};
