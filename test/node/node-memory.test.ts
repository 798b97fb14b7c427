/** What a node has in memory, and how often it looks. */
import test from 'ava';
import { Arena } from '../../src/base/arena.ts';
import { NodeMemory } from '../../src/node/node-memory.ts';

/** In how many of so many ticks it is measured. */
function measured(memory: NodeMemory, ticks: number): number {
  return Array.from({ length: ticks }, () => memory.isDue()).filter((isDue) => isDue).length;
}

test('every tick at first, then every fourth, and every one again near the limit', (t) => {
  const memory = new NodeMemory(new Arena(), 1000);
  t.is(measured(memory, 50), 50);
  t.is(measured(memory, 40), 10);
  t.true(memory.admit(950));
  t.is(measured(memory, 40), 40);
});
