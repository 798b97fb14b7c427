/** Tests the reader and the writer of packed rows. */
import test from 'ava';
import { WIRE_ROW_HEAD_BYTES, WireRowReader, WireRowWriter } from '../../src/base/wire-rows.ts';
import fc from '../helpers/fast-check.ts';

interface Row {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly ttlMs: number;
  readonly epoch: number;
  readonly operation: number;
}

const u32 = fc.integer({ min: 0, max: 0xffff_ffff });
const ROW: Row = { key: Uint8Array.of(7), value: Uint8Array.of(8, 9), ttlMs: 0, epoch: 1, operation: 2 };

function pack(rows: readonly Row[], writer: WireRowWriter): Uint8Array {
  for (const { key, value, ttlMs, epoch, operation } of rows) {
    const at = writer.begin(key.length, value.length, ttlMs, epoch);
    writer.bytes.set([...key, ...value], at);
    writer.setOperation(at, operation);
  }
  return writer.take();
}

function unpack(packed: Uint8Array): Row[] {
  const rows: Row[] = [];
  for (const row = new WireRowReader(packed); row.next();)
    rows.push({ key: row.key, value: row.value, ttlMs: row.ttlMs, epoch: row.epoch, operation: row.operation });
  return rows;
}

test('WireRowReader returns the rows that WireRowWriter wrote', async (t) => {
  const key = fc.uint8Array({ minLength: 1, maxLength: 300 });
  const ttlMs = fc.integer({ min: 0, max: 2 ** 47 - 1 });
  const rows = fc.array(
    fc.record({ key, value: fc.uint8Array({ maxLength: 300 }), ttlMs, epoch: u32, operation: u32 }),
  );
  await fc.assert(
    fc.property(rows, (all) => {
      const expected = all.map((row) => ({ ...row }));
      t.deepEqual(unpack(pack(all, new WireRowWriter(16))), expected);
    }),
  );
});

test('WireRowWriter is empty after take() returns its rows', (t) => {
  const writer = new WireRowWriter();
  pack([ROW, ROW], writer);
  t.like(writer, { length: 0, rows: 0 });
  t.deepEqual(unpack(pack([ROW], writer)), [ROW]);
});

test('dropLast() discards the last row, so that only the rows written later are returned', (t) => {
  const writer = new WireRowWriter();
  writer.dropLast(writer.begin(10, 10, 1, 1));
  t.is(writer.rows, 0);
  const packed = pack([ROW], writer);
  t.is(packed.length, WIRE_ROW_HEAD_BYTES + 3);
  t.deepEqual(unpack(packed), [ROW]);
});

test('WireRowReader does not return a truncated row or mistake it for the end of the data', (t) => {
  const packed = pack([ROW], new WireRowWriter());
  for (const length of [1, WIRE_ROW_HEAD_BYTES, packed.length - 1]) {
    const row = new WireRowReader(packed.subarray(0, length));
    t.false(row.next());
    t.false(row.isAtEnd);
  }
});
