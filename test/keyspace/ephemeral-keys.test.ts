/** Tests how the key table and its snapshots treat ephemeral keys (C19, C21). */
import test from 'ava';
import { Arena } from '../../src/base/arena.ts';
import { contentDigest } from '../../src/keyspace/content-digest.ts';
import { EPHEMERAL, KeyTable } from '../../src/keyspace/key-table.ts';
import { type EntrySink, SnapshotState, TableSnapshot } from '../../src/keyspace/table-snapshot.ts';
import fc from '../helpers/fast-check.ts';

/** A key of one byte, and its new lifetime or null to remove it. */
type Change = readonly [key: number, lifetime: number | null];
const changes = fc.array(fc.tuple(fc.nat(12), fc.constantFrom(0, 5000, EPHEMERAL, EPHEMERAL, null)), {
  size: 'medium',
});

class Subject {
  readonly table = new KeyTable(new Arena());
  readonly model = new Map<number, number>();
  operation = 0;

  apply(all: readonly Change[]): this {
    for (const [name, lifetime] of all) {
      const key = Uint8Array.of(name);
      this.operation += 1;
      if (lifetime !== null) {
        this.table.put(key, 0, 1, key, 0, 1, 1, this.operation, lifetime);
        this.model.set(name, lifetime);
      } else if (this.model.delete(name)) this.table.remove(this.table.find(key, 0, 1));
    }
    return this;
  }
}

function persistentOf(model: Map<number, number>): Map<number, number> {
  return new Map([...model].filter(([, lifetime]) => lifetime !== EPHEMERAL));
}

test('a key is ephemeral if and only if its most recent put was ephemeral', async (t) => {
  const property = fc.property(changes, (all) => {
    const { table, model } = new Subject().apply(all);
    for (const [name, lifetime] of model) {
      const slot = table.find(Uint8Array.of(name), 0, 1);
      const isEphemeral = lifetime === EPHEMERAL;
      t.deepEqual(
        [table.lifetime(slot), table.isEphemeral(slot), table.deadlineMs(slot)],
        [lifetime, isEphemeral, isEphemeral ? 0 : lifetime],
      );
    }
    const { size } = persistentOf(model);
    t.deepEqual([table.persistentSize, table.ephemeralCount], [size, model.size - size]);
    t.is(table.dueSlot(EPHEMERAL) >= 0, [...model.values()].includes(5000));
    table.clear();
    t.is(table.ephemeralCount, 0);
  });
  await fc.assert(property);
});

test('a snapshot treats a key as ephemeral only if it was ephemeral when the snapshot was taken', async (t) => {
  const property = fc.property(changes, changes, fc.boolean(), (before, after, omits) => {
    const subject = new Subject().apply(before);
    const expected = omits ? persistentOf(subject.model) : new Map(subject.model);
    const snapshot = new TableSnapshot(subject.table, 1, subject.operation, () => true);
    if (omits) snapshot.withoutEphemeral();
    const found: [number, number][] = [];
    const sink: EntrySink = {
      entry: (key, keyStart, _keyEnd, _value, _start, _end, _epoch, _operation, lifetime) => {
        found.push([key[keyStart] as number, lifetime]);
        return false;
      },
    };
    snapshot.page(sink);
    subject.apply(after);
    while (snapshot.state === SnapshotState.open) snapshot.page(sink);
    t.deepEqual(found.sort(), [...expected].sort());
  });
  await fc.assert(property);
});

test("a table's content digest differs depending on whether a key is ephemeral or persistent", (t) => {
  t.not(contentDigest(new Subject().apply([[1, EPHEMERAL]]).table), contentDigest(new Subject().apply([[1, 0]]).table));
});
