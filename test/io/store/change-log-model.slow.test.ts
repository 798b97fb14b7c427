/** Compares the real SQLite store with a model, because the simulator runs neither its journal nor its change log. */
import test from 'ava';
import { runModel } from './support/model/model-run.ts';

const SEEDS = Array.from({ length: 16 }, (_, index) => index + 1);
const EXPECTED_EVENTS = [
  ...['write', 'mergeJournal', 'endJournal', 'mergeLog', 'erase'].flatMap((call) => [
    `kill in ${call}`,
    `failure in ${call}`,
  ]),
  'torn record',
  'erased values',
  'erase DROP TABLE keyval_log',
  'write DELETE FROM keyval_log',
  'mergeJournal INSERT INTO keyval_log',
  'mergeLog INSERT INTO keyval_log',
  'mergeLog DROP TABLE keyval_log',
];

test('S38, S41: the store agrees with a model through writes, merges, erasures, kills and changes of store-merge', async (t) => {
  t.timeout(600_000);
  const events = new Map<string, number>();
  for (const seed of SEEDS) await runModel(seed, events);
  t.deepEqual(
    EXPECTED_EVENTS.filter((event) => !events.has(event)),
    [],
  );
});
