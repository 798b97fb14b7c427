/** Tests that control plane frames survive a round trip and that malformed frames are rejected. */
import test, { type ExecutionContext } from 'ava';
import { ByteWriter } from '../../src/base/byte-writer.ts';
import { hexOf } from '../../src/base/bytes.ts';
import * as codec from '../../src/protocol/control-codec.ts';
import fc from '../helpers/fast-check.ts';

const hex = fc.uint8Array({ minLength: 8, maxLength: 8 }).map((bytes) => hexOf(bytes));
const u48 = fc.nat({ max: 2 ** 48 - 1 });
const text = fc.string({ unit: 'grapheme', maxLength: 40 });

const founder: fc.Arbitrary<codec.Founder> = fc.record({
  address: text,
  nodeId: u48,
  incarnation: hex,
  zone: text,
  role: fc.constantFrom('data', 'witness'),
  isVolatile: fc.boolean(),
  mayVote: fc.boolean(),
  isMinAsked: fc.boolean(),
  protocolVersion: fc.integer({ min: 1, max: 16 }),
});

const settings: fc.Arbitrary<codec.BootstrapSettings> = fc.record({
  clusterName: text,
  partitions: fc.nat(0xffff),
  replicas: fc.nat(255),
  min: fc.nat(255),
  maxLeaseMs: u48,
  onLoss: fc.constantFrom('stop', 'empty'),
  isOnLossAsked: fc.boolean(),
  isNew: fc.boolean(),
});

const set: fc.Arbitrary<codec.BootstrapSet> = fc.record({
  clusterId: hex,
  attempt: fc.nat(0xffff_ffff),
  foundedAtSeconds: u48,
  settings,
  founders: fc.array(founder, { maxLength: 6 }),
});

const answer: fc.Arbitrary<codec.BootstrapAnswer> = fc.record({ clusterId: hex, isPromised: fc.boolean(), why: text });

function bytesOf<T>(encode: (fields: codec.Fields, value: T) => void, value: T): Uint8Array {
  const writer = new ByteWriter();
  encode(writer, value);
  return writer.finish();
}

type Decode<T> = (bytes: Uint8Array, start: number, end: number) => T | null;

/**
 * Checks that values survive a round trip. Also checks that truncated input and trailing bytes are rejected, unless the
 * encoding ends with a text of any length.
 */
async function checkRoundTrip<T>(
  t: ExecutionContext,
  values: fc.Arbitrary<T>,
  encode: (fields: codec.Fields, value: T) => void,
  decode: Decode<T>,
  isOpenEnded = false,
): Promise<void> {
  const property = fc.property(values, (value) => {
    const bytes = bytesOf(encode, value);
    const framed = new Uint8Array([9, ...bytes, 9]);
    t.deepEqual(decode(framed, 1, bytes.length + 1), value);
    if (isOpenEnded) return;
    for (let end = 0; end < bytes.length; end += 1) t.is(decode(bytes, 0, end), null, `cut at ${end}`);
    t.is(decode(framed, 1, bytes.length + 2), null, 'a trailing byte is rejected');
  });
  await fc.assert(property, { numRuns: 60 });
}

test('the list of initial cluster members survives a round trip, and is rejected if its length is wrong', async (t) => {
  await checkRoundTrip(t, set, codec.encodeBootstrapSet, codec.decodeBootstrapSet);
});

test('the record of one initial cluster member survives a round trip, and is rejected if its length is wrong', async (t) => {
  await checkRoundTrip(t, founder, codec.encodeFounder, codec.decodeFounder);
});

test('a cluster ID survives a round trip, and is rejected if truncated or followed by extra bytes', async (t) => {
  await checkRoundTrip(t, hex, codec.encodeClusterId, codec.decodeClusterId);
});

test('a reply to a cluster bootstrap request survives an encode/decode round trip', async (t) => {
  await checkRoundTrip(t, answer, codec.encodeBootstrapAnswer, codec.decodeBootstrapAnswer, true);
});

test('the control plane decoders never throw on random bytes', async (t) => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 300 }), (bytes) => {
      for (const decode of [
        codec.decodeBootstrapSet,
        codec.decodeFounder,
        codec.decodeBootstrapAnswer,
        codec.decodeClusterId,
      ]) {
        t.notThrows(() => decode(bytes, 0, bytes.length));
      }
    }),
  );
});

test('a list of initial cluster members is rejected if its count exceeds what the message can hold', (t) => {
  const none: codec.BootstrapSet = {
    clusterId: '00'.repeat(8),
    attempt: 1,
    foundedAtSeconds: 1,
    settings: {
      clusterName: '',
      partitions: 1,
      replicas: 1,
      min: 1,
      maxLeaseMs: 1,
      onLoss: 'stop',
      isOnLossAsked: false,
      isNew: false,
    },
    founders: [],
  };
  const bytes = bytesOf(codec.encodeBootstrapSet, none);
  bytes.fill(0xff, bytes.length - 2);
  t.is(codec.decodeBootstrapSet(bytes), null);
});

test('a reply to a cluster bootstrap request is rejected if it contains invalid UTF-8', (t) => {
  const bytes = new Uint8Array(10);
  bytes[8] = 1;
  bytes[9] = 0xff;
  t.is(codec.decodeBootstrapAnswer(bytes, 0, bytes.length), null);
});

test('every Raft message type has its own opcode', (t) => {
  t.is(codec.raftOpcodes.size, 12);
  t.is(codec.raftTypes.size, 12);
  for (const [type, opcode] of codec.raftOpcodes) t.is(codec.raftTypes.get(opcode), type);
});
