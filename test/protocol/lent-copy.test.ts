import test from 'ava';
import { writeU32 } from '../../src/base/bytes.ts';
import { COPY_COUNT, COPY_LENT, COPY_MEMBERS, COPY_STAMP, isCopy } from '../../src/protocol/copy-codec.ts';
import { LentCopy } from '../../src/protocol/lent-copy.ts';

function body(stamp: number, lentMs = 1000): Uint8Array {
  const bytes = new Uint8Array(COPY_MEMBERS);
  writeU32(bytes, COPY_STAMP + 4, stamp);
  writeU32(bytes, COPY_LENT, lentMs);
  return bytes;
}

test('P2: when the primary pushes a new value to a node that caches a hot key, the cached copy still expires at its original time', (t) => {
  const copy = new LentCopy(body(5), { askedMs: 0, askedUnixMs: 0 }, 300);
  t.is(copy.ageMs(500, 0), 600);
  copy.update(body(7, 9000), 700);
  copy.update(body(6), 750);
  t.deepEqual(copy.body, body(7, 9000));
  t.deepEqual([copy.ageMs(799, 0), copy.ageMs(800, -5000), copy.ageMs(750, 800)], [959, -1, -1]);
});

test("isCopy() rejects a message that carries a hot key's cached value (COPY) if the message is shorter than its header declares", (t) => {
  const bytes = body(1);
  t.true(isCopy(bytes, 0, bytes.length));
  t.false(isCopy(bytes, 0, bytes.length - 1));
  t.false(isCopy(bytes.with(COPY_COUNT, 1), 0, bytes.length));
});
