/** Tests the change tracker, and the batches that are built from it, against a Map. */
import test from 'ava';
import { Arena } from '../../src/base/arena.ts';
import type { BatchPart, Page } from '../../src/durable/store-port.ts';
import { RowReader } from '../../src/durable/stored-rows.ts';
import { ChangeTracker } from '../../src/keyspace/change-tracker.ts';
import { KeyRange } from '../../src/keyspace/key-range.ts';
import { EPHEMERAL, KeyTable } from '../../src/keyspace/key-table.ts';
import { TableBatch } from '../../src/node/durable/table-batch.ts';
import fc from '../helpers/fast-check.ts';

type Change = { kind: 'put' | 'remove' | 'deadline'; key: number; bytes: number };

const changes = fc.array(
  fc.record({
    kind: fc.constantFrom('put', 'put', 'remove', 'deadline'),
    key: fc.nat(40),
    bytes: fc.constantFrom(0, 5, 5, 70_000),
  }),
  { maxLength: 80, size: 'max' },
);
const nameOf = (key: number) => Buffer.from(`k\0${key}`.padEnd(key % 7 === 0 ? 3000 : 0));

class Subject {
  readonly table = new KeyTable(new Arena());
  notes = new ChangeTracker(0, true);
  /** Maps each key to its value length, operation number and deadline. */
  readonly model = new Map<string, number[]>();

  constructor() {
    this.table.notes = this.notes;
  }

  apply(all: readonly Change[]): void {
    const { table, notes, model } = this;
    for (const { kind, key, bytes } of all) {
      notes.position += 1;
      const name = nameOf(key);
      const slot = table.find(name, 0, name.length);
      if (kind === 'put') {
        table.put(name, 0, name.length, new Uint8Array(bytes), 0, bytes, 1, notes.position, 0);
        model.set(`${name}`, [bytes, notes.position, 0]);
      } else if (slot >= 0 && kind === 'remove') {
        table.remove(slot);
        model.delete(`${name}`);
      } else if (slot >= 0) {
        table.setDeadline(slot, notes.position);
        model.set(`${name}`, (model.get(`${name}`) as number[]).with(2, notes.position));
      }
    }
  }

  /** Replaces the tracker as the installation of a snapshot does. */
  restart(settled: number): void {
    const { table, notes } = this;
    const summary = notes.summarize(settled, table);
    this.notes = notes.restartedAt(notes.position);
    this.notes.inherit(summary);
    table.notes = this.notes;
  }

  isChangedAfter(position: number, key: number): boolean {
    const name = nameOf(key);
    const slot = this.table.find(name, 0, name.length);
    return this.notes.isChangedAfter(position, slot, name, 0, name.length);
  }
}

test('S1, S3: copying only the keys that the change tracker reports keeps a copy of a table identical to the original, despite concurrent writes', async (t) => {
  const rounds = fc.array(fc.tuple(changes, changes, fc.boolean()), { minLength: 2, maxLength: 4 });
  const property = fc.property(rounds, (all) => {
    const subject = new Subject();
    const copy = new Map<string, number[]>();
    let mark = 0;
    for (const [before, meanwhile, forgets] of all) {
      subject.apply(before);
      const expected = new Map(subject.model);
      for (let key = 0; key <= 40; key += 1) {
        if (`${copy.get(`${nameOf(key)}`)}` !== `${expected.get(`${nameOf(key)}`)}`)
          t.true(subject.isChangedAfter(mark, key));
      }
      const { position } = subject.notes;
      const to = { cluster: '', epoch: 1, operation: position, position, logMs: 0, unixMs: 0, keys: 0, refused: 0 };
      const batch = new TableBatch(() => true);
      batch.add(
        { partition: 3, writerEpoch: 1, from: null, to, isWhole: false, rescueAbove: null },
        subject.table,
        mark,
      );
      for (let isLast = false, at = 0; !isLast; at += 15) {
        subject.apply(meanwhile.slice(at, at + 15));
        const page = batch.next();
        if (page === null) return false;
        for (const row = new RowReader(page.rows); row.next();) {
          const name = `${Buffer.from(page.rows.subarray(row.keyStart, row.keyEnd))}`;
          if (row.isRemoval) copy.delete(name);
          else copy.set(name, [row.end - row.keyEnd, row.operation, row.deadlineMs]);
        }
        isLast = page.isLast;
      }
      if (JSON.stringify([...copy].sort()) !== JSON.stringify([...expected].sort())) return false;
      mark = position;
      if (forgets) subject.notes.forget(mark);
    }
    return true;
  });
  await t.notThrowsAsync(() => fc.assert(property, { seed: 18, numRuns: 100 }));
});

