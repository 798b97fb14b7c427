import test from 'ava';
import { CLEARED_PER_TURN, Clearance, type Clearing } from '../../../src/node/partition/clearance.ts';
import { contextOf } from '../support/context.ts';

/** A fake partition that has `left` cleanup entries to append. */
class Partition implements Clearing {
  clearing = false;
  readonly cleared: number[] = [];
  left: number;

  constructor(left: number) {
    this.left = left;
  }

  clearDue(entriesMax: number): number {
    const appended = Math.min(entriesMax, this.left);
    this.left -= appended;
    this.cleared.push(appended);
    return appended;
  }
}

function bench(): { clearance: Clearance; turns: (() => void)[]; endTurn: () => void } {
  const turns: (() => void)[] = [];
  const atTurnEnd = (run: () => void): void => void turns.push(run);
  const clearance = new Clearance(contextOf({ ports: { timers: { atTurnEnd } } }));
  return { clearance, turns, endTurn: () => turns.shift()?.() };
}

test('when a partition has many expired keys or locks to remove, the work is split across several event-loop iterations', (t) => {
  const { clearance, turns, endTurn } = bench();
  const partition = new Partition(2.5 * CLEARED_PER_TURN);
  clearance.wait(partition);
  clearance.wait(partition);
  t.deepEqual(partition.cleared, [], 'not in the turn that found it');
  for (let turn = 0; turn < 3; turn += 1) endTurn();
  t.deepEqual(partition.cleared, [CLEARED_PER_TURN, CLEARED_PER_TURN, CLEARED_PER_TURN / 2]);
  t.is(turns.length, 0, 'then nothing is scheduled any more');
});

test('partitions take turns at removing expired keys and locks, with a limit on the total removals per event-loop iteration', (t) => {
  const { clearance, turns, endTurn } = bench();
  const partitions = Array.from({ length: 100 }, () => new Partition(1000));
  for (const partition of partitions) clearance.wait(partition);
  let left = 100_000;
  for (let turn = 0; left > 0 && turn < 1000; turn += 1) {
    endTurn();
    const now = partitions.reduce((sum, partition) => sum + partition.left, 0);
    t.true(left - now <= CLEARED_PER_TURN);
    left = now;
    const done = partitions.map((partition) => partition.cleared.length);
    t.true(Math.max(...done) - Math.min(...done) <= 1, 'in rotation');
  }
  t.is(left, 0);
  endTurn();
  t.is(turns.length, 0);
});
