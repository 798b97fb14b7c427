import test from 'ava';
import { codes, type DeadlockStep } from '../../src/errors.ts';
import type { ReportedLock } from '../../src/lock/messages.ts';
import { decodeReport, decodeVictim, encodeReport, encodeVictim } from '../../src/protocol/deadlock-codec.ts';
import { decodeCycle, describeCycle, encodeCycle, failText, toDisplayText } from '../../src/protocol/deadlock-cycle.ts';
import { decodeFail } from '../../src/protocol/login.ts';
import { DLKP, DLKV } from '../../src/protocol/opcode.ts';
import { decodeOne } from '../helpers/decode.ts';
import { encoded } from '../helpers/encode.ts';
import fc from '../helpers/fast-check.ts';

const session = '0123456789abcdef'.repeat(2);
const locks: readonly ReportedLock[] = [
  {
    partition: 7,
    key: 'k',
    grants: [{ epoch: 1_750_000_001, operation: 5, mode: 3, session, flow: 1 }],
    waits: [
      {
        epoch: 1,
        operation: 2,
        sequence: -3,
        mode: 5,
        converts: { epoch: 1, operation: 5 },
        session,
        flow: 1,
        waitsMs: 9,
        name: 'ü',
      },
      {
        epoch: 1,
        operation: 2,
        sequence: 4,
        mode: 0,
        converts: null,
        session: '0'.repeat(32),
        flow: 0,
        waitsMs: 0,
        name: '',
      },
    ],
  },
  { partition: 0, key: '', grants: [], waits: [] },
];
const step: DeadlockStep = { session, name: 'c', flow: 1, key: 'k', mode: 'exclusive', waitsMs: 1500, isBehind: false };

function reportBody(): Uint8Array {
  return decodeOne(
    encoded((writer) => {
      writer.begin(DLKP, 1);
      encodeReport(writer, locks);
      writer.end();
    }),
  ).body;
}

function condemnedBody(): Uint8Array {
  return decodeOne(
    encoded((writer) => {
      writer.begin(DLKV, 1);
      encodeVictim(writer, { partition: 7, epoch: 1, operation: 2, sequence: -3, cycle: [step] });
      writer.end();
    }),
  ).body;
}

test('a lock report for deadlock detection survives an encode/decode round trip', (t) => {
  const body = reportBody();
  t.deepEqual(decodeReport(body, 0, body.length), [...locks]);
  t.deepEqual(decodeReport(body, 0, 0), []);
});

test('a lock report for deadlock detection is rejected if it is truncated or has a trailing byte', (t) => {
  const body = reportBody();
  const ends = [body.length - 7]; // This offset is the boundary between the two locks.
  for (let end = 1; end < body.length; end += 1) {
    const report = decodeReport(body, 0, end);
    if (ends.includes(end)) t.is(report?.length, 1);
    else t.is(report, null, String(end));
  }
  t.is(decodeReport(new Uint8Array([...body, 0]), 0, body.length + 1), null);
});

test('a lock report for deadlock detection is rejected if a record count exceeds what the message can hold', (t) => {
  const body = new Uint8Array([0, 1, 0, 0xff, 0xff, 0xff, 0xff, 0, 0, 0]);
  t.is(decodeReport(body, 0, body.length), null);
});

test('a lock report for deadlock detection is rejected if it has an unknown lock mode or a non-UTF-8 key', (t) => {
  const modes = reportBody();
  modes[2 + 2 + 4 + 8] = 6;
  t.is(decodeReport(modes, 0, modes.length), null);
  const keys = reportBody();
  keys[3] = 0xff;
  t.is(decodeReport(keys, 0, keys.length), null);
});

test('the deadlock decoders never throw on randomly corrupted frames', async (t) => {
  const bodies = [reportBody(), condemnedBody()];
  await fc.assert(
    fc.property(
      fc.constantFrom(...bodies),
      fc.array(fc.tuple(fc.nat(400), fc.nat(255)), { maxLength: 6 }),
      (body, changes) => {
        const hostile = body.slice();
        for (const [at, value] of changes) hostile[at % hostile.length] = value;
        decodeReport(hostile, 0, hostile.length);
        decodeVictim(hostile, 0, hostile.length);
        return true;
      },
    ),
    { numRuns: 3000 },
  );
  t.pass();
});

test('the message that aborts a deadlocked request survives a round trip, and is rejected if truncated', (t) => {
  const body = condemnedBody();
  t.deepEqual(decodeVictim(body, 0, body.length), {
    partition: 7,
    epoch: 1,
    operation: 2,
    sequence: -3,
    cycle: [step],
  });
  t.is(decodeVictim(body, 0, 14), null);
  t.is(decodeVictim(body, 0, 9), null);
});

test('a KV_DEADLOCK error carries the cycle both in its message and as structured data', (t) => {
  const body = new Uint8Array([0, codes.KV_DEADLOCK.wire, ...Buffer.from(failText([step, step]))]);
  const error = decodeFail(body);
  t.deepEqual([error.code, error.message], ['KV_DEADLOCK', describeCycle([step, step])]);
  t.deepEqual(error.cycle, [step, step]);
});

test('a KV_DEADLOCK error with a malformed cycle decodes to its message only', (t) => {
  for (const rest of [
    '',
    '{',
    '[]',
    '[1]',
    '[null]',
    '[{}]',
    JSON.stringify(Array(17).fill(step)),
    'x'.repeat(70_000),
  ]) {
    const body = new Uint8Array([0, codes.KV_DEADLOCK.wire, ...Buffer.from(`words\0${rest}`)]);
    const { message, cycle } = decodeFail(body);
    t.deepEqual([message, cycle], ['words', undefined]);
  }
  t.is(decodeFail(new Uint8Array([0, codes.KV_DEADLOCK.wire, 65])).cycle, undefined);
});

test("a deadlock's description truncates long cycles and keys, and replaces control characters", (t) => {
  const long = Array.from({ length: 40 }, () => step);
  t.is(decodeCycle(encodeCycle(long))?.length, 16);
  t.is(toDisplayText('a'.repeat(101)), `${'a'.repeat(99)}…`);
  t.is(toDisplayText('a\n\u001b[2Jb'), 'a\ufffd\ufffd[2Jb');
  const { isWellFormed } = String.prototype as unknown as { isWellFormed(this: string): boolean };
  t.true(isWellFormed.call(toDisplayText(`${'a'.repeat(98)}😀😀`)));
});
