/**
 * The client process that runs the cluster benchmark against Redis or redlock: `peers.ts PEER KEYS`. Each system gets
 * its own servers, and its client pipelines the requests of one event-loop turn.
 *
 * Redis is one `redis-server` without persistence, accessed through ioredis. For `WAIT 1` it has one replica, for which
 * every SET waits. redlock uses three servers, with its default retry delay of 200 ms and with one of 20 ms.
 */
import { RedisServer, Redlock } from '../redis.ts';
import { KeySpace, type Store } from './cases.ts';
import { serveContender } from './measure.ts';

const LOCK_MS = 10_000;
const WAIT_MS = 5000;

function storeOf({ client }: RedisServer): Store {
  return {
    get: (key) => client.get(key),
    put: (key, value) => client.set(key, value),
    lock: () => Promise.reject(new Error('one server alone holds no locks here')),
  };
}

async function redlock(options?: Readonly<Record<string, number>>): Promise<Peer> {
  const three = await Promise.all(Array.from({ length: 3 }, () => RedisServer.start()));
  const clients = three.map(({ client }) => client);
  const locks = new Redlock(clients, options);
  const lock = async (key: string): ReturnType<Store['lock']> => {
    for (;;) {
      try {
        const held = await locks.lock(key, LOCK_MS);
        return () => held.unlock();
      } catch (error) {
        // A LockError means that redlock has used up its retries. The benchmark still needs the lock, so it tries
        // again.
        if ((error as Error).name !== 'LockError') throw error;
      }
    }
  };
  return { servers: three, store: { ...storeOf(three[0] as RedisServer), lock } };
}

interface Peer {
  readonly servers: readonly RedisServer[];
  readonly store: Store;
}

const peers: Readonly<Record<string, () => Promise<Peer>>> = {
  redis: async () => {
    const server = await RedisServer.start();
    return { servers: [server], store: storeOf(server) };
  },
  'redis-wait': async () => {
    // By default Redis 7 delays a replica's first sync by 5 s, which would make the first WAIT command time out.
    const primary = await RedisServer.start(['--repl-diskless-sync-delay', '0']);
    const replica = await RedisServer.start(['--replicaof', '127.0.0.1', `${primary.port}`]);
    const put = async (key: string, value: string): Promise<void> => {
      await primary.client.set(key, value);
      if ((await primary.client.wait(1, WAIT_MS)) < 1) throw new Error(`the replica did not take ${key}`);
    };
    return { servers: [primary, replica], store: { ...storeOf(primary), put } };
  },
  redlock: () => redlock(),
  'redlock-tuned': () => redlock({ retryCount: -1, retryDelay: 20, retryJitter: 20 }),
};

serveContender(async () => {
  const [name = '', keys = '0'] = process.argv.slice(2);
  const peer = await (peers[name] as () => Promise<Peer>)();
  const space = new KeySpace(Number(keys));
  await space.fill(peer.store);
  return {
    repeated: (measured, isTrial) => space.repeated(peer.store, measured, isTrial),
    serverMicros: async () => {
      const seconds = peer.servers.flatMap((server) =>
        ['used_cpu_user', 'used_cpu_sys'].map((name) => server.infoField('cpu', name)),
      );
      return (await Promise.all(seconds)).reduce((sum, one) => sum + one * 1e6, 0);
    },
  };
});