test('S4: a key that is written 1,000 times is recorded as one change', (t) => {
  const subject = new Subject();
  subject.apply([{ kind: 'put', key: 1, bytes: 1 }, ...new Array(1000).fill({ kind: 'put', key: 2, bytes: 1 })]);
  t.is(subject.notes.slotsAfter(0).length, 2);
  t.deepEqual(
    [1, 2, 3].map((key) => subject.isChangedAfter(1, key)),
    [false, true, false],
  );
  subject.notes.forget(5000);
  t.like(subject.notes, { since: 1001, notedBytes: 0 });
  t.deepEqual(
    [1, 2, 3].map((key) => subject.isChangedAfter(1, key)),
    [true, true, true],
  );
});

test('S11: the change tracker still reports a deleted key as changed after it has discarded the names of deleted keys to save memory', (t) => {
  const subject = new Subject();
  const keys = Array.from({ length: 3000 }, (_, key) => key);
  const apply = (kind: Change['kind'], some: readonly number[]): void =>
    subject.apply(some.map((key) => ({ kind, key, bytes: 1 })));
  const changedAfter = (position: number): number[] => keys.filter((key) => subject.isChangedAfter(position, key));
  apply('put', keys.slice(0, 2900));
  apply('remove', keys.slice(0, 500));
  const settled = subject.notes.position;
  subject.notes.forget(settled);
  apply('remove', keys.slice(500, 2000));
  apply('put', [2000]);
  t.deepEqual(changedAfter(settled), keys.slice(500, 2001));
  subject.notes.forgetRemovedNames(subject.notes.lastChange);
  t.like(subject.notes, { since: subject.notes.lastChange, notedBytes: 12 });
  t.deepEqual(changedAfter(settled), keys.slice(500, 2001));
  subject.notes.forget(settled + 1000);
  t.deepEqual(changedAfter(settled + 1000), keys.slice(1500, 2001));
  const { bytes } = subject.notes;
  subject.notes.forget(subject.notes.lastChange);
  t.deepEqual(changedAfter(subject.notes.lastChange), []);
  t.true(subject.notes.bytes < bytes / 2);
});

test('S37: a change tracker reports the same changed keys after it is saved and restored', async (t) => {
  const keys = Array.from({ length: 41 }, (_, key) => key);
  const small = changes.map((all) => all.map((change) => ({ ...change, bytes: 1 })));
  const property = fc.property(small, fc.array(small, { minLength: 2, maxLength: 4 }), (stored, rounds) => {
    const original = new Subject();
    const heir = new Subject();
    for (const subject of [original, heir]) subject.apply(stored);
    const settled = original.notes.position;
    return rounds.every((round) => {
      for (const subject of [original, heir]) subject.apply(round);
      const isSame = keys.every((key) =>
        [settled, (settled + original.notes.position) >> 1].every(
          (position) => heir.isChangedAfter(position, key) === original.isChangedAfter(position, key),
        ),
      );
      heir.restart(settled);
      return isSame;
    });
  });
  await t.notThrowsAsync(() => fc.assert(property, { numRuns: 50 }));
});

function isPrefixChanged({ notes, table }: Subject, position: number, prefix: string): boolean {
  return notes.isRangeChangedAfter(position, new KeyRange().setPrefix(Buffer.from(prefix), 0, prefix.length), table);
}

function putAndRemove({ notes, table }: Subject, name: string, lifetime = 0): void {
  const key = Buffer.from(name);
  notes.position += 1;
  table.remove(table.put(key, 0, key.length, key, 0, 0, 1, notes.position, lifetime));
}

test('S11: when few keys have changed, the change tracker reports a prefix as changed if and only if a key with that prefix has changed', async (t) => {
  const small = changes.map((all) => all.map((change) => ({ ...change, bytes: 1 })));
  const rounds = fc.array(fc.tuple(small, fc.constantFrom('nothing', 'drop names', 'restart')), { maxLength: 4 });
  const property = fc.property(small, rounds, (stored, all) => {
    const subject = new Subject();
    subject.apply(stored);
    const settled = subject.notes.position;
    const keys = Array.from({ length: 41 }, (_, key) => key);
    return all.every(([round, event]) => {
      subject.apply(round);
      if (event === 'drop names') subject.notes.forgetRemovedNames(subject.notes.lastChange);
      if (event === 'restart') subject.restart(settled);
      const changed = keys.filter((key) => subject.isChangedAfter(settled, key)).map((key) => `${nameOf(key)}`);
      return ['', 'j', 'l', ...keys.map((key) => `k\0${key}`)].every(
        (prefix) => isPrefixChanged(subject, settled, prefix) === changed.some((name) => name.startsWith(prefix)),
      );
    });
  });
  await t.notThrowsAsync(() => fc.assert(property, { numRuns: 100 }));
});

