/** Tests POLL and UNPL with raw frames: validation, limits, memory, and fairness between partitions and connections. */
import test from 'ava';
import { TURN_UNITS } from '../../../src/node/connection/fair-share.ts';
import { POLL_REPLY_BYTES } from '../../../src/node/watch/poll-replies.ts';
import { POLLS_PER_CONNECTION_MAX } from '../../../src/node/watch/polls.ts';
import * as bodies from '../../helpers/bodies.ts';
import { frame } from '../../helpers/bodies.ts';
import { ScriptedNode } from '../../helpers/scripted-node.ts';
import { keyIn, type Reply, ScriptedClient, sectionsIn } from '../support/scripted-client.ts';

const MIB = 1024 * 1024;

class World {
  readonly node: ScriptedNode;
  readonly writer: ScriptedClient;

  constructor(settings: ConstructorParameters<typeof ScriptedNode>[0] = {}) {
    this.node = new ScriptedNode(settings);
    this.writer = this.client();
  }

  get polls() {
    return this.node.node.dataPlane.polls;
  }

  client(): ScriptedClient {
    return new ScriptedClient(this.node);
  }

  /** Registers the feeds of a prefix, and returns a poll that waits for its next change. */
  start(range: string, partitions: readonly number[] = [0]): bodies.PollParts {
    const reply = this.writer.request('POLL', bodies.firstPoll(range, partitions));
    const positions = sectionsIn(reply).map(({ partition, head }) => [partition, head] as const);
    return { range, cluster: reply.body.readUInt32BE(0), positions };
  }

  put(key: string, payload: string | Buffer = 'v'): bigint {
    return this.writer.write('PUTK', { key, payload }).body.readBigUInt64BE(1);
  }

  turns(count: number): void {
    for (let turn = 0; turn < count; turn += 1) this.node.advance(0);
  }

  /** Returns the number of attempts to answer a poll while `run` runs. */
  attemptsDuring(run: () => void): number {
    const { replies } = this.polls;
    const answer = replies.reply.bind(replies);
    let attempts = 0;
    replies.reply = (poll) => {
      attempts += 1;
      return answer(poll);
    };
    run();
    replies.reply = answer;
    return attempts;
  }
}

function many(count: number, parts: bodies.PollParts): Buffer {
  const body = bodies.poll(parts);
  return Buffer.concat(Array.from({ length: count }, (_, index) => frame('POLL', index + 1, body)));
}

function idsOf(replies: readonly Reply[]): number[] {
  return replies.map(({ messageId }) => messageId);
}

test('a malformed watch poll is rejected without starting a watch', (t) => {
  const { writer, polls, node } = new World();
  const valid = bodies.firstPoll('p', [0, 1]);
  const malformed = [
    ...Array.from(valid.keys(), (length) => valid.subarray(0, length)),
    Buffer.concat([valid, bodies.u8(0)]),
    ...[[], [1, 1], [1, 0], [...Array(257).keys()]].map((partitions) => bodies.firstPoll('p', partitions)),
    ...[71, 135].map((flags) => bodies.poll({ range: 'p', flags, positions: [[0, 0n]] })),
    ...[4, 12].map((flags) => bodies.poll({ range: '', flags, positions: [[0, 0n]] })),
    bodies.poll({ range: 'p', flags: 3, positions: [[0, 5n]] }),
  ];
  for (const body of malformed) t.is(writer.request('POLL', body).kind, 'KV_BAD_REQUEST', body.toString('hex'));
  const late = bodies.poll({ range: 'p', flags: 7, positions: [[0, 0n]], waitMs: 0 });
  t.is(writer.request('POLL', late).kind, 'KV_DEADLINE');
  t.deepEqual([polls.size, node.node.context.primaries[0]?.state.feeds.size], [0, 0]);
});

test('when a watch cannot resume from the requested revision, the reply to its long-poll request has a status code that says why', (t) => {
  const world = new World();
  const parts = world.start('p');
  const head = parts.positions[0]?.[1] as bigint;
  const statusOf = (changes: Partial<bodies.PollParts>): unknown =>
    sectionsIn(world.writer.request('POLL', bodies.poll({ ...parts, ...changes })))[0]?.status;
  t.is(statusOf({ range: 'unregistered' }), 1);
  t.is(statusOf({ positions: [[0, head - 1n]] }), 1);
  t.is(statusOf({ cluster: 1 }), 2);
  t.is(statusOf({ positions: [[0, head + 9n]], flags: 7 }), 2);
  t.is(statusOf({ positions: [[65_535, head]] }), 3);
  t.is(statusOf({ positions: [[0, head + 9n]] }), 4);
});

