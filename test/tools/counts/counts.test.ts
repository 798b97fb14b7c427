/** Tests the counters that are inserted into source code, and the comparison with the recorded counts. */
import { runInNewContext } from 'node:vm';
import test from 'ava';
import { findRises, findUnmeasured, KINDS, zeroCounts } from '../../../tools/counts/counts.ts';
import { instrument } from '../../../tools/counts/instrument.ts';

const CASES: readonly (readonly [source: string, calls: number, allocations: number])[] = [
  ['function f() {} f(); f();', 2, 0],
  ['class A { get x() { return 1; } } new A().x;', 1, 1],
  ['const f = () => () => [7]; f()()[0];', 2, 3],
  ['const { a } = { a: 1, b() {} }; a;', 0, 1],
  ['async function f() { await 1; } void f();', 1, 2],
  ["'é→'.slice(1).length + [].length;", 0, 2],
  ['null?.slice(1).length;', 0, 0],
];

for (const [source, calls, allocations] of CASES) {
  test(`instrument counts the work of \`${source}\` without changing its result`, (t) => {
    const tally = zeroCounts();
    const counted = instrument(source, ({ kind }) => `(tally.${kind}++, [])`);
    t.is(runInNewContext(counted, { tally }), runInNewContext(source));
    t.like(tally, { calls, allocations });
  });
}

for (const kind of KINDS) {
  test(`findRises reports ${kind} only if they are above the recorded value or not recorded`, (t) => {
    const reportOf = (count: number) => ({ get: { ...zeroCounts(), [kind]: count } });
    t.deepEqual(findRises(reportOf(2.01), reportOf(2)), [`get: ${kind} rose from 2 to 2.01`]);
    t.deepEqual(findRises(reportOf(2), {}), [`get: ${kind} rose from 0 to 2`]);
    t.deepEqual(findRises(reportOf(2), reportOf(2)), []);
    t.deepEqual(findRises(reportOf(1), reportOf(2)), []);
  });
}

test('findUnmeasured reports a recorded count that is missing, zero or NaN', (t) => {
  const reportOf = (calls: number) => ({ get: { ...zeroCounts(), calls } });
  for (const measured of [{}, reportOf(0), reportOf(Number.NaN)])
    t.deepEqual(findUnmeasured(measured, reportOf(2)), ['get: no calls were counted, expected about 2']);
  t.deepEqual(findUnmeasured(reportOf(1), reportOf(2)), []);
});
