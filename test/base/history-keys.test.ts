import test from 'ava';
import { hashSlot } from '../../src/base/hash-slot.ts';
import { isRecordName, ownerNameAt, parseRecordName, recordPrefixOf } from '../../src/base/history-keys.ts';
import fc from '../helpers/fast-check.ts';

const NUMBERS = '6958a0000000002b' + 'f958a00080000007' + '019b76daa800';
const RECORD = `.keyval-history/app/k\0{app/k}${NUMBERS}/.keep`;

test('the frozen form of a record name yields its key, revision and time', (t) => {
  const expected = { revision: 0xf958a00080000007n, timeMs: Date.UTC(2026, 0, 1) };
  t.deepEqual(parseRecordName(Buffer.from(RECORD)), { key: Buffer.from('app/k'), ...expected });
  const tagged = Buffer.from(`.keyval-history/{app}/k\0${NUMBERS}/.keep`);
  t.deepEqual(parseRecordName(tagged), { key: Buffer.from('{app}/k'), ...expected });
});

test('a name with any byte missing, added or replaced is not a record', (t) => {
  for (let at = 0; at < RECORD.length; at += 1)
    for (const [inserted, removed] of [
      ['', 1],
      ['G', 0],
      ['G', 1],
    ] as const)
      t.false(isRecordName(Buffer.from(RECORD.slice(0, at) + inserted + RECORD.slice(at + removed))), `${at}`);
});

test('a record has the hash slot of its key, and its name yields that key', async (t) => {
  const keys = fc.string({ unit: fc.constantFrom('a', '{', '}', '\0', '/.keep', 'é'), minLength: 1, maxLength: 6 });
  await fc.assert(
    fc.property(keys, (text) => {
      const key = Buffer.from(text);
      const prefix = recordPrefixOf(key);
      const hasHistory = !/\0|\/\.keep$/.test(text) && (!/[{}]/.test(text) || /^[^{]*\{[^}]+\}/.test(text));
      t.is(prefix !== null, hasHistory, text);
      if (prefix === null) return;
      const name = Buffer.concat([prefix, Buffer.from(`${NUMBERS}/.keep`)]);
      t.is(hashSlot(name, 0, name.length), hashSlot(key, 0, key.length));
      t.deepEqual(parseRecordName(name)?.key, key);
    }),
    { numRuns: 2000 },
  );
});

test('only a well-formed record and an entry in the index of schedules belong to another name', (t) => {
  const ownerOf = (key: string): string => key.slice(ownerNameAt(Buffer.from(key), 0, key.length)).slice(0, 5);
  t.deepEqual([RECORD, '.schedules/app/k', '.keyval-history/app/k', 'app/k'].map(ownerOf), [
    'app/k',
    'app/k',
    '.keyv',
    'app/k',
  ]);
});
