import { setImmediate as turnOfLoop } from 'node:timers/promises';
import test from 'ava';
import { Turn } from '../../../src/base/turn.ts';
import {
  Connection,
  FRAME_MS,
  type FrameHandler,
  GOODBYE_MS,
  QUEUE_DROP_BYTES,
  QUEUE_PAUSE_BYTES,
  READING_MS_MAX,
  STUCK_MS,
} from '../../../src/node/connection/connection.ts';
import {
  FairShare,
  IMMEDIATE_UNITS,
  TURN_BUFFERED_BYTES,
  TURN_SENDERS,
  TURN_UNITS,
} from '../../../src/node/connection/fair-share.ts';
import {
  LOGIN_FRAME_LENGTH_MAX,
  TRANSACTION_FRAME_LENGTH_MAX,
  TRANSFER_BYTES_PER_MS_MIN,
} from '../../../src/protocol/limits.ts';
import { decodeFail } from '../../../src/protocol/login.ts';
import { opcodeName, PONG } from '../../../src/protocol/opcode.ts';
import { frame } from '../../helpers/bodies.ts';
import { decodeChunks } from '../../helpers/decode.ts';
import { FakeChannel } from '../../helpers/fake-channel.ts';
import { ManualTurn } from '../../helpers/manual-turn.ts';

/** Records the handler calls. A test can add behaviour through `onFrame`. */
class Recorder implements FrameHandler {
  readonly events: string[] = [];
  onFrame: (connection: Connection) => void = () => undefined;

  frame(connection: Connection): void {
    this.events.push(`${opcodeName(connection.decoder.opcode)} ${connection.decoder.messageId}`);
    this.onFrame(connection);
  }

  badLength(connection: Connection, length: number): void {
    this.events.push(`length ${length}`);
    pong(connection, 0);
  }

  closed(_connection: Connection, error: Error | null): void {
    this.events.push(`closed ${error?.message ?? ''}`);
  }
}

interface Bench {
  readonly connection: Connection;
  readonly channel: FakeChannel;
  readonly manual: ManualTurn;
  readonly recorder: Recorder;
  /** Monotonic milliseconds. */
  readonly clock: { nowMs: number };
}

function bench(share: FairShare | null = null): Bench {
  const manual = new ManualTurn();
  const channel = new FakeChannel();
  const recorder = new Recorder();
  const clock = { nowMs: 1000 };
  const connection = new Connection(1, channel, manual.turn, recorder, () => clock.nowMs, share);
  channel.handler = connection;
  return { connection, channel, manual, recorder, clock };
}

function pong(connection: Connection, bytes: number): void {
  connection.frames.begin(PONG, 1);
  connection.frames.bytes(new Uint8Array(bytes), 0, bytes);
  connection.frames.end();
}

const pings = (...ids: number[]): Uint8Array => new Uint8Array(Buffer.concat(ids.map((id) => frame('PING', id))));

test('a connection passes all frames of one socket read to its handler, in order', (t) => {
  const { connection, recorder } = bench();
  const bytes = pings(1, 2, 3);
  connection.received(bytes.subarray(0, 20));
  connection.received(bytes.subarray(20));
  t.deepEqual(recorder.events, ['PING 1', 'PING 2', 'PING 3']);
});

test('after a connection changes its handler, the next frame goes to the new handler', (t) => {
  const { connection, recorder } = bench();
  const next = new Recorder();
  recorder.onFrame = () => {
    connection.handler = next;
  };
  connection.received(pings(1, 2));
  t.deepEqual([recorder.events, next.events], [['PING 1'], ['PING 2']]);
});

test('before login, a frame above the login size limit is rejected', (t) => {
  const { connection, recorder } = bench();
  connection.received(frame('HELO', 0, Buffer.alloc(0), LOGIN_FRAME_LENGTH_MAX + 1));
  t.deepEqual(recorder.events, [`length ${LOGIN_FRAME_LENGTH_MAX + 1}`]);
});

