import test from 'ava';
import { BLOCK_BYTES_MAX } from '../../src/base/arena.ts';
import {
  ENTRY_HEADER_BYTES,
  readEpoch,
  readOperation,
  readValueLength,
  valueFitsBlock,
  writeEntryHeader,
} from '../../src/keyspace/entry.ts';

/** The size of the length prefix that key-index.ts writes before a key. */
const KEY_LENGTH_BYTES = 2;

test('an entry header reads back as written, including the largest field values', (t) => {
  const bytes = new Uint8Array(20);
  writeEntryHeader(bytes, 5, 2 ** 32 - 1, 2 ** 31, 64 * 1024 * 1024);
  t.is(readEpoch(bytes, 5), 2 ** 32 - 1);
  t.is(readOperation(bytes, 5), 2 ** 31);
  t.is(readValueLength(bytes, 5), 64 * 1024 * 1024);
  t.deepEqual([...bytes.subarray(0, 5), ...bytes.subarray(5 + ENTRY_HEADER_BYTES)], [0, 0, 0, 0, 0, 0, 0, 0]);
});

test('valueFitsBlock is true until the key, header and value exceed the largest memory block', (t) => {
  const room = BLOCK_BYTES_MAX - KEY_LENGTH_BYTES - ENTRY_HEADER_BYTES;
  t.true(valueFitsBlock(16, room - 16));
  t.false(valueFitsBlock(16, room - 15));
});

test("when a key is longer than 16 KiB, its length is ignored in deciding whether the value fits into the entry's memory block", (t) => {
  const room = BLOCK_BYTES_MAX - KEY_LENGTH_BYTES - ENTRY_HEADER_BYTES;
  t.true(valueFitsBlock(16_384, room - 16_384));
  t.false(valueFitsBlock(16_384, room - 16_383));
  t.true(valueFitsBlock(16_385, room));
  t.false(valueFitsBlock(65_535, room + 1));
});
