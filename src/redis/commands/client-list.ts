/** CLIENT LIST and CLIENT INFO, which describe the Redis connections of this node. */
import { DATABASE_PREFIXES } from '../../base/redis-databases.ts';
import { KeyvalError } from '../../errors.ts';
import { ALL_KEYS, forbiddenText } from '../../node/access/user.ts';
import { turnEnd } from '../../waiting.ts';
import type { Connection } from '../connection.ts';
import { shortened, syntaxError } from '../errors.ts';
import { bytesOfText, type Reply, ReplyError, verbatim } from '../reply.ts';
import { optionOf, tryInteger } from './arguments.ts';
import type { Args } from './command.ts';

const LINES_PER_TURN = 256;

export function describeClient(connection: Connection): string {
  const { gateway, block, user, usage } = connection;
  const { access, ports } = gateway.node.context;
  const secondsSince = (ms: number): number => Math.floor((ports.clock.monotonicMs() - ms) / 1000);
  const flags = [connection.subscriptionCount > 0 && 'P', block !== null && 'x', connection.lockWaitCount > 0 && 'b'];
  const fields = Object.entries({
    id: connection.id,
    addr: connection.remoteAddress,
    name: connection.name,
    age: secondsSince(connection.openedAtMs),
    idle: secondsSince(connection.activeAtMs),
    flags: flags.filter(Boolean).join('') || 'N',
    db: DATABASE_PREFIXES.indexOf((block?.database ?? connection).prefix),
    sub: gateway.broker.countOf('channel', connection),
    psub: gateway.broker.countOf('pattern', connection),
    ssub: 0,
    multi: block?.commands.length ?? -1,
    qbuf: usage.inputBytes,
    // Libraries require `qbuf-free` and `obl`. A connection has no preallocated buffers.
    'qbuf-free': 0,
    'argv-mem': usage.argumentBytes,
    obl: 0,
    oll: usage.pendingCount,
    omem: connection.outputBytes,
    'tot-mem': connection.countedBytes,
    cmd: connection.command || 'NULL',
    user: access.hasUser(user.name) ? bytesOfText(user.name) : 'default',
    resp: connection.protocol,
    ...connection.library,
  });
  return `${fields.map((field) => field.join('=')).join(' ')}\n`;
}

function filterOf([, , option, ...values]: Args): (connection: Connection) => boolean {
  if (option === undefined) return () => true;
  if (optionOf(option) === 'id' && values.length > 0) {
    const ids = new Set(values.map((value) => tryInteger(value)));
    if (ids.has(null)) throw new ReplyError('ERR Invalid client ID');
    return ({ id }) => ids.has(BigInt(id));
  }
  if (optionOf(option) !== 'type' || values.length !== 1) throw syntaxError();
  const type = optionOf(values[0]);
  if (!['normal', 'pubsub', 'master', 'replica', 'slave'].includes(type))
    throw new ReplyError(`ERR Unknown client type '${shortened(values[0] as string)}'`);
  return ({ subscriptionCount }) => type === (subscriptionCount > 0 ? 'pubsub' : 'normal');
}

/** Runs CLIENT LIST. Like `keyval connections`, it needs `admin` for all keys. */
export async function listClients(connection: Connection, args: Args): Promise<Reply> {
  const { gateway, user } = connection;
  if (!user.may('admin', ALL_KEYS)) throw new KeyvalError('KV_FORBIDDEN', forbiddenText(user, 'admin', ALL_KEYS));
  const listed = [...gateway.connections].filter(filterOf(args));
  let text = '';
  while (listed.length > 0 && !connection.isClosed) {
    const lines = listed.splice(0, LINES_PER_TURN).map(describeClient).join('');
    text += lines;
    connection.hold(lines.length);
    await turnEnd(gateway.node.context.ports.timers);
  }
  connection.hold(-text.length);
  return verbatim(text);
}
