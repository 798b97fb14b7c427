/**
 * Encodes and decodes the parts of a snapshot that describe the changes that are not in the durable store yet
 * (layout.ts, S37). They are not replicated state, but what the sender knew when it took the snapshot.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import type { ChangeSummary } from '../../keyspace/change-tracker.ts';
import { ChangedPrefixes, PREFIX_BYTES_MAX } from '../../keyspace/changed-prefixes.ts';
import { beginPart } from './control-parts.ts';
import {
  CHANGED_KEY_BYTES,
  CHANGED_KEYS_PART_MAX,
  CHANGED_NAME_BYTES,
  expect,
  Part,
  UNSETTLED_BYTES,
} from './layout.ts';

export interface UnsettledChanges extends ChangeSummary {
  /** The log position up to which every change is durably stored. */
  readonly settled: number;
  /** The age of the oldest change after `settled`, including those that the sender may have yet to apply, or else 0. */
  readonly ageMs: number;
}

export function changeParts({
  settled,
  ageMs,
  knownSince,
  lastChange,
  hashes,
  positions,
  prefixes,
}: UnsettledChanges): Uint8Array {
  const writer = new ByteWriter();
  beginPart(writer, Part.unsettled, UNSETTLED_BYTES);
  for (const field of [settled, ageMs, knownSince, lastChange]) writer.u48(field);
  for (let first = 0; first < hashes.length; first += CHANGED_KEYS_PART_MAX) {
    const end = Math.min(hashes.length, first + CHANGED_KEYS_PART_MAX);
    beginPart(writer, Part.changedKeys, (end - first) * CHANGED_KEY_BYTES);
    for (let index = first; index < end; index += 1) {
      writer.u32((hashes[index] as number) >>> 0);
      writer.u48(positions[index] as number);
    }
  }
  const names = prefixes.listAfter(knownSince);
  if (names.length === 0) return writer.finish();
  const namesBytes = names.reduce((sum, { bytes }) => sum + CHANGED_NAME_BYTES + bytes.length, 0);
  beginPart(writer, Part.changedNames, 1 + namesBytes);
  writer.u8(prefixes.length);
  for (const { bytes, position } of names) {
    writer.u48(position);
    writer.u8(bytes.length);
    writer.bytes(bytes);
  }
  return writer.finish();
}

/**
 * Decodes the `unsettled` part of a snapshot that was taken at log position `position`.
 * @throws KeyvalError KV_BAD_FRAME if the part is invalid.
 */
export function readUnsettled(bytes: Uint8Array, start: number, end: number, position: number): UnsettledChanges {
  const reader = new ByteReader(bytes, start, end);
  const fields = { settled: reader.u48(), ageMs: reader.u48(), knownSince: reader.u48(), lastChange: reader.u48() };
  expect(reader.isComplete, 'the part for unsettled changes has the wrong length');
  const isInOrder = fields.knownSince <= fields.lastChange && Math.max(fields.lastChange, fields.settled) <= position;
  expect(isInOrder, 'the log positions of the unsettled changes are out of order');
  return { ...fields, hashes: [], positions: [], prefixes: new ChangedPrefixes() };
}

/**
 * Adds the keys of a `changedKeys` part to `changes`, the result of `readUnsettled`.
 * @throws KeyvalError KV_BAD_FRAME if the part is invalid.
 */
export function readChangedKeys(changes: UnsettledChanges | null, bytes: Uint8Array, start: number, end: number): void {
  expect(changes !== null, 'changed keys precede the part for unsettled changes');
  expect((end - start) % CHANGED_KEY_BYTES === 0, 'a list of changed keys has the wrong length');
  for (const reader = new ByteReader(bytes, start, end); reader.remaining > 0;) {
    changes.hashes.push(reader.u32() | 0);
    const position = reader.u48();
    expect(
      position > changes.knownSince && position <= changes.lastChange,
      'a changed key has an invalid log position',
    );
    changes.positions.push(position);
  }
}

/**
 * Adds the names of a `changedNames` part to `changes`, the result of `readUnsettled`.
 * @throws KeyvalError KV_BAD_FRAME if the part is invalid.
 */
export function readChangedNames(
  changes: UnsettledChanges | null,
  bytes: Uint8Array,
  start: number,
  end: number,
): void {
  expect(changes !== null, 'changed names precede the part for unsettled changes');
  const reader = new ByteReader(bytes, start, end);
  const names = new ChangedPrefixes();
  names.length = reader.u8();
  expect(names.length <= PREFIX_BYTES_MAX, 'the prefixes of changed names are too long');
  while (reader.remaining > 0) {
    const position = reader.u48();
    const name = reader.bytes(reader.u8());
    expect(
      position > changes.knownSince && position <= changes.lastChange,
      'a changed name has an invalid log position',
    );
    names.add(name, 0, name.length, position);
  }
  expect(reader.isComplete, 'the part for changed names has the wrong length');
  changes.prefixes.addAll(names, changes.knownSince);
}
