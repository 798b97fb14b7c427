import test from 'ava';
import {
  COLLECTION_BYTES_MAX,
  type CollectionType,
  type Element,
  encodeElements,
  HEADER_BYTES,
  headerOf,
  Packed,
  PackedError,
  pack,
  packedTypeOf,
  wrapString,
} from '../../src/base/packed.ts';
import fc from '../helpers/fast-check.ts';

const MARK = 'ff03f7546c3f846134ed1b4d';
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

function unpack(bytes: Uint8Array): Element[] {
  const packed = new Packed(packedTypeOf(bytes) as CollectionType, bytes);
  return Array.from({ length: packed.length }, (_, index) => packed.elementAt(index));
}

test.serial('Y1: the packed format is frozen', (t) => {
  const elements = [
    { member: 'b', value: '1', score: -0 },
    { member: 'a', value: '', score: 1.5 },
  ];
  t.is(hex(pack('hash', elements)), `${MARK}010101620131016100`);
  t.is(hex(pack('list', elements)), `${MARK}010201620161`);
  t.is(hex(pack('set', elements)), `${MARK}010301610162`);
  t.is(hex(pack('zset', elements)), `${MARK}0104016200000000000000000161000000000000f83f`);
  t.is(hex(Buffer.from(wrapString(Buffer.from(MARK, 'hex').toString('latin1')), 'latin1')), `${MARK}0100${MARK}`);
  for (const [length, prefix] of [
    [127, '7f'],
    [128, '8001'],
    [16_383, 'ff7f'],
    [16_384, '808001'],
  ] as const) {
    const list = [{ member: '\x80'.repeat(length) }];
    t.is(hex(pack('list', list)), `${MARK}0102${prefix}${'80'.repeat(length)}`);
    t.deepEqual(unpack(pack('list', list)), list);
  }
});

test.serial('Y4: decoding rejects every kind of forged value', (t) => {
  for (const [rest, message] of [
    ['', /format/],
    ['02020161', /format/],
    ['01050161', /format/],
    ['0102', /no elements/],
    ['01020261', /length/],
    ['0102810061', /length/],
    ['010280', /length/],
    ['0102ffffffff0f', /length/],
    ['01010161', /length/],
    ['010301620161', /order/],
    ['010301610161', /repeated/],
    ['0101016100016100', /repeated/],
    ['0104016100000000000000000161000000000000f83f', /repeated/],
    ['01040161000000000000f83f01620000000000000000', /order/],
    ['01040161000000000000f87f', /score/],
    ['010401610000000000000080', /score/],
    [`0102${'00'.repeat(COLLECTION_BYTES_MAX)}`, /exceeds/],
  ] as const)
    t.throws(() => unpack(Buffer.from(MARK + rest, 'hex')), { instanceOf: PackedError, message }, rest.slice(0, 50));
});

test.serial('Y4: a repetition of any field is found in a crowded hash table', (t) => {
  const fields = Array.from({ length: 1022 }, (_, at) => ({ member: `${at}`, value: '' }));
  t.deepEqual(unpack(pack('hash', fields)), fields);
  for (const field of fields)
    t.throws(() => unpack(encodeElements('hash', [...fields, field], headerOf('hash'))), { message: /repeated/ });
});

test.serial('Y2: a damaged value is either rejected or the canonical encoding of its elements', async (t) => {
  const text = fc.string({ unit: fc.constantFrom('\0', '\x01', 'a', '\xff'), maxLength: 3 });
  const elements = fc.array(fc.record({ member: text, value: text, score: fc.double({ noNaN: true }) }), {
    minLength: 1,
  });
  const damage = fc.array(fc.tuple(fc.nat(), fc.nat(2), fc.array(fc.nat(255), { maxLength: 2 })), { maxLength: 2 });
  const property = fc.property(fc.constantFrom('hash', 'list', 'set', 'zset'), elements, damage, (type, all, edits) => {
    const bytes = [...pack(type, all)];
    for (const [at, count, added] of edits) bytes.splice(HEADER_BYTES + (at % bytes.length), count, ...added);
    const value = Uint8Array.from(bytes);
    try {
      return hex(pack(type, unpack(value))) === hex(value);
    } catch (error) {
      return error instanceof PackedError && edits.length > 0;
    }
  });
  await t.notThrowsAsync(() => fc.assert(property, { numRuns: 2000 }));
});