test('a connection sends an error and closes when it receives an invalid frame length', async (t) => {
  const { connection, channel, manual, recorder } = bench();
  connection.received(Buffer.concat([pings(1), frame('PING', 2, Buffer.alloc(0), 7), pings(3)]));
  t.deepEqual(recorder.events, ['PING 1', 'length 7']);
  t.false(channel.ended);
  manual.end();
  await turnOfLoop();
  t.is(decodeChunks([channel.sent]).length, 1, 'the reply of the handler was sent');
  t.true(channel.ended);
});

test('a connection ignores incoming frames once endSoon() has started a graceful close', async (t) => {
  const { connection, channel, recorder } = bench();
  recorder.onFrame = () => connection.endSoon();
  connection.received(pings(1, 2));
  connection.received(pings(3));
  t.deepEqual(recorder.events, ['PING 1']);
  await turnOfLoop();
  t.true(channel.ended);
});

test('endSoon() sends the queued output before it closes the socket', async (t) => {
  const { connection, channel, manual } = bench();
  channel.holds = true;
  pong(connection, 10);
  connection.endSoon();
  connection.endSoon();
  manual.end();
  await turnOfLoop();
  t.false(channel.ended);
  channel.drain();
  await turnOfLoop();
  t.true(channel.ended);
});

test('a destroyed connection handles no further frames', (t) => {
  const { connection, channel, recorder } = bench();
  recorder.onFrame = () => connection.destroy();
  connection.received(pings(1, 2));
  t.deepEqual(recorder.events, ['PING 1']);
  t.true(channel.destroyed);
});

test('a connection notifies its handler only once when the socket closes', (t) => {
  const { connection, recorder } = bench();
  connection.ended(new Error('reset'));
  connection.ended(null);
  t.deepEqual(recorder.events, ['closed reset']);
  t.true(connection.closed);
  t.true(connection.queue.closed);
});

test('a connection stops reading while too many of its replies are unsent', (t) => {
  const { connection, channel, manual, recorder } = bench();
  recorder.onFrame = () => pong(connection, QUEUE_PAUSE_BYTES / 4);
  channel.holds = true;
  connection.received(pings(1, 2, 3));
  t.false(channel.paused);
  manual.end();
  connection.received(pings(4));
  t.true(channel.paused, 'above the mark, held by the channel or not');
  t.is(connection.overdue, null);
  channel.drain();
  t.false(channel.paused);
});

test('frames that were buffered during a pause are handled when the output drains', (t) => {
  const { connection, channel, manual, recorder } = bench();
  recorder.onFrame = () => pong(connection, QUEUE_PAUSE_BYTES);
  channel.holds = true;
  const chunk = pings(1, 2, 3);
  connection.received(chunk);
  chunk.fill(0xff);
  t.deepEqual(recorder.events, ['PING 1']);
  manual.end();
  channel.drainBytes(QUEUE_PAUSE_BYTES);
  manual.end();
  channel.drainBytes(QUEUE_PAUSE_BYTES);
  t.deepEqual(recorder.events, ['PING 1', 'PING 2', 'PING 3']);
  t.true(channel.paused);
  manual.end();
  channel.drainBytes(QUEUE_PAUSE_BYTES);
  t.false(channel.paused);
});

test('a paused connection resumes even if its socket never emits a drain event', (t) => {
  const { connection, channel, manual, recorder } = bench();
  recorder.onFrame = () => pong(connection, QUEUE_PAUSE_BYTES);
  connection.received(pings(1, 2, 3));
  t.true(channel.paused);
  for (let times = 0; times < 3; times += 1) manual.end();
  t.deepEqual(recorder.events, ['PING 1', 'PING 2', 'PING 3']);
  t.false(channel.paused);
});

