/**
 * The rows for pub/sub and watches. One sender waits until all receivers have its message before it sends the next, and
 * an operation is one message with all its deliveries.
 */
import type { Redis } from 'ioredis';
import type { Client } from '../../../../src/client.ts';
import { inBatches } from '../../../load.ts';
import { freshName, openRedis, repeat, VALUE } from '../loads.ts';
import { type Job, onEtcd, onRedis, type Row, redisRow, row } from '../row.ts';
import type { Etcd, Keyval, System } from '../systems.ts';

const BATCH = 20;

/** Starts the receivers of the channel or key `name`, and returns the function that sends a message to them. */
type Listen<S> = (
  system: S,
  name: string,
  onMessage: () => void,
  onError: (error: unknown) => void,
) => Promise<(text: string) => Promise<unknown>>;

function fanOut<S extends System>(receivers: number, listen: Listen<S>): Job<S> {
  return async (system) => {
    let pending = 0;
    let delivered: PromiseWithResolvers<void> | undefined;
    const onMessage = (): void => {
      if (--pending === 0) delivered?.resolve();
    };
    const send = await listen(system, freshName(), onMessage, (error) => delivered?.reject(error));
    return repeat(1, (index) => {
      pending = receivers;
      delivered = Promise.withResolvers();
      return Promise.all([delivered.promise, send(`${VALUE}${index}`)]);
    });
  };
}

/** Calls `onMessage` for each update of the given type, until the stream's client is closed. */
async function follow(updates: AsyncIterator<{ type: string }>, type: string, onMessage: () => void): Promise<void> {
  for (let next = await updates.next(); !next.done; next = await updates.next())
    if (next.value.type === type) onMessage();
}

function native(kind: 'pub/sub' | 'watch', receivers: number, clients: number): Job<Keyval> {
  return fanOut(receivers, async ({ kv, connect }, name, onMessage, onError) => {
    const all = await inBatches(clients, BATCH, () => connect());
    await inBatches(receivers, BATCH, async (index) => {
      const client = all[index % clients] as Client;
      const stream = kind === 'watch' ? client.watch({ key: name }) : await client.subscribe({ channel: name });
      const updates: AsyncIterator<{ type: string }> = stream[Symbol.asyncIterator]();
      if (kind === 'watch') while ((await updates.next()).value.type !== 'synced');
      follow(updates, kind === 'watch' ? 'changes' : 'message', onMessage).catch(onError);
    });
    return (text) => (kind === 'watch' ? kv.put(name, text) : kv.publish(name, text));
  });
}

/** A Redis connection subscribes once, and passes each message to its share of the receivers. */
function redisPubSub(receivers: number, connections: number): Job {
  return fanOut(receivers, async (system, name, onMessage) => {
    const all = await inBatches(connections, BATCH, async (index) => {
      const redis = await openRedis(system, index);
      await redis.subscribe(name);
      return redis.setMaxListeners(0);
    });
    for (let index = 0; index < receivers; index++) (all[index % connections] as Redis).on('message', onMessage);
    const sender = await openRedis(system);
    return (text) => sender.publish(name, text);
  });
}

const etcdWatch: Job<Etcd> = fanOut(1, async ({ client, stack }, name, onMessage) => {
  stack.adopt(await client.watch().key(name).create(), (watcher) => watcher.cancel()).on('put', onMessage);
  return (text) => client.put(name).value(text).exec();
});

export const messageRows: readonly Row[] = [
  row('pub/sub to 1', native('pub/sub', 1, 1), onRedis(redisPubSub(1, 1))),
  row('pub/sub to 1000 in 50 clients', native('pub/sub', 1000, 50), onRedis(redisPubSub(1000, 50))),
  row('pub/sub to 300 clients', native('pub/sub', 300, 300), onRedis(redisPubSub(300, 300))),
  row('watch by 1', native('watch', 1, 1), onRedis(redisPubSub(1, 1))),
  row('watch by 1, beside etcd', native('watch', 1, 1), onEtcd(etcdWatch)),
  row('watch by 1000 in 50 clients', native('watch', 1000, 50), onRedis(redisPubSub(1000, 50))),
  redisRow('redis pub/sub to 1', redisPubSub(1, 1)),
  redisRow('redis pub/sub to 1000', redisPubSub(1000, 1000)),
];
