/** PUBLISH, PUBSUB, and the commands that subscribe and unsubscribe (X10). */
import { nativeChannelOf } from '../../base/redis-databases.ts';
import type { Connection } from '../connection.ts';
import { unknownSubcommandError } from '../errors.ts';
import { keyOf } from '../execution/native-keys.ts';
import { Glob } from '../glob.ts';
import { SUBSCRIPTIONS_PER_CONNECTION_MAX, tooManySubscriptionsError } from '../pubsub/broker.ts';
import { isRelayUsed } from '../pubsub/relay-use.ts';
import type { Kind } from '../pubsub/subscriber.ts';
import { encodePush, type Reply, ReplyError } from '../reply.ts';
import { checkKey, sizeOf } from '../requests.ts';
import { optionOf } from './arguments.ts';
import { type Args, type Command, type DataCommand, READ, WRITE } from './command.ts';
import { helpOf } from './server.ts';

const publish: DataCommand = {
  form: 'data',
  name: 'publish',
  arity: 3,
  rights: WRITE,
  effect: 'publish',
  waveRole: 'plain',
  keyIndexes: () => [],
  run(overlay, [, channel = '', text = ''], { connection, prefix }) {
    overlay.publish(nativeChannelOf(prefix, channel), text);
    return connection.gateway.broker.countReceivers(channel);
  },
  send({ client }, [, channel = '', text = ''], { connection, prefix }) {
    const native = nativeChannelOf(prefix, channel);
    if (native !== channel && !isRelayUsed(connection.gateway.node.context)) return undefined;
    // A receiver may unsubscribe before the reply, so it is counted first.
    const count = connection.gateway.broker.countReceivers(channel);
    return client.publish(keyOf(native), text).then(() => count);
  },
};

function confirm(connection: Connection, command: string, name: string | null): void {
  connection.push(encodePush([command, name, connection.subscriptionCount], connection.protocol));
}

function namesIn(args: Args): Args {
  if (args.length - 1 > SUBSCRIPTIONS_PER_CONNECTION_MAX) throw tooManySubscriptionsError();
  return args.slice(1);
}

function commandsFor(kind: Kind, subscribe: string, unsubscribe: string): Command[] {
  const shared = { form: 'connection', isBarrier: true, isAllowedWhileSubscribed: true } as const;
  return [
    {
      ...shared,
      name: subscribe,
      arity: -2,
      async serve(connection, args): Promise<undefined> {
        const { broker } = connection.gateway;
        await broker.subscribe(connection, kind, namesIn(args), (name) => confirm(connection, subscribe, name));
      },
    },
    {
      ...shared,
      name: unsubscribe,
      arity: -1,
      serve(connection, args): undefined {
        const { broker } = connection.gateway;
        const names = args.length > 1 ? namesIn(args) : broker.namesOf(connection, kind);
        if (names.length === 0) confirm(connection, unsubscribe, null);
        for (const name of names) {
          broker.unsubscribe(connection, kind, name);
          confirm(connection, unsubscribe, name);
        }
      },
    },
  ];
}

function pubsub(connection: Connection, [, sent = '', ...names]: Args): Reply | Promise<Reply> | undefined {
  const { census } = connection.gateway;
  switch (optionOf(sent)) {
    case 'help':
      return helpOf('PUBSUB', ['CHANNELS [<pattern>]', 'NUMPAT', 'NUMSUB [<channel> ...]']);
    case 'numpat':
      return census.list(connection, 'pattern', new Glob('*')).then(({ length }) => length);
    case 'channels':
      if (names.length > 1)
        throw new ReplyError(`ERR unknown subcommand or wrong number of arguments for '${sent}'. Try PUBSUB HELP.`);
      return census.list(connection, 'channel', new Glob(names[0] ?? '*'));
    case 'numsub':
      for (const name of names) if (name !== '') checkKey(connection.user, READ, name, 'channel');
      // Socket.IO publishes on the same connection, so a slow node must not delay the later commands.
      return void connection.replyLater(census.count(names), sizeOf(names));
    case 'shardnumsub':
    case 'shardchannels':
      // Redisson would conclude from an empty result that it can use SSUBSCRIBE and SPUBLISH.
      throw new ReplyError(`ERR unknown subcommand '${sent}': keyval has no sharded channels; use ordinary ones`);
    default:
      throw unknownSubcommandError('pubsub', sent);
  }
}

export const channelCommands: readonly Command[] = [
  publish,
  {
    form: 'connection',
    name: 'pubsub',
    arity: -2,
    subcommands: { channels: -2, numsub: -2, numpat: 2, help: 2 },
    serve: pubsub,
  },
  ...commandsFor('channel', 'subscribe', 'unsubscribe'),
  ...commandsFor('pattern', 'psubscribe', 'punsubscribe'),
];
