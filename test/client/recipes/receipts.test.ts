/** C27: the form of a rate limiter's receipts, and the keys of its reservations. */
import test from 'ava';
import { hashSlot } from '../../../src/base/hash-slot.ts';
import { bucketKey, counterKey, isOwnRecord } from '../../../src/client/input/recipe-names.ts';
import { formatReceipt, parseReceipt, receiptKey, roundKey } from '../../../src/client/recipes/receipts.ts';
import fc from '../../helpers/fast-check.ts';

const NONCE = '0123456789abcdef01234567';
const KEY = counterKey('api', 'ada');

function slotOf(key: string): number {
  return hashSlot(Buffer.from(key), 0, Buffer.byteLength(key));
}

test("the keys of a reservation are in the slot of the ID's key, and have the form of a recipe's state", async (t) => {
  const ids = fc.oneof(fc.string(), fc.constantFrom('\ud800', 'é😀', '{a}/%w'));
  const property = fc.property(fc.constantFrom('api', 'é/{tag}/x'), ids, (name, id) => {
    const key = bucketKey(name, id);
    for (const other of [roundKey(key), receiptKey(key, NONCE)])
      t.deepEqual(
        [
          slotOf(other),
          isOwnRecord({ key: other, keyBytes: Buffer.from(other) }, Buffer.from('1 2 3'), Buffer.byteLength(name)),
        ],
        [slotOf(key), true],
      );
    t.deepEqual(parseReceipt(`${name}/bucket/`, formatReceipt(key, NONCE)), { key, nonce: NONCE });
  });
  await fc.assert(property);
});

test('receipts and their keys retain their form, which other releases rely on', (t) => {
  t.deepEqual(
    [formatReceipt(KEY, NONCE), receiptKey(KEY, NONCE), roundKey(KEY)],
    ['0123456789abcdef012345675a31YWRh', 'api/rate/ada%r0123456789abcdef012345674PG/.keep', 'api/rate/ada%w3oa/.keep'],
  );
});

test('a receipt is rejected if it has a wrong or missing character, or is for another limiter', (t) => {
  const receipt = formatReceipt(KEY, NONCE);
  const rejection = { code: 'KV_USAGE', message: /receipt must be/ };
  for (const [at, sign] of [...receipt].entries())
    for (const typed of ['', sign === '1' ? '2' : '1'])
      t.throws(() => parseReceipt('api/rate/', receipt.slice(0, at) + typed + receipt.slice(at + 1)), rejection);
  for (const prefix of ['api/bucket/', 'apj/rate/']) t.throws(() => parseReceipt(prefix, receipt), rejection);
  for (const other of [null, undefined, '', 7]) t.throws(() => parseReceipt('api/rate/', other as string), rejection);
});