test("S11: after 20,000 keys are deleted, the change tracker's summary of the affected key prefixes takes less than 64 KiB", (t) => {
  const subject = new Subject();
  const names = Array.from({ length: 20_000 }, (_, index) => `app/${index % 2 ? 'rate' : 'session'}/${index * 7919}`);
  for (const name of names) putAndRemove(subject, name);
  for (const step of [() => undefined, () => subject.notes.forgetRemovedNames(10_000), () => subject.restart(0)]) {
    step();
    t.true(names.filter((_, index) => index % 97 === 0).every((name) => isPrefixChanged(subject, 0, name)));
    t.deepEqual(
      ['app/', 'app/rate/', 'app/services/', 'app/s', 'other/'].map((prefix) => isPrefixChanged(subject, 0, prefix)),
      [true, true, false, true, false],
    );
  }
  t.true(subject.notes.summarize(0, subject.table).prefixes.bytes < 64 * 1024);
  subject.notes.forget(subject.notes.lastChange);
  t.false(isPrefixChanged(subject, subject.notes.lastChange, ''));
});

test('C21: writing or removing an ephemeral key is not recorded as a change', (t) => {
  const subject = new Subject();
  putAndRemove(subject, 'data/a');
  const key = Buffer.from('service/a');
  subject.notes.position += 1;
  subject.table.put(key, 0, key.length, key, 0, 0, 1, 2, EPHEMERAL);
  putAndRemove(subject, 'service/b', EPHEMERAL);
  t.is(subject.notes.lastChange, 1);
  t.false(isPrefixChanged(subject, 0, 'service/'));
});

test('S3: the change tracker lists exactly the remaining slots of many writes after each partial discard', (t) => {
  const notes = new ChangeTracker(0, false);
  const positions = new Int32Array(300_000);
  const slots = positions.map((_, slot) => slot);
  for (const [writes, remaining] of [
    [400_000, 200_000],
    [1000, 60_000],
    [150_000, 100],
    [70_000, 0],
  ] as const) {
    for (let count = 0; count < writes; count += 1) {
      const slot = (++notes.position * 7919) % slots.length;
      positions[slot] = notes.position;
      notes.written(slot);
    }
    const stored = notes.position - remaining;
    notes.forget(stored);
    const expected = slots.filter((slot) => (positions[slot] as number) > stored).join();
    t.true(notes.slotsAfter(0).join() === expected);
    t.true(slots.filter((slot) => notes.isWrittenAfter(stored, slot)).join() === expected);
    t.is(notes.notedBytes, 12 * notes.slotsAfter(0).length);
    // The first round leaves obsolete records for the writes of the second. Further calls free them.
    if (writes < 400_000) for (let tick = 0; tick < 10; tick += 1) notes.forget(stored);
    t.true(notes.slotsAfter(0).join() === expected);
    t.true(notes.bytes < 5 * slots.length + 4 * notes.notedBytes);
  }
});

for (const isKnown of [false, true]) {
  test(`S1: a batch of too many keys to list${isKnown ? ' and a known key' : ''} is unaffected by changes and discards`, (t) => {
    const { table, notes } = new Subject();
    const [stored, count, key] = [20_000, 300_000, Buffer.alloc(4)];
    const put = (id: number): number => table.put(key, 0, key.writeInt32BE(id), key, 0, 0, 1, ++notes.position, 0);
    const slotOf = (id: number): number => table.find(key, 0, key.writeInt32BE(id));
    for (let id = 1; id <= count; id += 1) put(id);
    const part = { partition: 0, to: { epoch: 1, operation: count } } as BatchPart;
    const batch = new TableBatch(() => true);
    const known = { mark: part.to, position: stored, slots: Int32Array.of(slotOf(stored)), removals: [] };
    if (isKnown) batch.addKnown(part, table, known);
    else batch.add(part, table, stored);
    notes.forget(count);
    for (const id of [100, 200_000]) {
      put(id);
      table.setDeadline(slotOf(id + 1), 5000);
      table.remove(slotOf(id + 2));
    }
    t.is(notes.notedBytes, 6 * 12);
    const operations: number[] = [];
    for (let page: Page | undefined; !page?.isLast; notes.forget(count)) {
      page = batch.next() as Page;
      for (const row = new RowReader(page.rows); row.next();) operations.push(row.deadlineMs ? -1 : row.operation);
    }
    const first = isKnown ? stored : stored + 1;
    t.is(operations.length, count + 1 - first);
    t.true(operations.sort((one, other) => one - other).every((operation, index) => operation === first + index));
    for (let tick = 0; tick < 10; tick += 1) notes.forget(count);
    t.is(notes.slotsAfter(count).length, 4);
    t.true(notes.bytes < 5 * count);
  });
}

