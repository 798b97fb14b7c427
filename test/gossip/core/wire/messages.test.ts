import test from 'ava';
import { STATES } from '../../../../src/gossip/core/members/member.ts';
import { concatBytes, decode, encode, type Layout } from '../../../../src/gossip/core/wire/fields.ts';
import * as wire from '../../../../src/gossip/core/wire/messages.ts';
import fc from '../../../helpers/fast-check.ts';

const RUNS = { seed: 20, numRuns: 200 };
const plain = { noNullPrototype: true };
const upTo = (bits: number) => fc.bigInt(0n, 2n ** BigInt(bits) - 1n).map(Number);
const text = fc.oneof(fc.string({ unit: 'binary', maxLength: 16 }), fc.constantFrom('\ufeffkey', '\0vote', 'plain'));

const entries = fc.record(
  {
    key: text,
    timeMs: upTo(48),
    counter: upTo(16),
    writer: upTo(53),
    number: upTo(48),
    origin: text,
    value: fc.option(fc.uint8Array()),
    beaten: fc.array(fc.record({ writer: upTo(53), number: upTo(48) }, plain), { maxLength: 8 }),
    ageMs: upTo(32),
  },
  plain,
);
const records = fc.record(
  {
    id: upTo(53),
    refutation: upTo(48),
    state: fc.constantFrom(...STATES),
    accusers: fc.array(upTo(53), { maxLength: 3 }),
    ageMs: upTo(32),
    startedMs: upTo(48),
    name: text,
    addresses: fc.array(text, { maxLength: 4 }),
  },
  plain,
);
const messages = fc.oneof(
  entries.map((entry): wire.Message => ({ kind: 'entry', entry })),
  records.map((record): wire.Message => ({ kind: 'member', record })),
  fc.array(records, { maxLength: 2 }).map((both): wire.Message => ({ kind: 'ping', sequence: 7, records: both })),
);

test('several messages in one datagram decode to the messages that were encoded', async (t) => {
  for (const all of await fc.sample(fc.array(messages), RUNS)) {
    t.deepEqual(wire.readMessages(concatBytes(all.map((message) => encode(wire.MESSAGE, message)))), all);
  }
});

test('decode rejects a truncated message', async (t) => {
  for (const [message, cut] of await fc.sample(fc.tuple(messages, fc.nat()), RUNS)) {
    const bytes = encode(wire.MESSAGE, message);
    t.is(decode(wire.MESSAGE, bytes.subarray(0, cut % bytes.length)), null);
  }
});

test('a corrupted message is either rejected or decoded to a message that re-encodes to the same bytes', async (t) => {
  let refused = 0;
  for (const [message, at, byte] of await fc.sample(fc.tuple(messages, fc.nat(), fc.nat(255)), RUNS)) {
    const bytes = encode(wire.MESSAGE, message);
    bytes[at % bytes.length] = byte;
    const read = decode(wire.MESSAGE, bytes);
    if (read === null) refused += 1;
    else t.deepEqual(encode(wire.MESSAGE, read), bytes);
  }
  t.true(refused > 0 && refused < RUNS.numRuns);
});

test('decode rejects a list whose declared length exceeds the received bytes', (t) => {
  t.is(decode(wire.BATCH, Uint8Array.of(255, 255, 255, 255, 1)), null);
});

test('messages encode to the fixed bytes of wire format version 1', (t) => {
  const is = <T>(layout: Layout<T>, value: NoInfer<T>, hex: string): boolean =>
    t.is(Buffer.from(encode(layout, value)).toString('hex'), hex.replaceAll(' ', ''));
  const u48 = (digit: number): string => `${digit}`.padStart(12, '0');
  const u53 = (digit: number): string => `00${u48(digit)}`;
  const write = { key: 'k', timeMs: 1, counter: 2, writer: 3, number: 4 };
  const writeHex = `0001 6b ${u48(1)} 0002 ${u53(3)} ${u48(4)}`;
  const entry = { ...write, origin: 'o', value: Uint8Array.of(9), ageMs: 5, beaten: [{ writer: 6, number: 7 }] };
  const entryHex = `${writeHex} 01 6f 01 00000001 09 00000005 01 ${u53(6)} ${u48(7)}`;
  const record = {
    id: 1,
    refutation: 2,
    state: 'suspect',
    accusers: [3],
    ageMs: 4,
    startedMs: 5,
    name: 'n',
    addresses: ['a'],
  } as const;
  const recordHex = `${u53(1)} ${u48(2)} 01 01 ${u53(3)} 00000004 ${u48(5)} 01 6e 01 01 61`;
  const sums = { records: [], mapSum: 3, memberSum: 4 };
  is(wire.MESSAGE, { kind: 'ping', sequence: 1, records: [record] }, `00 ${u48(1)} 01 ${recordHex}`);
  is(wire.MESSAGE, { kind: 'ack', sequence: 1, timeMs: 2, ...sums }, `01 ${u48(1)} 00 ${u48(2)} ${u48(3)} ${u48(4)}`);
  is(wire.MESSAGE, { kind: 'pingFor', sequence: 1, target: 2 }, `02 ${u48(1)} ${u53(2)}`);
  is(wire.MESSAGE, { kind: 'pinged', sequence: 1, isAlive: true }, `03 ${u48(1)} 01`);
  is(wire.MESSAGE, { kind: 'member', record }, `04 ${recordHex}`);
  is(wire.MESSAGE, { kind: 'entry', entry }, `05 ${entryHex}`);
  is(wire.MESSAGE, { kind: 'notice', write }, `06 ${writeHex}`);
  is(wire.PURPOSE, 'exchange', '01');
  is(wire.REQUEST, { kind: 'read', key: 'k' }, '01 0001 6b');
  is(wire.REQUEST, { kind: 'write', entry }, `02 ${entryHex}`);
  is(wire.REPLY, { kind: 'found', entry: null, isSynced: true }, '01 00 01');
  is(wire.REPLY, { kind: 'written', outcome: 'gone', later: null }, '02 01 00');
  is(wire.CLOCK, { timeMs: 1, upMs: 2, isSettled: true }, `${u48(1)} ${u48(2)} 01`);
  is(
    wire.MEETING,
    { ...sums, calledAt: 'a', vectorSum: 5, isSynced: true, isBusy: false },
    `00 01 01 61 ${u48(3)} ${u48(4)} ${u48(5)} 01 00`,
  );
  is(wire.MEMBERS, [record], `0001 ${recordHex}`);
  is(wire.DIGESTS, [{ writer: 1, upTo: 2, lastMs: 3, sum: 4 }], `00000001 ${u53(1)} ${u48(2)} ${u48(3)} ${u48(4)}`);
  is(wire.BATCH, { entries: [entry], isLast: true }, `00000001 ${entryHex} 01`);
  is(wire.WRITERS, [1], `00000001 ${u53(1)}`);
  is(wire.HASHES, [1], `00000001 ${u48(1)}`);
});
