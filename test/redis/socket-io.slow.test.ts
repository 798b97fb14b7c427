/** Runs Socket.IO with its Redis adapter in database 1 of three node processes with default options. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { createAdapter } from '@socket.io/redis-adapter';
import test, { type ExecutionContext } from 'ava';
import { createClient } from 'redis';
import { Server } from 'socket.io';
import { io as connect } from 'socket.io-client';
import { RELAY_PREFIX } from '../../src/base/redis-databases.ts';
import { buildEntry } from '../../tools/cluster/checkout.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { servingCluster } from '../helpers/process-cluster.ts';

const PATIENCE = { timeoutMs: 60_000, intervalMs: 50 };
const ROOMS = ['red', 'green', 'blue'];
const EVENTS_PER_ROUND = 40;
const entry = await buildEntry();

/** Starts a server whose adapter uses one node, and a client of that server that is in every room. */
async function startSite(t: ExecutionContext, address: string) {
  // Unlike in the adapter's quick start, timeouts allow for an overloaded machine, and no client reconnects.
  const { timeoutMs: timeout } = PATIENCE;
  const pubClient = createClient({
    url: `redis://${address}/1`,
    socket: { connectTimeout: timeout, reconnectStrategy: false },
    commandOptions: { timeout },
  });
  const subClient = pubClient.duplicate();
  const errors: unknown[] = [];
  for (const client of [pubClient, subClient]) {
    client.on('error', (error) => errors.push(error));
    t.teardown(() => client.destroy());
    await client.connect();
  }
  const http = createServer();
  const io = new Server(http, {
    adapter: createAdapter(pubClient, subClient, { requestsTimeout: timeout }),
    pingTimeout: timeout,
  });
  t.teardown(async () => {
    await io.close();
    // The adapter does not wait for its UNSUBSCRIBE commands.
    await subClient.ping();
  });
  io.on('connection', (socket) => socket.join(ROOMS));
  await once(http.listen(0, '127.0.0.1'), 'listening');
  const socket = connect(`http://127.0.0.1:${(http.address() as AddressInfo).port}`, {
    transports: ['websocket'],
    reconnection: false,
    timeout,
  });
  t.teardown(() => void socket.close());
  const received: number[][] = [[], []];
  socket.on('count', (sender: number, count: number) => received[sender]?.push(count));
  await until(() => socket.connected, PATIENCE);
  await subClient.ping();
  return { io, id: socket.id as string, received, errors };
}

test('Socket.IO delivers events in order and finds all sockets while the primary is killed', async (t) => {
  t.timeout(180_000);
  const cluster = await servingCluster(t, await reservePort(), { entry });
  await using kv = await cluster.connect({ timeoutMs: 60_000, connectTimeoutMs: 60_000 });
  const { partition } = await kv.locate(RELAY_PREFIX);
  const isSettled = async (): Promise<boolean> =>
    (await kv.admin().partitions()).every(
      ({ primary, target, inSync }) => primary === target[0] && inSync.length === 3,
    );
  const untilSettled = (): Promise<void> =>
    until(isSettled, { ...PATIENCE, goal: 'all partitions have their preferred primary and are in sync' });
  await untilSettled();
  const primary = (await kv.admin().partitions())[partition]?.target[0] as string;
  const sites: Awaited<ReturnType<typeof startSite>>[] = [];
  for (const address of cluster.endpoints) if (address !== primary) sites.push(await startSite(t, address));
  const sent: number[] = [];
  const runRound = async (): Promise<void> => {
    for (let left = EVENTS_PER_ROUND; left > 0; left -= 1) {
      const room = ROOMS[left % (ROOMS.length + 1)];
      for (const [sender, { io }] of sites.entries()) (room ? io.to(room) : io).emit('count', sender, sent.length);
      sent.push(sent.length);
    }
    for (const sockets of await Promise.all(sites.map(({ io }) => io.fetchSockets())))
      t.deepEqual(sockets.map(({ id }) => id).sort(), sites.map(({ id }) => id).sort());
  };

  await runRound();
  await untilSettled();
  const node = cluster.node(cluster.endpoints.indexOf(primary));
  void node.signal('SIGSTOP');
  await Promise.all([runRound(), delay(200).then(() => node.kill())]);
  await runRound();

  await until(() => sites.every(({ received }) => received.flat().length >= 2 * sent.length), PATIENCE);
  for (const { received, errors } of sites) t.deepEqual({ received, errors }, { received: [sent, sent], errors: [] });
  t.deepEqual(cluster.complaints, []);
});