test('watch events are encoded in the documented binary format, with and without values', (t) => {
  const world = new World();
  const parts = world.start('p');
  const key = keyIn(0, 'p');
  world.put(key, 'value');
  world.writer.write('DELK', { key });
  const eventsOf = (flags: number): unknown =>
    sectionsIn(world.writer.request('POLL', bodies.poll({ ...parts, flags })))[0]?.batches.map(({ events }) => events);
  const event = (cause: number, length: number, value: string): Buffer =>
    Buffer.concat([bodies.u8(cause), bodies.u16(key.length), bodies.u32(length), Buffer.from(key + value)]);
  t.deepEqual(eventsOf(3), [event(0, 5, 'value'), event(1, 0, '')]);
  t.deepEqual(eventsOf(2), [event(0, 5, ''), event(1, 0, '')]);
});

test('a watch poll gets an empty reply if nothing changes before its timeout', (t) => {
  const world = new World();
  const client = world.client();
  client.send(many(1, { ...world.start('p'), waitMs: 3000 }));
  world.node.advance(2900);
  t.deepEqual(client.take(), []);
  world.node.advance(1200);
  t.deepEqual(client.take().map(sectionsIn), [[]]);
});

test('cancelling a watch poll affects only the poll with the same message ID and connection', (t) => {
  const world = new World();
  const [one, other] = [world.client(), world.client()];
  const parts = world.start('p');
  for (const client of [one, other]) client.send(many(2, parts));
  t.deepEqual(one.send(frame('UNPL', 1), frame('UNPL', 1), frame('UNPL', 9)), []);
  world.put(keyIn(0, 'p'));
  t.deepEqual([idsOf(one.take()), idsOf(other.take())], [[2], [1, 2]]);
});

test('a watch poll replaces a waiting poll with the same message ID', (t) => {
  const world = new World();
  const client = world.client();
  client.send(many(1, world.start('old')), many(1, world.start('new')));
  world.put(keyIn(0, 'old'));
  t.deepEqual([client.take(), world.polls.size], [[], 1]);
  world.put(keyIn(0, 'new'));
  t.deepEqual([idsOf(client.take()), world.polls.size], [[1], 0]);
});

test('watch polls are limited per connection, and closing the connection frees their memory', (t) => {
  const world = new World();
  const parts = world.start('p');
  const { bytes } = world.polls;
  const [greedy, other] = [world.client(), world.client()];
  const replies = greedy.send(many(POLLS_PER_CONNECTION_MAX + 1, parts));
  t.like(replies, [{ kind: 'KV_OVERLOADED', messageId: POLLS_PER_CONNECTION_MAX + 1 }]);
  t.deepEqual(other.send(many(1, parts)), []);
  world.put(keyIn(0, 'p'));
  t.is(other.take().length, 1, 'the other connection does not wait for the thousands of earlier polls');
  t.true(world.polls.size > POLLS_PER_CONNECTION_MAX / 2);
  greedy.connection.close();
  t.deepEqual([world.polls.size, world.polls.bytes], [0, bytes]);
});

test("waiting polls use at most a sixteenth of the node's memory", (t) => {
  const world = new World({ memoryBytesMax: 16 * MIB });
  const parts = world.start('p'.repeat(10_000));
  const [greedy, other] = [world.client(), world.client()];
  t.deepEqual([...new Set(greedy.send(many(200, parts)).map(({ kind }) => kind))], ['KV_OVERLOADED']);
  t.true(world.polls.size > 50 && world.polls.size * 10_000 < MIB);
  t.like(other.send(many(1, parts)), [{ kind: 'KV_OVERLOADED' }]);
  greedy.connection.close();
  t.deepEqual(other.send(many(1, parts)), []);
});