test('a connection stays paused until its unsent output falls below the limit', (t) => {
  const { connection, channel, manual, recorder } = bench();
  recorder.onFrame = () => pong(connection, QUEUE_PAUSE_BYTES / 2);
  channel.holds = true;
  connection.received(pings(1));
  manual.end();
  connection.received(pings(2, 3, 4));
  t.deepEqual(recorder.events, ['PING 1', 'PING 2']);
  channel.drainBytes(QUEUE_PAUSE_BYTES / 2);
  t.true(channel.paused, 'the second reply is on its way');
  for (let times = 0; times < 4; times += 1) {
    manual.end();
    channel.drainBytes(QUEUE_PAUSE_BYTES / 2);
  }
  t.false(channel.paused);
  t.is(recorder.events.length, 4);
});

test('a connection between nodes keeps reading however much of its output is unsent', (t) => {
  const { connection, channel, recorder } = bench();
  connection.peer = 0;
  recorder.onFrame = () => pong(connection, QUEUE_PAUSE_BYTES);
  connection.received(pings(1, 2, 3));
  t.is(recorder.events.length, 3);
  t.false(channel.paused);
});

test('a client times out if it reads none of its pending replies for too long', (t) => {
  const { connection, channel, manual, clock } = bench();
  channel.holds = true;
  for (let times = 0; times < 3; times += 1) {
    pong(connection, 10);
    manual.end();
    clock.nowMs += STUCK_MS;
    t.is(connection.overdue, null);
    channel.drain();
  }
  clock.nowMs += 10 * STUCK_MS;
  t.is(connection.overdue, null, 'nothing waits for it');
  pong(connection, 10);
  manual.end();
  clock.nowMs += STUCK_MS + 1;
  t.is(connection.overdue, 'the client is not reading its replies');
});

test('the chunks of large values extend the timeout of a client up to a limit, but not that of a node', (t) => {
  for (const [peer, chunkBytes, extraMs] of [
    [-1, 5000 * TRANSFER_BYTES_PER_MS_MIN, 5000],
    [-1, 2 ** 30, READING_MS_MAX],
    [0, 2 ** 30, 0],
  ] as const) {
    const { connection, channel, manual, clock } = bench();
    connection.peer = peer;
    connection.queue.chunkBytes = chunkBytes;
    channel.holds = true;
    pong(connection, 10);
    manual.end();
    t.is(connection.overdue, null);
    clock.nowMs += STUCK_MS + extraMs;
    t.is(connection.overdue, null);
    clock.nowMs += 1;
    t.is(connection.overdue, 'the client is not reading its replies');
  }
});

test('a connection between nodes does not time out while its output makes progress', (t) => {
  const { connection, manual, clock } = bench();
  connection.peer = 0;
  for (let times = 0; times < 5; times += 1) {
    pong(connection, 10); // For example, a heartbeat.
    t.is(connection.overdue, null);
    manual.end();
    clock.nowMs += STUCK_MS;
  }
});

test('a connection is marked for closing as soon as its unsent output exceeds the hard limit', (t) => {
  const { connection, recorder } = bench();
  connection.peer = 0;
  recorder.onFrame = () => pong(connection, 1024 * 1024);
  const count = QUEUE_DROP_BYTES / (1024 * 1024);
  connection.received(pings(...Array.from({ length: count + 1 }, (_, index) => index)));
  t.is(connection.overdue, 'the client is not reading its replies');
});

test('the timeout for receiving the rest of a partial frame restarts for each frame', (t) => {
  const { connection, clock } = bench();
  connection.decoder.lengthMax = 1000;
  const bytes = Buffer.concat([frame('PING', 1, Buffer.alloc(100)), frame('PING', 2, Buffer.alloc(100))]);
  connection.received(bytes.subarray(0, 50));
  clock.nowMs += FRAME_MS;
  t.is(connection.overdue, null);
  connection.received(bytes.subarray(50, 150));
  clock.nowMs += FRAME_MS;
  t.is(connection.overdue, null, 'the second frame was begun later');
  connection.received(bytes.subarray(150, 151));
  clock.nowMs += 1;
  t.is(connection.overdue, 'the client did not finish sending a frame in time');
  connection.received(bytes.subarray(151));
  t.is(connection.overdue, null);
});

