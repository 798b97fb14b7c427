/** Every key has one string in the dashboard, and keeps its bytes in URLs. */
import test from 'ava';
import { Parameters } from '../../../src/http/parameters.ts';
import { bytesToText, decodeUtf8, keyOf, percentDecode, textToBytes } from '../../../src/ui/shared/bytes.ts';
import { parseQuery, withQuery } from '../../../src/ui/shared/query.ts';
import fc from '../../helpers/fast-check.ts';

/** Mixes valid characters with arbitrary bytes, a byte order mark, an encoded surrogate and an overlong sequence. */
const keys = fc
  .array(
    fc.oneof(
      fc.uint8Array({ maxLength: 4 }),
      fc.string({ unit: 'binary', maxLength: 3 }).map((text) => Buffer.from(text)),
      fc.constantFrom('efbbbf', 'edb280', 'c080', 'f09f9280', '2b20252623').map((hex) => Buffer.from(hex, 'hex')),
    ),
  )
  .map((parts) => Buffer.concat(parts));

test('a binary key is unchanged after conversion to text and back', async (t) => {
  await fc.assert(
    fc.property(keys, (bytes) => {
      t.deepEqual(Buffer.from(textToBytes(bytesToText(bytes))), bytes);
      t.is(keyOf({ key64: bytes.toString('base64') }), bytesToText(bytes));
    }),
  );
});

test('converting a partly invalid UTF-8 key to text preserves its valid characters', (t) => {
  const bytes = Buffer.concat([Buffer.from('é'), Buffer.of(0xe2), Buffer.from('💀')]);
  t.is(bytesToText(bytes), 'é\udce2💀');
  t.is(decodeUtf8(bytes), null);
  t.is(keyOf({ key: 'plain' }), 'plain');
});

test('the node and the dashboard both decode a URL query string to the original key', async (t) => {
  await fc.assert(
    fc.property(keys, (bytes) => {
      const key = bytesToText(bytes);
      const url = new URL(withQuery('kv', { key }), 'http://localhost/');
      t.deepEqual(new Parameters(url.search.slice(1), ['key']).bytes('key'), bytes);
      t.deepEqual(parseQuery(`kv${url.search}`), { path: 'kv', query: new Map([['key', key]]) });
    }),
  );
});

test('withQuery() omits false and undefined URL parameters, and writes true as a name without a value', (t) => {
  t.is(withQuery('kv', { a: undefined, b: false }), 'kv');
  t.is(withQuery('kv', { key: 'a b/c', limit: 0, prefix: '', strict: true }), 'kv?key=a%20b/c&limit=0&prefix=&strict');
});

test('the dashboard tolerates invalid percent-encoding in a hand-typed URL', (t) => {
  t.is(percentDecode('100%+é%zz%c3%A9%4'), '100%+é%zzé%4');
  t.deepEqual(Object.fromEntries(parseQuery('keys?new&key=a=b?c').query), { new: '', key: 'a=b?c' });
});