test("once watches use a quarter of a node's memory, a new watch is rejected until an existing watch has been idle long enough to be dropped", (t) => {
  const world = new World({ memoryBytesMax: 16 * MIB });
  const register = (number: number): string =>
    world.writer.request('POLL', bodies.firstPoll(`${number}`.padEnd(60_000), [0, 1, 2, 3])).kind;
  const kinds = Array.from({ length: 20 }, (_, number) => register(number));
  t.is(kinds.indexOf('KV_OUT_OF_MEMORY'), Math.floor((4 * MIB) / (4 * 60_160)));
  t.is(world.writer.write('PUTK', { key: 'k', payload: Buffer.alloc(60_000) }).kind, 'DONE');
  world.node.advance(4000);
  t.is(register(19), 'KV_OUT_OF_MEMORY');
  world.node.advance(300);
  t.is(register(19), 'PLLD');
});

test('one write is delivered to hundreds of watches on nested prefixes of its key', (t) => {
  const world = new World({ partitions: 1 });
  const client = world.client();
  for (let length = 0; length < 300; length += 1)
    client.send(frame('POLL', length + 1, bodies.poll(world.start('p'.repeat(length)))));
  world.put('p'.repeat(249));
  world.turns(5);
  const sections = client.take().flatMap(sectionsIn);
  t.is(sections.length, 250);
  t.true(sections.every(({ status, batches }) => status === 0 && batches.length === 1));
});

test('when a large write matches 70 watches on nested prefixes, only 64 watches receive it, and the rest are told that they missed changes', (t) => {
  const world = new World({ partitions: 1 });
  const polls = Array.from({ length: 70 }, (_, length) => world.start('p'.repeat(length)));
  world.put('p'.repeat(70), Buffer.alloc(60_000));
  t.deepEqual(
    polls.map((parts) => sectionsIn(world.writer.request('POLL', bodies.poll(parts)))[0]?.status),
    polls.map((_, length) => (length < 64 ? 0 : 1)),
  );
});

test('starting a watch on a very long prefix is spread over several event-loop iterations', (t) => {
  const partitions = [...Array(64).keys()];
  const world = new World({ partitions: partitions.length });
  const { context } = world.node.node;
  world.writer.connection.send(frame('POLL', 1, bodies.firstPoll('p'.repeat(65_535), partitions)));
  t.true(context.primaries.filter((primary) => primary?.state.feeds.size === 1).length <= 32);
  world.turns(20);
  t.deepEqual(
    world.writer.take().flatMap((reply) => sectionsIn(reply).map(({ status }) => status)),
    partitions.map(() => 0),
  );
});

test('a node answers a bounded number of watch polls per event-loop iteration', (t) => {
  const world = new World();
  const client = world.client();
  client.send(many(8000, world.start('p')));
  world.put(keyIn(0, 'p'));
  t.true(world.attemptsDuring(() => world.turns(1)) <= 2 * TURN_UNITS);
  t.true(world.polls.size > 0);
  world.turns(40);
  t.is(new Set(idsOf(client.take())).size, 8000);
});

test('writes cause no work for a watcher while it is not reading from its connection', (t) => {
  const world = new World();
  const client = world.client();
  const key = keyIn(0, 'p');
  client.send(many(100, world.start('p')));
  client.connection.channel.holds = true;
  world.put(key, Buffer.alloc(60_000));
  for (let tick = 0; tick < 5; tick += 1) world.node.advance(100);
  t.true(world.polls.size > 70, 'the node stops when about 1 MiB of replies is queued');
  const attempts = world.attemptsDuring(() => {
    for (let write = 0; write < 20; write += 1) world.put(key);
    world.node.advance(2000);
  });
  t.is(attempts, 0);
  client.connection.channel.holds = false;
  client.connection.channel.drain();
  world.node.advance(100);
  world.turns(100);
  t.is(new Set(idsOf(client.take())).size, 100);
});

test('when the changes for a watch do not fit into one reply, successive replies rotate through the partitions so that none is starved', (t) => {
  const world = new World();
  const parts = world.start('p', [0, 1, 2, 3]);
  for (let write = 0; write < 12; write += 1) world.put(keyIn(write % 2, 'p'), Buffer.alloc(60_000));
  const served = [0, 1, 2, 3].map(() => new Set<number>());
  for (let round = 0; round < 4; round += 1) {
    for (const partitions of served) {
      const reply = world.writer.request('POLL', bodies.poll(parts));
      t.true(reply.body.length < POLL_REPLY_BYTES + 60_100);
      for (const { partition, batches } of sectionsIn(reply)) if (batches.length > 0) partitions.add(partition);
    }
  }
  for (const partitions of served) t.deepEqual([...partitions].sort(), [0, 1]);
});
