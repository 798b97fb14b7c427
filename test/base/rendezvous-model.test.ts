/** Tests the guarantees of rendezvous hashing for random sets of nodes. */
import test from 'ava';
import { Rendezvous } from '../../src/base/rendezvous.ts';
import fc from '../helpers/fast-check.ts';

const PARTITIONS = 64;

const nodes = fc.uniqueArray(fc.string({ minLength: 1, maxLength: 12 }), { minLength: 2, maxLength: 8 });

/** Returns, for each partition, the node IDs ordered by descending score. */
function orders(all: readonly string[]): string[][] {
  const scored = all.map((id) => ({ id, scores: new Rendezvous(id) }));
  return Array.from({ length: PARTITIONS }, (_, partition) =>
    [...scored].sort((a, b) => b.scores.score(partition) - a.scores.score(partition)).map(({ id }) => id),
  );
}

test('the ranking of nodes for a partition does not depend on the order in which they are listed', async (t) => {
  const run = fc.property(nodes, fc.integer(), (all, turn) => {
    const at = Math.abs(turn) % all.length;
    t.deepEqual(orders([...all.slice(at), ...all.slice(0, at)].reverse()), orders(all));
  });
  await fc.assert(run, { numRuns: 30 });
});

test('removing a node does not change the ranking of the other nodes', async (t) => {
  const run = fc.property(nodes, fc.nat(), (all, which) => {
    const left = all.filter((_, index) => index !== which % all.length);
    const gone = all[which % all.length];
    t.deepEqual(
      orders(left),
      orders(all).map((order) => order.filter((id) => id !== gone)),
    );
  });
  await fc.assert(run, { numRuns: 30 });
});

test('rendezvous scores are always positive', async (t) => {
  const run = fc.property(nodes, fc.nat(16_383), (all, partition) => {
    for (const id of all) t.true(new Rendezvous(id).score(partition) > 0);
  });
  await fc.assert(run, { numRuns: 30 });
});
