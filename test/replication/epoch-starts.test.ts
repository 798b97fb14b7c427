/** Tests the index of epoch start positions against a plain list of the revisions of all entries. */
import test from 'ava';
import { NO_REVISION, type Revision } from '../../src/base/revision.ts';
import { EpochStarts } from '../../src/replication/epoch-starts.ts';
import fc from '../helpers/fast-check.ts';

/** The revisions (epoch and operation) of a log's entries, in order. The first `forgotten` ones are compacted. */
class PlainList {
  readonly names: Revision[] = [];
  forgotten = 0;

  before(position: number): Revision {
    return this.names[position - 1] ?? NO_REVISION;
  }

  after(epoch: number, operation: number): number {
    if (epoch === 0) return 0;
    return this.names.findIndex((name) => name.epoch === epoch && name.operation === operation) + 1 || -1;
  }

  /** Returns false for an epoch that was compacted away, about which the tests assert nothing. */
  knows(epoch: number): boolean {
    const oldest = this.names[this.forgotten];
    return oldest === undefined || epoch >= oldest.epoch;
  }

  lastNotAbove(epoch: number, operation: number): Revision {
    const isNotAbove = (name: Revision): boolean =>
      name.epoch < epoch || (name.epoch === epoch && name.operation <= operation);
    return this.names.filter(isNotAbove).at(-1) ?? NO_REVISION;
  }
}

interface Subject {
  readonly starts: EpochStarts;
  readonly list: PlainList;
}

/** Builds epochs with the given numbers of entries and the given gaps between epoch numbers. */
function build(epochs: readonly (readonly [gap: number, entries: number])[]): Subject {
  const starts = new EpochStarts();
  const list = new PlainList();
  let epoch = 0;
  for (const [gap, entries] of epochs) {
    epoch += gap;
    starts.add(epoch, list.names.length);
    for (let operation = 1; operation <= entries; operation += 1) list.names.push({ epoch, operation });
  }
  return { starts, list };
}

const epochs = fc.array(fc.tuple(fc.integer({ min: 1, max: 3 }), fc.integer({ min: 1, max: 4 })), { maxLength: 6 });
const name = fc.record({ epoch: fc.nat(20), operation: fc.nat(6) });

test('EpochStarts maps an epoch and entry number to a log position, and finds no position for an entry that is not in the log', async (t) => {
  const found = fc.property(epochs, name, (sizes, { epoch, operation }) => {
    const { starts, list } = build(sizes);
    const { length: next } = list.names;
    list.names.forEach((one, position) => {
      t.is(starts.after(one.epoch, one.operation, next), position + 1);
    });
    if (operation > 0) t.is(starts.after(epoch, operation, next), list.after(epoch, operation));
    t.is(starts.after(0, operation, next), 0);
  });
  await fc.assert(found);
});

test('EpochStarts returns the epoch and entry number of the log entry that precedes a given log position', async (t) => {
  const named = fc.property(epochs, (sizes) => {
    const { starts, list } = build(sizes);
    const { length: next } = list.names;
    for (let position = 0; position <= next; position += 1)
      t.deepEqual(starts.lastBefore(position), list.before(position));
    t.deepEqual({ epoch: starts.lastEpoch, operation: starts.lastOperation(next) }, list.before(next));
  });
  await fc.assert(named);
});

test('R15: lastNotAbove() returns the last log entry whose epoch and entry number are not above the given ones', async (t) => {
  const walked = fc.property(epochs, name, (sizes, { epoch, operation }) => {
    const { starts, list } = build(sizes);
    // Operation 0 of an existing epoch would mean the predecessor of its barrier. No replica queries it.
    const expected = list.lastNotAbove(epoch, Math.max(1, operation));
    t.deepEqual(starts.lastNotAbove(epoch, Math.max(1, operation), list.names.length), expected);
  });
  await fc.assert(walked);
});

test('R15: backtracking through two divergent logs ends at a position up to which they are identical', async (t) => {
  // The logs share a prefix and then continue in different epochs, because each epoch has only one primary.
  const common = fc.property(epochs, epochs, fc.nat(20), (first, rest, cut) => {
    const one = build(first);
    const kept = one.list.names.slice(0, Math.min(cut, one.list.names.length));
    const other = new EpochStarts();
    const names = [...kept];
    for (const [position, { epoch, operation }] of kept.entries()) if (operation === 1) other.add(epoch, position);
    let epoch = 100;
    for (const [gap, entries] of rest) {
      epoch += gap;
      other.add(epoch, names.length);
      for (let operation = 1; operation <= entries; operation += 1) names.push({ epoch, operation });
    }
    const { length: next } = one.list.names;
    let asked = other.lastBefore(names.length);
    let position = one.starts.after(asked.epoch, asked.operation, next);
    for (let round = 0; position < 0; round += 1) {
      t.true(round < 20, 'the backtracking terminates');
      const here = one.starts.lastNotAbove(asked.epoch, asked.operation, next);
      asked = other.lastNotAbove(here.epoch, here.operation, names.length);
      position = one.starts.after(asked.epoch, asked.operation, next);
    }
    t.deepEqual(one.list.names.slice(0, position), names.slice(0, position));
    t.true(position <= kept.length);
  });
  await fc.assert(common);
});

test('truncate() forgets the epochs that start at or after a given log position', async (t) => {
  const cut = fc.property(epochs, fc.nat(30), (sizes, at) => {
    const { starts, list } = build(sizes);
    const position = Math.min(at, list.names.length);
    starts.truncate(position);
    list.names.length = position;
    t.deepEqual(starts.lastBefore(position), list.before(position));
    t.is(
      starts.list.every(({ start }) => start < position),
      true,
    );
  });
  await fc.assert(cut);
});

test('after log compaction, EpochStarts still maps the epoch and number of each remaining entry to its log position', async (t) => {
  const forgotten = fc.property(epochs, fc.nat(30), name, (sizes, at, { epoch, operation }) => {
    const { starts, list } = build(sizes);
    const { length: next } = list.names;
    list.forgotten = Math.min(at, next);
    starts.forgetBefore(list.forgotten);
    for (let position = list.forgotten; position < next; position += 1) {
      const one = list.names[position] as Revision;
      t.is(starts.after(one.epoch, one.operation, next), position + 1);
      t.false(starts.isForgotten(one.epoch));
    }
    for (let position = list.forgotten; position <= next; position += 1) {
      t.deepEqual(starts.lastBefore(position), list.before(position));
    }
    if (!list.knows(epoch) && list.after(epoch, operation) > 0 && list.forgotten < next) {
      t.true(starts.isForgotten(epoch) || starts.after(epoch, operation, next) > 0);
    }
  });
  await fc.assert(forgotten);
});

test('reset() replaces the start positions of all epochs with a copy of a given list', (t) => {
  const starts = new EpochStarts();
  starts.add(3, 0);
  const given = [
    { epoch: 4, start: 10 },
    { epoch: 9, start: 12 },
  ];
  starts.reset(given);
  starts.add(11, 20);
  t.deepEqual(starts.list, [...given, { epoch: 11, start: 20 }]);
  t.is(given.length, 2);
  t.true(starts.isForgotten(3));
  t.deepEqual(starts.lastBefore(10), NO_REVISION);
});

test('adding an epoch whose number or start position does not increase throws an AssertionError', (t) => {
  const starts = new EpochStarts();
  starts.add(3, 5);
  for (const [epoch, start] of [
    [3, 6],
    [2, 6],
    [4, 5],
    [4, 4],
  ] as const)
    t.throws(() => starts.add(epoch, start), { name: 'AssertionError' });
});
