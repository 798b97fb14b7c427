import test from 'ava';
import { ForbiddenWrites } from '../../../src/node/connection/forbidden-writes.ts';
import { setPredecessor, WriteFlag } from '../../../src/protocol/write.ts';
import { type WriteParts, write } from '../../helpers/bodies.ts';

function encode(sequence: number, predecessor: number | null, parts: Partial<WriteParts> = {}): Buffer {
  const flags = predecessor === null ? 0 : WriteFlag.follows;
  const bytes = write({ attachment: 1n, key: 'a', lowestUnanswered: 1, sequence, flags, ...parts });
  if (predecessor !== null) setPredecessor(bytes, 0, predecessor);
  return bytes;
}

function bypassed(forbidden: readonly Buffer[], ...admitted: Buffer[]): Buffer | undefined {
  const writes = new ForbiddenWrites();
  for (const bytes of forbidden) writes.add(bytes, 0);
  for (const bytes of admitted) writes.bypass(bytes, 0);
  return admitted.at(-1);
}

test('when a pipelined write is denied for lack of permission, the writes that were ordered after it do not wait for it', (t) => {
  t.deepEqual(bypassed([encode(2, 1), encode(3, 2)], encode(4, 3)), encode(4, 1));
  t.deepEqual(bypassed([encode(2, null)], encode(3, 2)), encode(3, null));
  const later = { lowestUnanswered: 2 };
  t.deepEqual(bypassed([encode(2, 1)], encode(3, 2, later)), encode(3, null, later));
});

test('when a write is denied for lack of permission, the order of pipelined writes in other sessions and partitions is unaffected', (t) => {
  for (const other of [{ attachment: 2n }, { attachment: 2n ** 32n + 1n }, { key: 'b' }])
    t.deepEqual(bypassed([encode(2, null, other)], encode(3, 2)), encode(3, 2));
});

test('a node remembers a denied write so that later pipelined writes can skip it, but only until a retry is permitted or 256 more writes are denied', (t) => {
  t.deepEqual(bypassed([encode(2, null)], encode(2, null), encode(3, 2)), encode(3, 2));
  const many = Array.from({ length: 257 }, (_, index) => encode(index + 1, null));
  t.deepEqual(bypassed(many, encode(300, 1)), encode(300, 1));
});
