/** A new cluster takes `store-merge` from the options of its initial members. */
import test from 'ava';
import type { StoreMerge } from '../../../src/base/merge-delay.ts';
import { World } from './support/world.ts';

const ABC = ['a:1', 'b:1', 'c:1'];
const CASES: [title: string, options: (StoreMerge | null)[], expected: StoreMerge][] = [
  ['no node has the option', [null, null, null], 30_000],
  ['all nodes have the option', ['size', 'size', 'size'], 'size'],
  ['the proposer lacks the option', [null, 120_000, 120_000], 120_000],
  ['the options differ', [0, 'size', 'size'], 0],
];

for (const [name, discovery] of Object.entries({ peers: { founders: ABC }, expect: { founders: [], expect: 3 } }))
  for (const [title, options, expected] of CASES)
    test(`a cluster that bootstraps with --${name} has store-merge=${expected} if ${title}`, (t) => {
      const world = new World();
      for (const [index, address] of ABC.entries()) {
        const storeMergeMs = options[index] ?? null;
        const own = { protocolVersion: 9, min: null, onLoss: null };
        world.add(address, { ...discovery, own: { ...own, ...(storeMergeMs !== null && { storeMergeMs }) } });
      }
      world.until('settled', () => world.isSettled && world.up.length === ABC.length, 20_000);
      for (const address of ABC) t.is(world.node(address).plane?.clusterMap?.settings.storeMergeMs ?? 0, expected);
    });
