/** How a node accounts for its memory, and how often it measures it. */
import test from 'ava';
import { Arena } from '../../src/base/arena.ts';
import { KeyTable } from '../../src/keyspace/key-table.ts';
import { NodeMemory } from '../../src/node/node-memory.ts';

/** Returns in how many of `ticks` ticks a measurement is due. */
function measured(memory: NodeMemory, ticks: number): number {
  return Array.from({ length: ticks }, () => memory.isDue()).filter((isDue) => isDue).length;
}

test('a node measures its memory use on every fourth timer tick, but on every tick just after startup or when it is near its memory limit', (t) => {
  const memory = new NodeMemory(new Arena(), 1000);
  t.is(measured(memory, 50), 50);
  t.is(measured(memory, 40), 10);
  t.true(memory.admit(950));
  t.is(measured(memory, 40), 40);
});

test('H9: a node measures its memory again when the writes since the last measurement could exceed its limit', (t) => {
  const memory = new NodeMemory(new Arena(), 1000);
  let measurements = 0;
  memory.remeasure = () => {
    measurements += 1;
  };
  t.true(memory.admit(600));
  t.is(measurements, 0);
  memory.admit(600);
  t.is(measurements, 1);
});

test('H9: the memory of the sorted key index counts against the limit when a node admits a write, but not when it restores a replica', (t) => {
  const arena = new Arena();
  const keys = new KeyTable(arena);
  for (let number = 0; number < 2000; number += 1) {
    const key = Buffer.from(`${number}`);
    keys.put(key, 0, key.length, key, 0, 0, 1, 1, 0);
  }
  const withoutIndex = arena.usedBytes - arena.orderBytes;
  t.true(arena.orderBytes > withoutIndex / 4, 'the index alone exceeds the recovery reserve');
  const memory = new NodeMemory(arena, withoutIndex + 100);
  t.false(memory.admit(1));
  t.false(memory.admit(1, memory.limits.takeover, 1000));
  t.false(memory.admit(withoutIndex / 2, memory.limits.recovery));
  t.true(memory.admit(withoutIndex / 4, memory.limits.recovery));
  keys.clear();
  t.is(arena.orderBytes, 0);
});
