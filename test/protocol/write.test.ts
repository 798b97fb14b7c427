/** Tests the layout of a write request, which docs/internals/protocol.md specifies. */
import test from 'ava';
import { readU16, readU32, readU48 } from '../../src/base/bytes.ts';
import { KEY_BYTES_MAX } from '../../src/protocol/limits.ts';
import * as op from '../../src/protocol/opcode.ts';
import type { OperationRow } from '../../src/protocol/operation-row.ts';
import { operationOf } from '../../src/protocol/operations.ts';
import * as write from '../../src/protocol/write.ts';
import { fenceEpoch, fenceLength, fenceOperation, fenceTail } from '../../src/protocol/write.ts';
import * as bodies from '../helpers/bodies.ts';
import { decodeOne } from '../helpers/decode.ts';
import { encoded } from '../helpers/encode.ts';
import fc from '../helpers/fast-check.ts';

type Head = Omit<write.Write, 'opcode' | 'messageId'> & { timeLeftMs: number; lowestUnanswered: number };

const u32 = fc.integer({ min: 0, max: 2 ** 32 - 1 });
const u48 = fc.integer({ min: 0, max: write.WAIT_FOREVER });
const anyKey = fc.uint8Array({ minLength: 1, maxLength: 300 });

const anyHead: fc.Arbitrary<Head> = fc.record({
  timeLeftMs: u32,
  attachEpoch: u32,
  attachOperation: u32,
  sequence: u32,
  lowestUnanswered: u32,
  flags: fc.integer({ min: 0, max: 255 }),
  span: u48,
  epoch: u32,
  operation: u32,
});

const opcodesOfWrites = fc.constantFrom(op.PUTK, op.CASK, op.DELK, op.INCR, op.TTLK, op.LCKK, op.ULKK, op.CNCL);

function revision(epoch: number, operation: number): bigint {
  return (BigInt(epoch) << 32n) | BigInt(operation >>> 0);
}

function writeFrame(opcode: number, head: Head, key: Uint8Array, payload: Uint8Array): Uint8Array {
  return encoded((writer) => {
    write.beginWrite(
      writer,
      { ...head, opcode, messageId: 77 },
      head.timeLeftMs,
      head.lowestUnanswered,
      key,
      key.length,
    );
    writer.bytes(payload, 0, payload.length);
    writer.end();
  });
}

test('a write request is encoded as docs/internals/protocol.md specifies', async (t) => {
  await fc.assert(
    fc.property(opcodesOfWrites, anyHead, anyKey, fc.uint8Array({ maxLength: 300 }), (opcode, head, key, payload) => {
      const expected = bodies.write({
        ...head,
        attachment: revision(head.attachEpoch, head.attachOperation),
        revision: revision(head.epoch, head.operation),
        key,
        payload,
      });
      const frame = bodies.frame(op.opcodeName(opcode), 77, expected);
      t.is(Buffer.compare(writeFrame(opcode, head, key, payload), frame), 0);
    }),
  );
});

test("the codec's offsets locate every field of a write request", async (t) => {
  await fc.assert(
    fc.property(anyHead, anyKey, fc.uint8Array({ maxLength: 300 }), (head, key, payload) => {
      const { body } = decodeOne(writeFrame(op.PUTK, head, key, payload));
      t.deepEqual(readHead(body), head);
      const keyEnd = write.WRITE_KEY + readU16(body, write.WRITE_KEY_LENGTH);
      t.deepEqual(body.slice(write.WRITE_KEY, keyEnd), key);
      t.deepEqual(body.slice(keyEnd), payload);
    }),
  );
});

function readHead(body: Uint8Array): Head {
  return {
    timeLeftMs: readU32(body, 0),
    attachEpoch: readU32(body, write.WRITE_ATTACH_EPOCH),
    attachOperation: readU32(body, write.WRITE_ATTACH_OPERATION),
    sequence: readU32(body, write.WRITE_SEQUENCE),
    lowestUnanswered: readU32(body, write.WRITE_LOWEST_UNANSWERED),
    flags: body[write.WRITE_FLAGS] as number,
    span: readU48(body, write.WRITE_SPAN),
    epoch: readU32(body, write.WRITE_EPOCH),
    operation: readU32(body, write.WRITE_OPERATION),
  };
}

test('a write request can carry a key of the maximum length', (t) => {
  const key = new Uint8Array(KEY_BYTES_MAX).fill(0xff);
  const head = readHead(new Uint8Array(write.WRITE_KEY));
  const { body } = decodeOne(writeFrame(op.DELK, head, key, new Uint8Array(0)));
  t.is(readU16(body, write.WRITE_KEY_LENGTH), KEY_BYTES_MAX);
  t.is(body.length, write.WRITE_KEY + KEY_BYTES_MAX);
});

test('L9: a fencing token and lock key appended to a write request decode correctly whatever bytes precede them', async (t) => {
  const any = fc.property(
    fc.uint8Array({ maxLength: 40 }),
    fc.uint8Array({ maxLength: 300 }),
    fc.bigInt({ min: 0n, max: 2n ** 63n - 1n }),
    (before, lockKey, token) => {
      const bytes = Buffer.concat([before, lockKey, fenceTail(token, lockKey.length)]);
      t.deepEqual(
        bytes.subarray(before.length),
        bodies.fence(token, lockKey),
        'the layout matches docs/internals/protocol.md',
      );
      t.is(fenceLength(bytes, before.length, bytes.length), bytes.length - before.length);
      const read = (BigInt(fenceEpoch(bytes, bytes.length)) << 32n) | BigInt(fenceOperation(bytes, bytes.length) >>> 0);
      t.is(read, token);
    },
  );
  await t.notThrowsAsync(() => fc.assert(any));
});

test('L9: fenceLength() returns -1 if the fencing data of a write is truncated', (t) => {
  const whole = bodies.fence(7n, 'lock');
  for (let from = 1; from <= whole.length; from += 1) t.is(fenceLength(whole, from, whole.length), -1);
  t.is(fenceLength(whole, 0, whole.length), whole.length);
});

test('L9: a group fence is malformed unless it consists of one or more complete locks', (t) => {
  const excessOf = (locks: Uint8Array, flags = write.GROUP_FENCE_FLAGS): number => {
    const bytes = Buffer.concat([Buffer.alloc(write.WRITE_KEY), Buffer.from('kvalue'), bodies.fence(0n, locks)]);
    bytes.writeUInt16BE(1, write.WRITE_KEY_LENGTH);
    bytes[write.WRITE_FLAGS] = flags;
    return write.payloadExcess(operationOf(op.PUTK) as OperationRow, bytes, 0, bytes.length);
  };
  const first = bodies.fence(7n, 'lock');
  const locks = Buffer.concat([first, bodies.fence(8n, '')]);
  for (let cut = 0; cut <= locks.length; cut += 1)
    t.is(excessOf(locks.subarray(cut)), cut === 0 || cut === first.length ? 'value'.length : -1);
  t.is(excessOf(locks, write.WriteFlag.group), -1);
});
