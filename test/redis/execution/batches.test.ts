/** X4: which units share a batch, and which batches run concurrently. */
import test from 'ava';
import { type Batch, Batches } from '../../../src/redis/execution/batches.ts';
import { Unit } from '../../../src/redis/execution/unit.ts';
import fc from '../../helpers/fast-check.ts';

/** Queues a unit. Each letter of `keys` is a key. */
function add(batches: Batches, connection: number, keys: string, effect: 'read' | 'write' = 'write'): Unit {
  const unit = new Unit('', effect, [], [...new Set(keys)], () => undefined);
  batches.add(Object.assign(unit, { scheduler: connection, state: 'queued' }));
  return unit;
}

const take = (batches: Batches): unknown[][] =>
  [...batches.take()].map(({ units }) => units.map(({ scheduler }) => scheduler));

test('only units that share a connection or write a key wait for a batch in flight', (t) => {
  const batches = new Batches(() => null);
  add(batches, 1, 'a');
  const [first] = batches.take();
  add(batches, 1, 'b');
  add(batches, 2, 'a');
  add(batches, 3, 'a');
  add(batches, 4, 'a', 'read');
  add(batches, 5, 'c');
  t.deepEqual(take(batches), [[4], [5]]);
  batches.release(first as Batch);
  t.deepEqual(take(batches), [[2, 3], [1]]);
});

test('a later unit does not take a key for which a unit with several keys waits', (t) => {
  const batches = new Batches(() => null);
  add(batches, 1, 'a');
  const [first] = batches.take();
  add(batches, 2, 'ab');
  add(batches, 3, 'b');
  t.deepEqual(take(batches), []);
  batches.release(first as Batch);
  t.deepEqual(take(batches), [[2, 3]]);
});

test('writes of one kind share a batch, but reads share only their one key', (t) => {
  const batches = new Batches(({ keys }) => (keys[0] === 'x' ? null : Number(keys[0] === 's')));
  for (const [connection, keys] of ['a', 'x', 's', 'bc'].entries()) add(batches, connection, keys);
  const reads = ['r', 'q', 'rq', 'r'].map((keys, at) => add(batches, 4 + at, keys, 'read'));
  for (const unit of reads) Object.assign(unit, { calls: [{ script: null, command: {}, args: [] }] });
  t.deepEqual(take(batches), [[0, 3], [1], [2], [4, 7], [5], [6]]);
});

test('every unit runs once and in the order of its connection, and concurrent batches write different keys', async (t) => {
  const step = fc.tuple(fc.nat(4), fc.subarray([...'abcd']), fc.boolean(), fc.nat(20));
  const property = fc.property(fc.array(step, { minLength: 30 }), fc.boolean(), (steps, shares) => {
    const batches = new Batches(({ avoidsSharing }) => (shares && !avoidsSharing ? 0 : null));
    const expected: Unit[][] = [[], [], [], [], []];
    const running: Batch[] = [];
    const start = (): void => {
      for (const batch of batches.take()) running.push(batch);
      const written = running.flatMap(({ keys, isReadOnly }) => (isReadOnly ? [] : [...keys]));
      t.is(new Set(written).size, written.length);
    };
    const end = (choice: number): void => {
      const [batch] = running.splice(choice % running.length, 1) as [Batch];
      if (!(choice % 3 === 0 && batches.trySplit(batch))) batches.requeue(batch, 1 + (choice % batch.units.length));
      for (const unit of batch.units) t.true(expected[Number(unit.scheduler)]?.shift() === unit);
      batches.release(batch);
      start();
    };
    for (const [connection, keys, isRead, choice] of steps) {
      expected[connection]?.push(add(batches, connection, keys.join(''), isRead ? 'read' : 'write'));
      start();
      if (choice < 8) end(choice);
    }
    while (running.length > 0) end(1);
    t.deepEqual([expected.flat().length, batches.isEmpty], [0, true]);
  });
  await fc.assert(property);
});
