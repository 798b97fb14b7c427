import test from 'ava';
import { FrameWriter } from '../../src/protocol/frame-writer.ts';
import { PING, PONG } from '../../src/protocol/opcode.ts';
import { frame } from '../helpers/bodies.ts';
import { decodeChunks } from '../helpers/decode.ts';
import { FakeChannel } from '../helpers/fake-channel.ts';
import fc from '../helpers/fast-check.ts';
import { ManualTurn } from '../helpers/manual-turn.ts';

/** The writer releases a buffer above this size after sending it. */
const KEPT_BYTES_MAX = 1024 * 1024;

interface Bench {
  readonly writer: FrameWriter;
  readonly channel: FakeChannel;
  readonly manual: ManualTurn;
}

/** A writer that flushes to a fake channel at the end of each turn. */
function bench(): Bench {
  const manual = new ManualTurn();
  const channel = new FakeChannel();
  const writer: FrameWriter = new FrameWriter(manual.turn, { flush: () => writer.flush(channel) });
  channel.handler = {
    drained: () => {
      writer.drained(channel);
      writer.flush(channel);
    },
  };
  return { writer, channel, manual };
}

function ping(writer: FrameWriter, messageId: number, body: Uint8Array = new Uint8Array(0)): void {
  writer.begin(PING, messageId);
  writer.bytes(body, 0, body.length);
  writer.end();
}

test('the writer encodes the length, opcode, message ID and fields of a frame in big-endian order', (t) => {
  const { writer, channel, manual } = bench();
  writer.begin(PING, 0xfffefdfc);
  writer.u8(0x01);
  writer.u16(0x0203);
  writer.u32(0xf4f5f6f7);
  writer.u48(0x08090a0b0c0d);
  writer.bytes(Uint8Array.of(9, 8, 7, 6), 1, 3);
  writer.end();
  manual.end();
  const body = '01' + '0203' + 'f4f5f6f7' + '08090a0b0c0d' + '0807';
  t.is(Buffer.from(channel.sent).toString('hex'), `00000017${Buffer.from('PING').toString('hex')}fffefdfc${body}`);
});

test('all frames written in one event loop iteration are sent in a single socket write', (t) => {
  const { writer, channel, manual } = bench();
  for (let id = 1; id <= 100; id += 1) ping(writer, id);
  t.is(channel.writes, 0);
  t.is(writer.queuedBytes, 1200);
  manual.end();
  t.is(channel.writes, 1);
  t.is(writer.queuedBytes, 0);
  t.deepEqual(
    decodeChunks([channel.sent]).map(({ messageId }) => messageId),
    Array.from({ length: 100 }, (_, index) => index + 1),
  );
});

test('a frame that is started and then abandoned leaves no bytes in the output', (t) => {
  const { writer, channel, manual } = bench();
  ping(writer, 1);
  writer.begin(PONG, 2);
  writer.u32(5);
  t.is(writer.frameBytes, 16);
  writer.abandon();
  ping(writer, 3);
  manual.end();
  t.deepEqual(channel.sent, new Uint8Array(Buffer.concat([frame('PING', 1), frame('PING', 3)])));
});

test('nothing is sent if the only frame of an event loop iteration is abandoned', (t) => {
  const { writer, channel, manual } = bench();
  writer.begin(PONG, 2);
  writer.abandon();
  manual.end();
  t.is(channel.writes, 0);
  ping(writer, 3);
  manual.end();
  t.is(channel.writes, 1);
});

test('while one buffer is being sent, the writer collects new frames in a second buffer', (t) => {
  const { writer, channel, manual } = bench();
  channel.holds = true;
  ping(writer, 1, new Uint8Array(50).fill(1));
  manual.end();
  t.true(writer.sending);
  ping(writer, 2, new Uint8Array(50).fill(2));
  manual.end();
  ping(writer, 3, new Uint8Array(50).fill(3));
  t.is(channel.writes, 1, 'the second write waits until the first has completed');
  t.is(writer.queuedBytes, 3 * 62);
  channel.holds = false;
  channel.drain();
  t.false(writer.sending);
  t.is(writer.queuedBytes, 0);
  const sent = decodeChunks([channel.sent]);
  t.deepEqual(
    sent.map(({ messageId, body }) => [messageId, body[49]]),
    [
      [1, 1],
      [2, 2],
      [3, 3],
    ],
  );
});

test('the writer alternates between two buffers and never allocates a third', (t) => {
  const { writer, channel, manual } = bench();
  const buffers = new Set<Uint8Array>();
  channel.holds = true;
  for (let id = 1; id <= 20; id += 1) {
    ping(writer, id);
    buffers.add(writer.buffer);
    manual.end();
    if (id % 2 === 0) channel.drain();
  }
  channel.holds = false;
  channel.drain();
  channel.drain();
  t.is(buffers.size, 2);
  t.is(decodeChunks([channel.sent]).length, 20);
});

for (const holds of [false, true]) {
  test(`the writer frees a buffer that grew for a large frame after ${holds ? 'a delayed' : 'an immediate'} socket write`, (t) => {
    const { writer, channel, manual } = bench();
    channel.holds = holds;
    ping(writer, 1, new Uint8Array(2 * KEPT_BYTES_MAX).fill(5));
    t.true(writer.buffer.length > KEPT_BYTES_MAX);
    manual.end();
    channel.drainBytes(Number.POSITIVE_INFINITY);
    for (let id = 2; id <= 3; id += 1) {
      ping(writer, id);
      t.true(writer.buffer.length <= KEPT_BYTES_MAX);
      manual.end();
      channel.drainBytes(Number.POSITIVE_INFINITY);
    }
    const [large] = decodeChunks([channel.sent]);
    t.is(large?.body.length, 2 * KEPT_BYTES_MAX);
    t.true(large?.body.every((byte) => byte === 5));
  });
}

test('frames of random sizes are sent intact and in order under random backpressure', async (t) => {
  const size = fc.oneof({ weight: 9, arbitrary: fc.nat(200) }, { weight: 1, arbitrary: fc.nat(70_000) });
  const step = fc.record({ size, endTurn: fc.boolean(), holds: fc.boolean(), drain: fc.boolean() });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
      const { writer, channel, manual } = bench();
      steps.forEach((one, index) => {
        channel.holds = one.holds;
        ping(writer, index, new Uint8Array(one.size).fill(index));
        if (one.endTurn) manual.end();
        if (one.drain) channel.drain();
      });
      channel.holds = false;
      manual.end();
      channel.drain();
      const frames = decodeChunks([channel.sent]);
      t.deepEqual(
        frames.map(({ messageId, body }) => [messageId, body.length, body.every((byte) => byte === messageId)]),
        steps.map((one, index) => [index, one.size, true]),
      );
    }),
  );
});

test('a very large buffer is written in slices, each after the previous one has drained', (t) => {
  const { writer, channel, manual } = bench();
  channel.holds = true;
  const bytes = new Uint8Array(1024 * 1024).map((_, index) => index % 251);
  writer.begin(PONG, 1);
  writer.bytes(bytes, 0, bytes.length);
  writer.end();
  manual.end();
  const left: number[] = [];
  for (let times = 0; writer.sending && times < 10; times += 1) {
    left.push(writer.queuedBytes);
    channel.drain();
  }
  t.is(channel.writes, 5);
  t.deepEqual(
    left,
    [...left].sort((a, b) => b - a),
  );
  t.is(new Set(left).size, left.length, 'queuedBytes changes after every slice');
  t.is(writer.queuedBytes, 0);
  t.deepEqual(decodeChunks([channel.sent])[0]?.body, bytes);
});
