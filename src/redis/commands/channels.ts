/** PUBLISH, and the commands that subscribe and unsubscribe (X10). */
import { nativeChannelOf } from '../../base/redis-databases.ts';
import type { Connection } from '../connection.ts';
import { keyOf } from '../execution/native-keys.ts';
import { SUBSCRIPTIONS_PER_CONNECTION_MAX, tooManySubscriptionsError } from '../pubsub/broker.ts';
import { isRelayUsed } from '../pubsub/relay-use.ts';
import type { Kind } from '../pubsub/subscriber.ts';
import { encodePush } from '../reply.ts';
import { type Args, type Command, type DataCommand, WRITE } from './command.ts';

const publish: DataCommand = {
  form: 'data',
  name: 'publish',
  arity: 3,
  rights: WRITE,
  effect: 'publish',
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

export const channelCommands: readonly Command[] = [
  publish,
  ...commandsFor('channel', 'subscribe', 'unsubscribe'),
  ...commandsFor('pattern', 'psubscribe', 'punsubscribe'),
];
