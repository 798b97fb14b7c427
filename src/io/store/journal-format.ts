/**
 * Encodes and decodes the journal of a SQLite store (S34). The file has two halves, which take turns: the records of
 * generation g start at the beginning of half g mod 2. A record is one batch. Numbers are big-endian:
 *
 *     record: CRC-32 u32 | journal ID u48 | generation u32 | length u32 | previous bytes u32 |
 *             cluster length u16 | cluster | part count u32 | parts | rows
 *     part:   partition u16 | previous epoch u32 | previous operation u32 | epoch u32 | operation u32 | position u48 |
 *             log ms u48 | Unix ms u48 | keys u48
 *
 * `length` is the size of the entire record, and the CRC covers everything after itself. `previous bytes` is the size
 * of all records of the previous generation. The rows are encoded as in stored-rows.ts. The journal ID is random, so
 * that neither another journal's records nor a client's value can pass for a record.
 *
 * The halves are followed by a label: a block that starts with the journal ID and is never rewritten. Without it, a
 * zeroed file or the journal of another database would look like a journal with no records.
 */
import { crc32 } from 'node:zlib';
import { ByteReader } from '../../base/byte-reader.ts';
import { readU32, readU48, writeU16, writeU32, writeU48 } from '../../base/bytes.ts';
import type { Revision } from '../../base/revision.ts';
import type { BatchPart, Watermark } from '../../durable/store-port.ts';
import { hasCompleteRows } from '../../durable/stored-rows.ts';

export const HALF_BYTES: number = 2 * 1024 * 1024;
/** The size of both halves, which is also the offset of the label. */
export const RECORDS_BYTES: number = 2 * HALF_BYTES;
const LABEL_BYTES = 4096;
export const FILE_BYTES: number = RECORDS_BYTES + LABEL_BYTES;

const TAG = 4;
const LENGTH = 14;
const PREVIOUS_BYTES = 18;
const HEADER_BYTES = 22;
const PART_BYTES = 42;

/** Identifies one generation of one journal. */
export interface Generation {
  readonly id: number;
  readonly generation: number;
}

export interface JournalPart {
  readonly partition: number;
  readonly from: Revision;
  readonly to: Watermark;
}

export interface JournalRecord {
  readonly bytes: number;
  readonly previousBytes: number;
  readonly parts: readonly JournalPart[];
  readonly rows: Uint8Array;
}

export function encodeLabel(id: number): Uint8Array {
  const label = new Uint8Array(LABEL_BYTES);
  writeU48(label, 0, id);
  return label;
}

/** Returns true if `file` has the size of a journal and the label of the journal with this ID. */
export function hasLabel(file: Uint8Array, id: number): boolean {
  return file.length === FILE_BYTES && readU48(file, RECORDS_BYTES) === id;
}

export function offsetOf(generation: number): number {
  return (generation % 2) * HALF_BYTES;
}

/** Returns the size of a record with the given encoded cluster ID, number of parts and size of rows. */
export function recordBytes(cluster: Uint8Array, parts: number, rowBytes: number): number {
  return HEADER_BYTES + 2 + cluster.length + 4 + parts * PART_BYTES + rowBytes;
}

/** Fills `record`, which must have the size that `recordBytes` returns. Every part must have a `from` revision. */
export function encodeRecord(
  record: Uint8Array,
  tag: Generation & { readonly previousBytes: number },
  cluster: Uint8Array,
  parts: readonly BatchPart[],
  pages: readonly Uint8Array[],
): void {
  writeTag(record, TAG, tag);
  writeU32(record, LENGTH, record.length);
  writeU32(record, PREVIOUS_BYTES, tag.previousBytes);
  writeU16(record, HEADER_BYTES, cluster.length);
  record.set(cluster, HEADER_BYTES + 2);
  let at = HEADER_BYTES + 2 + cluster.length;
  writeU32(record, at, parts.length);
  at += 4;
  for (const { partition, from, to } of parts) {
    writeU16(record, at, partition);
    writeU32(record, at + 2, (from as Revision).epoch);
    writeU32(record, at + 6, (from as Revision).operation);
    writeU32(record, at + 10, to.epoch);
    writeU32(record, at + 14, to.operation);
    writeU48(record, at + 18, to.position);
    writeU48(record, at + 24, Math.floor(to.logMs));
    writeU48(record, at + 30, Math.floor(to.unixMs));
    writeU48(record, at + 36, to.keys);
    at += PART_BYTES;
  }
  for (const rows of pages) {
    record.set(rows, at);
    at += rows.length;
  }
  writeU32(record, 0, crc32(record.subarray(TAG)));
}

function writeTag(target: Uint8Array, at: number, { id, generation }: Generation): void {
  writeU48(target, at, id);
  writeU32(target, at + 6, generation);
}

/**
 * Returns the records of one generation, up to the first that is missing or torn. Only one record is written at a time,
 * so a power failure can tear only the last. `isCorrupt` is true if an intact record follows, or if a record has a
 * valid checksum but is malformed.
 */
export function decodeRecords(file: Buffer, generation: Generation): { records: JournalRecord[]; isCorrupt: boolean } {
  const start = offsetOf(generation.generation);
  const half = file.subarray(start, start + HALF_BYTES);
  const tag = Buffer.alloc(LENGTH - TAG);
  writeTag(tag, 0, generation);
  const records: JournalRecord[] = [];
  let end = 0;
  for (let tagAt = half.indexOf(tag, TAG); tagAt >= 0;) {
    const at = tagAt - TAG;
    const record = intactRecordAt(half, at);
    if (record !== null) {
      const decoded = at === end ? decodeRecord(record) : null;
      if (decoded === null) return { records, isCorrupt: true };
      records.push(decoded);
      end += record.length;
    }
    tagAt = half.indexOf(tag, tagAt + (record?.length ?? 1));
  }
  return { records, isCorrupt: false };
}

function intactRecordAt(half: Buffer, at: number): Buffer | null {
  if (at + HEADER_BYTES > half.length) return null;
  const length = readU32(half, at + LENGTH);
  if (length < HEADER_BYTES || at + length > half.length) return null;
  return crc32(half.subarray(at + TAG, at + length)) === readU32(half, at) ? half.subarray(at, at + length) : null;
}

/** Returns null if the record's parts or rows do not fit its length. */
function decodeRecord(record: Buffer): JournalRecord | null {
  if (record.length < HEADER_BYTES + 2) return null;
  const clusterEnd = HEADER_BYTES + 2 + record.readUInt16BE(HEADER_BYTES);
  if (clusterEnd > record.length) return null;
  const cluster = record.toString('utf8', HEADER_BYTES + 2, clusterEnd);
  const fields = new ByteReader(record, clusterEnd);
  const parts: JournalPart[] = [];
  for (let count = fields.u32(); count > 0 && !fields.isTruncated; count -= 1) {
    parts.push({
      partition: fields.u16(),
      from: { epoch: fields.u32(), operation: fields.u32() },
      to: {
        cluster,
        epoch: fields.u32(),
        operation: fields.u32(),
        position: fields.u48(),
        logMs: fields.u48(),
        unixMs: fields.u48(),
        keys: fields.u48(),
        refused: 0,
      },
    });
  }
  const rows = new Uint8Array(record.buffer, record.byteOffset + record.length - fields.remaining, fields.remaining);
  if (fields.isTruncated || !hasCompleteRows(rows)) return null;
  return { bytes: record.length, previousBytes: readU32(record, PREVIOUS_BYTES), parts, rows };
}
