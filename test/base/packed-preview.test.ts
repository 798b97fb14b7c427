/** Tests the description of Redis collections that the dashboard and `keyval get` show. */
import test from 'ava';
import { headerOf, pack } from '../../src/base/packed.ts';
import { previewCollection } from '../../src/base/packed-preview.ts';

test('a preview has the columns of its type, and an ordinary value has no preview', (t) => {
  const elements = [
    { member: 'b', value: '', score: 0 },
    { member: 'a', value: 'v', score: -Infinity },
  ];
  const types = ['hash', 'list', 'set', 'zset'] as const;
  const texts = types.map((type) => previewCollection(pack(type, elements))?.rows.join(' '));
  t.deepEqual(texts, ['b, a,v', '0,b 1,a', 'a b', '-inf,a 0,b']);
  for (const text of ['', '\xff', headerOf('string')]) t.is(previewCollection(Buffer.from(text, 'latin1')), null);
});

test('a preview limits its rows, and shortens a long element between two characters', (t) => {
  const preview = previewCollection(pack('list', Array(501).fill({ member: '\xe2\x82\xac'.repeat(400) })));
  t.is(preview?.summary, 'Redis list with 501 elements, of which the first 500 are shown');
  t.deepEqual(preview?.rows.at(-1), ['499', `${'€'.repeat(334)}… (1200 bytes)`]);
});
