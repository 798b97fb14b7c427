/**
 * Duplicates, reorders and replays frames between nodes. No acknowledged write may be lost, and the cluster must
 * recover. It uses port 27010.
 */
import test from 'ava';
import { Prng } from '../../src/base/prng.ts';
import { Tally } from '../../tools/hostile/attack.ts';
import { tamperWith } from '../../tools/hostile/attacks/links.ts';
import { SEED } from '../helpers/seed.ts';

test('a cluster loses no acknowledged write when frames between nodes are duplicated, reordered or replayed', async (t) => {
  t.timeout(120_000);
  const tally = new Tally();
  const sizes = { seconds: 0.6, connections: 0, requests: 0, share: 1 };
  const context = {
    ...sizes,
    nodes: [],
    guarded: '',
    guardedLog: '',
    usersFile: '',
    secret: '',
    port: 27_010,
    random: new Prng(SEED),
    tally,
  };
  await tamperWith(context, ['duplicate', 'swap', 'replay', 'cross']);
  t.log(`seed ${SEED}`, ...tally.notes);
  t.true(tally.attempts > 0);
  t.deepEqual(tally.findings.texts, []);
});