test('S37: with too many unsettled keys to examine, every key counts as changed until they are settled', (t) => {
  const subject = new Subject();
  subject.apply(Array.from({ length: 70_000 }, (_, index) => ({ kind: 'put', key: 7 * index + 1, bytes: 0 })));
  t.deepEqual(
    [0, 69_000].map((settled) => isPrefixChanged(subject, settled, 'other')),
    [true, false],
  );
  t.is(subject.notes.summarize(69_000, subject.table).hashes.length, 1000);
  subject.restart(0);
  for (const key of [1, 2])
    t.deepEqual(
      [0, 70_000].map((settled) => subject.isChangedAfter(settled, key)),
      [true, false],
    );
});

test('S11: the change tracker finds the last removal of a key among more removals than one hash table holds', (t) => {
  const { notes, table } = new Subject();
  const key = Buffer.alloc(4);
  const remove = (id: number): void => {
    notes.position += 1;
    notes.removed(key, 0, key.writeInt32BE(id));
  };
  const lastRemovalOf = (id: number): number => notes.lastRemovalOf(key, 0, key.writeInt32BE(id));
  for (let id = 1; id <= 400_000; id += 1) remove(id);
  remove(7);
  notes.forget(2);
  t.deepEqual([0, 6, 7, 400_000].map(lastRemovalOf), [2, 6, 400_001, 400_000]);
  t.is(notes.summarize(380_001, table).hashes.length, 20_000);
  t.is(notes.summarize(2, table).knownSince, 400_001);
  notes.forget(400_000);
  t.is(lastRemovalOf(7), 400_001);
  t.true(notes.bytes < 500_000);
});

test('S3: a batch has exactly the removals after its position when they fill several chunks', (t) => {
  const { notes, table } = new Subject();
  const key = Buffer.alloc(1000);
  const ids = Array.from({ length: 6000 }, (_, id) => id);
  for (const id of ids) {
    notes.position = 1 + Math.floor(id / 100);
    key.writeInt32BE(id);
    notes.removed(key, 0, key.length);
  }
  t.true(notes.removalsAfter(0).length > 2);
  for (let stored = 0; stored <= 60; stored += 1) {
    const batch = new TableBatch(() => true);
    batch.add({ partition: 0, to: { epoch: 1, operation: 1 } } as BatchPart, table, stored);
    notes.forget(stored);
    const removed: number[] = [];
    for (let isLast = false; !isLast;) {
      const page = batch.next() as Page;
      for (const rows = new RowReader(page.rows); rows.next();)
        removed.push(Buffer.from(page.rows.subarray(rows.keyStart, rows.keyEnd)).readInt32BE());
      isLast = page.isLast;
    }
    t.true(removed.join() === ids.slice(100 * stored).join(), `after position ${stored}`);
    t.is(notes.notedBytes, 1008 * removed.length);
  }
});

test('one call of forget frees a stored backlog if few changes remain', (t) => {
  const notes = new ChangeTracker(0, true);
  while (notes.position < 500_000) notes.written(notes.position++);
  notes.forget(499_998);
  t.deepEqual([...notes.slotsAfter(0)], [499_998, 499_999]);
  t.true(notes.bytes < 5 * 500_000);
});

test('S40: a tracker that starts to index removals treats the earlier ones as changes until they are settled', (t) => {
  const subject = new Subject();
  subject.notes = new ChangeTracker(0, false);
  subject.table.notes = subject.notes;
  const { notes } = subject;
  const isChanged = (position: number, key: number) => notes.isChangedAfter(position, -1, nameOf(key), 0, 3);
  subject.apply([1, 2].map((key) => ({ kind: 'put', key, bytes: 5 })));
  subject.apply([{ kind: 'remove', key: 1, bytes: 0 }]);
  notes.indexRemovals();
  subject.apply([{ kind: 'remove', key: 2, bytes: 0 }]);
  t.deepEqual([isChanged(2, 1), isChanged(3, 1), isChanged(3, 2), isChanged(4, 2)], [true, false, true, false]);
  t.is(notes.summarize(2, subject.table).knownSince, 3);
  t.is(notes.since, 0, 'the changes can still be written as a difference');
});