test('a client times out if it does not close a connection that the node has ended', async (t) => {
  const { connection, clock } = bench();
  connection.endSoon();
  await turnOfLoop();
  clock.nowMs += GOODBYE_MS;
  t.is(connection.overdue, null);
  clock.nowMs += 1;
  t.is(connection.overdue, 'the client did not close the connection in time');
});

/** Returns a FairShare whose turns the test ends manually. */
function manualShare(): { share: FairShare; endTurn: () => void } {
  const turns: (() => void)[] = [];
  const share = new FairShare((run) => turns.push(run));
  return { share, endTurn: () => turns.shift()?.() };
}

test('a new connection defers its backlog after one that takes longer than a round', (t) => {
  const { share, endTurn } = manualShare();
  const { channel, recorder } = bench(share);
  const now = (): number => (recorder.events.length < 2 ? 0 : 10);
  new Connection(2, channel, new Turn(() => undefined), recorder, now, share).received(pings(...Array(500).keys()));
  t.deepEqual(recorder.events, ['PING 0', 'PING 1']);
  endTurn();
  t.is(recorder.events.length, 500);
});

test('a connection defers frames to later event-loop iterations when too many arrive together', (t) => {
  const { share, endTurn } = manualShare();
  const { connection, channel, recorder } = bench(share);
  const count = 3 * TURN_UNITS;
  const ids = Array.from({ length: count }, (_, index) => index);
  const chunk = pings(...ids);
  connection.received(chunk);
  chunk.fill(0xff);
  t.is(recorder.events.length, TURN_UNITS);
  t.true(channel.paused);
  t.is(share.waiting, 1);
  endTurn();
  t.is(recorder.events.length, 2 * TURN_UNITS);
  endTurn();
  t.deepEqual(
    recorder.events,
    ids.map((id) => `PING ${id}`),
  );
  t.false(channel.paused);
  t.is(share.waiting, 0);
});

test('new frames on a throttled connection are handled after the frames that are already waiting', (t) => {
  const { share, endTurn } = manualShare();
  const { connection, recorder } = bench(share);
  connection.received(pings(...Array.from({ length: TURN_UNITS + 1 }, () => 1)));
  connection.received(pings(2, 3).subarray(0, 20));
  connection.received(pings(2, 3).subarray(20));
  t.is(recorder.events.length, TURN_UNITS);
  endTurn();
  t.deepEqual(recorder.events.slice(TURN_UNITS), ['PING 1', 'PING 2', 'PING 3']);
});

test('a connection that sends few frames is served immediately, even while a busy connection is throttled', (t) => {
  const { share } = manualShare();
  const heavy = bench(share);
  heavy.connection.received(pings(...Array.from({ length: 4 * TURN_UNITS }, () => 1)));
  const light = bench(share);
  light.connection.received(pings(1, 2, 3));
  t.is(light.recorder.events.length, 3);
  t.false(light.channel.paused);
  light.connection.received(pings(...Array.from({ length: 2 * IMMEDIATE_UNITS }, () => 4)));
  t.is(light.recorder.events.length, 3 + IMMEDIATE_UNITS, 'only a small allowance is handled immediately');
});

test('a connection runs fewer requests per event-loop iteration when its replies are large', (t) => {
  const { share } = manualShare();
  const { connection, recorder } = bench(share);
  recorder.onFrame = () => pong(connection, 256 * (TURN_UNITS / 4));
  connection.received(pings(1, 2, 3, 4, 5));
  t.is(recorder.events.length, 4);
});

test('a throttled connection with a full output buffer runs no request until the buffer drains', (t) => {
  const { share, endTurn } = manualShare();
  const { connection, channel, manual, recorder } = bench(share);
  channel.holds = true;
  connection.received(pings(...Array.from({ length: TURN_UNITS + 2 }, () => 1)));
  pong(connection, QUEUE_PAUSE_BYTES + 1);
  manual.end();
  endTurn();
  t.is(recorder.events.length, TURN_UNITS);
  t.is(share.waiting, 0);
  channel.drain();
  t.is(recorder.events.length, TURN_UNITS + 2);
  t.false(channel.paused);
});

