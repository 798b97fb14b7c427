import test from 'ava';
import { NetChanges } from '../../../src/io/store/net-changes.ts';
import fc from '../../helpers/fast-check.ts';
import { batchOf, copyIn, type Row, step } from './support/stores.ts';

/** Generates so few distinct keys that they repeat and are prefixes of each other. */
const key = fc
  .tuple(
    fc.constantFrom('', 'shared prefix'),
    fc.string({ unit: fc.constantFrom('\0', 'a', '\xff'), minLength: 1, maxLength: 4 }),
  )
  .map((parts) => parts.join(''));
const changes = fc
  .array(fc.tuple(key, fc.boolean()), { maxLength: 600, size: 'max' })
  .map((all) => all.map(([name, isRemoval], at): Row => (isRemoval ? [name, '', 0] : [name, `${at}`, at + 1])));

const encode = (rows: readonly Row[]) => batchOf(step(0, rows)).next()?.rows as Uint8Array;
const textOf = (bytes: Uint8Array) => Buffer.from(bytes).toString('latin1');
const latestOf = (rows: readonly Row[]) =>
  [...new Map(rows.map((row) => [row[0], row])).values()].sort(([one], [other]) => (one < other ? -1 : 1));

test('NetChanges returns the latest change of each key, in key order', async (t) => {
  await fc.assert(
    fc.property(changes, changes, (first, second) => {
      const { removals, puts } = new NetChanges([encode(first), encode(second)]).next();
      const latest = latestOf([...first, ...second]);
      t.is(
        JSON.stringify([
          removals.map((row) => [textOf(row.key), '', 0]),
          puts.map((put) => [textOf(put.key), textOf(put.value), put.operation]),
        ]),
        JSON.stringify([latest.filter((row) => row[2] === 0), latest.filter((row) => row[2] > 0)]),
      );
    }),
  );
});

test('an overlay agrees with a Map, whether or not the stored rows arrive in key order', async (t) => {
  await fc.assert(
    fc.property(
      fc.uniqueArray(key, { maxLength: 60, size: 'max' }),
      fc.boolean(),
      changes,
      async (keys, isSorted, logged) => {
        const stored = (isSorted ? keys.toSorted() : keys).map((name): Row => [name, 'stored', 1]);
        const expected = latestOf([...stored, ...logged]).filter((row) => row[2] > 0);
        const { rows } = await copyIn({
          async read(_, take) {
            const growth = await new NetChanges([encode(logged)]).overlay(async (sink) => sink(encode(stored)), take);
            t.is(growth, expected.length - stored.length);
            return { mark: null, damage: null };
          },
        });
        t.is(JSON.stringify(rows), JSON.stringify(expected));
      },
    ),
  );
});
