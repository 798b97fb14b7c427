import test from 'ava';
import { UsageTree } from '../../src/protocol/usage-tree.ts';

test('a usage tree stays small, and retains a large folder that arrives late in negligible parts', (t) => {
  const root = new UsageTree();
  const addPage = (name: string, keys: number): void => {
    root.merge([[keys, keys, 0, 0], false, [[name, [[keys, keys, 0, 0], false, []]]]]);
  };
  for (let index = 1; index <= 20_000; index += 1) {
    addPage(`${index}`, 100);
    if (index % 500 === 0) root.prune();
  }
  t.true(root.children.size < 1500);
  t.true(root.isPruned);
  for (let part = 0; part < 50; part += 1) {
    addPage('late', 10);
    root.prune();
  }
  t.is(root.children.get('late')?.keys, 500);
  t.is(root.keys, 2_000_500);
});
