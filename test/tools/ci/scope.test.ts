/** Tests which files `.ci/run` includes, and enforces its budget. */
import test from 'ava';
import { BUDGET_CPU_SECONDS, cpuSecondsOf, describeScope, isFullOnly, PRODUCT_PATHS } from '../../../tools/ci/scope.ts';
import { testFiles } from '../../../tools/test/selection.ts';
import { recordedTimes } from '../../../tools/test/times.ts';

const slowFiles = testFiles(true).filter((file) => !isFullOnly(file));

test('the recorded CPU time of the files of .ci/run is within the budget', (t) => {
  const seconds = cpuSecondsOf([...testFiles(false), ...slowFiles], recordedTimes());
  t.true(seconds > 0 && seconds <= BUDGET_CPU_SECONDS, `${seconds} s of ${BUDGET_CPU_SECONDS} s; make tests cheaper`);
});

test('each path of product tests in test/tools/ selects a file', (t) => {
  t.deepEqual(
    PRODUCT_PATHS.filter((path) => !slowFiles.some((file) => file.startsWith(path))),
    [],
  );
});

test('the description of a run lists the used budget, the slow files without a time and what is left out', (t) => {
  const times = {
    'test/tools/bench/fast.test.ts': [9, 1],
    'test/lock/table.slow.test.ts': [9, 2],
    'test/tools/chaos/durability.slow.test.ts': [9, 4],
    'test/tools/chaos/durability-stops.slow.test.ts': [9, 8],
    'test/tools/bench.slow.test.ts': [9, 16],
  } as const;
  const files = [
    ...Object.keys(times),
    'test/new.slow.test.ts',
    'test/new.test.ts',
    'test/tools/bench/new.slow.test.ts',
  ];
  t.deepEqual(describeScope(files, times).split('\n'), [
    'The files of this run use 7 of 3600 recorded CPU seconds.',
    '  test/new.slow.test.ts has no time in tools/test/times.json',
    'Left out, for .ci/run --full:',
    '  other chaos scenarios (files: 1, CPU seconds: 8)',
    '  benchmarks (files: 2, CPU seconds: 16)',
    '  the slice of the mutants',
  ]);
});
