/** Tests how the test runner groups and orders files. */
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { CONCURRENT_FILES, planRounds, SOLITARY_FILES } from '../../../tools/test/groups.ts';
import { ownThreadDetector, realTimeDetector } from '../../../tools/test/traits.ts';
import { folderFor } from '../../helpers/notes.ts';

test('planRounds puts every file into one group, starts the longest first and runs solitary files last', (t) => {
  const times = { short: [4, 4], long: [90, 60], idle: [30, 1], 'sim-a': [99, 2], 'sim-b': [9, 8] } as const;
  const files = [...SOLITARY_FILES, ...Object.keys(times), 'new'];
  const rounds = planRounds(files, {
    isSlow: true,
    cores: 2,
    times,
    usesRealTime: (file) => !file.startsWith('sim'),
    needsOwnThread: () => true,
  });
  t.deepEqual(
    rounds.map((groups) => groups.map((group) => `${group.name} ${group.concurrency}: ${group.batches}`)),
    [['real-time 2: long,short,new', 'waiting 2: idle', 'computing 2: sim-b,sim-a'], [`solitary 1: ${SOLITARY_FILES}`]],
  );
});

test('planRounds gives the waiting group only as many idle files as it can finish with the others', (t) => {
  const times = { a: [30, 3], b: [30, 1], c: [30, 2] } as const;
  const facts = { isSlow: true, cores: 2, times, usesRealTime: () => true, needsOwnThread: () => true };
  t.deepEqual(
    planRounds(Object.keys(times), facts)[0]?.map(({ batches }) => `${batches}`),
    ['a,c', 'b'],
  );
});

test('planRounds makes the slow real-time files serial, except those that opt out', (t) => {
  const facts = { cores: 2, times: {}, usesRealTime: (file: string) => file !== 'sim', needsOwnThread: () => true };
  const serialOf = (isSlow: boolean): string[] =>
    planRounds(['real', 'sim', ...CONCURRENT_FILES], { ...facts, isSlow })
      .flat()
      .flatMap(({ serialFiles }) => serialFiles);
  t.deepEqual([serialOf(true), serialOf(false)], [['real'], []]);
});

test('every solitary or concurrent file exists', (t) => {
  for (const file of [...SOLITARY_FILES, ...CONCURRENT_FILES]) t.true(existsSync(file), file);
});

test('a file counts as real-time if it or a helper uses timers, sockets, a real node or a time limit', (t) => {
  const root = folderFor(t);
  const cases = [
    ["import test from 'ava';\nimport { a } from './src/client/client.ts';", false],
    ["import type { A } from './src/index.ts';", false],
    ["import {\n  connect,\n} from './src/index.ts';", true],
    ["import { a } from 'node:net';", true],
    ["import { setTimeout as sleep } from 'node:timers/promises';", true],
    ['t.timeout(1000);', true],
    ["import './0.ts';", false],
    ["export { a } from './3.ts';", true],
  ] as const;
  const usesRealTime = realTimeDetector(root);
  for (const [index, [source, expected]] of cases.entries()) {
    writeFileSync(join(root, `${index}.ts`), source);
    t.is(usesRealTime(`${index}.ts`), expected, source);
  }
});

test('planRounds combines files into batches, except those that need their own thread', (t) => {
  const files = Array.from({ length: 30 }, (_, index) => `${index}`);
  const facts = { isSlow: false, cores: 2, times: {}, usesRealTime: () => false };
  const [group] = planRounds(files, { ...facts, needsOwnThread: (file) => file === '0' }).flat();
  t.deepEqual(group?.batches, [files.slice(1, 21), files.slice(21), ['0']]);
});

test('a file needs its own thread if it or a helper has hooks or observes the process', (t) => {
  const root = folderFor(t);
  const sources = [
    "import 'node:net';",
    'test.beforeEach(open);',
    "import './1.ts';",
    "process.on('warning', log);",
    'await start();',
  ];
  for (const [index, source] of sources.entries()) writeFileSync(join(root, `${index}.ts`), source);
  t.deepEqual(['0.ts', '1.ts', '2.ts', '3.ts', '4.ts'].map(ownThreadDetector(root)), [false, true, true, true, true]);
});