test('a throttled connection leaves the scheduling queue when it closes', (t) => {
  const { share, endTurn } = manualShare();
  const { connection, recorder } = bench(share);
  connection.received(pings(...Array.from({ length: TURN_UNITS + 2 }, () => 1)));
  connection.ended(null);
  endTurn();
  t.is(share.waiting, 0);
  t.is(recorder.events.length, TURN_UNITS + 1, 'its end');
});

test('a throttled connection is queued only once, even if its socket delivers data synchronously on resume', (t) => {
  const { share, endTurn } = manualShare();
  const { connection, channel, recorder } = bench(share);
  const held = Array.from({ length: 20 }, () => pings(...Array.from({ length: 2 * TURN_UNITS }, () => 1)));
  channel.resume = () => {
    channel.paused = false;
    while (!channel.paused && held.length > 0) connection.received(held.shift() as Uint8Array);
  };
  connection.received(held.shift() as Uint8Array);
  let most = 0;
  for (let turn = 0; turn < 100; turn += 1) {
    endTurn();
    most = Math.max(most, share.waiting);
  }
  t.is(most, 1);
  t.is(recorder.events.length, 20 * 2 * TURN_UNITS);
});

test('an aborted connection sends an error instead of its unsent replies, and then closes', async (t) => {
  const { connection, channel, manual } = bench();
  pong(connection, 10);
  connection.abort('the node stalled');
  manual.end();
  await turnOfLoop();
  const [only, ...others] = decodeChunks([channel.sent]);
  t.like(only, { opcode: 'FAIL', messageId: 0 });
  t.like(decodeFail(only?.body as Uint8Array), { code: 'KV_UNREACHABLE', message: 'the node stalled' });
  t.deepEqual(others, []);
  t.true(channel.ended);
});

test('an aborted connection closes immediately if it is sending a large value', (t) => {
  const { connection, channel } = bench();
  connection.sendLarge(7, { value: new Uint8Array(1 << 20), isStored: () => true }, 1, 1, 0);
  connection.abort('the node stalled');
  t.true(channel.destroyed);
});

const LONG_BODY = Buffer.alloc(1024 * 1024);

test('only a transaction may exceed the frame limit, wherever its header is split', (t) => {
  for (let split = 0; split <= 12; split += 1)
    for (const [bytes, event] of [
      [frame('ATOM', 1, LONG_BODY), 'ATOM 1'],
      [frame('PUTK', 1, LONG_BODY), `length ${LONG_BODY.length + 8}`],
      [frame('ATOM', 1, LONG_BODY, TRANSACTION_FRAME_LENGTH_MAX + 1), `length ${TRANSACTION_FRAME_LENGTH_MAX + 1}`],
    ] as const) {
      const { connection, recorder } = bench();
      connection.decoder.acceptsLongFrames = true;
      connection.received(bytes.subarray(0, split));
      connection.received(bytes.subarray(split));
      t.deepEqual(recorder.events, [event]);
    }
});

test('connections with incomplete large frames continue a few per turn, while a small request is served', (t) => {
  const { share, endTurn } = manualShare();
  const bytes = frame('ATOM', 1, Buffer.alloc(TURN_BUFFERED_BYTES));
  const senders = Array.from({ length: 2 * TURN_SENDERS }, () => bench(share));
  for (const { connection } of senders) {
    connection.decoder.lengthMax = bytes.length;
    connection.received(bytes.subarray(0, -1));
    connection.received(bytes.subarray(-1));
  }
  const small = bench(share);
  small.connection.received(pings(1));
  t.deepEqual(small.recorder.events, ['PING 1']);
  for (const count of [0, TURN_SENDERS, 2 * TURN_SENDERS]) {
    t.is(senders.flatMap(({ recorder }) => recorder.events).length, count);
    endTurn();
  }
  t.false(senders.some(({ connection }) => connection.paused));
});
