// Tests how `npm run bench -- growth` evaluates and prints its results.
import test from 'ava';
import { cellOf, growsTooFast } from '../../../tools/bench/growth/ratios.ts';

test('the scaling benchmark fails if a tenfold input needs more than 15 times the CPU time or memory', (t) => {
  t.false(growsTooFast({ cpuMs: [2, 30], kibibytes: [100, 1500] }));
  t.true(growsTooFast({ cpuMs: [2, 31], kibibytes: [100, 1000] }));
  t.true(growsTooFast({ cpuMs: [2, 20], kibibytes: [100, 1600] }));
});

test('the scaling benchmark ignores growth in CPU time or memory if both measurements are too small to be reliable', (t) => {
  t.false(growsTooFast({ cpuMs: [0.001, 0.1], kibibytes: [1, 500] }));
  t.true(growsTooFast({ cpuMs: [1, 10], kibibytes: [-20, 5000] }));
  t.is(cellOf([-20, 640], 64), '<64 → 640 (10.0×)');
  t.is(cellOf([3, 40], 64), '<64');
  t.is(cellOf([1.2, 13.2], 0.2), '1.20 → 13.2 (11.0×)');
});

test('the scaling benchmark fails if a cost was not measured', (t) => {
  t.true(growsTooFast({ cpuMs: [Number.NaN, 20], kibibytes: [100, 1000] }));
  t.true(growsTooFast({ cpuMs: [2, 20], kibibytes: [100, Number.NaN] }));
});
