import assert from 'node:assert/strict';
import test from 'ava';
import { Arena, CHUNK_BYTES } from '../../src/base/arena.ts';
import { KeyIndex } from '../../src/base/key-index.ts';
import { KeyTable } from '../../src/keyspace/key-table.ts';
import { SnapshotState, TableSnapshot } from '../../src/keyspace/table-snapshot.ts';
import fc from '../helpers/fast-check.ts';

/** With this many keys, a hash table has two segments, and splits both within the next 5,000 insertions. */
const KEYS_BEFORE_SPLITS = 99_000;
const ZEROS = new Uint8Array(100);

interface Entry {
  readonly id: number;
  readonly slot: number;
  readonly valueLength: number;
  readonly deadlineMs: number;
}

const isProtected = (id: number): boolean => id % 7 === 0;
const keyOf = (id: number): Buffer => Buffer.from(isProtected(id) ? `${id}/.keep` : `${id}`);

/** Applies each change to both a table and a Map. */
class Model {
  readonly table: KeyTable;
  readonly entries = new Map<number, Entry>();
  operation = 0;
  ids = 0;

  constructor(arena: Arena, keys: number) {
    this.table = new KeyTable(arena);
    this.insert(keys);
  }

  insert(count: number): void {
    for (let left = count; left > 0; left--) this.put(this.ids++, 8, (this.ids * 7919) % 5000);
  }

  put(id: number, valueLength: number, deadlineMs: number): void {
    const key = keyOf(id);
    const slot = this.table.put(key, 0, key.length, ZEROS, 0, valueLength, 1, ++this.operation, deadlineMs);
    this.entries.set(id, { id, slot, valueLength, deadlineMs });
  }

  change(act: 'delete' | 'overwrite' | 'renew', id: number, deadlineMs: number): void {
    const entry = this.check(id);
    if (entry === undefined || act === 'overwrite') return this.put(id, id % ZEROS.length, deadlineMs);
    if (act === 'delete') return this.remove(entry);
    this.table.setDeadline(entry.slot, deadlineMs);
    this.entries.set(id, { ...entry, deadlineMs });
  }

  remove({ id, slot }: Entry): void {
    this.table.remove(slot);
    this.entries.delete(id);
  }

  check(id: number): Entry | undefined {
    const key = keyOf(id);
    const entry = this.entries.get(id);
    const slot = this.table.find(key, 0, key.length);
    assert.equal(slot, entry?.slot ?? -1);
    if (slot >= 0) assert.equal(this.table.valueLength(slot), entry?.valueLength);
    return entry;
  }

  /** Checks the order of expiry and of eviction, and removes the first keys of each. */
  expireAndEvict(): void {
    const due = [...this.entries.values()]
      .filter(({ deadlineMs }) => deadlineMs > 0 && deadlineMs <= 100)
      .sort((one, other) => one.deadlineMs - other.deadlineMs || one.slot - other.slot);
    const slots = new Int32Array(due.length + 1);
    assert.deepEqual(
      [...slots.subarray(0, this.table.dueSlots(100, slots))],
      due.map(({ slot }) => slot),
    );
    for (const entry of due.splice(0, 30)) this.remove(entry);
    const victims = due.filter(({ id }) => !isProtected(id)).slice(0, 60);
    for (const { slot } of victims) assert.equal(this.table.victims.take(), slot);
    this.table.victims.restore();
    for (const entry of victims.slice(30)) this.remove(entry);
  }
}

/** Reads up to `count` entries, and removes them from `expected`. */
function exportPage(snapshot: TableSnapshot, expected: Map<number, Entry>, count: number): void {
  let left = count;
  snapshot.page({
    entry(key, keyStart, keyEnd, _value, valueStart, valueEnd, _epoch, _operation, deadlineMs) {
      const id = Number.parseInt(Buffer.from(key.subarray(keyStart, keyEnd)).toString(), 10);
      assert.equal(valueEnd - valueStart, expected.get(id)?.valueLength);
      assert.equal(deadlineMs, expected.get(id)?.deadlineMs);
      expected.delete(id);
      return --left > 0;
    },
  });
}

test('a growing table agrees with a Map while keys are deleted, renewed, expired, evicted and exported', async (t) => {
  const change = fc.tuple(fc.constantFrom('delete', 'overwrite', 'renew'), fc.nat(1_000_000), fc.nat(200));
  const round = fc.tuple(fc.array(change, { minLength: 200, maxLength: 300 }), fc.nat(8000));
  const run = fc.property(fc.integer(), fc.array(round, { minLength: 12, maxLength: 12 }), (low, rounds) => {
    const model = new Model(new Arena({ low, high: 1 }), KEYS_BEFORE_SPLITS);
    const expected = new Map(model.entries);
    const snapshot = new TableSnapshot(model.table, 1, model.operation, () => true);
    t.true(model.table.growthBytesPerKey > 0);
    for (const [changes, exported] of rounds) {
      model.insert(600);
      for (const [act, id, deadlineMs] of changes) model.change(act, id % model.ids, deadlineMs);
      model.expireAndEvict();
      exportPage(snapshot, expected, exported);
    }
    t.is(model.table.growthBytesPerKey, 0, 'all segments have been split');
    while (snapshot.state === SnapshotState.open) exportPage(snapshot, expected, 10_000);
    t.is(expected.size, 0);
    for (let id = 0; id < model.ids; id++) model.check(id);
  });
  await fc.assert(run, { numRuns: 3, endOnFailure: true });
});

test('an index counts each segment before it allocates it, so an insertion adds only the announced bytes', (t) => {
  const index = new KeyIndex(new Arena());
  const unannounced: number[] = [];
  for (let id = 0; id < 220_000; id++) {
    const announced = index.bytes - index.blockBytes + index.growthBytesPerKey;
    const key = keyOf(id);
    index.insert(key, 0, key.length, 0);
    if (id > 40_000 && index.bytes - index.blockBytes > announced) unannounced.push(id);
  }
  t.deepEqual(unannounced, [65_536, 131_072, 196_608], 'each of these adds one page of refs');
  t.is(index.bytes - index.blockBytes, 8 * 65_536 * 12 + 4 * 65_536 * 4);
});

test('a cleared table is empty immediately, and its blocks are freed in slices', (t) => {
  const arena = new Arena();
  let requests = 0;
  arena.onSweepDue = () => requests++;
  const { table } = new Model(arena, 60_000);
  table.put(new Uint8Array(20_000), 0, 20_000, ZEROS, 0, 1, 1, 1, 0);
  table.clear();
  t.deepEqual([table.size, arena.usedBytes, arena.orderBytes, requests], [0, 0, 0, 1]);
  t.deepEqual([arena.sweep(), arena.sweep(), arena.sweep()], [true, true, false]);
  t.deepEqual([arena.usedBytes, arena.reservedBytes], [0, arena.spareBytes]);
});

test('a table that is refilled before its blocks were swept reuses their memory', (t) => {
  const arena = new Arena();
  const model = new Model(arena, 100_000);
  const { usedBytes, reservedBytes } = arena;
  model.table.clear();
  model.ids = 0;
  model.insert(100_000);
  t.true(arena.reservedBytes <= reservedBytes + 2 * CHUNK_BYTES);
  while (arena.sweep());
  t.is(arena.usedBytes, usedBytes);
  for (let id = 0; id < model.ids; id++) model.check(id);
});
