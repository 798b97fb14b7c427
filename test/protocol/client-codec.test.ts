import test from 'ava';
import { readI32, readU16, readU32 } from '../../src/base/bytes.ts';
import { codes, type KeyvalError } from '../../src/errors.ts';
import * as codec from '../../src/protocol/client-codec.ts';
import { decodeFail } from '../../src/protocol/login.ts';
import * as op from '../../src/protocol/opcode.ts';
import * as bodies from '../helpers/bodies.ts';
import { decodeOne } from '../helpers/decode.ts';
import { encoded } from '../helpers/encode.ts';
import fc from '../helpers/fast-check.ts';

const u32 = fc.integer({ min: 0, max: 2 ** 32 - 1 });
const anyKey = fc.uint8Array({ minLength: 1, maxLength: 300 });

function revision(epoch: number, operation: number): bigint {
  return (BigInt(epoch) << 32n) | BigInt(operation >>> 0);
}

test('a get request (GETK) is encoded as docs/internals/protocol.md specifies', async (t) => {
  await fc.assert(
    fc.property(u32, u32, anyKey, fc.constantFrom(0, 16, 32, 48), (messageId, timeLeftMs, key, flags) => {
      const { length } = key;
      const frame = encoded((writer) => codec.writeGet(writer, op.GETK, messageId, timeLeftMs, flags, key, length));
      const expected = bodies.getk(key, timeLeftMs);
      expected[codec.READ_FLAGS] = flags;
      t.is(Buffer.compare(frame, bodies.frame('GETK', messageId, expected)), 0);
      const { body } = decodeOne(frame);
      t.is(readU32(body, 0), timeLeftMs);
      t.is(body[codec.READ_FLAGS], flags);
      t.is(readU16(body, codec.READ_KEY_LENGTH), key.length);
      t.deepEqual(body.slice(codec.READ_KEY), key);
    }),
  );
});

test('writeGet encodes only the given length of a reused key buffer', (t) => {
  const key = Buffer.from('key and what an earlier request left');
  const frame = encoded((writer) => codec.writeGet(writer, op.GETK, 1, 5, 0, key, 3));
  t.deepEqual(Buffer.from(frame), bodies.frame('GETK', 1, bodies.getk('key', 5)));
});

test('write replies (DONE) and lock grants (LKDK) survive an encode/decode round trip', async (t) => {
  await fc.assert(
    fc.property(fc.constantFrom(0, 1), u32, u32, (outcome, epoch, operation) => {
      const done = decodeOne(
        encoded((writer) => {
          codec.writeDone(writer, op.DONE, 3, outcome, epoch, operation);
          writer.end();
        }),
      ).body;
      t.is(done.length, codec.DONE_PAYLOAD);
      t.is(done[codec.DONE_OUTCOME], outcome);
      t.deepEqual([readU32(done, codec.DONE_EPOCH), readU32(done, codec.DONE_OPERATION)], [epoch, operation]);
      const locked = decodeOne(encoded((writer) => codec.writeLocked(writer, op.LKDK, 3, epoch, operation))).body;
      t.deepEqual([readU32(locked, codec.LOCKED_EPOCH), readU32(locked, codec.LOCKED_OPERATION)], [epoch, operation]);
      t.deepEqual(Buffer.from(locked), bodies.u64(revision(epoch, operation)));
    }),
  );
});

test('a FAIL frame preserves every error code and any message text', async (t) => {
  const anyCode = fc.constantFrom(...Object.entries(codes));
  await fc.assert(
    fc.property(anyCode, fc.string({ unit: 'binary' }), ([code, { wire, retryable, outcome }], text) => {
      const fail = decodeOne(encoded((writer) => codec.writeFail(writer, op.FAIL, 9, wire, text)));
      t.is(fail.messageId, 9);
      const error: KeyvalError = decodeFail(fail.body);
      t.deepEqual([error.code, error.retryable, error.outcome], [code as KeyvalError['code'], retryable, outcome]);
      t.is(error.message, text);
    }),
  );
});

test('a lock grant with the log position 2³¹ - 1 decodes to the same position whether the field is read as signed or unsigned', (t) => {
  const { body } = decodeOne(encoded((writer) => codec.writeLocked(writer, op.LKDK, 1, 1, 2 ** 31 - 1)));
  t.is(readI32(body, codec.LOCKED_OPERATION), readU32(body, codec.LOCKED_OPERATION));
});
