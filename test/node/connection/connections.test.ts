import test from 'ava';
import { type Connection, type FrameHandler, QUEUE_PAUSE_BYTES } from '../../../src/node/connection/connection.ts';
import {
  Connections,
  PAUSE_BYTES_CROWDED,
  UNAUTHENTICATED_MAX,
  UNSENT_BYTES_CROWDED,
  UNSENT_BYTES_MAX,
} from '../../../src/node/connection/connections.ts';
import { PONG } from '../../../src/protocol/opcode.ts';
import { FakeChannel } from '../../helpers/fake-channel.ts';
import { ManualTurn } from '../../helpers/manual-turn.ts';
import { contextOf } from '../support/context.ts';

const login: FrameHandler = { frame: () => undefined, badLength: () => undefined, closed: () => undefined };

interface Bench {
  readonly connections: Connections;
  readonly manual: ManualTurn;
  readonly dropped: string[];
  readonly clock: { nowMs: number };
  /** Advances the clock by a second and checks all connections. */
  sweep(): void;
  client(): { connection: Connection; channel: FakeChannel };
}

function bench(memory: { readonly bufferBytesMax?: number } = {}): Bench {
  const manual = new ManualTurn();
  const clock = { nowMs: 1000 };
  const dropped: string[] = [];
  const context = contextOf({
    memory,
    ports: { turn: manual.turn },
    log: { write: (_level, event, fields) => void dropped.push(`${event}: ${fields.reason}`) },
    get nowMs() {
      return clock.nowMs;
    },
  });
  const connections = new Connections(context, { bytesOf: () => 7 }, () => false);
  const client: Bench['client'] = () => {
    const channel = new FakeChannel();
    const connection = connections.accept(channel, login);
    connections.welcomeClient(connection);
    return { connection, channel };
  };
  const sweep = (): void => {
    clock.nowMs += 1000;
    connections.tick();
  };
  return { connections, manual, dropped, clock, client, sweep };
}

/** Queues a reply that the client does not read. */
function owe(connection: Connection, bytes: number): void {
  connection.frames.begin(PONG, 1);
  connection.frames.bytes(new Uint8Array(bytes), 0, bytes);
  connection.frames.end();
}

test('a node closes the oldest unauthenticated connection when there are too many of them', (t) => {
  const { connections, client } = bench();
  const known = client();
  const channels = Array.from({ length: UNAUTHENTICATED_MAX + 1 }, () => {
    const channel = new FakeChannel();
    connections.accept(channel, login);
    return channel;
  });
  t.deepEqual(
    channels.map((channel) => channel.destroyed),
    channels.map((_, index) => index === 0),
  );
  t.false(known.channel.destroyed);
});

test('a client counts as connected until its connection closes', (t) => {
  const { connections, client } = bench();
  const { connection } = client();
  client();
  t.is(connections.clients, 2);
  connections.clientClosed(connection);
  t.deepEqual([connections.clients, connections.size], [1, 1]);
});

test('while the total unsent output of a node is high, every connection applies backpressure at a lower threshold', (t) => {
  const { client, sweep, manual } = bench();
  const one = client();
  const other = client();
  one.channel.holds = true;
  owe(one.connection, UNSENT_BYTES_CROWDED + 1);
  manual.end();
  sweep();
  t.is(other.connection.pauseBytes, PAUSE_BYTES_CROWDED);
  owe(other.connection, PAUSE_BYTES_CROWDED);
  t.true(other.connection.full);
  t.is(client().connection.pauseBytes, PAUSE_BYTES_CROWDED, 'a new connection also gets the lower threshold');
  one.channel.handler = one.connection;
  one.channel.drain();
  sweep();
  t.is(other.connection.pauseBytes, QUEUE_PAUSE_BYTES);
});

test('when total unsent output exceeds its limit, the connection with the largest backlog is dropped', (t) => {
  const { client, sweep, dropped } = bench();
  const clients = [0.2, 0.3, 0.2, 0.1, 0.3].map((part) => {
    const made = client();
    owe(made.connection, part * UNSENT_BYTES_MAX);
    return made;
  });
  sweep();
  t.deepEqual(
    clients.map(({ channel }) => channel.destroyed),
    [false, true, false, false, false],
  );
  t.deepEqual(dropped, [
    'connection dropped: the node has too many unsent replies, and this client has the largest backlog',
  ]);
});

test('H9: a process that is low on memory immediately disconnects the client with the most unsent replies', (t) => {
  const { connections, client, dropped } = bench({ bufferBytesMax: 1_000_000 });
  const [large, small] = [client(), client()];
  owe(large.connection, 900_000);
  owe(small.connection, 400_000);
  connections.limitUnsent();
  connections.limitUnsent();
  t.deepEqual([large.channel.destroyed, small.channel.destroyed, dropped.length], [true, false, 1]);
  t.is(small.connection.pauseBytes, PAUSE_BYTES_CROWDED);
});

test('a node lists its connections with their role and client name, highest memory use first', (t) => {
  const { connections, client, clock } = bench();
  const small = client();
  const large = client();
  large.connection.name = 'importer';
  owe(large.connection, 100_000);
  connections.accept(new FakeChannel(), login);
  clock.nowMs += 500;
  const listed = connections.list();
  t.deepEqual(
    listed.map(({ id, role, name, ageMs }) => ({ id, role, name, ageMs })),
    [
      { id: large.connection.id, role: 'client', name: 'importer', ageMs: 500 },
      { id: small.connection.id, role: 'client', name: '', ageMs: 500 },
      { id: 3, role: 'stranger', name: '', ageMs: 500 },
    ],
  );
  t.is(listed[0]?.unsentBytes, 100_012);
  t.is(listed[0]?.memoryBytes, 131_072 + 7, 'its buffer, and what it is sending in pieces');
  t.is(connections.memoryBytes, 131_072);
});

test('a long listing has the largest and the currently busiest connections, not those that were busy earlier', (t) => {
  const { connections, client, sweep } = bench();
  for (let at = 0; at < 130; at += 1) client().connection.framesIn = 1_000_000;
  const [busy, large] = [client().connection, client().connection];
  owe(large, 100_000);
  for (let second = 0; second < 3; second += 1) {
    busy.framesIn += 40;
    sweep();
  }
  const listed = connections.list();
  t.is(listed.length, 100);
  t.like(listed[0], { id: large.id, framesPerSecond: 0, omitted: 32 });
  t.is(listed.find(({ id }) => id === busy.id)?.framesPerSecond, 40);
});
