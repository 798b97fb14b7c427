import test from 'ava';
import { Rendezvous } from '../../src/base/rendezvous.ts';

const PARTITIONS = 16_384;

/** The winner of each partition, as an index of `nodes`. */
function winners(nodes: Rendezvous[]): number[] {
  return Array.from({ length: PARTITIONS }, (_, partition) => {
    const scores = nodes.map((node) => node.score(partition));
    return scores.indexOf(Math.max(...scores));
  });
}

function counts(winner: number[], nodes: number): number[] {
  return Array.from({ length: nodes }, (_, node) => winner.filter((each) => each === node).length);
}

/** Five standard deviations of a binomial count. */
function tolerance(share: number): number {
  return 5 * Math.sqrt(PARTITIONS * share * (1 - share));
}

function nodesOf(count: number): Rendezvous[] {
  return Array.from({ length: count }, (_, i) => new Rendezvous(`127.0.0.${i + 1}:6234`));
}

test('rendezvous hash scores match the recorded values, which partition placement depends on', (t) => {
  const node = new Rendezvous('127.0.0.1:6234');
  t.deepEqual(
    [node.score(0), node.score(1), node.score(16_383)],
    [0.7515866423981656, 2.1700758429610865, 4.672296185808101],
  );
});

for (const nodes of [2, 3, 5, 20]) {
  test(`rendezvous hashing gives each of ${nodes} nodes an equal share of the partitions`, (t) => {
    const won = counts(winners(nodesOf(nodes)), nodes);
    for (const count of won) t.true(Math.abs(count - PARTITIONS / nodes) <= tolerance(1 / nodes), won.join(' '));
  });
}

test('the partitions of a removed node spread evenly over the other nodes, and no others move', (t) => {
  const nodes = nodesOf(5);
  const before = winners(nodes);
  const after = winners(nodes.slice(0, 4));
  const inherited = [0, 0, 0, 0];
  for (const [partition, node] of after.entries()) {
    if (before[partition] === 4) inherited[node] = (inherited[node] as number) + 1;
    else t.is(node, before[partition] as number, 'a partition of a remaining node moved');
  }
  for (const count of inherited) t.true(Math.abs(count - PARTITIONS / 20) <= tolerance(1 / 20), inherited.join());
});

test('two nodes with similar IDs each rank first for about half of the partitions', (t) => {
  for (const [one, other] of [
    ['node-1', 'node-2'],
    ['ab', 'ba'],
    ['a', 'aa'],
    ['', ' '],
  ] as const) {
    const won = counts(winners([new Rendezvous(one), new Rendezvous(other)]), 2);
    t.true(Math.abs((won[0] as number) - PARTITIONS / 2) <= tolerance(1 / 2), `${one} ${other}: ${won.join(' ')}`);
  }
});
